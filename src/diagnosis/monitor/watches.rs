//! For each group, what decides whether its queues take messages, and when that can change without a note.

use std::mem::take;
use std::sync::Arc;

use smallvec::SmallVec;

use super::brokers::{Change, Names};
use crate::diagnosis::checks::table::MASTER_LACKS_TOPICS;
use crate::diagnosis::present::Present;
use crate::diagnosis::record::clock::Step;
use crate::route::Name;
use crate::route::kv::drain::Drain;
use crate::route::liveness::Live;
use crate::route::silence::OVERDUE_MS;
use crate::route::snapshot::LiveEntry;
use crate::route::snapshot::group::Group;
use crate::route::topics::records::Mask;
use crate::route::topics::set::TopicSet;
use crate::wire::model::MASTER_ID;

/// By group id.
#[derive(Default)]
pub(super) struct Watches {
    all: Vec<Option<Watch>>,
    /// The groups that have [`Watch::is_newly_silent`] or [`Watch::newly_lacking`].
    unsettled: Vec<u32>,
}

#[derive(Default)]
pub(super) struct Watch {
    pub(super) name: Name,
    pub(super) service: Service,
    /// The master's last sign of life, if it is silent.
    pub(super) silent_since: i64,
    /// The topics that the master lacks, and since when it has omitted the latest of them.
    pub(super) lacking: TopicSet,
    pub(super) lacking_since: i64,
    /// The topics that the master has omitted ever since it connected, so that it has taken none of their messages.
    pub(super) never_listed: TopicSet,
    pub(super) has_lacked_before_start: bool,
    /// What the monitor has found since it last examined the topics, although it happened earlier.
    pub(super) is_newly_silent: bool,
    pub(super) newly_lacking: TopicSet,
    /// When the group last changed in a way that concerns its topics.
    pub(super) changed: i64,
    shares_address: bool,
    /// When a broker can next become overdue or late.
    due_ms: u64,
    /// The brokers whose next sign of life can change a check.
    awaited: SmallVec<(Arc<Live>, Signs), 1>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Service {
    pub(super) has_master: bool,
    /// `None` also if the master is unconfirmed.
    pub(super) master_conn: Option<u64>,
    pub(super) drain: Option<Drain>,
    pub(super) silence: Option<Silence>,
    /// `brokerPermission` and `wipeWritePerm` leave a master without any writable topic, system topics included.
    /// Its read-only queues are then not due to a topic's configuration.
    pub(super) is_protected: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Silence {
    /// The master does not respond to probes.
    Suspect,
    Late,
}

/// Takes the topics that must be examined.
pub(super) trait Marks {
    /// The queues of these topics, or their brokers, have changed at `time`.
    fn mark(&mut self, page: u32, topics: Mask, time: i64);
    /// Nothing has changed at `time`, but a master has turned out to be silent, or to lack these topics.
    fn mark_found(&mut self, page: u32, topics: Mask, time: i64);
    /// Called if a group has a master again.
    fn mark_bereft(&mut self, time: i64);
}

/// When a broker was last heard, and when it last repeated a registration.
type Signs = (Option<u64>, u64);

fn signs_of(live: &Live) -> Signs {
    (live.heard_ms(), live.repeated_ms())
}

/// The pages in which the sets differ, each with its topics in both.
fn differences(old: &TopicSet, new: &TopicSet) -> impl Iterator<Item = (u32, Mask, Mask)> {
    let pages = (old != new).then(|| old.pages().chain(new.pages()));
    let all = pages
        .into_iter()
        .flatten()
        .map(|(page, _)| (page, old.of_page(page), new.of_page(page)));
    all.filter(|(_, had, has)| had != has)
}

impl Watches {
    pub(super) fn get(&self, group: u32) -> Option<&Watch> {
        self.all.get(group as usize)?.as_ref()
    }

    pub(super) fn sharing_addresses(&self) -> impl Iterator<Item = u32> {
        let all = (0..).zip(&self.all);
        all.filter_map(|(id, watch)| watch.as_ref()?.shares_address.then_some(id))
    }

    pub(super) fn follow_step(&mut self, step: Step) {
        for watch in self.all.iter_mut().flatten() {
            for time in [
                &mut watch.silent_since,
                &mut watch.lacking_since,
                &mut watch.changed,
            ] {
                *time = step.apply(*time);
            }
        }
    }

    pub(super) fn find_due(&mut self, present: &Present, names: &mut Names) {
        for slot in &mut self.all {
            let Some(watch) = slot else { continue };
            let heard = watch
                .awaited
                .iter()
                .find(|(live, signs)| signs_of(live) != *signs);
            if let Some((live, _)) = heard {
                let time = present.wall_time(live.heard_ms().unwrap_or(present.now.mono_ms));
                names.mark(&watch.name, Change::at(time));
            } else if watch.due_ms <= present.now.mono_ms {
                names.mark_unchanged(&watch.name, present.now.wall_ms);
            } else {
                continue;
            }
            slot.take_if(|watch| present.snapshot.group_id(&watch.name).is_none());
        }
    }

    /// Reads a group again, and marks the topics that its change concerns.
    pub(super) fn refresh(
        &mut self,
        name: &Name,
        change: Change,
        present: &Present,
        topics: &mut impl Marks,
    ) {
        let snapshot = &present.snapshot;
        let Some((id, group)) = snapshot
            .group_id(name)
            .and_then(|id| Some((id, snapshot.group(id)?)))
        else {
            return;
        };
        if self.all.len() <= id as usize {
            self.all.resize_with(id as usize + 1, || None);
        }
        let old = self.all[id as usize].take().filter(|it| it.name == *name);
        let mut new = Watch::of(id, group, present);
        if new.service.has_master && old.as_ref().is_none_or(|it| !it.service.has_master) {
            topics.mark_bereft(change.time);
        }
        let is_changed = old.as_ref().is_none_or(|it| it.service != new.service);
        let is_only_silent = old.as_ref().is_some_and(|old| {
            let silence = new.service.silence;
            silence.is_some()
                && new.service
                    == Service {
                        silence,
                        ..old.service
                    }
        });
        if is_changed {
            snapshot
                .rows_of(id)
                .for_each(|(page, own, _)| match is_only_silent {
                    true => topics.mark_found(page, own, change.since),
                    false => topics.mark(page, own, change.since),
                });
        }
        let old = old.unwrap_or_default();
        if old.service.silence.is_some() {
            new.silent_since = new.silent_since.min(old.silent_since);
        }
        new.is_newly_silent =
            old.is_newly_silent || old.service.silence.is_none() && new.service.silence.is_some();
        new.newly_lacking = old.newly_lacking;
        if old.service.master_conn == new.service.master_conn {
            let omitted = take(&mut new.never_listed);
            for (page, earlier) in old.never_listed.pages() {
                new.never_listed
                    .insert(page, earlier & omitted.of_page(page));
            }
        }
        let mut has_other_lacks = false;
        for (page, had, has) in differences(&old.lacking, &new.lacking) {
            topics.mark(page, had & !has, change.time);
            topics.mark_found(page, has & !had, change.time);
            new.newly_lacking.insert(page, has & !had);
            has_other_lacks = true;
        }
        for (page, had, has) in differences(&old.never_listed, &new.never_listed) {
            topics.mark(page, had ^ has, change.time);
            has_other_lacks = true;
        }
        new.changed = match is_changed || has_other_lacks || change.has_edits {
            true => change.time,
            false => old.changed,
        };
        if new.is_newly_silent || !new.newly_lacking.is_empty() {
            self.unsettled.push(id);
        }
        self.all[id as usize] = Some(new);
    }

    /// Called when all marked topics are examined.
    pub(super) fn settle(&mut self) {
        for id in self.unsettled.drain(..) {
            if let Some(watch) = &mut self.all[id as usize] {
                (watch.is_newly_silent, watch.newly_lacking) = (false, TopicSet::default());
            }
        }
    }
}

impl Watch {
    fn of(id: u32, group: &Group, present: &Present) -> Self {
        let snapshot = &present.snapshot;
        let mut watch = Self {
            name: group.name.clone(),
            due_ms: u64::MAX,
            ..Self::default()
        };
        watch.service.drain = snapshot.kv.drain_of(&group.name);
        for entry in snapshot.live_members(group) {
            watch.add_deadlines(entry, present);
            watch.shares_address |= snapshot.live_at(&entry.addr).nth(1).is_some();
            if entry.broker_id == MASTER_ID {
                watch.add_master(id, entry, present);
            }
        }
        watch
    }

    fn add_master(&mut self, id: u32, master: &LiveEntry, present: &Present) {
        let snapshot = &present.snapshot;
        (self.service.has_master, self.service.master_conn) = (true, master.conn);
        self.never_listed = snapshot.omitted_by(master);
        self.has_lacked_before_start = present.has_failed_before_start(MASTER_LACKS_TOPICS, master);
        self.service.is_protected = snapshot
            .topics_of_master(id, |it| it.is_writable())
            .next()
            .is_none();
        self.silent_since = present.last_heard(master);
        if snapshot.has_silent_master(&self.name) {
            self.service.silence = Some(Silence::Suspect);
            // It has responded to probes until about then.
            let probed_ms = snapshot.settings.silent_broker_ms.map_or(0, |ms| ms as i64);
            self.silent_since = self.silent_since.max(present.now.wall_ms - probed_ms);
        } else if present.is_late(master) {
            self.service.silence = Some(Silence::Late);
        }
        if let Some((topics, since_ms)) = snapshot.lacked_by(master) {
            (self.lacking, self.lacking_since) = (topics, present.wall_time(since_ms));
        }
    }

    fn add_deadlines(&mut self, entry: &LiveEntry, present: &Present) {
        // Read first, so that a sign which arrives meanwhile causes another round.
        let signs = signs_of(&entry.live);
        let (now_ms, up_ms) = (present.now.mono_ms, present.facts.up_ms);
        let silent_ms = present.silent_ms(entry);
        let limits = [
            (entry.late_ms(), silent_ms),
            (OVERDUE_MS, silent_ms),
            // A restored broker gets this time before either check can fail.
            (OVERDUE_MS, up_ms),
        ];
        for left_ms in limits
            .iter()
            .filter_map(|(limit_ms, ms)| limit_ms.checked_sub(*ms))
        {
            self.due_ms = self.due_ms.min(now_ms.saturating_add(left_ms + 1));
        }
        if silent_ms > OVERDUE_MS.min(entry.late_ms()) || present.snapshot.awaits_proof(entry) {
            self.awaited.push((Arc::clone(&entry.live), signs));
        }
    }
}
