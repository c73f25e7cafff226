//! Containers that know no rule of RocketMQ.

pub(super) mod chunked_text;
pub mod index;
pub(super) mod paced_sort;
pub(super) mod sparse_array;
