//! The health checks of brokers and topics: what clients have lost, or would lose in a failover.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::departures::failing;
use crate::collect::CollectTree as _;
use crate::diagnosis::checks::finding::{Failing, Finding, Findings};
use crate::diagnosis::checks::table::{self as check, Check};
use crate::diagnosis::conflicts::{self, LocatedConflict};
use crate::diagnosis::faults::Fault;
use crate::diagnosis::phrases::{self, count, few, quoted};
use crate::diagnosis::present::{Present, Scope};
use crate::diagnosis::record::brokers::AbsentBroker;
use crate::route::read::inventory::Shortfall;
use crate::route::read::overview::Broker;
use crate::route::snapshot::WALK_UNITS;
use crate::wire::model::MASTER_ID;
use crate::wire::pace::Pace;

/// Further brokers that lack topics share one sentence for each check.
const MAX_DESCRIBED_SHORTFALLS: usize = 5;

/// A finding before it is worded, so that `why` can filter its subjects. It borrows their names, because an
/// outage can have a million.
pub(crate) struct Subjects<'a> {
    pub(crate) check: &'static Check,
    /// The key in the `lists` of a report. Empty if there is none.
    pub(crate) list: &'static str,
    /// What follows their number, for one and for several.
    wording: [&'static str; 2],
    pub(crate) names: Vec<&'a str>,
}

pub(crate) struct Outage<'a> {
    present: &'a Present,
    scope: Scope<'a>,
    /// Newest first.
    pub(crate) missing_brokers: Vec<&'a AbsentBroker>,
    groups: Vec<Subjects<'a>>,
    topics: Vec<Subjects<'a>>,
    pub(crate) conflicts: Vec<&'a LocatedConflict>,
    pub(crate) shortfalls: Vec<Shortfall<'a>>,
    /// The names of brokers that may lack more topics than `shortfalls` counts.
    unchecked_names: Vec<&'a str>,
    /// Absent broker names that may have taken along more topics than the record has.
    gaps: Vec<&'a str>,
}

impl<'a> Outage<'a> {
    /// Checks only brokers and broker names.
    pub(crate) async fn of(present: &'a Present, scope: Scope<'a>) -> Self {
        let (snapshot, pace) = (&*present.snapshot, Pace::default());
        let is_wanted =
            |it: &&LocatedConflict| it.claims.iter().any(|it| scope.has(&it.broker_name));
        let conflicts = Vec::from_iter(present.conflicts.iter().filter(is_wanted));
        let mut missing_brokers = scope.absent_brokers(&present.open);
        missing_brokers.retain(|broker| broker.is_missing());
        let mut names: Vec<_> = missing_brokers.iter().map(|broker| &*broker.name).collect();
        names.dedup();
        names.retain(|name| snapshot.group_named(name).is_none());
        let (drained_lost_names, lost_broker_names): (Vec<_>, _) = names
            .into_iter()
            .partition(|name| snapshot.kv.drain_of(name).is_some());
        let deposed = Vec::from_iter(conflicts.iter().filter_map(|it| it.deposed_master()));
        missing_brokers.retain(|broker| {
            drained_lost_names.binary_search(&&*broker.name).is_err()
                && deposed
                    .iter()
                    .all(|it| (&it.broker_name, &it.addr) != (&broker.name, &broker.addr))
        });
        missing_brokers.sort_by_key(|broker| Reverse(broker.time));
        let groups = scope.groups(snapshot);
        let shortfalls = snapshot
            .shortfalls(groups.iter().map(|it| it.0), &pace)
            .await;
        let lacking = shortfalls.iter().map(|it| &*it.broker.group.name);
        let lacking: BTreeSet<_> = lacking.collect_tree();
        let (mut empty_groups, mut unchecked_names) = (Vec::new(), Vec::new());
        for (id, group) in groups {
            let mut topics = snapshot.topics_of_master(id, |_| true);
            // Routes do send traffic to a master that has lost its topics.
            if group.has_master()
                && !lacking.contains(&*group.name)
                && !topics.any(|topic| snapshot.is_application(topic))
            {
                empty_groups.push(&*group.name);
            }
            unchecked_names.extend(snapshot.unchecked_brokers(id).next().map(|_| &*group.name));
            pace.step(16 * WALK_UNITS).await;
        }
        empty_groups.sort_unstable();
        unchecked_names.sort_unstable();
        Self {
            present,
            scope,
            missing_brokers,
            groups: vec![
                Subjects {
                    check: check::BROKER_MISSING,
                    list: "lostBrokerNames",
                    wording: [
                        "broker name has no broker left",
                        "broker names have no broker left",
                    ],
                    names: lost_broker_names,
                },
                Subjects {
                    check: check::DRAINED_BROKER_GONE,
                    list: "",
                    wording: [
                        "broker name has a drain, and no broker left",
                        "broker names have a drain, and no broker left",
                    ],
                    names: drained_lost_names,
                },
                Subjects {
                    check: check::GROUP_EMPTY,
                    list: "emptyBrokerNames",
                    wording: [
                        "broker name has no application topic, and so no traffic",
                        "broker names have no application topic, and so no traffic",
                    ],
                    names: empty_groups,
                },
            ],
            topics: Vec::new(),
            conflicts,
            shortfalls,
            unchecked_names,
            gaps: Vec::new(),
        }
    }

