//! The serving cores: accepting, connections, their jobs and the memory that they may use.

mod closing;
mod connection_task;
pub(super) mod core;
mod deadlines;
mod evict;
mod handshake_step;
mod handshakes;
mod job_queue;
mod job_runner;
pub(super) mod link;
mod listeners;
mod main_loop;
pub(super) mod memory;
mod parcels;
mod tuning;
mod turns;
pub(super) mod unsent;
