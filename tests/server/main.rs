//! Black-box tests: the real binary, started with a file of settings, and raw bytes on sockets.
//!
//! Each test starts a server of its own on a port that the kernel picks, with all files below a
//! directory of its own. Names say what might go wrong.
#![cfg(feature = "server")]
#![allow(
    clippy::unwrap_used,
    reason = "a test ends where something unexpected comes back"
)]

mod addresses;
mod broken_bytes;
mod bursts;
mod clients;
mod cluster_test;
mod codes;
mod container;
#[cfg(feature = "controller")]
mod controller;
mod cut_off;
mod drain;
mod engines;
mod field;
mod files;
mod floods;
mod frames;
mod full_tables;
mod kills;
mod large;
mod local_tests;
mod lockdown;
mod log;
mod lost;
mod memory;
mod net;
mod notices;
mod observe;
mod others;
mod overload;
mod proxied;
mod recovery;
mod restart;
mod scale;
mod secure;
mod settings;
mod signatures;
mod silent;
mod sockets;
mod start;
mod status;
mod stop;
mod stuck;
mod tls;
mod views;
mod visibility;
