//! Loads the state of a task into the CPU's cache before the task runs.
//!
//! A connection that speaks now and then has left the cache. Its turn would wait for one cache line
//! after the other, while these loads overlap.

const LINE_BYTES: usize = 64;
/// The task of a connection fits. Larger ones touch little of their state in a step.
const MAX_BYTES: usize = 1024;

#[inline]
pub(super) fn prefetch<T: ?Sized>(value: &T) {
    let start = std::ptr::from_ref(value).cast::<i8>();
    for offset in (0..size_of_val(value).min(MAX_BYTES) + LINE_BYTES).step_by(LINE_BYTES) {
        prefetch_line(start.wrapping_add(offset));
    }
}

#[cfg(target_arch = "x86_64")]
fn prefetch_line(address: *const i8) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
    // SAFETY: every x86-64 CPU has this instruction, and it never faults, whatever the address.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(address) };
}

#[cfg(not(target_arch = "x86_64"))]
fn prefetch_line(_: *const i8) {}
