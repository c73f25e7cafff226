//! Child processes. Their output goes to a file, their end is awaited with a time limit, and they
//! are killed by their id.
//!
//! Invariant: no process outlives its [`Process`], even if a test fails. A failing test shows the
//! last lines of its log files.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

const SHORTEST_PAUSE: Duration = Duration::from_millis(1);
const LONGEST_PAUSE: Duration = Duration::from_millis(10);
/// Number of lines that a failing test shows of each log.
const TAIL_LINES: usize = 40;

/// Prints at once, even if the test runner captures output, so that a long run shows its progress.
pub fn say(line: &str) {
    // This fails only if stderr is closed.
    let _ = writeln!(io::stderr().lock(), "{line}");
}

/// Calls `look` until it returns a value, and prints how long that took.
pub fn wait_for<T>(what: &str, limit: Duration, look: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    let Some(found) = poll(limit, look) else {
        panic!("not within {limit:?}: {what}");
    };
    say(&format!(
        "      {:>6.2} s until {what}",
        start.elapsed().as_secs_f64()
    ));
    found
}

/// Sends a signal, named as `kill -s` names it.
pub fn send_signal(pid: u32, name: &str) {
    let signal: Signal = format!("SIG{name}").parse().unwrap();
    kill(Pid::from_raw(pid.try_into().unwrap()), signal).unwrap();
}

/// Calls `look` until it returns a value, or until `limit` has passed.
pub fn poll<T>(limit: Duration, mut look: impl FnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        if let Some(found) = look() {
            return Some(found);
        }
        if start.elapsed() > limit {
            return None;
        }
        thread::sleep((start.elapsed() / 10).clamp(SHORTEST_PAUSE, LONGEST_PAUSE));
    }
}

/// A running child with the file that its output goes to.
pub struct Process {
    name: String,
    child: Child,
    log: PathBuf,
    /// Position in the log at which this process began to write. After a restart, the log also has
    /// the lines of earlier processes.
    log_start: u64,
    /// Files that the program writes by itself.
    more_logs: Vec<PathBuf>,
}

impl Process {
    /// Starts `command` with stdout and stderr appended to `log`.
    pub fn start(name: &str, mut command: Command, log: &Path) -> Self {
        let file = append_to(log);
        command
            .stdin(Stdio::null())
            .stdout(file.try_clone().unwrap());
        Self::spawn(name, command, log, file)
    }

    /// The same, but the caller gets stdin and stdout.
    pub fn start_piped(
        name: &str,
        mut command: Command,
        log: &Path,
    ) -> (Self, ChildStdin, ChildStdout) {
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = Self::spawn(name, command, log, append_to(log));
        let stdin = process.child.stdin.take().unwrap();
        let stdout = process.child.stdout.take().unwrap();
        (process, stdin, stdout)
    }

    fn spawn(name: &str, mut command: Command, log: &Path, file: File) -> Self {
        let log_start = file.metadata().unwrap().len();
        let child = command
            .stderr(file)
            .spawn()
            .unwrap_or_else(|error| panic!("{name} does not start: {error}: {command:?}"));
        Self {
            name: name.to_owned(),
            child,
            log: log.to_owned(),
            log_start,
            more_logs: Vec::new(),
        }
    }

    /// Names a file to show beside the output when a test fails.
    pub fn also_log(&mut self, log: PathBuf) {
        self.more_logs.push(log);
    }

    /// The first line of this process's output that begins with `wanted`.
    pub fn wait_for_line(&mut self, wanted: &str, limit: Duration) -> String {
        let what = format!("{} prints `{wanted}`", self.name);
        wait_for(&what, limit, || {
            // The state is read first, so that a line printed just before the end still counts.
            let ended = self.child.try_wait().unwrap();
            let output = read_from(&self.log, self.log_start);
            let line = output.lines().find(|line| line.starts_with(wanted));
            assert!(
                line.is_some() || ended.is_none(),
                "{} ended: {ended:?}",
                self.name
            );
            line.map(str::to_owned)
        })
    }

    /// Sends SIGTERM, and does not wait.
    pub fn terminate(&self) {
        self.signal("TERM");
    }

    /// Sends a signal, named as `kill -s` names it.
    pub fn signal(&self, name: &str) {
        send_signal(self.child.id(), name);
    }

    /// Sends SIGKILL, and waits for the end.
    pub fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Waits until the program ends by itself, and returns its status. Kills it after `limit`.
    pub fn end_within(mut self, limit: Duration) -> Option<ExitStatus> {
        poll(limit, || self.child.try_wait().unwrap())
    }

    /// Waits for the end of the program, after a signal.
    pub fn wait_for_end(mut self, limit: Duration) -> ExitStatus {
        let what = format!("{} ends", self.name);
        wait_for(&what, limit, || self.child.try_wait().unwrap())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both fail if the process has ended, as it should have.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if thread::panicking() {
            for log in std::iter::once(&self.log).chain(&self.more_logs) {
                show_tail(&self.name, log);
            }
        }
    }
}

fn append_to(log: &Path) -> File {
    OpenOptions::new()
        .create(true)
        .append(true)
        .open(log)
        .unwrap()
}

fn read_from(log: &Path, start: u64) -> String {
    let mut file = File::open(log).unwrap();
    file.seek(SeekFrom::Start(start)).unwrap();
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).unwrap();
    String::from_utf8_lossy_owned(bytes)
}

pub(crate) fn show_tail(name: &str, log: &Path) {
    let Ok(bytes) = fs::read(log) else {
        return;
    };
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    say(&format!("---- {name}: end of {}", log.display()));
    for line in &lines[lines.len().saturating_sub(TAIL_LINES)..] {
        say(line);
    }
}
