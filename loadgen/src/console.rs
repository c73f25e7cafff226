//! Prints without the panic of `println!`, so that a closed pipe changes neither the files nor the exit code.

use std::fmt::Display;
use std::io::{self, ErrorKind, Write};

/// Prints a line of the result to stdout.
pub fn print(line: impl Display) {
    if let Err(error) = ignore_closed_pipe(writeln!(io::stdout(), "{line}")) {
        log(format!("loadgen: cannot print the result: {error}"));
    }
}

/// Prints a line of progress, a warning or an error to stderr.
pub fn log(line: impl Display) {
    // There is nowhere to report this error.
    let _ = writeln!(io::stderr(), "{line}");
}

/// Replaces control characters, so that a peer's or a user's text cannot control the terminal.
pub(crate) fn without_controls(text: &str) -> String {
    text.replace(char::is_control, "\u{fffd}")
}

pub(crate) fn ignore_closed_pipe(written: io::Result<()>) -> io::Result<()> {
    match written {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        other => other,
    }
}