    /// Adds the checks of all topics.
    pub(crate) async fn add_topics(&mut self) {
        let (present, pace) = (self.present, Pace::default());
        let lost = present.open.absent_topics().filter(|it| it.is_lost);
        self.topics
            .push(lost_topics(lost.map(|it| it.name).collect()));
        for fault in Fault::ALL {
            let names = present.faults.topics(fault, &present.snapshot, &pace).await;
            self.add_faulty(fault, names);
        }
        self.gaps = present.open.gaps().map(|(name, _)| &**name).collect();
    }

    /// Adds the checks of one topic, and keeps only the shortfalls that concern it.
    pub(crate) fn add_topic(&mut self, topic: &'a str) {
        let Present {
            snapshot,
            open,
            faults,
            ..
        } = self.present;
        let (id, absent) = (snapshot.topic_id(topic), open.absent_topic(topic));
        let lost = absent.filter(|it| it.is_lost).map(|it| it.name);
        self.topics.push(lost_topics(Vec::from_iter(lost)));
        for fault in Fault::ALL
            .into_iter()
            .filter(|it| id.is_some_and(|id| faults.has(*it, id)))
        {
            self.add_faulty(fault, vec![topic]);
        }
        self.shortfalls.retain_mut(|it| {
            it.topics = Vec::from_iter(snapshot.lacks(&it.broker, topic));
            it.count = it.topics.len();
            it.count > 0
        });
        if id.is_none() && absent.is_none() {
            self.gaps = open.gaps().map(|(name, _)| &**name).collect();
        }
    }

    fn add_faulty(&mut self, fault: Fault, mut names: Vec<&'a str>) {
        let (check, list, wording) = fault.describe();
        match self.topics.iter_mut().find(|it| it.list == list) {
            Some(same) => same.names.append(&mut names),
            None => self.topics.push(Subjects {
                check,
                list,
                wording,
                names,
            }),
        }
    }

