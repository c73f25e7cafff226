//! Tests with programs of other projects: RocketMQ itself, package managers, container runtimes.
#![cfg(feature = "server")]
#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

#[cfg(feature = "controller")]
mod controller;
mod differential;
mod interop;
mod packaging;
mod release;
mod versions;
