//! Brokers that have shown a later master epoch than the state has. Either the state is outdated, or
//! the broker is a stray from another group. Only an operator can tell, so the group is held: it gets
//! no election and gives out no id.
//!
//! Each node remembers the holders that it has heard ([`Sightings`]), and the leader commits them
//! ([`StoredHold`]). A hold outlasts its holders, because a newer master that has died is as silent as
//! a stopped stray. It ends when an operator has cleaned all holders, and then either the recorded
//! master reports no later epoch than the state has, or the operator designates a master.

use std::collections::BTreeMap;

use super::event::{BrokerId, Event};
use super::groups::{Group, HOLD_PREFIX};
use super::request::Heartbeat;

/// An outdated state may have missed this many claims of ids. It also bounds the size of a hold.
pub(crate) const MISSED_IDS: BrokerId = 64;

/// A broker that has reported an unknown epoch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Holder<'a> {
    pub(super) id: BrokerId,
    pub(super) epoch: i32,
    pub(super) address: &'a str,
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

impl Holder<'_> {
    pub(super) fn is_cleaned(&self, group: &Group) -> bool {
        !may_be_member(group, &group.cluster, self.id)
    }
}

/// The holders of one group that this node has heard.
#[derive(Clone, Debug)]
pub(super) struct Sightings {
    /// The highest epoch and the address of each holder.
    holders: BTreeMap<BrokerId, (i32, Box<str>)>,
    /// The group at the first sighting.
    group: Group,
}

impl Sightings {
    /// The holders that were not cleaned, and whose epochs `group` has still not reached.
    pub(super) fn holders(&self, group: &Group) -> impl Iterator<Item = Holder<'_>> {
        let is_same_group = group.continues(&self.group);
        let holders = self.holders.iter();
        let holders = holders.map(|(id, (epoch, address))| Holder {
            id: *id,
            epoch: *epoch,
            address,
        });
        holders.filter(move |holder| {
            is_same_group && is_unknown_epoch(group, holder.epoch) && !holder.is_cleaned(group)
        })
    }

    /// Adds the sender of the heartbeat if it is a holder.
    pub(super) fn record(slot: &mut Option<Box<Self>>, group: &Group, beat: &Heartbeat<'_>) {
        Self::expire(slot, Some(group));
        if !is_unknown_epoch(group, beat.epoch) || !may_be_member(group, beat.cluster, beat.id) {
            return;
        }
        let sightings = slot.get_or_insert_with(|| {
            let (holders, group) = (BTreeMap::new(), group.clone());
            Box::new(Self { holders, group })
        });
        let known = sightings.holders.entry(beat.id).or_default();
        if known.0 < beat.epoch {
            *known = (beat.epoch, beat.address.into());
        }
    }

    pub(super) fn expire(slot: &mut Option<Box<Self>>, group: Option<&Group>) {
        slot.take_if(|it| group.is_none_or(|group| it.holders(group).next().is_none()));
    }
}

/// The reserved group that stores a hold, if there is one. Its members are the holders, with their
/// epochs as check codes. A master epoch above 0 says that the held group's master has restarted.
#[derive(Clone, Copy)]
pub(super) struct StoredHold<'a>(pub(super) Option<&'a Group>);

impl<'a> StoredHold<'a> {
    pub(super) fn exists(self) -> bool {
        self.0.is_some()
    }

    pub(super) fn contains(self, id: BrokerId) -> bool {
        self.0.is_some_and(|hold| hold.members.contains_key(&id))
    }

    pub(super) fn has_master_restarted(self) -> bool {
        self.0.is_some_and(|hold| hold.master_epoch > 0)
    }

    pub(super) fn holders(self) -> impl Iterator<Item = Holder<'a>> {
        let members = self.0.into_iter().flat_map(|hold| &hold.members);
        members.filter_map(|(id, member)| {
            Some(Holder {
                id: *id,
                epoch: member.check_code.parse().ok()?,
                address: &member.address,
            })
        })
    }

    /// The cleaned holders, if this is a heartbeat of the recorded master, with an epoch that the state knows.
    pub(super) fn refuted_by(self, beat: &Heartbeat<'_>, group: &Group) -> Box<[BrokerId]> {
        let is_recorded_master = (beat.cluster, Some(beat.id)) == (&group.cluster, group.master)
            && (1..=group.master_epoch).contains(&beat.epoch);
        let refuted = self
            .holders()
            .filter(|holder| is_recorded_master && holder.is_cleaned(group));
        refuted.map(|holder| holder.id).collect()
    }
}

pub(super) fn holder_added(name: &str, group: &Group, holder: Holder<'_>) -> Event {
    Event::IdClaimed {
        group: format!("{HOLD_PREFIX}{name}"),
        cluster: group.cluster.clone(),
        id: holder.id,
        address: holder.address.to_owned(),
        check_code: holder.epoch.to_string(),
    }
}

pub(super) fn master_restarted(name: &str) -> Event {
    Event::Elected {
        group: format!("{HOLD_PREFIX}{name}"),
        master: None,
    }
}

pub(super) fn ended(name: &str) -> Event {
    Event::Cleaned {
        group: format!("{HOLD_PREFIX}{name}"),
        ids: [].into(),
    }
}