    pub(crate) fn subjects(&self) -> impl Iterator<Item = &Subjects<'a>> {
        self.groups.iter().chain(&self.topics)
    }

    /// The number of broker names or topics that fail a check.
    pub(crate) fn count(&self, check: &Check) -> usize {
        let failed = self.subjects().filter(|it| it.check.code == check.code);
        failed.map(|it| it.names.len()).sum()
    }

    pub(crate) fn findings(&self) -> Findings {
        let mut findings = Findings(self.present.rejected.findings(|name| self.scope.has(name)));
        self.check_brokers(&mut findings);
        for it in self.groups.iter().filter(|it| !it.names.is_empty()) {
            let names = it.names.iter().copied();
            // Each broker of a lost name is missing on its own.
            let subjects = names
                .clone()
                .filter(|_| it.check.code != check::BROKER_MISSING.code);
            (findings.0).push(self.describe(it).of_names(subjects).about("BROKER", names));
        }
        self.check_shortfalls(&mut findings);
        for it in self.topics.iter().filter(|it| !it.names.is_empty()) {
            let brokers = it.names.iter().filter_map(|name| self.last_broker_of(name));
            let finding = self.describe(it).about("BROKER", brokers);
            findings.0.push(finding.about("TOPIC", [it.names[0]]));
        }
        self.check_records(&mut findings);
        conflicts::check(&self.conflicts, &mut findings);
        self.check_leases(&mut findings);
        self.defer_to_rejections(&mut findings);
        findings
    }

    /// It does not help to start a broker that runs, but is rejected.
    fn defer_to_rejections(&self, findings: &mut Findings) {
        let rejected = &self.present.rejected;
        let mut missing = self.missing_brokers.iter();
        let all_run = missing.all(|it| rejected.contains(&it.name, Some(&it.addr)));
        let lost = self.topics.iter();
        let mut lost = lost
            .filter(|it| it.check.code == check::TOPIC_LOST.code)
            .flat_map(|it| &it.names);
        let all_topics_wait = lost.all(|topic| {
            self.last_broker_of(topic)
                .is_some_and(|name| rejected.contains(name, None))
        });
        for finding in &mut findings.0 {
            let is_due_to_rejections = finding.code == check::BROKER_MISSING.code && all_run
                || finding.code == check::TOPIC_LOST.code && all_topics_wait;
            if is_due_to_rejections && rejected.count() > 0 {
                finding.remedy =
                    "The broker runs, so follow the remedy of BROKER_REJECTED.".to_owned();
            }
        }
    }

    fn describe(&self, subjects: &Subjects<'_>) -> Finding {
        let (check, names, [one, many]) = (subjects.check, &subjects.names, subjects.wording);
        let (start, number) = (self.at_least(check), count(names.len(), one, many));
        Finding::new(check, format!("{start}{number}: {}.", few(names)))
    }

    fn at_least(&self, check: &Check) -> &'static str {
        let coverage = &self.present.open.coverage;
        let is_incomplete = check.code == check::BROKER_MISSING.code
            && coverage.brokers_dropped.is_some()
            || check.code == check::TOPIC_LOST.code && !self.gaps.is_empty();
        if is_incomplete { "At least " } else { "" }
    }

    fn last_broker_of(&self, topic: &str) -> Option<&'a str> {
        self.present.open.absent_topic(topic)?.broker_name()
    }

    fn check_brokers(&self, findings: &mut Findings) {
        let present = self.present;
        let start = self.at_least(check::BROKER_MISSING);
        let mut labels = Vec::from_iter(self.missing_brokers.iter().map(|it| present.label(it)));
        // Each server notices the losses in its own order, but all must write the same sentence.
        labels.sort_unstable();
        let zones = self.missing_brokers.iter().map(|it| it.zone.as_deref());
        let shared_zone = zones.reduce(|a, b| a.filter(|_| a == b)).flatten();
        let place = (shared_zone.filter(|zone| start.is_empty() && !zone.trim().is_empty()))
            .map_or_else(String::new, |zone| format!(" in zone {}", quoted(zone)));
        let text = match &self.missing_brokers[..] {
            [] => return,
            [broker] => format!(
                "Broker {} is missing{place}: {}.",
                labels[0],
                present.departure_phrase(broker)
            ),
            _ => format!(
                "{start}{} brokers are missing{place}: {}.",
                labels.len(),
                few(&labels)
            ),
        };
        let brokers = self.missing_brokers.iter();
        let subjects = brokers.map(|it| present.forget_argument(it));
        let failing = self.missing_brokers.iter().map(|it| failing(present, it));
        let finding = Finding::new(check::BROKER_MISSING, text).of(failing);
        findings.0.push(finding.about("BROKER", subjects));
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
                findings
                    .0
                    .push(Finding::new(check, text).at(&[name]).of([self.lacking(it)]));
            }
            let others = Vec::from_iter(found);
            if !others.is_empty() {
                let names = Vec::from_iter(others.iter().map(|it| &it.broker.group.name));
                let text = format!("Further {role}s lack topics in {}.", few(&names));
                let subjects = others.iter().map(|it| self.lacking(it));
                findings
                    .0
                    .push(Finding::new(check, text).at(&names).of(subjects));
            }
        }
    }

    fn lacking(
        &self,
        Shortfall {
            broker,
            count,
            topics,
        }: &Shortfall<'_>,
    ) -> Failing {
        let list = phrases::list(topics.iter().take(phrases::NAMES), *count);
        let since = self.present.snapshot.lacked_by(broker.live);
        let since = since.map(|(_, since_ms)| self.present.wall_time(since_ms));
        Failing::name(broker.group.name.clone(), format!("it lacks {list}"))
            .at(&broker.member.addr, since)
    }

    /// Names the groups that interrupted switches have left drained.
    fn check_leases(&self, findings: &mut Findings) {
        let expired = self.present.snapshot.kv.expired_leases().iter();
        let names = Vec::from_iter(expired.filter(|name| self.scope.has(name)));
        if !names.is_empty() {
            let text = format!(
                "An interrupted switch has left {} drained. Its lease has expired, so consumers are served again, \
                 but producers are not. Run the switch again with --to, or run namesrv undrain.",
                few(&names)
            );
            findings
                .0
                .push(Finding::new(check::SWITCH_INTERRUPTED, text).of_names(names));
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
            (findings.0)
                .push(Finding::new(check::LIMIT_NEAR, text).of_names(&self.unchecked_names));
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
}

fn lost_topics(names: Vec<&str>) -> Subjects<'_> {
    Subjects {
        check: check::TOPIC_LOST,
        list: "lostTopics",
        wording: ["topic has lost its route", "topics have lost their routes"],
        names,
    }
}
