//! The progress of a run on stderr. It has a thread of its own, so it goes on while the main thread waits.

use std::io::{self, IsTerminal, Write};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::host;
use crate::judge::run::Run;
use crate::units::{SECOND, seconds_text};

/// After this long without a line, the progress says what the run is doing.
const MAX_SILENCE: Duration = Duration::from_millis(1500);

type Status = Box<dyn Fn() -> String + Send>;

enum Update {
    Line(String),
    Status(Status),
}

/// Prints nothing with `--quiet`, and nothing after it is dropped.
pub(crate) struct Progress(Option<(Sender<Update>, JoinHandle<()>)>);

impl Progress {
    /// Begins with the [`step`](Self::step) `name`.
    pub(crate) fn start(is_quiet: bool, name: &'static str) -> Self {
        let print = || {
            let (updates, received) = channel();
            let thread = thread::spawn(move || {
                let (mut status, mut screen) = (timed(name), Screen::default());
                let mut shown_at = Instant::now();
                loop {
                    match received.recv_timeout(MAX_SILENCE.saturating_sub(shown_at.elapsed())) {
                        Ok(Update::Status(next)) => {
                            status = next;
                            continue;
                        }
                        Ok(Update::Line(line)) => screen.show(&line),
                        Err(RecvTimeoutError::Timeout) => screen.show(&status()),
                        Err(RecvTimeoutError::Disconnected) => return screen.end_line(),
                    }
                    shown_at = Instant::now();
                }
            });
            (updates, thread)
        };
        Self((!is_quiet).then(print))
    }

    /// Prints a line. On a terminal, the next line replaces it, unless it ends with a line break.
    pub(super) fn show(&self, line: String) {
        self.send(Update::Line(line));
    }

    /// Names what the run does from now on. The name appears only if the step takes a while.
    pub(super) fn step(&self, name: &'static str) {
        self.follow(timed(name));
    }

    /// Like [`step`](Self::step), with a text that changes.
    pub(super) fn follow(&self, status: Status) {
        self.send(Update::Status(status));
    }

    fn send(&self, update: Update) {
        if let Some((updates, _)) = &self.0 {
            let _ = updates.send(update);
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some((updates, thread)) = self.0.take() {
            drop(updates);
            let _ = thread.join();
        }
    }
}

fn timed(name: &'static str) -> Status {
    let began = Instant::now();
    Box::new(move || format!("{name} ({} s so far)", began.elapsed().as_secs()))
}

/// Says by the clock how far the load of `run` is.
pub(super) fn by_clock(run: &Run) -> String {
    let (phases, now) = (run.phases, host::now());
    let elapsed = run.started_at().map_or(0, |at| now.saturating_sub(at));
    let (name, from, until) = if elapsed < phases.measure_from {
        ("warm-up", 0, phases.measure_from)
    } else if elapsed < phases.end {
        ("measuring", phases.measure_from, phases.end)
    } else {
        let waited_s = (elapsed - phases.end) / SECOND;
        return format!("waiting for the last responses ({waited_s} s so far)");
    };
    let (done_s, total) = ((elapsed - from) / SECOND, seconds_text(until - from));
    format!("{name}: {done_s} of {total} s")
}

/// Ignores write errors, because a closed terminal must not end the run.
#[derive(Default)]
struct Screen {
    has_open_line: bool,
}

impl Screen {
    fn show(&mut self, line: &str) {
        let mut out = io::stderr();
        let _ = if out.is_terminal() {
            self.has_open_line = !line.ends_with('\n');
            write!(out, "\r\x1b[K{line}")
        } else {
            writeln!(out, "{}", line.trim_end())
        };
    }

    fn end_line(self) {
        if self.has_open_line {
            let _ = writeln!(io::stderr());
        }
    }
}
