//! The replicated state: members, master, sync-state set and epochs of each broker group.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::iter::repeat_n;

use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::event::{self, Batch, BrokerId, Event, FormatError};
use crate::collect::CollectTree as _;

/// The id of a group's first broker.
pub(crate) const FIRST_ID: BrokerId = 1;

/// An export fills the gaps below a group's ids if the highest one is at most this. Below a higher one, Java finds
/// enough free ids.
const MAX_FILLED_ID: BrokerId = 256;

/// Upper bound for the encoded numbers and lengths of one group or member.
const NUMBERS_BYTES: usize = 64;

/// The hold of a group is stored as a group with this prefix before its name. So it needs no
/// format of its own.
pub(super) const HOLD_PREFIX: &str = "%HOLD%";

/// The reserved group that keeps the next ids and epochs of removed groups. It looks like the hold of a name that no
/// group can have, so it is neither shown nor exported.
pub(super) const REMOVED_GROUPS: &str = "%HOLD%%HOLD%";

/// All groups by broker name. A clone shares the groups, and a change copies only one of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Groups {
    by_name: RedBlackTreeMapSync<String, Group>,
    /// By the name of the held group. They count only towards `size_bytes`, and are not exported.
    holds: RedBlackTreeMapSync<String, Group>,
    members: usize,
    size_bytes: usize,
    version: u64,
}

/// The order of the fields is the stored format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Group {
    pub cluster: String,
    pub members: BTreeMap<BrokerId, Member>,
    /// After a clean, this can be an id that is no longer a member.
    pub master: Option<BrokerId>,
    pub master_epoch: i32,
    pub sync_state_set: BTreeSet<BrokerId>,
    pub sync_state_set_epoch: i32,
    /// Members that were ever added. Java's next id is this number plus one.
    claims: u32,
    highest_id: BrokerId,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Member {
    pub address: String,
    /// Lets a broker repeat a claim whose response was lost.
    pub check_code: String,
}

impl Member {
    pub(super) fn size_bytes(&self) -> usize {
        NUMBERS_BYTES + self.address.len() + self.check_code.len()
    }
}

/// A batch was decided on another state, and has changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the batch was decided on version {base_version}, but the state has version {version}")]
pub(crate) struct Outdated {
    pub base_version: u64,
    pub version: u64,
}

