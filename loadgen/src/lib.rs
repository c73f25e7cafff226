//! The load generator: thousands of RocketMQ brokers and clients against one NameServer.
//!
//! | module | job |
//! |---|---|
//! | `units`, `console`, `stop` | times and shares, printing, and errors with an exit code |
//! | `host`, `options` | the machine, and the options of a run |
//! | `advice`, `interrupt` | the commands that loadgen advises, and the signals that end a run early |
//! | `access` | TLS and signatures |
//! | `plan` | the requests and their schedule, derived from the options alone |
//! | `judge` | checks responses and latencies, and detects stalls of the machine |
//! | `drive` | sockets: one thread for each CPU of loadgen |
//! | `report` | text, JSON, and a page with charts |
//! | `failover` | the brokers' traffic with an embedded controller, and the check of its elections |
//! | `overload` | throttles the server, and has the thresholds of that scenario |
//! | `run` | one run from start to end, a good place to begin |
//! | `compare` | many runs of two servers, or stored results |
//! | `find_max` | searches for the highest rate |
//! | `like` | derives options from a real cluster |
//! | `cli` | the command line |
//!
//! Each module uses only those in earlier rows of the table. A run talks to the server under test only over
//! TCP, so loadgen can test the Java NameServer too.
//!
//! This library has no stable API. Its public items exist for the program and its end-to-end tests.

#![warn(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "they panic at a closed pipe"
)]

mod access;
mod advice;
#[doc(hidden)]
pub mod cli;
#[doc(hidden)]
pub mod compare;
mod console;
#[doc(hidden)]
pub mod drive;
mod failover;
mod find_max;
#[doc(hidden)]
pub mod host;
mod interrupt;
#[doc(hidden)]
pub mod judge;
mod like;
#[doc(hidden)]
pub mod options;
mod overload;
#[doc(hidden)]
pub mod plan;
#[doc(hidden)]
pub mod report;
mod run;
mod stop;
mod units;
