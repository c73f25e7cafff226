//! The law of restarts: once every living broker has sent a full registration and the others have expired, a
//! restored or copied server responds like one that began empty.
//!
//! So each process has a twin, which begins empty, gets the same requests and stalls, and follows nobody. The law is
//! checked for each broker name as soon as its brokers meet the condition. Drains and KV tables are meant to outlast
//! a restart, and a fleet has none. `COMPAT.md` lists the [`Exceptions`], and the grace period of topics.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;

use namesrv::route::command::{Command, Envelope, Origin, Outcome, Refusal};
use namesrv::route::liveness::Source;
use namesrv::route::read::lists::{Selection, cluster_info, member_group, selected_topics};
use namesrv::route::snapshot::Snapshot;
use namesrv::route::table::Table;
use namesrv::route::writer::{Action, Phase, Writer};
use namesrv::route::{JsonFormat, Now};
use namesrv::settings::limits::Limits;
use namesrv::wire::model::{PERM_WRITE, QueueShape};
use namesrv::wire::pace::{Pace, run_to_end};

use super::broker::{Broker, PERIOD_MS};
use super::check::queues_at;
use super::process::Process;
use super::{Fleet, STEP_MS};
use crate::sim::model::TOPIC_GRACE_MS;

pub(super) struct Twin {
    pub(super) writer: Writer,
    pub(super) published: Arc<Snapshot>,
    /// Whether the process or its twin has published a snapshot since they were last compared.
    pub(super) is_due: Cell<bool>,
    exceptions: Exceptions,
    /// By broker name: how long the process has served since it last had a restored or copied broker of that name.
    confirmed_ms: BTreeMap<String, u64>,
}

/// Events after the start that had another effect on the twin. Each has a broker name and a topic.
#[derive(Default)]
struct Exceptions {
    /// `wipeWritePerm` has found restored or copied queues.
    wiped: BTreeSet<(String, String)>,
    /// A slave keeps the topic. Either a restored or copied master has registered just that one, or the master has
    /// left while the slave was restored or copied.
    kept: BTreeSet<(String, String)>,
}

impl Twin {
    pub(super) fn new(now: Now) -> Self {
        let hasher = ahash::RandomState::with_seeds(1, 2, 3, 4);
        let mut table = Table::new(hasher, Arc::default(), Arc::default(), &Limits::default());
        table.begin_service(now);
        Self {
            published: Arc::new(table.snapshot()),
            writer: Writer::new(table, Default::default()),
            is_due: Cell::new(true),
            exceptions: Exceptions::default(),
            confirmed_ms: BTreeMap::new(),
        }
    }

    /// `original` has the tables of the process before this command.
    pub(super) fn apply(
        &mut self,
        origin: Origin,
        command: &Command,
        original: &Snapshot,
        now: Now,
    ) {
        let mut update = None;
        let command = match command {
            Command::Register(r) => {
                let last = r.body.topics.to_vec().pop();
                update = last.map(|topic| (r.identity.broker_name.clone(), topic.name));
                Command::Register(r.clone())
            }
            &Command::Gone { follows_delay } => Command::Gone { follows_delay },
            Command::DeleteTopic { topic, cluster } => Command::DeleteTopic {
                topic: topic.clone(),
                cluster: cluster.clone(),
            },
            Command::SetWritePerm { broker_name, add } => {
                self.note_wipe(broker_name, original);
                Command::SetWritePerm {
                    broker_name: broker_name.clone(),
                    add: *add,
                }
            }
            other => panic!("no fleet sends {other:?}"),
        };
        let envelope = Envelope { origin, command };
        run_to_end(
            self.writer
                .apply(envelope, now, Phase::Serving, &Pace::default()),
        );
        if let Some(Outcome::Refused(_, Refusal::SingleTopic)) = self.act() {
            self.exceptions.kept.extend(update);
        }
    }

    fn note_wipe(&mut self, name: &str, original: &Snapshot) {
        let has = |tables, topic: &str| queues_at(tables, topic, name).is_some();
        for topic in topics_of(original) {
            if has(original, &topic) && !has(&self.published, &topic) {
                self.exceptions.wiped.insert((name.to_owned(), topic));
            }
        }
    }

    /// The twin drops a group with its last broker, while the process still has a restored or copied one.
    fn note_lost_groups(&mut self, next: &Snapshot) {
        let before = &*self.published;
        for (name, _) in self.confirmed_ms.iter().filter(|(_, ms)| **ms == 0) {
            if has_members(before, name) && !has_members(next, name) {
                let topics = topics_of(before).into_iter();
                let had = topics.filter(|topic| queues_at(before, topic, name).is_some());
                (self.exceptions.kept).extend(had.map(|topic| (name.clone(), topic)));
            }
        }
    }

    pub(super) fn act(&mut self) -> Option<Outcome> {
        let mut last = None;
        while let Some(action) = run_to_end(self.writer.next_action(&Pace::default())) {
            match action {
                Action::Publish(snapshot) => {
                    self.note_lost_groups(&snapshot);
                    self.published = snapshot;
                    self.is_due.set(true);
                }
                Action::Answer(mut outcomes) => last = outcomes.pop(),
                Action::Perform(_) | Action::Write(_) | Action::ReadSettings => {}
            }
        }
        last.map(|(_, outcome)| outcome)
    }

