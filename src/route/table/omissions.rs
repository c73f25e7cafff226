//! Compares each registration with the routes of its group, and records the broker's [`Omissions`].

#[cfg(test)]
mod tests;

use std::mem::{replace, take};
use std::sync::Arc;

use super::listing::Listing;
use super::{STEP_UNITS, Table};
use crate::route::Now;
use crate::route::snapshot::omissions::{Omissions, PAGE_BYTES, is_recorded};
use crate::route::snapshot::{LiveEntry, WALK_UNITS};
use crate::route::topics::records::{Mask, bit_of, ids_of};
use crate::route::topics::set::TopicSet;
use crate::wire::model::MASTER_ID;
use crate::wire::pace::Pace;

/// Maximum memory of all omissions. Beyond it, a broker's omissions are marked as incomplete.
const MAX_OMISSION_BYTES: usize = 64 << 20;
/// If the memory of the tables has a limit, omissions get at most this fraction of it.
const SHARE_OF_TABLES: usize = 16;

impl Table {
    /// Called after a registration is stored. `is_first` tells that the broker had not registered under this id.
    /// Returns whether the writer must see this registration again if the broker repeats it.
    pub(super) async fn note_omissions(
        &mut self,
        now: Now,
        entry: &LiveEntry,
        listing: &mut Listing,
        is_first: bool,
        pace: &Pace,
    ) -> bool {
        let (group, is_master) = (entry.group, entry.broker_id == MASTER_ID);
        if is_master
            && self
                .next
                .omissions
                .get(group)
                .is_some_and(|members| members.len() > 1)
        {
            self.forget_recreated(group, listing, pace).await;
        }
        let old = self.take_omissions(group, &entry.addr);
        let Some(membership) = self.memberships.get_mut(&group) else {
            return false;
        };
        let (entries, stored_digest) = (membership.entries, membership.stored_digest);
        // A master's topics have just been stored, so an equal count means equal sets.
        if entries == 0 || is_master && listing.len() == entries {
            membership.listed_in_round = 0;
            return false;
        }
        let is_increment = is_single_increment(listing, is_master);
        let has_own_topic = !is_increment && listing.has_own_topic();
        // The search reads the whole group, which a healthy master must not pay for each part or increment.
        let should_search = if is_increment {
            false
        } else if !is_master {
            has_own_topic || !old.as_ref().is_some_and(Omissions::has_suspicions)
        } else if has_own_topic {
            take(&mut membership.listed_in_round) + listing.len() != entries || is_first
        } else {
            membership.listed_in_round += listing.len();
            is_first || 2 * listing.len() >= entries
        };
        if !should_search && old.is_none() {
            return false;
        }
        let digest = listing.digest();
        if stored_digest == Some((entries, digest)) {
            return false;
        }
        let mut omissions = old.unwrap_or_else(|| Omissions::new(entry.addr.clone()));
        let listed = listing.ids(self, pace).await;
        for (page, listed) in listed.pages() {
            omissions.remove(page, listed);
            pace.step(STEP_UNITS).await;
        }
        // An operator may repeat an increment at a master, but that changes the version. A slave
        // changes its version whenever it tries to copy the topics.
        let version = entry.data_version.filter(|_| is_master && !has_own_topic);
        let digest = digest ^ version.map_or(0, |version| version.counter as u64);
        let is_repeat = !is_increment && replace(&mut omissions.last_digest, digest) == digest;
        if is_repeat {
            entry.live.note_repeat(now.mono_ms);
        }
        omissions.settle(self.next.evidence_of(entry));
        // A slave's list without its own topic may be a part, or all that a failed copy has left. Only a
        // repeat tells which.
        let is_ambiguous = !should_search && !is_master && !is_increment;
        if should_search || is_ambiguous && is_repeat {
            let omitted = self
                .newly_omitted(group, listed, &mut omissions, pace)
                .await;
            omissions.suspect(omitted, now.mono_ms);
        } else if has_own_topic {
            // The parts of this round have listed all topics.
            omissions.is_incomplete = false;
        }
        omissions.has_listed_own_topic = has_own_topic;
        if has_own_topic {
            omissions.count_round(now.mono_ms);
        }
        self.put_omissions(group, omissions);
        is_ambiguous && !is_repeat
    }

