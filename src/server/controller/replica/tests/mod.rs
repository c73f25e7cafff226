#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod cluster;
mod consensus;
mod forming;
mod old_states;
mod store;
mod switching;
mod voting;
