//! Whether a group is [held](crate::controller::hold), and for which brokers.

use super::Ballot;
use crate::controller::hold::{Holder, is_unknown_epoch};

impl Ballot<'_> {
    fn stored_holders(&self) -> impl Iterator<Item = Holder<'_>> {
        let master = self
            .group
            .master
            .and_then(|id| self.watch.sender(self.group, id));
        self.hold.holders().filter(move |holder| {
            let is_refuted = master.is_some_and(|it| it.refuted_holders.contains(&holder.id));
            // A store can have a hold whose epoch the group has reached since.
            !is_refuted && is_unknown_epoch(self.group, holder.epoch)
        })
    }

    /// The brokers for which the group is held. An id may occur more than once.
    pub(in crate::controller) fn holders(&self) -> impl Iterator<Item = Holder<'_>> {
        self.stored_holders()
            .chain(self.watch.holders(self.group, self.clock))
    }

    pub(in crate::controller) fn unstored_holder(&self) -> Option<Holder<'_>> {
        let mut heard = self.watch.holders(self.group, self.clock);
        heard.find(|holder| !self.hold.contains(holder.id))
    }

    /// Whether the state still has a hold that has ended.
    pub(in crate::controller) fn has_stale_hold(&self) -> bool {
        self.hold.exists() && self.stored_holders().next().is_none()
    }

    pub(in crate::controller) fn are_holders_cleaned(&self) -> bool {
        self.holders().all(|holder| holder.is_cleaned(self.group))
    }

    /// Unlike [`Self::unknown_epoch`], this includes a stored hold whose end is not committed yet.
    pub(in crate::controller) fn is_held(&self) -> bool {
        self.hold.exists() || self.unknown_epoch().is_some()
    }

    /// The highest epoch for which the group is held.
    pub(in crate::controller) fn unknown_epoch(&self) -> Option<i32> {
        self.holders().map(|holder| holder.epoch).max()
    }
}
