//! Ends the record of brokers and topics that will not return: on request, or after a day.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Record;
use super::brokers::AbsentBroker;
use super::open::RETENTION_MS;
use crate::collect::CollectTree as _;
use crate::diagnosis::incident::{End, Ending, Incident, Kind};
use crate::route::Name;
use crate::route::snapshot::Snapshot;

/// The numbers of entries that [`Record::forget`] has removed.
#[derive(Serialize, Deserialize)]
pub(crate) struct Forgotten {
    pub(crate) brokers: usize,
    pub(crate) topics: usize,
    /// The given names and addresses that had no entry.
    pub(crate) unknown: Vec<String>,
}

/// The subjects that must be examined again.
pub(crate) type Affected = Vec<(Kind, Name)>;

impl Record {
    /// Removes the brokers that `is_retired` accepts, and the topics of each of their names that has no broker left
    /// here or in `snapshot`. The `given` names count too, because a renamed broker leaves only topics behind.
    pub(crate) fn forget(
        &mut self,
        given: &BTreeSet<&str>,
        is_retired: impl Fn(&AbsentBroker) -> bool,
        snapshot: &Snapshot,
        now: i64,
    ) -> (Forgotten, Affected) {
        let brokers = self.open.brokers.forget(is_retired);
        let names = brokers
            .iter()
            .map(|it| &*it.name)
            .chain(given.iter().copied());
        let mut names: BTreeSet<_> = names.collect_tree();
        names.retain(|name| {
            self.open.brokers.named(name).next().is_none() && snapshot.group_named(name).is_none()
        });
        names
            .iter()
            .for_each(|name| self.remove_left_topics(&Name::from(*name)));
        let is_orphan = |it: &Incident| {
            let broker_name = it.fate().and_then(|(fate, _)| fate.broker_name());
            broker_name.is_some_and(|name| names.contains(&**name))
        };
        let end = Ending::Forgotten.at(now);
        let [gaps, topics] = [Kind::BrokerName, Kind::Topic].map(|kind| match names.is_empty() {
            true => Vec::new(),
            false => self.close_all(kind, is_orphan, &end),
        });
        let found = brokers.iter().flat_map(|it| [&it.name, &it.addr]);
        let found = found.chain(gaps.iter().chain(&topics).flat_map(|(_, broker)| broker));
        let found: BTreeSet<_> = found.map(|name| &**name).collect_tree();
        let forgotten = Forgotten {
            // A renamed broker has a gap, but no entry.
            brokers: brokers.len().max(gaps.len()),
            topics: topics.len(),
            unknown: Vec::from_iter(given.difference(&found).map(|it| (*it).to_owned())),
        };
        (forgotten, affected(&brokers, topics))
    }

    /// Reads the whole record.
    pub(crate) fn expire(&mut self, now: i64) -> Affected {
        let oldest = now - RETENTION_MS;
        let brokers = self.open.brokers.expire_before(oldest);
        self.open.left_topics.remove_if(|it| it.time < oldest);
        let is_old = |it: &Incident| it.fate().is_some_and(|(_, time)| time < oldest);
        self.close_all(Kind::BrokerName, is_old, &Ending::Dropped.at(now));
        let topics = self.close_all(Kind::Topic, is_old, &Ending::Dropped.at(now));
        self.past.expire_before(oldest);
        self.follow_forgotten();
        self.lists.clear();
        self.open
            .coverage
            .brokers_dropped
            .take_if(|it| *it < oldest);
        self.open.coverage.topics_dropped.take_if(|it| *it < oldest);
        self.expire_repeats(now);
        affected(&brokers, topics)
    }

    /// Returns the subjects, each with the broker name in the cause of its incident.
    pub(crate) fn close_all(
        &mut self,
        kind: Kind,
        is_over: impl Fn(&Incident) -> bool,
        end: &End,
    ) -> Vec<(Name, Option<Name>)> {
        let found = self.open.of_kind(kind).unordered().filter_map(|subject| {
            let incident = subject.incidents.iter().find(|it| is_over(it))?;
            Some((subject.name.clone(), incident.cause.broker_name().cloned()))
        });
        let mut found = Vec::from_iter(found);
        found.sort_unstable();
        for (name, _) in &found {
            self.close((kind, name), &is_over, end);
        }
        found
    }
}

fn affected(brokers: &[AbsentBroker], topics: Vec<(Name, Option<Name>)>) -> Affected {
    let names = brokers.iter().map(|it| (Kind::BrokerName, it.name.clone()));
    let topics = topics.into_iter().map(|(topic, _)| (Kind::Topic, topic));
    names.chain(topics).collect()
}
