//! The queues that one broker name has in one page of topics, in a form that is easy to edit.

use smallvec::SmallVec;

use crate::route::topics::records::Mask;
use crate::wire::model::QueueShape;

/// Each shape occurs once, and each topic has at most one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Row(pub(super) SmallVec<(QueueShape, Mask), 4>);

impl Row {
    /// The topics that have queues.
    pub(super) fn topics(&self) -> Mask {
        self.0.iter().fold(0, |all, (_, topics)| all | topics)
    }

    pub(super) fn writable(&self) -> Mask {
        let writable = self.0.iter().filter(|(queues, _)| queues.is_writable());
        writable.fold(0, |all, (_, topics)| all | topics)
    }

    pub(super) fn queues_of(&self, topic: Mask) -> Option<QueueShape> {
        let found = self.0.iter().find(|(_, topics)| topics & topic != 0);
        found.map(|(queues, _)| *queues)
    }

    pub(super) fn set(&mut self, topics: Mask, queues: QueueShape) {
        if topics == 0 {
            return;
        }
        let index = self.0.iter().position(|(known, _)| *known == queues);
        let had = index.map_or(0, |index| self.0[index].1);
        match index {
            Some(index) => self.0[index].1 |= topics,
            None => self.0.push((queues, topics)),
        }
        if self.0.len() > 1 && had & topics != topics {
            self.0.retain_mut(|(known, others)| {
                *others &= if *known == queues { !0 } else { !topics };
                *others != 0
            });
        }
    }

    pub(super) fn remove(&mut self, topics: Mask) {
        self.0.retain_mut(|(_, others)| {
            *others &= !topics;
            *others != 0
        });
    }

    /// Changes the permissions of those `topics` that have queues.
    pub(super) fn change_perm(&mut self, topics: Mask, change: impl Fn(i32) -> i32) {
        for (queues, known) in self.0.clone() {
            let perm = change(queues.perm);
            self.set(known & topics, QueueShape { perm, ..queues });
        }
    }
}
