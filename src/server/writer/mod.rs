//! The task that changes the tables, and the notices that it sends to brokers.

pub(super) mod notify;
pub(super) mod retired;
pub(super) mod task;
