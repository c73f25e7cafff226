//! The health checks of brokers and topics: what clients have lost, or would lose in a failover.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::absent::brokers::AbsentBroker;
use super::checks::finding::{Finding, Findings};
use super::checks::table::{self as check, Check};
use super::conflicts::{self, LocatedConflict};
use super::recorder::Present;
use super::writable::{expired_leases, failing_topics};
use crate::collect::CollectTree as _;
use crate::route::read::inventory::Shortfall;
use crate::route::read::overview::Broker;
use crate::route::read::purpose::Purpose;
use crate::server::log::phrases::{self, count, few};
use crate::server::shared::Shared;
use crate::wire::model::MASTER_ID;
use crate::wire::pace::Pace;

/// Further brokers that lack topics share one sentence for each check.
const MAX_DESCRIBED_SHORTFALLS: usize = 5;

pub(crate) struct Outage<'a> {
    present: &'a Present,
    /// The broker names that matter, after [`Self::restrict_to`].
    scope: Option<BTreeSet<&'a str>>,
    /// Newest first.
    pub(crate) missing_brokers: Vec<&'a AbsentBroker>,
    /// Names with a missing broker and no live one, unless they are drained.
    pub(crate) lost_broker_names: Vec<&'a str>,
    drained_lost_names: Vec<&'a str>,
    pub(crate) empty_groups: Vec<&'a str>,
    pub(crate) conflicts: Vec<LocatedConflict>,
    pub(crate) shortfalls: Vec<Shortfall<'a>>,
    /// The names of brokers that may lack more topics than `shortfalls` counts.
    unchecked_names: Vec<&'a str>,
    pub(crate) lost_topics: Vec<&'a str>,
    /// Absent broker names that may have taken along more topics than `lost_topics` has.
    gaps: Vec<&'a str>,
    /// The topics of applications come first.
    pub(crate) unwritable_topics: Vec<&'a str>,
    pub(crate) partly_writable_topics: Vec<&'a str>,
    pub(crate) read_only_topics: Vec<&'a str>,
    pub(crate) silent_topics: Vec<&'a str>,
    pub(crate) unread_topics: Vec<&'a str>,
    pub(crate) write_only_topics: Vec<&'a str>,
}

impl<'a> Outage<'a> {
    pub(crate) async fn of(shared: &Shared, present: &'a Present) -> Self {
        let (snapshot, absent, pace) = (&present.snapshot, &present.absent, Pace::default());
        let conflicts = conflicts::find(shared, snapshot);
        let missing = absent.brokers.ledger.iter().filter(|b| b.is_missing());
        let mut missing_brokers: Vec<_> = missing.collect();
        let mut names: Vec<_> = missing_brokers.iter().map(|broker| &*broker.name).collect();
        names.dedup();
        names.retain(|name| snapshot.group_named(name).is_none());
        let (drained_lost_names, lost_broker_names): (Vec<_>, _) = names
            .into_iter()
            .partition(|name| snapshot.kv.drain_of(name).is_some());
        let deposed = Vec::from_iter(conflicts.iter().filter_map(LocatedConflict::deposed_master));
        missing_brokers.retain(|broker| {
            drained_lost_names.binary_search(&&*broker.name).is_err()
                && deposed
                    .iter()
                    .all(|it| (&it.broker_name, &it.addr) != (&broker.name, &broker.addr))
        });
        missing_brokers.sort_by_key(|broker| Reverse(broker.time));
        let lost = absent.topics.iter().filter(|topic| present.is_lost(topic));
        let failing = failing_topics(present, &pace).await;
        let is_application = |topic: &str, _| snapshot.purpose_of(topic) == Purpose::Application;
        let shortfalls = snapshot.shortfalls(&pace).await;
        let unchecked = snapshot.unchecked_brokers().map(|it| &*it.group.name);
        let lacking: BTreeSet<_> = shortfalls
            .iter()
            .map(|it| &*it.broker.group.name)
            .collect_tree();
        // Routes do send traffic to a master that has lost its topics.
        let is_lacking = |name: &str| lacking.contains(name);
        let empty_groups = snapshot
            .masters_without(is_lacking, is_application, &pace)
            .await;
        Self {
            present,
            scope: None,
            missing_brokers,
            lost_broker_names,
            drained_lost_names,
            empty_groups,
            conflicts,
            shortfalls,
            unchecked_names: Vec::from_iter(unchecked.collect_tree::<BTreeSet<_>>()),
            gaps: absent.gaps.iter().map(|gap| &*gap.broker_name).collect(),
            lost_topics: lost.map(|topic| &*topic.name).collect(),
            unwritable_topics: failing.unwritable,
            partly_writable_topics: failing.partly_writable,
            read_only_topics: failing.read_only,
            silent_topics: failing.silent,
            unread_topics: failing.unread,
            write_only_topics: failing.write_only,
        }
    }

