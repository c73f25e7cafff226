//! Verifies partial broker lists by merging them as a real broker would. A partial list has only some groups.
//!
//! A broker keeps a table of all groups. It merges every list into that table by broker name, and removes
//! nothing (`ClientMetadata.refreshClusterInfo`).
//!
//! Merging runs on the load thread, because it needs every list and the verifier thread may skip responses.
//! To save memory, tables are bitsets, and brokers with equal tables share one copy.
//!
//! The check has two gaps. A change within [`EXPECTED_TTL`] before a poll may be checked only at the next poll.
//! And until the first partial list arrives, a thread keeps only [`UNREAD_LISTS`] different full lists. If a broker's
//! last full list was an older one, only the groups that it has received since are checked.

use std::cell::OnceCell;
use std::collections::VecDeque;
use std::rc::{Rc, Weak};

use bytes::Bytes;

use crate::judge::answers::{Members, Truth, read_partial_list};
use crate::judge::lists::KnownEntries;
use crate::judge::state::Presence;
use crate::judge::{Fault, Finding};
use crate::plan::topology::{Topology, broker_addr, group_name};
use crate::units::{MILLISECOND, Nanos};

/// Capacity of the cache of full broker lists. Lists are kept unparsed until a partial list must be
/// merged into them.
const UNREAD_LISTS: usize = 16;
/// How long the [`Expected`] cluster state is cached. A cluster change during this time may go unchecked
/// until the broker next polls the broker list.
const EXPECTED_TTL: Nanos = 50 * MILLISECOND;

/// Completeness of a broker list, according to the response's ext fields `partial` and `incomplete`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ListKind {
    #[default]
    Full,
    /// A partial list with all outstanding changes. After merging it, the broker must be up to date.
    Changes,
    /// A truncated partial list. The remaining groups follow in later polls.
    Incomplete,
}

/// One broker's view of the cluster, as a bitset. Each group has one bit per replica, set if that replica is
/// listed. One more bit per group says whether a slave was promoted to master. See [`Members`].
#[derive(Clone, Debug, PartialEq, Eq)]
struct Table {
    words: Vec<u64>,
    replicas: usize,
    /// Whether the table is incomplete. This happens if the broker's last full list was evicted from the
    /// cache or failed to parse. Absent groups are then not reported as missing.
    has_unknown_groups: bool,
}

impl Table {
    fn new(topology: &Topology, has_unknown_groups: bool) -> Self {
        let replicas = topology.replicas as usize;
        Self {
            words: vec![0; (topology.groups as usize * (replicas + 1)).div_ceil(64)],
            replicas,
            has_unknown_groups,
        }
    }

    fn get(&self, group: u32) -> Members {
        let first = group as usize * (self.replicas + 1);
        let bit = |at: usize| self.words[at / 64] >> (at % 64) & 1;
        Members {
            ids: (0..self.replicas).map(|id| bit(first + id) << id).sum(),
            is_promoted: bit(first + self.replicas) == 1,
        }
    }

    fn set(&mut self, group: u32, members: Members) {
        let first = group as usize * (self.replicas + 1);
        let ids = (0..self.replicas).map(|id| members.ids >> id & 1);
        for (at, bit) in (first..).zip(ids.chain([members.is_promoted.into()])) {
            let word = &mut self.words[at / 64];
            *word = *word & !(1 << (at % 64)) | bit << (at % 64);
        }
    }
}

/// The expected contents of every broker's [`Table`], for a fast bitwise comparison. Only groups that differ
/// go through the slower, exact `check_entry`.
#[derive(Debug)]
struct Expected {
    at: Nanos,
    bits: Table,
    /// Mask of the `bits` to compare. Excludes brokers whose presence is uncertain, such as a starting
    /// broker.
    certain: Table,
    /// Mask of all brokers in the groups that have a live broker. `None` while the server may or may not list
    /// some other group, because partial lists do not say when a group goes.
    live: Option<Table>,
}

