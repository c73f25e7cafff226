//! Brokers that have shown a later master epoch than the state has. Either the state is outdated, or
//! the broker is a stray from another group. Only an operator can tell, so the group is held.

use std::collections::BTreeMap;

use super::event::BrokerId;
use super::groups::Group;
use super::request::Heartbeat;

/// An outdated state may have missed this many claims of ids. It also bounds the size of a hold.
const MISSED_IDS: BrokerId = 64;

#[derive(Clone, Debug)]
pub(super) struct Holder {
    pub(super) epoch: i32,
    pub(super) address: Box<str>,
}

/// It outlasts its brokers, because a newer master that has died is as silent as a stopped stray.
#[derive(Clone, Debug)]
pub(super) struct Hold {
    holders: BTreeMap<BrokerId, Holder>,
    /// The group when the hold began.
    group: Group,
}

/// Whether the broker is a member, or could be one in a later state. An id is never given out twice,
/// so a broker that was cleaned cannot.
pub(super) fn may_be_member(group: &Group, cluster: &str, id: BrokerId) -> bool {
    let later_ids = group.next_id()..group.next_id().saturating_add(MISSED_IDS);
    cluster == group.cluster && (group.members.contains_key(&id) || later_ids.contains(&id))
}

/// Brokers store only the epochs that had a master.
pub(super) fn is_unknown_epoch(group: &Group, epoch: i32) -> bool {
    epoch > group.master_epoch || epoch > 0 && epoch == group.master_epoch && group.master.is_none()
}

impl Hold {
    /// The brokers whose epochs `group` has still not reached.
    pub(super) fn holders(&self, group: &Group) -> impl Iterator<Item = (BrokerId, &Holder)> {
        let is_same_group = group.continues(&self.group);
        let holders = self.holders.iter().map(|(id, holder)| (*id, holder));
        holders.filter(move |(_, holder)| is_same_group && is_unknown_epoch(group, holder.epoch))
    }

    /// Begins, extends or ends the hold of a group.
    pub(super) fn update(slot: &mut Option<Box<Self>>, group: &Group, beat: &Heartbeat<'_>) {
        let is_recorded_master = (beat.cluster, Some(beat.id), beat.epoch)
            == (&group.cluster, group.master, group.master_epoch);
        if let Some(hold) = slot.as_mut().filter(|_| is_recorded_master) {
            let holders = &mut hold.holders;
            holders.retain(|id, _| may_be_member(group, &group.cluster, *id));
        }
        Self::expire(slot, Some(group));
        if !is_unknown_epoch(group, beat.epoch) || !may_be_member(group, beat.cluster, beat.id) {
            return;
        }
        let hold = slot.get_or_insert_with(|| {
            let (holders, group) = (BTreeMap::new(), group.clone());
            Box::new(Self { holders, group })
        });
        if hold
            .holders
            .get(&beat.id)
            .is_none_or(|known| known.epoch < beat.epoch)
        {
            let (epoch, address) = (beat.epoch, beat.address.into());
            hold.holders.insert(beat.id, Holder { epoch, address });
        }
    }

    pub(super) fn expire(slot: &mut Option<Box<Self>>, group: Option<&Group>) {
        slot.take_if(|hold| group.is_none_or(|group| hold.holders(group).next().is_none()));
    }
}
