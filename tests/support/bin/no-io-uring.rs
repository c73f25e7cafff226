//! `cargo run -p testkit --example no-io-uring -- COMMAND` runs a command with io_uring forbidden.
#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use std::env;
use std::process::{Command, exit};

use testkit::no_io_uring::refuse_io_uring;

fn main() {
    let words: Vec<String> = env::args().skip(1).collect();
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]);
    // Cargo describes this package to the programs that it runs. If the command is `cargo`, and gets
    // these variables, it builds ring and everything above it again.
    for (name, _) in env::vars() {
        if name.starts_with("CARGO_MANIFEST_") || name.starts_with("CARGO_PKG_") {
            command.env_remove(name);
        }
    }
    refuse_io_uring();
    exit(command.status().unwrap().code().unwrap_or(1));
}