impl Expected {
    fn new(truth: &Truth<'_>) -> Self {
        let (topology, at) = (truth.topology, truth.arrived);
        let (mut bits, mut certain) = (Table::new(topology, false), Table::new(topology, false));
        let (mut live, mut has_uncertain_group) = (Table::new(topology, false), false);
        let all = Members {
            ids: u64::MAX,
            is_promoted: false,
        };
        for group in 0..topology.groups {
            let (mut members, mut ids, mut may_be_listed) = (Members::default(), 0, false);
            for (id, broker) in topology.members(group).enumerate() {
                let presence = truth.state.presence(broker, at, at);
                members.ids |= u64::from(presence == Presence::Must) << id;
                members.is_promoted |= truth.state.must_be_promoted(broker, at);
                ids |= u64::from(presence != Presence::May) << id;
                may_be_listed |= presence == Presence::May;
            }
            if members.ids != 0 {
                bits.set(group, members);
                certain.set(group, Members { ids, ..members });
                live.set(group, all);
            } else {
                has_uncertain_group |= may_be_listed;
            }
        }
        Self {
            at,
            bits,
            certain,
            live: (!has_uncertain_group).then_some(live),
        }
    }

    /// Returns the number of brokers that a full list would have, if the up-to-date `table` tells it. The table
    /// keeps the last entry of each dead group, so those do not count.
    fn count_listed(&self, table: &Table) -> Option<u32> {
        let live = self.live.as_ref().filter(|_| !table.has_unknown_groups)?;
        let words = table.words.iter().zip(&live.words);
        Some(words.map(|(word, live)| (word & live).count_ones()).sum())
    }

    fn check(&self, truth: &Truth<'_>, table: &Table) -> Result<(), Finding> {
        let expected = self.bits.words.iter().zip(&self.certain.words);
        for (index, (word, (bits, certain))) in table.words.iter().zip(expected).enumerate() {
            let mut different = (word ^ bits) & certain;
            while different != 0 {
                let at = index * 64 + different.trailing_zeros() as usize;
                different &= different - 1;
                let group = (at / (table.replicas + 1)) as u32;
                let members = table.get(group);
                if (members.ids != 0 || !table.has_unknown_groups) && is_current(truth, group) {
                    check_entry(truth, group, members, "the merged table")?;
                }
            }
        }
        Ok(())
    }
}

/// Whether the group has a live broker. Only such groups are checked, because merging broker lists
/// never removes the outdated entry of a dead group.
fn is_current(truth: &Truth<'_>, group: u32) -> bool {
    let mut members = truth.topology.members(group);
    members.any(|broker| truth.state.presence(broker, truth.sent, truth.arrived) == Presence::Must)
}

fn check_entry(
    truth: &Truth<'_>,
    group: u32,
    members: Members,
    place: &str,
) -> Result<(), Finding> {
    let Some((fault, broker)) = members.fault(truth, group) else {
        return Ok(());
    };
    let what = match fault {
        Fault::Lost => "is missing",
        Fault::Stale => "is still a slave",
        _ => "is shown",
    };
    let (name, addr) = (group_name(group), broker_addr(broker));
    Err(Finding::new(
        fault,
        format!("{name} at {addr} {what} in {place}"),
    ))
}

/// A full broker list, parsed lazily when a partial list must be merged into it.
#[derive(Debug)]
struct FullList {
    body: Bytes,
    sent: Nanos,
    arrived: Nanos,
    table: OnceCell<Rc<Table>>,
}

impl FullList {
    fn table(&self, truth: &Truth<'_>, entries: &mut KnownEntries) -> Rc<Table> {
        let (sent, arrived) = (self.sent, self.arrived);
        Rc::clone(self.table.get_or_init(|| {
            let listed = entries.read(
                &Truth {
                    sent,
                    arrived,
                    ..*truth
                },
                &self.body,
            );
            let mut table = Table::new(truth.topology, listed.is_none());
            for (group, members) in listed.iter().flat_map(|listed| listed.groups()) {
                table.set(group, members);
            }
            Rc::new(table)
        }))
    }
}

#[derive(Clone, Debug, Default)]
enum BrokerTable {
    #[default]
    Empty,
    Unread(Weak<FullList>),
    Merged(Rc<Table>),
}

/// The merged [`Table`] of each simulated broker on one load thread, indexed by the broker's slot.
#[derive(Debug)]
pub(crate) struct MergedTables {
    tables: Vec<BrokerTable>,
    entries: KnownEntries,
    /// Recently received full broker lists, oldest first.
    full_lists: VecDeque<Rc<FullList>>,
    has_partial_lists: bool,
    /// The last table that passed verification. To save memory, brokers with identical tables share this
    /// copy.
    shared: Option<Rc<Table>>,
    expected: Option<Expected>,
}

