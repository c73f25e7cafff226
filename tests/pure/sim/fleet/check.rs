//! What must hold for each server of a fleet at each moment.

use namesrv::route::Now;
use namesrv::route::snapshot::Snapshot;
use namesrv::wire::model::{PERM_WRITE, QueueShape};

use super::broker::{Broker, Moment, PERIOD_MS};
use super::process::Process;
use super::{Fleet, STEP_MS};
use crate::sim::model::{TOPIC_GRACE_MS, UNCONFIRMED_MS};

impl Fleet {
    pub(super) fn check(&self) -> Result<(), String> {
        for (index, host) in self.hosts.iter().enumerate() {
            let (Some((tables, now)), Some(process)) = (host.serving(self.now_ms), &host.process)
            else {
                continue;
            };
            for (number, broker) in self.brokers.iter().enumerate() {
                let checked = check_presence(broker, index, process)
                    .and_then(|()| check_routes(broker, process))
                    .and_then(|()| self.check_broker(broker, tables, now))
                    .and_then(|()| self.check_grace_period(index, number))
                    .and_then(|()| self.check_topics(broker, tables, now));
                checked.map_err(|why| format!("server {index}, {}: {why}", broker.addr))?;
            }
            self.check_against_twin(process)
                .map_err(|why| format!("server {index}: {why}"))?;
        }
        Ok(())
    }

    /// The first step after a downtime or a freeze does not count: a server cannot tell exactly when that began.
    pub(super) fn count_unconfirmed_time(&mut self) {
        for (index, host) in self.hosts.iter().enumerate() {
            let was_away = |moment: &u64| *moment + STEP_MS == self.now_ms;
            let dead = self
                .brokers
                .iter()
                .enumerate()
                .filter(|(_, broker)| broker.died.is_some());
            for (number, broker) in dead {
                let (counted_ms, away_ms) = self.unconfirmed_ms.entry((index, number)).or_default();
                let Some((tables, _)) = host.serving(self.now_ms) else {
                    *away_ms = self.now_ms;
                    continue;
                };
                let entry = tables.live(broker.cluster, &broker.addr);
                if !host.is_self_contained() || !entry.is_some_and(|entry| entry.is_unconfirmed()) {
                    *counted_ms = 0;
                } else if !was_away(away_ms) {
                    *counted_ms += STEP_MS;
                }
            }
        }
    }

    fn check_grace_period(&self, host: usize, broker: usize) -> Result<(), String> {
        let counted_ms = self
            .unconfirmed_ms
            .get(&(host, broker))
            .map_or(0, |counted| counted.0);
        let grace_ms = self.brokers[broker].timeout_ms.min(UNCONFIRMED_MS);
        let limit_ms = grace_ms + self.setup.tick_ms + STEP_MS;
        fail_if(
            counted_ms > limit_ms,
            "it has had more than one grace period",
        )
    }

    fn check_broker(&self, broker: &Broker, tables: &Snapshot, now: Now) -> Result<(), String> {
        let Some(entry) = tables.live(broker.cluster, &broker.addr) else {
            let is_needed = broker.died.is_none() && self.must_know(broker.born_ms, tables, now);
            return fail_if(is_needed, "the server is ready without it");
        };
        if let Some(heard_ms) = entry.live.heard_ms() {
            let is_younger = now.mono_ms - heard_ms < self.now_ms - broker.heard_ms;
            fail_if(is_younger, "it looks younger than it is")?;
        }
        // Its own timeout, and one grace period. A tick notices the end of each.
        let grace_ms = broker.timeout_ms.min(UNCONFIRMED_MS);
        let limit_ms = broker.timeout_ms + grace_ms + 2 * self.setup.tick_ms;
        let is_late = broker
            .died
            .is_some_and(|died| self.untroubled_ms(died) > limit_ms);
        fail_if(is_late, "it is still shown after its death")
    }

