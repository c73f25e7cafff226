//! The health checks of brokers that lack topics, or have none.

use std::collections::BTreeSet;

use super::assessment::Assessment;
use crate::collect::CollectTree as _;
use crate::diagnosis::checks::finding::{Failing, Finding};
use crate::diagnosis::checks::lists::EMPTY_NAMES;
use crate::diagnosis::checks::table::{
    Check, LIMIT_NEAR, MASTER_LACKS_TOPICS, REPLICA_LACKS_TOPICS, SLAVE_LACKS_TOPICS,
};
use crate::diagnosis::phrases::{NAMES, count, few, list, naming};
use crate::diagnosis::present::{Present, Scope};
use crate::route::read::inventory::Shortfall;
use crate::route::read::overview::Broker;
use crate::route::snapshot::WALK_UNITS;
use crate::route::snapshot::group::Group;
use crate::wire::model::MASTER_ID;
use crate::wire::pace::Pace;

/// Further brokers that lack topics share one sentence for each check.
const MAX_DESCRIBED: usize = 5;

/// The check that a broker fails if it lacks a topic, with its role and the effect.
type Lack = (&'static Check, &'static str, &'static str);

const OF_MASTER: Lack = (MASTER_LACKS_TOPICS, "master", "clients can fail there");
const OF_SLAVE: Lack = (
    SLAVE_LACKS_TOPICS,
    "slave",
    "clients would fail after a failover",
);
const OF_REPLICA: Lack = (
    REPLICA_LACKS_TOPICS,
    "slave",
    "consumers cannot read there, and sends would fail if DLedger elected it",
);

impl<'a> Assessment<'a> {
    pub(super) async fn check_contents(
        &mut self,
        present: &'a Present,
        scope: Scope<'a>,
        groups: &[(u32, &'a Group)],
    ) {
        let (snapshot, pace) = (&*present.snapshot, Pace::default());
        let ids = groups.iter().map(|(id, _)| *id);
        self.shortfalls = snapshot.shortfalls(ids, &pace).await;
        let lacking = self.shortfalls.iter().map(|it| &it.broker.group.name);
        let lacking: BTreeSet<_> = lacking.collect_tree();
        let (mut empty, mut unchecked) = (Vec::new(), Vec::new());
        for &(id, group) in groups {
            let mut topics = snapshot.topics_of_master(id, |_| true);
            // Routes do send traffic to a master that has lost its topics.
            if group.has_master()
                && !lacking.contains(&group.name)
                && !topics.any(|topic| snapshot.is_application(topic))
            {
                empty.push(&*group.name);
            }
            unchecked.extend(snapshot.unchecked_brokers(id).next().map(|_| &*group.name));
            pace.step(16 * WALK_UNITS).await;
        }
        empty.sort_unstable();
        self.add_names(EMPTY_NAMES, empty);
        if let Scope::Topic(topic, _) = scope {
            self.shortfalls.retain_mut(|it| {
                it.topics = Vec::from_iter(snapshot.lacks(&it.broker, topic));
                it.count = it.topics.len();
                it.count > 0
            });
        }
        for lack in [OF_MASTER, OF_SLAVE, OF_REPLICA] {
            self.describe_shortfalls(present, lack);
        }
        unchecked.sort_unstable();
        let statement = "The record of topics that brokers omit is full, so brokers of these names may lack topics";
        let finding = naming(statement, &unchecked).map(|text| Finding::new(LIMIT_NEAR, text));
        (self.findings.0).extend(finding.map(|it| it.of_names(&unchecked)));
    }

    fn describe_shortfalls(&mut self, present: &Present, (check, role, effect): Lack) {
        let topics = |it: &Shortfall<'_>| list(it.topics.iter().take(NAMES), it.count);
        let failing = |it: &Shortfall<'_>| {
            let since = present.snapshot.lacked_by(it.broker.live);
            let since = since.map(|(_, since_ms)| present.wall_time(since_ms));
            let why = format!("it lacks {}", topics(it));
            Failing::name(it.broker.group.name.clone(), why).at(&it.broker.member.addr, since)
        };
        let all = self.shortfalls.iter();
        let mut found = all.filter(|it| lack_of(present, &it.broker).0.code == check.code);
        for it in found.by_ref().take(MAX_DESCRIBED) {
            let (name, addr) = (&it.broker.group.name, &it.broker.member.addr);
            let (number, topics) = (count(it.count, "topic", "topics"), topics(it));
            let text =
                format!("The {role} of {name} at {addr} lacks {number}, so {effect}: {topics}.");
            (self.findings.0).push(Finding::new(check, text).at(&[name]).of([failing(it)]));
        }
        let others = Vec::from_iter(found.map(failing));
        if !others.is_empty() {
            let names = Vec::from_iter(others.iter().map(|it| &it.broker_name));
            let text = format!("Further {role}s lack topics in {}.", few(&names));
            (self.findings.0).push(Finding::new(check, text).at(&names).of(others));
        }
    }
}

fn lack_of(present: &Present, Broker { group, member, .. }: &Broker<'_>) -> Lack {
    let is_electable = || match present.controller_member(&group.name, &member.addr) {
        Some(member) => member.is_in_sync,
        None => present.snapshot.has_master_epoch(group),
    };
    if member.id == MASTER_ID {
        OF_MASTER
    } else if group.enable_acting_master || is_electable() {
        OF_SLAVE
    } else {
        OF_REPLICA
    }
}
