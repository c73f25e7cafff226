//! Prints the reports of commands as text or JSON, and defines their exit codes.

use std::fmt::{self, Display, Write as _};
use std::io::{self, BufWriter, IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::Value;

use crate::server::process::escape::printable;
use crate::server::{complain, say};

/// Exit codes. If the results of several servers differ, the command exits with the highest code.
pub(super) const DONE: i32 = 0;
pub(super) const PROBLEM: i32 = 1;
pub(super) const NO_RESPONSE: i32 = 2;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Format {
    #[default]
    Text,
    Json,
}

#[derive(Debug, Args)]
pub(super) struct OutputFlag {
    /// Print the result as JSON
    #[arg(long)]
    pub(super) json: bool,
}

impl OutputFlag {
    pub(super) fn format(&self) -> Format {
        match self.json {
            true => Format::Json,
            false => Format::Text,
        }
    }
}

/// The printable result of a read-only command, such as `status` or `diff`.
pub(super) trait Report {
    fn text(&self) -> Vec<Line>;
    fn json(&self) -> Value;
    fn exit_code(&self) -> i32;
}

pub(super) enum Line {
    Stdout(String),
    Stderr(String),
}

/// Prints the report, and returns its exit code, even if standard output cannot be written.
pub(super) fn print(report: &impl Report, format: Format) -> i32 {
    let _ = try_print(report, format);
    report.exit_code()
}

/// Prints the report, and fails if standard output cannot be written. A closed pipe, as in
/// `namesrv diff | head`, is not an error.
pub(super) fn try_print(report: &impl Report, format: Format) -> io::Result<()> {
    let mut result = Ok(());
    match format {
        Format::Json => {
            let mut out = BufWriter::new(io::stdout().lock());
            result = writeln!(out, "{}", json_text(&report.json())).and_then(|()| out.flush());
        }
        Format::Text => {
            for line in report.text() {
                match line {
                    Line::Stdout(line) => {
                        result =
                            result.and_then(|()| writeln!(io::stdout(), "{}", printable(&line)))
                    }
                    Line::Stderr(line) => print_error(&line),
                }
            }
        }
    }
    match result {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        result => result,
    }
}

/// Prints a line with its control characters escaped, because it may contain names received from the network.
pub(super) fn print_line(line: &str) {
    say(&printable(line));
}

/// Like [`print_line`], for standard error.
pub(super) fn print_error(line: &str) {
    complain(&printable(line));
}

pub(super) fn print_json(value: &Value) {
    say(&json_text(value).to_string());
}

/// Formats `value` as indented JSON in printable ASCII. Other characters are escaped, so that names received
/// from the network cannot control a terminal.
fn json_text(value: &Value) -> impl Display {
    fmt::from_fn(move |f| write!(AsciiWriter(f), "{value:#}"))
}

struct AsciiWriter<'a>(&'a mut dyn fmt::Write);

impl fmt::Write for AsciiWriter<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        if text.bytes().all(|byte| byte <= b'~') {
            return self.0.write_str(text);
        }
        text.encode_utf16()
            .try_for_each(|unit| match unit <= u16::from(b'~') {
                true => self.0.write_char(char::from(unit as u8)),
                false => write!(self.0, "\\u{unit:04x}"),
            })
    }
}

/// The progress of a long step: one line on standard error, if that is a terminal. Dropping it erases the line.
pub(super) struct Progress {
    /// `None` without a terminal.
    next_at: Option<Instant>,
}

impl Progress {
    const PERIOD: Duration = Duration::from_millis(200);
    const ERASE_LINE: &str = "\r\x1b[K";

    pub(super) fn new() -> Self {
        Self {
            next_at: io::stderr().is_terminal().then(Instant::now),
        }
    }

    pub(super) fn show_routes(&mut self, done: usize, total: usize) {
        if let Some(next_at) = self.next_at.as_mut().filter(|at| **at <= Instant::now()) {
            *next_at = Instant::now() + Self::PERIOD;
            let line = format!("{}read {done} of {total} routes", Self::ERASE_LINE);
            let _ = io::stderr().write_all(line.as_bytes());
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.next_at.is_some() {
            let _ = io::stderr().write_all(Self::ERASE_LINE.as_bytes());
        }
    }
}