    fn check_topics(&self, broker: &Broker, tables: &Snapshot, now: Now) -> Result<(), String> {
        if broker.id != 0 || broker.died.is_some() {
            return Ok(());
        }
        for topic in &broker.topics {
            let is_shown = || queues_at(tables, &topic.name, &broker.name).is_some();
            let (is_wrong, why) = if topic.is_deleted {
                let is_late =
                    |since| self.untroubled_ms(since) > TOPIC_GRACE_MS + self.setup.tick_ms;
                (
                    topic.unlisted.is_some_and(is_late) && is_shown(),
                    "after its deletion it is still shown:",
                )
            } else {
                (
                    self.must_know(topic.registering_since_ms, tables, now) && !is_shown(),
                    "the server is ready without",
                )
            };
            if is_wrong {
                return Err(format!("{why} {}", topic.name));
            }
        }
        Ok(())
    }

    /// Whether the server is ready, and something has been registered for a period since `since_ms`.
    fn must_know(&self, since_ms: u64, tables: &Snapshot, now: Now) -> bool {
        self.now_ms > since_ms + PERIOD_MS && tables.is_ready(now.mono_ms)
    }

    fn untroubled_ms(&self, since: Moment) -> u64 {
        (self.now_ms - since.now_ms).saturating_sub(self.trouble_ms - since.trouble_ms + STEP_MS)
    }
}

/// A living broker does not expire, and stays while a connection on which it has registered is open.
fn check_presence(broker: &Broker, host: usize, process: &Process) -> Result<(), String> {
    if broker.died.is_some() {
        return Ok(());
    }
    let is_own = |key: &String| *key == format!("{} {}", broker.cluster, broker.addr);
    fail_if(
        process.expired.iter().any(is_own),
        "it lives, but has expired",
    )?;
    let socket = broker.links[host].socket;
    let is_registered = socket.is_some_and(|socket| process.has_accepted_a_registration(socket));
    let entry = process.published.live(broker.cluster, &broker.addr);
    fail_if(
        is_registered && entry.is_none_or(|entry| entry.is_unconfirmed()),
        "its registration on an open connection was undone",
    )
}

/// After a full registration, the routes have the broker exactly as it is.
fn check_routes(broker: &Broker, process: &Process) -> Result<(), String> {
    let tables = &process.published;
    let is_registered = process.registered.get(&broker.addr) == Some(&broker.changed_ms);
    let entry = tables.live(broker.cluster, &broker.addr);
    let Some(entry) = entry.filter(|_| is_registered && broker.died.is_none()) else {
        return Ok(());
    };
    let group = tables.group(entry.group).unwrap();
    let addr = group.member(broker.id).map(|member| &*member.addr);
    let is_right =
        (&*group.name, &*group.cluster, addr) == (&broker.name, broker.cluster, Some(&broker.addr));
    fail_if(!is_right, "its route has another name, cluster or address")?;
    let is_shared = broker.cluster == "d" && tables.live("c", &broker.addr).is_some();
    fail_if(
        is_shared,
        "a broker of another cluster is still shown at its address",
    )?;
    for topic in broker
        .topics
        .iter()
        .filter(|topic| !topic.is_deleted && broker.id == 0)
    {
        let shown = queues_at(tables, &topic.name, &broker.name);
        let wiped = QueueShape {
            perm: topic.shape.perm & !PERM_WRITE,
            ..topic.shape
        };
        if shown != Some(topic.shape) && !(broker.may_be_wiped && shown == Some(wiped)) {
            return Err(format!(
                "after its full registration, {} has {shown:?}",
                topic.name
            ));
        }
    }
    Ok(())
}

pub(super) fn queues_at(tables: &Snapshot, topic: &str, name: &str) -> Option<QueueShape> {
    let mut queues = tables.queues_of(topic);
    queues.find_map(|(group, shape)| (*group.name == *name).then_some(shape.queues))
}

fn fail_if(is_wrong: bool, why: &str) -> Result<(), String> {
    if is_wrong {
        Err(why.to_owned())
    } else {
        Ok(())
    }
}
