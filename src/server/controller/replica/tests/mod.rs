#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod cluster;
mod consensus;
mod forming;
mod store;
mod switching;
