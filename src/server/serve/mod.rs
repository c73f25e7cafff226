//! The serving cores: accepting, connections, and their jobs. They carry out the decisions of `load`.

mod closing;
mod connection_task;
pub(super) mod core;
mod deadlines;
mod handshake_step;
mod handshakes;
mod job_queue;
mod job_runner;
pub(super) mod link;
mod listeners;
mod main_loop;
mod parcels;
mod tuning;
mod turns;
