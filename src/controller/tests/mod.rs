//! The controller's rules, without a log and without sockets.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod elections;
mod held;
mod limits;
mod node;
mod partitions;
mod requests;
mod sim;
mod state;