    /// Keeps only what concerns a topic, or the brokers that have or last had its queues.
    pub(crate) fn restrict_to(&mut self, topic: &str) {
        let holders = self
            .present
            .snapshot
            .queues_of(topic)
            .map(|(group, _)| &*group.name);
        let names: BTreeSet<_> = holders.chain(self.last_broker_of(topic)).collect_tree();
        self.missing_brokers.retain(|it| names.contains(&*it.name));
        self.conflicts.retain(|it| {
            it.claims
                .iter()
                .any(|claim| names.contains(&*claim.broker_name))
        });
        for list in [
            &mut self.lost_broker_names,
            &mut self.drained_lost_names,
            &mut self.empty_groups,
            &mut self.unchecked_names,
        ] {
            list.retain(|name| names.contains(name));
        }
        let lists = [
            &mut self.lost_topics,
            &mut self.unwritable_topics,
            &mut self.partly_writable_topics,
            &mut self.read_only_topics,
            &mut self.silent_topics,
            &mut self.unread_topics,
            &mut self.write_only_topics,
        ];
        for list in lists {
            list.retain(|name| *name == topic);
        }
        let (snapshot, absent) = (&self.present.snapshot, &self.present.absent);
        self.shortfalls.retain_mut(|it| {
            it.topics = Vec::from_iter(snapshot.lacks(&it.broker, topic));
            it.count = it.topics.len();
            it.count > 0
        });
        if snapshot.topic_id(topic).is_some() || absent.topics.get(topic).is_some() {
            self.gaps.clear();
        }
        self.scope = Some(names);
    }

    pub(crate) fn findings(&self) -> Findings {
        let is_wanted = |name: &str| self.scope.as_ref().is_none_or(|names| names.contains(name));
        let mut findings = Findings::default();
        findings.add(
            check::BROKER_REJECTED,
            self.present.rejected.describe(is_wanted),
        );
        self.check_brokers(&mut findings);
        self.check_shortfalls(&mut findings);
        self.check_topics(&mut findings);
        self.check_records(&mut findings);
        conflicts::check(&self.conflicts, &mut findings);
        findings.add(
            check::SWITCH_INTERRUPTED,
            expired_leases(&self.present.snapshot, is_wanted),
        );
        findings
    }