    /// A topic that a master has lacked is new to its slaves, so their delay for copying it begins again.
    async fn forget_recreated(&mut self, group: u32, listing: &mut Listing, pace: &Pace) {
        for (page, listed) in listing.ids(self, pace).await.pages() {
            if let recreated @ 1.. = listed & self.next.lacking_in_page(group, page) {
                self.forget_omitted(group, page, recreated);
                // Their next registration must reach the writer, even if it is unchanged.
                self.renew_epoch(group);
            }
            pace.step(STEP_UNITS).await;
        }
    }

    /// The group's recorded topics that are neither `listed` nor `known`, as far as the memory limit allows.
    async fn newly_omitted(
        &self,
        group: u32,
        listed: &TopicSet,
        known: &mut Omissions,
        pace: &Pace,
    ) -> TopicSet {
        let tables_bytes = self.next.size.limit_bytes.unwrap_or(usize::MAX);
        let limit_bytes = MAX_OMISSION_BYTES.min(tables_bytes / SHARE_OF_TABLES);
        let mut used_bytes = self.omission_bytes + known.bytes();
        let mut omitted = TopicSet::default();
        known.is_incomplete = false;
        for page in self.pages_of(group) {
            let new =
                self.topics_in_page(group, page) & !listed.of_page(page) & !known.of_page(page);
            let topics = ids_of(page, new)
                .filter(|id| self.next.topics.names.name(*id).is_some_and(is_recorded))
                .fold(0, |all, id| all | bit_of(id));
            used_bytes += usize::from(topics != 0) * PAGE_BYTES;
            if topics != 0 && used_bytes > limit_bytes {
                known.is_incomplete = true;
                break;
            }
            omitted.insert(page, topics);
            pace.step(2 * STEP_UNITS + new.count_ones() as usize * WALK_UNITS)
                .await;
        }
        omitted
    }

    /// Afterwards the broker counts as having all topics of its group.
    pub(super) fn take_omissions(&mut self, group: u32, addr: &str) -> Option<Omissions> {
        let all = &mut self.next.omissions;
        let index = all.get(group)?.iter().position(|it| *it.addr == *addr)?;
        let members = all.get_mut(group)?;
        let omissions = members.swap_remove(index);
        if members.is_empty() {
            all.clear(group);
        }
        self.omission_bytes -= omissions.bytes();
        self.journal.note_heard(group, &self.next);
        self.changed();
        Some(omissions)
    }

    fn put_omissions(&mut self, group: u32, omissions: Omissions) {
        let bytes = omissions.bytes();
        if bytes == 0 && !omissions.is_incomplete {
            return;
        }
        self.omission_bytes += bytes;
        match self.next.omissions.get_mut(group) {
            Some(members) => members.push(omissions),
            None => self.next.omissions.set(group, Arc::new(vec![omissions])),
        }
        self.changed();
    }

    /// Removes topics from the omissions of all members of a group.
    pub(super) fn forget_omitted(&mut self, group: u32, page: u32, topics: Mask) {
        while let Some(members) = self.next.omissions.get(group)
            && let Some(found) = members.iter().find(|it| it.of_page(page) & topics != 0)
            && let Some(mut omissions) = self.take_omissions(group, &found.addr.clone())
        {
            omissions.remove(page, topics);
            self.put_omissions(group, omissions);
        }
    }
}

/// Whether a registration only announces one created or updated topic. A slave creates only the topics of
/// consumer groups, and may be left with a single other topic by a failed copy.
fn is_single_increment(listing: &Listing, is_master: bool) -> bool {
    let name = listing.single_name();
    name.is_some_and(|name| is_master || name.starts_with('%'))
}
