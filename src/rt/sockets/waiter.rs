//! Wakes the task that waits for a socket.

use std::cell::Cell;
use std::task::Waker;

#[derive(Default)]
pub(super) struct Waiter {
    /// Stays after a wake, because cloning and dropping it are atomic operations.
    waker: Cell<Option<Waker>>,
    is_waiting: Cell<bool>,
    owner: Cell<Option<Owner>>,
}

/// The only task that waits for a socket.
#[derive(Clone, Copy)]
pub(in crate::rt) struct Owner {
    pub(in crate::rt) id: usize,
    /// Wakes the task with this id on the current core.
    pub(in crate::rt) wake: fn(usize),
}

impl Waiter {
    pub(super) fn wait(&self, waker: &Waker) {
        let known = self.waker.take().filter(|known| known.will_wake(waker));
        self.waker.set(known.or_else(|| Some(waker.clone())));
        self.is_waiting.set(true);
    }

    pub(super) fn wake(&self) {
        if !self.is_waiting.take() {
            return;
        }
        if let Some(owner) = self.owner.get() {
            return (owner.wake)(owner.id);
        }
        let waker = self.waker.take();
        waker.iter().for_each(Waker::wake_by_ref);
        self.waker.set(waker);
    }

    pub(super) fn set_owner(&self, owner: Owner) {
        self.owner.set(Some(owner));
    }

    pub(super) fn clear(&self) {
        self.is_waiting.set(false);
        self.waker.take();
    }
}