impl Groups {
    /// The number of events that were applied.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Group> {
        self.by_name.get(name)
    }

    pub(super) fn hold(&self, name: &str) -> Option<&Group> {
        self.holds.get(name).filter(|_| name != HOLD_PREFIX)
    }

    /// The group [`REMOVED_GROUPS`].
    pub(super) fn removed_groups(&self) -> Option<&Group> {
        self.holds.get(HOLD_PREFIX)
    }

    /// The groups in the order of their names.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &Group)> {
        self.by_name.iter().map(|(name, group)| (&**name, group))
    }

    pub(crate) fn len(&self) -> usize {
        self.by_name.size()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// The number of members of all groups.
    pub(crate) fn member_count(&self) -> usize {
        self.members
    }

    /// An upper bound for the size of [`Self::to_bytes`], which only claims and addresses raise.
    pub(crate) fn size_bytes(&self) -> usize {
        NUMBERS_BYTES + self.size_bytes
    }

    pub(crate) fn apply_batch(&mut self, batch: &Batch) -> Result<(), Outdated> {
        if batch.base_version != self.version {
            return Err(Outdated {
                base_version: batch.base_version,
                version: self.version,
            });
        }
        batch.events.iter().for_each(|event| self.apply(event));
        Ok(())
    }

    /// Applies any event as Java does. Only a claim has an effect on an unknown group.
    pub(crate) fn apply(&mut self, event: &Event) {
        self.version += 1;
        let name = event.group();
        let (map, key, members) = match name.strip_prefix(HOLD_PREFIX) {
            Some(held) => (&mut self.holds, held, None),
            None => (&mut self.by_name, name, Some(&mut self.members)),
        };
        if let Event::IdClaimed { cluster, id, .. } = event
            && !map.contains_key(key)
        {
            map.insert_mut(key.to_owned(), Group::new(cluster, *id));
        }
        let Some(group) = map.get_mut(key) else {
            return;
        };
        let members_before = group.members.len();
        self.size_bytes -= group.size_bytes(name);
        group.apply(event);
        self.size_bytes += group.size_bytes(name);
        if let Some(members) = members {
            *members = *members - members_before + group.members.len();
        }
        if group.members.is_empty() {
            map.remove_mut(key);
        }
    }

    /// Returns a safe state to continue from, if this one may be stale. A slave may have left its
    /// sync-state set since, so each set keeps only the master. Its epoch jumps above any that the
    /// master can hold, so the master adopts the set, and then reports its slaves again.
    #[cfg(feature = "controller")]
    pub(crate) fn without_trust_in_sets(&self) -> Self {
        // An export writes an event for each step of an epoch, so many groups take smaller jumps.
        const STEPS_OF_ALL_GROUPS: usize = 200_000;
        let jump = (STEPS_OF_ALL_GROUPS / self.len().max(1)).clamp(1000, 10_000) as i32;
        let mut groups = self.clone();
        for (name, group) in self.iter().filter(|(_, group)| group.has_had_master()) {
            let mut group = group.clone();
            // A set of one names the last master, whose heartbeats would show a later election.
            if group.sync_state_set.len() > 1 {
                group.sync_state_set.retain(|id| Some(*id) == group.master);
            }
            group.sync_state_set_epoch = group.sync_state_set_epoch.saturating_add(jump);
            groups.by_name.insert_mut(name.to_owned(), group);
        }
        groups
    }

    /// Events that lead from no groups to these, here and in Java. Java's log stores no epochs, so
    /// there is one event for each step of an epoch.
    pub(crate) fn events(&self) -> Vec<Event> {
        let groups = self.iter();
        groups
            .flat_map(|(name, group)| group.events(name))
            .collect()
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let holds = self.holds.iter();
        let holds = holds.map(|(name, hold)| (Cow::from(format!("{HOLD_PREFIX}{name}")), hold));
        let groups = self.iter().map(|(name, group)| (Cow::from(name), group));
        let mut all: Vec<_> = holds.chain(groups).collect();
        all.sort_by(|a, b| a.0.cmp(&b.0));
        event::encode(&(self.version, all))
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Result<Self, FormatError> {
        let (version, groups): (u64, Vec<(String, Group)>) = event::decode(bytes)?;
        if !groups.is_sorted_by(|a, b| a.0 < b.0) {
            return Err(FormatError::Damaged);
        }
        let mut state = Self {
            version,
            ..Self::default()
        };
        for (name, group) in groups {
            state.size_bytes += group.size_bytes(&name);
            if let Some(held) = name.strip_prefix(HOLD_PREFIX) {
                state.holds.insert_mut(held.to_owned(), group);
            } else {
                state.members += group.members.len();
                state.by_name.insert_mut(name, group);
            }
        }
        Ok(state)
    }
}

impl Group {
    fn new(cluster: &str, first_id: BrokerId) -> Self {
        Self {
            cluster: cluster.to_owned(),
            members: BTreeMap::new(),
            master: None,
            master_epoch: 0,
            sync_state_set: BTreeSet::new(),
            sync_state_set_epoch: 0,
            claims: 0,
            highest_id: first_id,
        }
    }

    /// An id above every id that the group has given out.
    pub(crate) fn next_id(&self) -> BrokerId {
        self.highest_id.max(self.claims.into()).saturating_add(1)
    }

    /// The master epoch cannot tell, because a group goes on from the epoch of a removed one.
    pub(crate) fn has_had_master(&self) -> bool {
        self.sync_state_set_epoch > 0
    }

    pub(crate) fn address(&self, id: BrokerId) -> Option<&str> {
        self.members.get(&id).map(|member| &*member.address)
    }

    pub(crate) fn master_address(&self) -> Option<&str> {
        self.address(self.master?)
    }

    fn size_bytes(&self, name: &str) -> usize {
        match self.members.values().map(Member::size_bytes).sum() {
            0 => 0,
            members => NUMBERS_BYTES + name.len() + self.cluster.len() + members,
        }
    }

    /// False if the group was removed and created again since `earlier`. Check codes contain the
    /// time of the claim, so the two then have none in common.
    pub(super) fn continues(&self, earlier: &Self) -> bool {
        self.members.iter().any(|(id, member)| {
            let before = earlier.members.get(id);
            before.is_some_and(|before| before.check_code == member.check_code)
        })
    }

    /// Leaves no members if the group is to be removed.
    fn apply(&mut self, event: &Event) {
        match event {
            Event::SetChanged { sync_state_set, .. } => self.replace_set(sync_state_set.clone()),
            Event::IdClaimed { id, .. } if self.members.contains_key(id) => {}
            Event::IdClaimed {
                id,
                address,
                check_code,
                ..
            } => {
                let member = Member {
                    address: address.clone(),
                    check_code: check_code.clone(),
                };
                self.members.insert(*id, member);
                self.claims = self.claims.saturating_add(1);
                self.highest_id = self.highest_id.max(*id);
            }
            Event::Elected { master, .. } => {
                self.master = *master;
                self.master_epoch = self.master_epoch.saturating_add(1);
                if let Some(master) = master {
                    self.replace_set(BTreeSet::from([*master]));
                }
            }
            Event::Cleaned { ids, .. } => {
                self.members.retain(|id, _| !ids.contains(id));
                self.sync_state_set.retain(|id| !ids.contains(id));
                if ids.is_empty() || self.sync_state_set.is_empty() {
                    self.members.clear();
                }
            }
            Event::AddressChanged { id, address, .. } => {
                if let Some(member) = self.members.get_mut(id) {
                    member.address.clone_from(address);
                }
            }
        }
    }

    fn replace_set(&mut self, set: BTreeSet<BrokerId>) {
        self.sync_state_set = set;
        self.sync_state_set_epoch = self.sync_state_set_epoch.saturating_add(1);
    }

    fn events(&self, name: &str) -> Vec<Event> {
        let claim = |id, address: &str, check_code: &str| Event::IdClaimed {
            group: name.to_owned(),
            cluster: self.cluster.clone(),
            id,
            address: address.to_owned(),
            check_code: check_code.to_owned(),
        };
        let elect = |master| Event::Elected {
            group: name.to_owned(),
            master,
        };
        let change_set = Event::SetChanged {
            group: name.to_owned(),
            sync_state_set: self.sync_state_set.clone(),
        };
        // Java's next id is the number of claims plus one, and a broker cannot start while that id is taken. So a
        // placeholder stands in for each id that was cleaned, or that an earlier group of this name has had.
        let claims = match self.highest_id {
            highest @ 0..=MAX_FILLED_ID => self.claims.max(highest as u32),
            _ => self.claims,
        };
        let is_free = |id: &_| !self.members.contains_key(id) && !self.sync_state_set.contains(id);
        let placeholders: BTreeSet<_> = (BrokerId::MIN..=self.highest_id)
            .rev()
            .filter(is_free)
            .take((claims as usize).saturating_sub(self.members.len()))
            .collect_tree();

        let mut events = Vec::new();
        for (id, member) in &self.members {
            events.push(claim(*id, &member.address, &member.check_code));
        }
        events.extend(placeholders.iter().map(|id| claim(*id, "", "")));
        // The election of the present master accounts for one step of each epoch.
        let other_steps = |epoch: i32| {
            let steps = usize::try_from(epoch).unwrap_or(0);
            steps.saturating_sub(self.master.is_some().into())
        };
        events.extend(repeat_n(elect(None), other_steps(self.master_epoch)));
        events.extend(self.master.map(|master| elect(Some(master))));
        events.extend(repeat_n(change_set, other_steps(self.sync_state_set_epoch)));
        // The clean would remove a group whose set is empty, so such a group keeps its placeholders as dead ids.
        if !placeholders.is_empty() && !self.sync_state_set.is_empty() {
            events.push(Event::Cleaned {
                group: name.to_owned(),
                ids: placeholders,
            });
        }
        events
    }
}