impl MergedTables {
    pub(crate) fn new(brokers: usize) -> Self {
        Self {
            tables: vec![BrokerTable::Empty; brokers],
            entries: KnownEntries::new(usize::MAX),
            full_lists: VecDeque::new(),
            has_partial_lists: false,
            shared: None,
            expected: None,
        }
    }

    /// Clears a broker's copy of the broker list when its simulated process exits.
    pub(crate) fn clear(&mut self, slot: usize) {
        self.tables[slot] = BrokerTable::Empty;
    }

    /// Makes the next list meet the cluster's current state, without the delay of [`EXPECTED_TTL`].
    pub(crate) fn forget_expected(&mut self) {
        self.expected = None;
    }

    /// Replaces the table of the broker in `slot` with the full broker list in `body`.
    pub(crate) fn replace(&mut self, slot: usize, truth: &Truth<'_>, body: &Bytes) {
        // Reuse the previous full list if this one is identical, to avoid parsing it twice. Nothing is parsed
        // before the first partial list arrives, so until then a cheap pointer comparison is enough.
        let is_same = |last: &mut Rc<FullList>| {
            std::ptr::eq(&*last.body, &**body) || self.has_partial_lists && last.body == body
        };
        let list = self.full_lists.pop_back_if(is_same).unwrap_or_else(|| {
            Rc::new(FullList {
                body: body.clone(),
                sent: truth.sent,
                arrived: truth.arrived,
                table: OnceCell::new(),
            })
        });
        self.tables[slot] = match self.has_partial_lists {
            true => BrokerTable::Merged(list.table(truth, &mut self.entries)),
            false => BrokerTable::Unread(Rc::downgrade(&list)),
        };
        // If the cache is full, evict the oldest list. Once a partial list has arrived, evict the newest
        // instead. From then on, new lists are parsed on arrival, so only the old lists are still needed.
        if self.full_lists.len() == UNREAD_LISTS {
            self.full_lists.remove(if self.has_partial_lists {
                UNREAD_LISTS - 1
            } else {
                0
            });
        }
        self.full_lists.push_back(list);
    }

    /// Merges a partial broker list into one broker's table. `slot` identifies the broker. At most once in
    /// [`EXPECTED_TTL`], returns the number of brokers that the server lists.
    ///
    /// # Errors
    /// The first fault in the list or in the merged table.
    pub(crate) fn merge(
        &mut self,
        slot: usize,
        truth: &Truth<'_>,
        kind: ListKind,
        body: &[u8],
    ) -> Result<Option<u32>, Finding> {
        self.has_partial_lists = true;
        let groups = match self.entries.read_partial(truth, body) {
            Some(groups) => groups,
            None => read_partial_list(truth, body)?,
        };
        let mut table = self.take(slot, truth);
        let mut checked = Ok(());
        for (group, members) in groups {
            checked = checked.and_then(|()| check_entry(truth, group, members, "a partial list"));
            if table.get(group) != members {
                Rc::make_mut(&mut table).set(group, members);
            }
        }
        let listed = checked.and_then(|()| match kind {
            ListKind::Changes => self.check_and_share(truth, &mut table),
            _ => Ok(None),
        });
        self.tables[slot] = BrokerTable::Merged(table);
        listed
    }

    fn take(&mut self, slot: usize, truth: &Truth<'_>) -> Rc<Table> {
        match std::mem::take(&mut self.tables[slot]) {
            BrokerTable::Empty => Rc::new(Table::new(truth.topology, false)),
            BrokerTable::Unread(list) => match list.upgrade() {
                Some(list) => list.table(truth, &mut self.entries),
                None => Rc::new(Table::new(truth.topology, true)),
            },
            BrokerTable::Merged(table) => table,
        }
    }

    fn check_and_share(
        &mut self,
        truth: &Truth<'_>,
        table: &mut Rc<Table>,
    ) -> Result<Option<u32>, Finding> {
        self.expected
            .take_if(|expected| truth.arrived >= expected.at + EXPECTED_TTL);
        let is_fresh = self.expected.is_none();
        let expected = self.expected.get_or_insert_with(|| Expected::new(truth));
        expected.check(truth, table)?;
        match &self.shared {
            Some(shared) if shared == table => *table = Rc::clone(shared),
            _ => self.shared = Some(Rc::clone(table)),
        }
        Ok(is_fresh.then(|| expected.count_listed(table)).flatten())
    }
}

#[cfg(test)]
mod tests;
