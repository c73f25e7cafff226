//! Reads what a namesrv says about its own start: its engine, and its warnings.
//!
//! Settings can send the log anywhere, so loadgen reads the files that the process has open, and its output.
//! Other servers write no such lines, and get no guess.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use chrono::DateTime;
use procfs::process::Process;
use serde::{Deserialize, Serialize};

use crate::console;

/// Every release of namesrv has a thread of this name.
const LOG_THREAD: &str = "namesrv-log";
/// The last line of a start.
const BOOT_LINE: &str = "The Name Server boot success";
/// How long loadgen waits for that line. A server responds a moment before its log is written.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(5);
/// Only the end of each file is read.
const TAIL_BYTES: u64 = 256 << 10;
/// For each of `--server`, `--a` and `--b`.
const MAX_WARNINGS: usize = 10;
const MAX_LINE_CHARS: usize = 400;

/// How the cores of a namesrv move their bytes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Engine {
    /// A value of `namesrv.io`, or several if the cores differ.
    name: String,
    /// The server's reason and remedy, if its settings ask for a better engine.
    fallback: Option<String>,
}

impl Display for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&printable(&self.name))?;
        match &self.fallback {
            Some(reason) => write!(f, ", as a fallback ({})", printable(reason)),
            None => Ok(()),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct StartLog {
    /// The reason of a fallback, or `None`, by the name of each engine that a core has.
    engines: BTreeMap<String, Option<String>>,
    warnings: Vec<String>,
    is_complete: bool,
}

impl StartLog {
    /// Reads the lines since `began`. `output` has the command's stdout and stderr, and `pid` is the process
    /// that listens, if it is visible.
    pub(super) fn read(output: &Path, pid: Option<i32>, began: SystemTime) -> Self {
        let pid = pid.filter(|pid| is_namesrv(*pid));
        let deadline = Instant::now() + LOG_TIMEOUT;
        loop {
            let mut log = Self::default();
            let open = pid.into_iter().flat_map(open_files);
            for path in [output.to_owned()].into_iter().chain(open) {
                let text = read_tail(&path).unwrap_or_default();
                text.lines().for_each(|line| log.add(line, began));
            }
            if log.is_complete || pid.is_none() || Instant::now() > deadline {
                // Another program's log can have the same format.
                let is_ours = pid.is_some() || !log.engines.is_empty();
                return if is_ours { log } else { Self::default() };
            }
            thread::sleep(POLL);
        }
    }

    fn add(&mut self, line: &str, began: SystemTime) {
        if let Some(warning) = line.strip_prefix("namesrv: warning: ") {
            return self.warnings.push(warning.to_owned());
        }
        let Some((level, text)) = parse_log_line(line, began) else {
            return;
        };
        if let Some(rest) = text.strip_prefix("cores run on ")
            && let Some((rest, _)) = rest.rsplit_once(" cores=")
        {
            let (name, reason) = rest.split_once(": ").unzip();
            let name = name.unwrap_or(rest).to_owned();
            self.engines.insert(name, reason.map(str::to_owned));
        } else if level == "WARN" || level == "ERROR" {
            self.warnings.push(text.to_owned());
        }
        self.is_complete |= text.starts_with(BOOT_LINE);
    }

    pub(super) fn engine(&self) -> Option<Engine> {
        let names = Vec::from_iter(self.engines.keys().map(String::as_str));
        (!names.is_empty()).then(|| Engine {
            name: names.join(" and "),
            fallback: self.engines.values().flatten().next().cloned(),
        })
    }

    /// Prints the warnings that no earlier start for `option` has printed. `generalize` must replace the
    /// folder and the ports, which differ with each start.
    pub(super) fn print_warnings(&self, option: &str, generalize: impl Fn(&str) -> String) {
        static PRINTED: Mutex<BTreeMap<String, BTreeSet<String>>> = Mutex::new(BTreeMap::new());
        let fallbacks = self.engines.iter().filter_map(|(name, reason)| {
            Some(format!(
                "the server fell back to {name}: {}. To measure {name} on purpose, add -Dnamesrv.io={name}",
                reason.as_ref()?
            ))
        });
        let mut printed = PRINTED.lock().unwrap_or_else(PoisonError::into_inner);
        let printed = printed.entry(option.to_owned()).or_default();
        for warning in fallbacks.chain(self.warnings.iter().cloned()) {
            let warning = printable(&generalize(&warning));
            if printed.len() > MAX_WARNINGS || !printed.insert(warning.clone()) {
                continue;
            }
            let line = match printed.len() > MAX_WARNINGS {
                true => format!(
                    "warning: {option}: the server has more warnings. Start it yourself to see all"
                ),
                false => format!("warning: {option}: {warning}"),
            };
            console::log(console::wrap(&line, 4).trim_end());
        }
    }
}

/// Splits `TIME LEVEL TEXT` into its level and text. A log can be older than its process, so earlier lines
/// are ignored.
fn parse_log_line(line: &str, began: SystemTime) -> Option<(&str, &str)> {
    let (time, rest) = line.split_once(' ')?;
    let time = SystemTime::from(DateTime::parse_from_rfc3339(time).ok()?);
    rest.trim_start().split_once(' ').filter(|_| time >= began)
}

fn is_namesrv(pid: i32) -> bool {
    let threads = Process::new(pid).and_then(|process| process.tasks());
    let mut threads = threads.into_iter().flatten().flatten();
    threads.any(|thread| thread.stat().is_ok_and(|stat| stat.comm == LOG_THREAD))
}

fn open_files(pid: i32) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(format!("/proc/{pid}/fd"))
        .into_iter()
        .flatten();
    let paths = entries.flatten().map(|entry| entry.path());
    paths.filter(|path| path.is_file())
}

fn read_tail(path: &Path) -> io::Result<String> {
    let (mut file, mut bytes) = (File::open(path)?, Vec::new());
    let start = file.metadata()?.len().saturating_sub(TAIL_BYTES);
    file.seek(SeekFrom::Start(start))?;
    file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy_owned(bytes))
}

/// Shortens a server's text, and replaces its control characters.
fn printable(text: &str) -> String {
    let short = match text.char_indices().nth(MAX_LINE_CHARS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    };
    console::without_controls(&short)
}
