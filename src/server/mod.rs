//! The layer with cores, sockets, clock and files. It moves bytes and calls the layers below, which
//! contain the rules of RocketMQ.

mod backlog;
mod beat;
mod change;
mod clock;
mod log_queue;
#[doc(hidden)]
pub mod mailbox;
mod numbers;
mod observe;
mod outgoing;
mod reload;
mod remote;
mod saving;
mod serve;
mod shared;
mod slices;
mod start;
mod threads;
mod tls;
mod watchdog;

use std::io::{self, Write};

pub use start::{cli, main};

/// Writes a line to standard output. A reader that has gone (`namesrv | head -1`) is no reason to
/// end.
fn say(line: &str) {
    let _ = writeln!(io::stdout(), "{line}");
}

/// Writes a line to standard error in the same way.
fn complain(line: &str) {
    let _ = writeln!(io::stderr(), "namesrv: {line}");
}
