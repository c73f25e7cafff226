//! Brokers that have an id which is not theirs, because a store was copied or a replaced host has booted again.
//! A broker takes the master's role whenever it reads its own id, so two brokers with one id would both be masters.

use std::fmt;

use super::election::Ballot;
use super::event::BrokerId;
use super::groups::FIRST_ID;

/// A broker that needs a new id. It displays as an explanation for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IdConflict {
    pub id: BrokerId,
    pub address: String,
    /// The address of the member that has this id. `None` if the id was cleaned.
    pub owner: Option<String>,
}

impl IdConflict {
    pub(super) fn of(ballot: &Ballot<'_>) -> Option<Self> {
        let (group, watch, clock) = (ballot.group, ballot.watch, ballot.clock);
        let conflict = |id, address: &str| Self {
            id,
            address: address.to_owned(),
            owner: group.address(id).map(str::to_owned),
        };
        let is_cleaned =
            |id| (FIRST_ID..group.next_id()).contains(&id) && group.address(id).is_none();
        // The earlier host of a broker that has moved is not heard again.
        let refused = watch.refusal.as_deref().filter(|refusal| {
            let owner = watch.living(group, refusal.id, clock);
            is_cleaned(refusal.id)
                || group.address(refusal.id) != Some(&refusal.address)
                    && owner.is_some_and(|it| it.heard_at > refusal.first_at)
        });
        let senders = watch.senders.iter();
        let mut living = senders.filter(|it| *it.cluster == group.cluster && it.is_alive(clock));
        refused.map(|it| conflict(it.id, &it.address)).or_else(|| {
            living.find_map(|sender| {
                let addresses = [&*sender.address, sender.twin(clock)?];
                let stray = addresses
                    .into_iter()
                    .find(|it| Some(*it) != group.address(sender.id));
                Some(conflict(sender.id, stray?))
            })
        })
    }
}

impl fmt::Display for IdConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, address, owner } = self;
        write!(f, "The broker at {address} has id {id}, ")?;
        match owner {
            Some(owner) => write!(f, "which belongs to the broker at {owner}.")?,
            None => f.write_str("which was cleaned.")?,
        }
        write!(
            f,
            " Stop it. To let it join with a new id, start it with an empty store. Deleting brokerIdentity in its store \
             is enough only if the whole group was not cleaned since this broker last ran."
        )
    }
}
