//! The task that changes the tables.

pub(super) mod retired;
pub(super) mod task;
