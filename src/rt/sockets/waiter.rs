//! Wakes the task that waits for a socket.
//!
//! A connection that speaks now and then has left the CPU's cache. The way from its socket to its state
//! would be a chain of loads, each of which waits for memory. So the waiter knows the task and its
//! memory beforehand, and these loads overlap.

use std::cell::Cell;
use std::task::Waker;

const LINE_BYTES: usize = 64;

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
    /// What the task reads first.
    pub(in crate::rt) memory: [Span; 2],
}

/// Where a value lies in memory. It serves only as a hint to the CPU, so it may outlive the value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span {
    address: usize,
    bytes: usize,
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
            owner.memory.into_iter().for_each(Span::prefetch);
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

impl Span {
    pub(crate) fn of<T>(value: &T) -> Self {
        Self {
            address: std::ptr::from_ref(value).addr(),
            bytes: size_of::<T>(),
        }
    }

    fn prefetch(self) {
        let first = self.address & !(LINE_BYTES - 1);
        for line in (first..self.address + self.bytes).step_by(LINE_BYTES) {
            prefetch_line(line);
        }
    }
}

#[cfg(target_arch = "x86_64")]
fn prefetch_line(address: usize) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
    // SAFETY: every x86-64 CPU has this instruction, and it never faults, whatever the address.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(std::ptr::without_provenance(address)) };
}

#[cfg(not(target_arch = "x86_64"))]
fn prefetch_line(_: usize) {}
