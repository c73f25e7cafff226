//! The serving cores: accepting, connections, their jobs and the memory that they may use.

pub(super) mod accept;
pub(super) mod core;
mod deadlines;
mod evict;
mod handshake_step;
mod handshakes;
pub(super) mod jobs;
pub(super) mod link;
pub(super) mod memory;
mod polls;
pub(super) mod socket;
pub(super) mod unsent;
pub(super) mod work;
pub(super) mod wrapped;
