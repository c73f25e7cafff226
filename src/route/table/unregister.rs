//! Removes brokers: on request, when their connection closes, or when they expire. All three share
//! one path (`RouteInfoManager.unRegisterBroker` and `onChannelDestroy`).

use std::sync::Arc;

use super::row::Row;
use super::{CHANGE_UNITS, Table};
use crate::route::command::{
    Effects, Event, Identity, MinBrokerIdNotice, Outcome, RemovalReason, Unregistration,
};
use crate::route::snapshot::LiveEntry;
use crate::route::snapshot::group::Member;
use crate::route::topics::records::Mask;
use crate::route::{Name, Now};
use crate::wire::model::{MASTER_ID, PERM_WRITE};
use crate::wire::pace::Pace;

impl Table {
    /// Unregisters a broker (104): removes the member of the named group with this address. The cluster
    /// and the broker id are ignored.
    pub(super) async fn unregister(
        &mut self,
        u: &Unregistration,
        effects: &mut Effects,
        pace: &Pace,
    ) -> Outcome {
        let name = u.broker_name.as_deref();
        let Some(group) = name.and_then(|name| self.next.group_id(name)) else {
            return Outcome::Done;
        };
        if let Some(addr) = &u.broker_addr
            && let Some(entry) = self.next.live_in(group, addr).cloned()
        {
            self.remove_live(&entry, RemovalReason::Unregistered, effects, pace)
                .await;
        }
        // Java checks the named group for a missing master even if nothing was removed from it.
        self.write_protect_without_master(group, pace).await;
        Outcome::Done
    }

    /// Removes the brokers that belong to the closed connection. A broker stays if the close does not
    /// show that it has ended: it moves to a spare connection, or becomes unconfirmed.
    pub(super) async fn connection_gone(
        &mut self,
        now: Now,
        conn: u64,
        follows_delay: bool,
        effects: &mut Effects,
        pace: &Pace,
    ) -> Outcome {
        let follows_delay = follows_delay || self.stalls.may_explain_close(now);
        self.dirty |= self.next.collisions.close(conn);
        for (group, addr) in self.brokers.close_spare(conn) {
            if let Some(entry) = self.next.live_in(group, &addr).cloned() {
                self.unconfirm_topics_of(&entry, pace).await;
            }
        }
        let owned = self
            .brokers
            .owned_by(conn)
            .filter_map(|(group, addr)| self.next.live_in(*group, addr));
        let stays = |entry: &Arc<LiveEntry>| {
            let may_live = follows_delay || entry.live.senders.has_other_connection();
            let has_taken_address =
                |other: &Arc<LiveEntry>| other.group != entry.group && !other.is_unconfirmed();
            self.brokers.has_spare(entry)
                || may_live && !self.next.live_at(&entry.addr).any(has_taken_address)
        };
        let (staying, leaving): (Vec<_>, Vec<_>) = owned.cloned().partition(stays);
        for entry in staying {
            entry.live.senders.forget_other();
            let conn = self.brokers.take_spare(&entry);
            let kept = LiveEntry {
                conn,
                ..LiveEntry::clone(&entry)
            };
            // A shorter timeout runs from now, because the close may have cost the broker a registration.
            let cut_ms = entry.timeout_ms.abs_diff(kept.effective_timeout_ms());
            entry.live.add_grace(cut_ms, now.mono_ms);
            self.insert_live_entry(kept);
            self.unconfirm_topics_of(&entry, pace).await;
            pace.step(CHANGE_UNITS).await;
        }
        for entry in leaving {
            // The idle timeout may close the connection of a frozen broker before the next scan finds it.
            let why = match entry.live.silent_ms(now.mono_ms) {
                silent_ms if silent_ms as i64 >= entry.timeout_ms => {
                    RemovalReason::Expired { silent_ms }
                }
                _ => RemovalReason::ConnectionClosed,
            };
            self.remove_live(&entry, why, effects, pace).await;
        }
        Outcome::Done
    }

    /// The entries of other names that a registration replaces at its address: the unconfirmed ones, and
    /// the broker's own old name. A broker with a connection of its own is alive, and stays.
    pub(super) fn superseded_by(
        &self,
        id: &Identity,
        conn: u64,
    ) -> impl Iterator<Item = &Arc<LiveEntry>> {
        self.next.live_at(&id.broker_addr).filter(move |entry| {
            let is_same_broker = entry.conn == Some(conn) && *entry.cluster == *id.cluster;
            (is_same_broker || entry.is_unconfirmed()) && self.next.name_of(entry) != id.broker_name
        })
    }