    fn last_broker_of(&self, topic: &str) -> Option<&'a str> {
        self.present.absent.topics.get(topic)?.broker_name()
    }

    fn check_brokers(&self, findings: &mut Findings) {
        let present = self.present;
        let start = at_least(present.absent.lacks_brokers());
        let labels = Vec::from_iter(self.missing_brokers.iter().map(|it| present.label(it)));
        let text = match &self.missing_brokers[..] {
            [] => None,
            [broker] => Some(format!(
                "Broker {} is missing: {}.",
                labels[0],
                present.departure_phrase(broker)
            )),
            _ => Some(format!(
                "{start}{} brokers are missing: {}.",
                labels.len(),
                few(&labels)
            )),
        };
        // `forget` takes a name only if all its brokers are gone.
        let subjects =
            self.missing_brokers
                .iter()
                .map(|it| match present.snapshot.group_named(&it.name) {
                    Some(_) => &*it.addr,
                    None => &*it.name,
                });
        let finding =
            text.map(|text| Finding::new(check::BROKER_MISSING, text).about("BROKER", subjects));
        findings.0.extend(finding);
        for (check, start, names, state) in [
            (
                check::BROKER_MISSING,
                start,
                &self.lost_broker_names,
                "no broker left",
            ),
            (
                check::DRAINED_BROKER_GONE,
                "",
                &self.drained_lost_names,
                "a drain, and no broker left",
            ),
            (
                check::GROUP_EMPTY,
                "",
                &self.empty_groups,
                "no application topic, and so no traffic",
            ),
        ] {
            if !names.is_empty() {
                let subject = count(names.len(), "broker name has", "broker names have");
                let text = format!("{start}{subject} {state}: {}.", few(names));
                findings
                    .0
                    .push(Finding::new(check, text).about("BROKER", names.iter().copied()));
            }
        }
    }

    fn check_shortfalls(&self, findings: &mut Findings) {
        for (check, role, effect) in [
            (
                check::MASTER_LACKS_TOPICS,
                "master",
                "clients can fail there",
            ),
            (
                check::SLAVE_LACKS_TOPICS,
                "slave",
                "clients would fail after a failover",
            ),
            (
                check::REPLICA_LACKS_TOPICS,
                "slave",
                "consumers cannot read there, and sends would fail if DLedger elected it",
            ),
        ] {
            let mut found = self
                .shortfalls
                .iter()
                .filter(|it| self.check_of(&it.broker).code == check.code);
            for it in found.by_ref().take(MAX_DESCRIBED_SHORTFALLS) {
                let (name, addr) = (&it.broker.group.name, &*it.broker.member.addr);
                let number = count(it.count, "topic", "topics");
                let text = format!(
                    "The {role} of {name} at {addr} lacks {number}, so {effect}: {}.",
                    phrases::list(it.topics.iter().take(phrases::NAMES), it.count)
                );
                findings.0.push(Finding::new(check, text));
            }
            let others = Vec::from_iter(found.map(|it| &it.broker.group.name));
            if !others.is_empty() {
                findings.add(
                    check,
                    [format!("Further {role}s lack topics in {}.", few(&others))],
                );
            }
        }
    }

    /// Reports what a full record may hide.
    fn check_records(&self, findings: &mut Findings) {
        if !self.gaps.is_empty() {
            let text = format!(
                "The record of lost topics was full when {} left, so it may lack their topics: {}.",
                count(self.gaps.len(), "broker name", "broker names"),
                few(&self.gaps)
            );
            let finding = Finding::new(check::TOPIC_LOST, text);
            (findings.0).push(finding.about("BROKER", self.gaps.iter().copied()));
        }
        if !self.unchecked_names.is_empty() {
            let text = format!(
                "The record of topics that brokers omit is full, so brokers of these names may lack topics: {}.",
                few(&self.unchecked_names)
            );
            findings.add(check::LIMIT_NEAR, [text]);
        }
        if self.scope.is_none() && self.present.absent.lacks_brokers() {
            let text =
                "The record of missing brokers was full within the last day, so it may lack some.";
            let mut finding = Finding::new(check::REPORT_INCOMPLETE, text);
            "Compare `mqadmin clusterList` with your list of brokers."
                .clone_into(&mut finding.remedy);
            findings.0.push(finding);
        }
    }

    /// The check that fails if this broker lacks a topic.
    fn check_of(&self, Broker { group, member, .. }: &Broker<'_>) -> &'static Check {
        let is_electable = || match self.present.controller_member(&group.name, &member.addr) {
            Some(member) => member.is_in_sync,
            None => self.present.snapshot.has_master_epoch(group),
        };
        if member.id == MASTER_ID {
            check::MASTER_LACKS_TOPICS
        } else if group.enable_acting_master || is_electable() {
            check::SLAVE_LACKS_TOPICS
        } else {
            check::REPLICA_LACKS_TOPICS
        }
    }

    fn check_topics(&self, findings: &mut Findings) {
        let mut add = |check, start: &str, names: &[&str], [one, many]: [&str; 2]| {
            if !names.is_empty() {
                let text = format!("{start}{}: {}.", count(names.len(), one, many), few(names));
                let brokers = names.iter().filter_map(|name| self.last_broker_of(name));
                let finding = Finding::new(check, text).about("BROKER", brokers);
                findings.0.push(finding.about("TOPIC", [names[0]]));
            }
        };
        add(
            check::TOPIC_LOST,
            at_least(self.present.absent.lacks_topics()),
            &self.lost_topics,
            ["topic has lost its route", "topics have lost their routes"],
        );
        add(
            check::TOPIC_UNWRITABLE,
            "",
            &self.unwritable_topics,
            [
                "topic has no writable queue",
                "topics have no writable queue",
            ],
        );
        add(
            check::TOPIC_PARTLY_WRITABLE,
            "",
            &self.partly_writable_topics,
            [
                "ordered or static topic has queues to which sends fail",
                "ordered or static topics have queues to which sends fail",
            ],
        );
        add(
            check::MASTER_SILENT,
            "",
            &self.silent_topics,
            [
                "topic has writable queues only on silent masters",
                "topics have writable queues only on silent masters",
            ],
        );
        add(
            check::TOPIC_READ_ONLY,
            "",
            &self.read_only_topics,
            ["topic is read-only", "topics are read-only"],
        );
        add(
            check::QUEUES_UNREAD,
            "",
            &self.unread_topics,
            [
                "topic gets messages that no consumer reads",
                "topics get messages that no consumer reads",
            ],
        );
        add(
            check::TOPIC_WRITE_ONLY,
            "",
            &self.write_only_topics,
            ["topic is write-only", "topics are write-only"],
        );
    }
}

fn at_least(is_incomplete: bool) -> &'static str {
    if is_incomplete { "At least " } else { "" }
}