    /// Called after each step in which the process has served from beginning to end.
    pub(super) fn count_step(&mut self, original: &Snapshot, brokers: &[Broker]) {
        for namesakes in by_name(brokers).into_values() {
            let is_imported = |broker: &&Broker| {
                let entry = original.live(broker.cluster, &broker.addr);
                entry.is_some_and(|entry| entry.live.source() != Source::Registered)
            };
            let ms = self
                .confirmed_ms
                .entry(namesakes[0].name.clone())
                .or_default();
            *ms = if namesakes.iter().any(is_imported) {
                0
            } else {
                *ms + STEP_MS
            };
        }
    }
}

impl Fleet {
    pub(super) fn check_against_twin(&self, process: &Process) -> Result<(), String> {
        let (own, twin) = (&*process.published, &process.twin);
        if !twin.is_due.take() {
            return Ok(());
        }
        let empty = &*twin.published;
        let is_settled =
            |broker: &&Broker| match broker.died.is_some() || self.now_ms < broker.born_ms {
                true => [own, empty]
                    .iter()
                    .all(|it| it.live(broker.cluster, &broker.addr).is_none()),
                false => process.registered.get(&broker.addr) == Some(&broker.changed_ms),
            };
        let mut is_all_settled = true;
        for (name, namesakes) in by_name(&self.brokers) {
            if !namesakes.iter().all(is_settled) {
                is_all_settled = false;
                continue;
            }
            // If a master expires, the next registration of its slave starts the grace period.
            let limit_ms = PERIOD_MS + TOPIC_GRACE_MS + self.setup.tick_ms;
            let is_in_grace = twin.confirmed_ms.get(name).is_none_or(|ms| *ms <= limit_ms);
            is_all_settled &= !is_in_grace;
            compare(name, own, empty, |it| {
                text(member_group(it, None, Some(name), JsonFormat::Legacy))
            })?;
            for broker in &namesakes {
                compare(&broker.addr, own, empty, |it| {
                    let entry = it.live(broker.cluster, &broker.addr)?;
                    Some((entry.data_version, it.group(entry.group)?.cluster.clone()))
                })?;
            }
            for topic in namesakes.iter().flat_map(|broker| &broker.topics) {
                twin.check_queues(own, name, &topic.name, is_in_grace)?;
            }
        }
        if !is_all_settled {
            return Ok(());
        }
        compare("the broker list", own, empty, |it| {
            text(run_to_end(cluster_info(
                it,
                JsonFormat::Legacy,
                &Pace::default(),
            )))
        })
    }
}

impl Twin {
    fn check_queues(
        &self,
        own: &Snapshot,
        name: &str,
        topic: &str,
        is_in_grace: bool,
    ) -> Result<(), String> {
        let [shown, expected] = [own, &self.published].map(|it| queues_at(it, topic, name));
        if shown == expected {
            return Ok(());
        }
        let key = (name.to_owned(), topic.to_owned());
        let is_excepted = match expected {
            None => is_in_grace || self.exceptions.kept.contains(&key),
            Some(queues) => {
                let perm = queues.perm & !PERM_WRITE;
                self.exceptions.wiped.contains(&key) && shown == Some(QueueShape { perm, ..queues })
            }
        };
        match is_excepted {
            true => Ok(()),
            false => Err(difference(&format!("{topic} at {name}"), shown, expected)),
        }
    }
}

fn by_name(brokers: &[Broker]) -> BTreeMap<&str, Vec<&Broker>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for broker in brokers {
        all.entry(&*broker.name).or_default().push(broker);
    }
    all
}

fn has_members(tables: &Snapshot, name: &str) -> bool {
    let members = text(member_group(tables, None, Some(name), JsonFormat::Legacy));
    !members.contains(r#""brokerAddrs":{}"#)
}

fn topics_of(tables: &Snapshot) -> Vec<String> {
    let pace = Pace::default();
    let body = run_to_end(selected_topics(tables, Selection::All, usize::MAX, &pace)).unwrap();
    let mut list: serde_json::Value = serde_json::from_slice(&body).unwrap();
    serde_json::from_value(list["topicList"].take()).unwrap()
}

fn text(body: Vec<u8>) -> String {
    String::from_utf8(body).unwrap()
}

fn compare<T: PartialEq + Debug>(
    what: &str,
    own: &Snapshot,
    empty: &Snapshot,
    read: impl Fn(&Snapshot) -> T,
) -> Result<(), String> {
    let (shown, expected) = (read(own), read(empty));
    match shown == expected {
        true => Ok(()),
        false => Err(difference(what, shown, expected)),
    }
}

fn difference<T: Debug>(what: &str, shown: T, expected: T) -> String {
    format!("{what} is {shown:?}, but a server that began empty has {expected:?}")
}
