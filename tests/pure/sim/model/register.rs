//! How a registration changes the model.

use super::{Answer, DEFAULT_TIMEOUT_MS, FENCE_MS, Live, Model, Queue, Register, TOPIC_GRACE_MS};

impl Model {
    /// REGISTER_BROKER (103) in a cluster without acting masters.
    pub(super) fn register(&mut self, r: &Register, conn: u64, now_ms: u64) -> Answer {
        let (who, place) = (&r.who, r.who.place());
        let holder = self
            .groups
            .get(&who.name)
            .and_then(|g| g.members.get(&who.id))
            .cloned();
        if holder.is_none() && r.topics.len() == 1 {
            return Answer::failure(1, "register broker failed").ext(&[]);
        }
        let others = self
            .lives
            .iter_mut()
            .filter(|(other, _)| other.1 == who.addr && **other != place);
        let superseded = others.filter_map(|(other, live)| {
            live.spares.remove(&conn);
            live.conn
                .is_none_or(|own| own == conn)
                .then(|| other.clone())
        });
        for other in superseded.collect::<Vec<_>>() {
            self.remove_live(&other);
        }
        if let Some(old) = holder.as_ref().filter(|old| **old != who.addr) {
            let old = (who.cluster.clone(), old.clone(), who.name.clone());
            let wins = self.lives.get(&old).is_some_and(|live| {
                let is_fenced = live.conn.is_some() || now_ms < self.clocks[&live.clock] + FENCE_MS;
                is_fenced && live.version.0 > r.version.0 && !live.is_expired(&self.clocks, now_ms)
            });
            if wins {
                self.remove_live(&place);
                return Answer::success().ext(&[]);
            }
            self.remove_live_entry(&old);
        }
        let before = self.lives.get(&place).cloned();
        self.touched.groups.insert(who.name.clone());
        let group = self.groups.entry(who.name.clone()).or_default();
        if group.members.is_empty() {
            group.cluster.clone_from(&who.cluster);
        }
        group.members.retain(|_, addr| *addr != who.addr);
        group.members.insert(who.id, who.addr.clone());
        self.merge_topics(r, holder.is_none(), before.as_ref(), now_ms);
        let owner = before.as_ref().and_then(|live| live.conn);
        let mut spares = before.as_ref().map_or_default(|live| live.spares.clone());
        spares.extend((owner > Some(conn)).then_some(conn));
        let conn = owner.max(Some(conn));
        let clock = match before {
            Some(live) if live.conn == conn => live.clock,
            _ => {
                self.remove_live_entry(&place);
                self.last_clock += 1;
                self.last_clock
            }
        };
        self.clocks.insert(clock, now_ms);
        self.touched.lives.insert(place.clone());
        let live = Live {
            clock,
            version: r.version,
            timeout_ms: r.timeout_ms.unwrap_or(DEFAULT_TIMEOUT_MS),
            name: who.name.clone(),
            spares,
            conn,
            ha: who.ha_server_addr(),
        };
        self.lives.insert(place, live);
        self.record();
        self.registration_answer_at(who, self.seq)
    }

    /// Stores the topics of a master, or of the slave with the lowest id if it sends
    /// `enableActingMaster`: all of them if the broker or its version is new, otherwise only
    /// missing and unconfirmed ones.
    fn merge_topics(&mut self, r: &Register, new: bool, before: Option<&Live>, now_ms: u64) {
        let who = &r.who;
        let group = self.groups.get_mut(&who.name).unwrap();
        if who.id != 0 && group.members.keys().next() != Some(&who.id) {
            return;
        }
        let brings_topics = who.id == 0 || r.acting.is_some();
        let all = new || before.is_none_or(|live| live.version != r.version);
        group.mark.take_if(|_| all && brings_topics);
        for (topic, queue) in r.topics.iter().filter(|_| brings_topics) {
            let group = &self.groups[&who.name];
            if group.unconfirmed.contains_key(topic) {
                let perm = group.mark.map_or(queue.perm, |mark| mark(queue.perm));
                self.put_queue(topic, &who.name, Queue { perm, ..*queue });
            } else if all || !group.topics.contains(topic) {
                self.put_queue(topic, &who.name, *queue);
            }
        }
        for until in self
            .groups
            .get_mut(&who.name)
            .unwrap()
            .unconfirmed
            .values_mut()
        {
            until.get_or_insert(now_ms + TOPIC_GRACE_MS);
        }
    }
}
