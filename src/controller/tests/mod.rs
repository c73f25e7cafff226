//! The controller's rules, without a log and without sockets.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod cluster;
mod dead_ids;
mod driver;
mod elections;
mod frames;
mod held;
mod identities;
mod inquiry;
mod lag;
mod limits;
mod losses;
mod lost_tails;
mod node;
mod partitions;
mod relay;
mod reminders;
mod requests;
mod sim;
mod state;
mod successors;
