//! The writer's own data beside the snapshot. Each type keeps its fields private, so its methods
//! show every way in which it can change.

pub(super) mod brokers;
pub(super) mod layout;
pub(super) mod mappings;
mod name_order;
pub(super) mod queues;
pub(super) mod recovery;
