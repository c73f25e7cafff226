//! Corrects the roles of unconfirmed brokers from the state of the embedded controller. The server may
//! have missed an election, and the brokers' next registrations can be 30 seconds away.

use std::sync::Arc;

use super::{CHANGE_UNITS, STEP_UNITS, Table};
use crate::controller::{GroupReport, Health, Trouble};
use crate::route::command::{Effects, Event, RemovalReason};
use crate::route::snapshot::LiveEntry;
use crate::route::snapshot::group::Member;
use crate::wire::model::{DataVersion, MASTER_ID};
use crate::wire::pace::Pace;

/// The entries of a group that contradict the controller.
struct MissedElection {
    demoted: Option<Arc<LiveEntry>>,
    elected: Option<Arc<LiveEntry>>,
}

impl Table {
    pub(in crate::route) async fn follow_elections(
        &mut self,
        reports: &[GroupReport],
        effects: &mut Effects,
        pace: &Pace,
    ) {
        if !self.next.has_unconfirmed_brokers() {
            return;
        }
        for report in reports {
            pace.step(4 * STEP_UNITS).await;
            let Some(MissedElection { demoted, elected }) = self.missed_election(report) else {
                continue;
            };
            if let Some(entry) = demoted {
                match self.free_slave_id(report, &entry) {
                    Some(id) => self.change_role(&entry, id, report, effects),
                    // The elected master takes its place below.
                    None if elected.is_some() => {}
                    None => {
                        self.remove_live(&entry, RemovalReason::Replaced, effects, pace)
                            .await
                    }
                }
            }
            if let Some(entry) = elected {
                self.change_role(&entry, MASTER_ID, report, effects);
            }
            pace.step(2 * CHANGE_UNITS).await;
        }
        self.notify_offline(effects);
        self.settle();
        self.commit(pace).await;
    }

    /// `None` if the tables agree with the controller, or may know better.
    fn missed_election(&self, report: &GroupReport) -> Option<MissedElection> {
        let master = report
            .members
            .iter()
            .find(|m| Some(m.id) == report.master)?;
        let group = self.next.group_named(&report.name)?;
        let holder = group.member(MASTER_ID);
        // The controller also remembers groups whose brokers have stopped using it.
        if holder.is_some_and(|holder| *holder.addr == master.address)
            || master.health != Health::Alive
            || report.trouble.as_ref().is_some_and(Trouble::is_held)
        {
            return None;
        }
        let entry_of = |member: &Member| self.next.live_member(group, member).cloned();
        let demoted = holder.and_then(entry_of);
        let elected = group.member_at(&master.address).and_then(entry_of);
        // A broker registers with the master epoch as its state version.
        let is_outdated = |entry: &Arc<LiveEntry>| {
            let epoch = entry
                .data_version
                .map_or(0, |version| version.state_version);
            entry.is_unconfirmed()
                && *entry.cluster == report.cluster
                && epoch < report.master_epoch.into()
        };
        let is_missed = demoted.iter().chain(&elected).all(is_outdated);
        is_missed.then_some(MissedElection { demoted, elected })
    }

    /// The id with which the broker will register as a slave, unless another member has it.
    fn free_slave_id(&self, report: &GroupReport, entry: &LiveEntry) -> Option<i64> {
        let known = report.members.iter().find(|m| m.address == *entry.addr)?;
        let is_free = self.next.group(entry.group)?.member(known.id).is_none();
        is_free.then_some(known.id)
    }

    /// Gives the broker this id, and removes the member that has it. The broker stays unconfirmed.
    fn change_role(
        &mut self,
        entry: &LiveEntry,
        id: i64,
        report: &GroupReport,
        effects: &mut Effects,
    ) {
        let Some(group) = self.next.group(entry.group).cloned() else {
            return;
        };
        let Some(old) = group.member_at(&entry.addr) else {
            return;
        };
        if let Some(holder) = group.member(id) {
            self.take_live(entry.group, &holder.addr, None);
            self.report_departure(entry.group, holder, RemovalReason::Replaced, effects);
        }
        self.report_departure(entry.group, old, RemovalReason::Replaced, effects);
        let member = Member { id, ..old.clone() };
        self.announce(Event::BrokerJoined(group.broker_ref(&member)), effects);
        self.change_group(entry.group, |stored| {
            stored.members.retain(|m| m.addr != member.addr);
            stored.put(member.clone());
        });
        // With the new epoch, a demoted master that wakes up cannot take the role back.
        let state_version = report.master_epoch.into();
        self.insert_live_entry(LiveEntry {
            broker_id: id,
            data_version: entry.data_version.map(|old| DataVersion {
                state_version,
                ..old
            }),
            ..entry.clone()
        });
        // The other NameServer may have missed the election too.
        self.stop_following_group(entry.group);
    }
}
