//! Every promise of `namesrv::rt` that the server builds on, with real sockets on loopback, on each
//! engine. Nothing here knows RocketMQ.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod cores;
mod descriptors;
mod host;
mod idle;
mod memory;
mod sockets;
mod support;