    pub(super) async fn vacate_address(
        &mut self,
        id: &Identity,
        conn: u64,
        effects: &mut Effects,
        pace: &Pace,
    ) {
        for entry in self.superseded_by(id, conn).cloned().collect::<Vec<_>>() {
            self.remove_live(&entry, RemovalReason::Replaced, effects, pace)
                .await;
        }
        // From now on, the connection keeps no other name at this address alive.
        for other in self.next.live_at(&id.broker_addr) {
            if *other.cluster == *id.cluster && self.next.name_of(other) != id.broker_name {
                self.brokers
                    .remove_spare(conn, &(other.group, other.addr.clone()));
            }
        }
    }

    /// Removes a live entry and its member.
    pub(super) async fn remove_live(
        &mut self,
        entry: &LiveEntry,
        why: RemovalReason,
        effects: &mut Effects,
        pace: &Pace,
    ) {
        self.stop_following_group(entry.group);
        self.leave_topics_to_slaves(entry);
        self.take_live(entry.group, &entry.addr, None);
        self.detach(entry.group, &entry.addr, why, effects, pace)
            .await;
    }

    /// Removes the member at `addr` from its group. An empty group is removed with its topics. A
    /// group that has lost its master and allows an acting one becomes read-only.
    pub(super) async fn detach(
        &mut self,
        group: u32,
        addr: &Name,
        why: RemovalReason,
        effects: &mut Effects,
        pace: &Pace,
    ) {
        let Some(current) = self.next.group(group).cloned() else {
            return;
        };
        let Some(member) = current.member_at(addr).cloned() else {
            return;
        };
        let was_min = current.min_id() == Some(member.id);
        let alone = current.members.len() == 1;
        drop(current);
        self.report_departure(group, &member, why, effects);
        if alone {
            self.journal.last_broker_left(group, why);
            self.remove_group_and_topics(group, pace).await;
            return;
        }
        self.change_group(group, |g| g.members.retain(|m| m.addr != member.addr));
        self.write_protect_without_master(group, pace).await;
        if was_min {
            self.record_offline(group, member);
        }
    }

    /// Records that the group has lost its lowest broker id. The remaining members get one notice
    /// when the command has ended.
    fn record_offline(&mut self, group: u32, member: Member) {
        let Some(name) = self.next.group(group).map(|g| g.name.clone()) else {
            return;
        };
        match self.offline.get_mut(&name) {
            Some(lowest) if lowest.id <= member.id => {}
            Some(lowest) => *lowest = member,
            None => drop(self.offline.insert(name, member)),
        }
    }

    /// Notifies the members (905) of groups that have lost their lowest broker id in this command.
    pub(super) fn notify_offline(&mut self, effects: &mut Effects) {
        for (name, member) in std::mem::take(&mut self.offline) {
            if self.next.settings.notify_min_broker_id_changed {
                effects.notices.extend(self.offline_notice(&name, &member));
            }
        }
    }

    async fn remove_group_and_topics(&mut self, group: u32, pace: &Pace) {
        self.edit_rows(group, |row| row.remove(Mask::MAX), pace)
            .await;
        if let Some(name) = self.next.group(group).map(|g| g.name.clone()) {
            for (topic, bname) in self.mappings.mappings_of(&name) {
                self.remove_mapping(&topic, &bname);
                pace.step(CHANGE_UNITS).await;
            }
        }
        self.forget_group(group);
    }

    async fn write_protect_without_master(&mut self, group: u32, pace: &Pace) {
        let Some(current) = self.next.group(group) else {
            return;
        };
        // As in Java (`isNoMasterExists`), a negative id counts as a master here, and nowhere else.
        let no_master = current.min_id().is_some_and(|min| min > MASTER_ID);
        if !current.enable_acting_master || !no_master {
            return;
        }
        let protect = |row: &mut Row| row.change_perm(Mask::MAX, |perm| perm & !PERM_WRITE);
        self.edit_rows(group, protect, pace).await;
    }

    /// The notice (905) to all remaining members. Only groups that allow an acting master need it.
    fn offline_notice(&self, group: &str, gone: &Member) -> Option<MinBrokerIdNotice> {
        let group = self
            .next
            .group_named(group)
            .filter(|g| g.enable_acting_master)?;
        let min = group.members.first()?;
        Some(MinBrokerIdNotice {
            targets: group.members.iter().map(|m| m.addr.clone()).collect(),
            min_broker_id: min.id,
            min_broker_addr: min.addr.clone(),
            offline_broker_addr: Some(gone.addr.clone()),
            ha_broker_addr: None,
        })
    }

    pub(super) fn report_departure(
        &mut self,
        group: u32,
        member: &Member,
        why: RemovalReason,
        effects: &mut Effects,
    ) {
        if let Some(group) = self.next.group(group) {
            self.announce(Event::BrokerLeft(group.broker_ref(member), why), effects);
        }
    }
}
