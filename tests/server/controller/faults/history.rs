//! Checks what the controllers say about one group. Its brokers send one request at a time, so each
//! response must show a state at least as new as the last.

use std::collections::{BTreeMap, BTreeSet};

pub(super) type Set = BTreeSet<i64>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Roles {
    pub(super) master: Option<i64>,
    pub(super) epoch: i64,
    pub(super) set: Set,
    pub(super) set_epoch: i64,
}

#[derive(Default)]
pub(super) struct History {
    pub(super) last: Roles,
    masters: BTreeMap<i64, Option<i64>>,
    /// The members of the sets that were requested at the last set epoch. A request without a
    /// response may take effect at any time.
    proposed: Set,
}

impl History {
    pub(super) fn propose(&mut self, set: &Set) {
        self.proposed.extend(set);
    }

    /// The last epoch that a response or a notice has shown, and its master.
    pub(super) fn newest_master(&self) -> (i64, Option<i64>) {
        let newest = self.masters.last_key_value();
        newest.map_or((0, None), |(epoch, master)| (*epoch, *master))
    }

    /// Notices can be late, so they are checked for this alone.
    pub(super) fn note_master(&mut self, epoch: i64, master: Option<i64>) {
        let known = *self.masters.entry(epoch).or_insert(master);
        assert_eq!(known, master, "two masters in epoch {epoch}");
    }

    pub(super) fn observe(&mut self, new: Roles) {
        self.note_master(new.epoch, new.master);
        let old = &self.last;
        assert!(new.epoch >= old.epoch, "the epoch fell: {old:?}, {new:?}");
        assert!(
            new.set_epoch > old.set_epoch || (new.set_epoch, &new.set) == (old.set_epoch, &old.set),
            "an acknowledged set was lost: {old:?}, {new:?}"
        );
        // An election leaves only its winner in the set, so unseen elections add no candidate.
        let may_lead = |id| old.epoch == 0 || old.set.contains(&id) || self.proposed.contains(&id);
        assert!(
            new.master.is_none_or(may_lead),
            "a master from outside the set: {old:?}, {new:?}"
        );
        if new.set_epoch > old.set_epoch {
            self.proposed.clear();
        }
        self.last = new;
    }
}

#[test]
fn history_refuses_each_violation() {
    let roles = |master, epoch, set: &[i64], set_epoch| Roles {
        master: Some(master),
        epoch,
        set: set.iter().copied().collect(),
        set_epoch,
    };
    let accepts = |next: Roles| {
        let mut history = History::default();
        history.observe(roles(1, 2, &[1, 2], 3));
        std::panic::catch_unwind(move || history.observe(next)).is_ok()
    };
    assert!(accepts(roles(2, 3, &[2], 4)));
    assert!(!accepts(roles(2, 2, &[1, 2], 3)));
    assert!(!accepts(roles(1, 1, &[1, 2], 3)));
    assert!(!accepts(roles(1, 2, &[1], 2)));
    assert!(!accepts(roles(1, 2, &[1], 3)));
    assert!(!accepts(roles(3, 3, &[3], 4)));
}
