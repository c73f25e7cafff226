#![allow(clippy::unwrap_used, reason = "tests")]

use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use super::*;
use crate::server::log::events;
use crate::settings::values::LogTarget;

const LOG_VARIABLE: &str = "NAMESRV_TEST_PANIC_LOG";

/// Runs the current test again in a process of its own, where it calls `start`. Checks that the
/// process exits with status 1 and a complete log, and returns its standard error.
fn ends_the_process(start: fn()) -> String {
    if let Ok(path) = env::var(LOG_VARIABLE) {
        let _log = events::start(&LogTarget::File(path)).unwrap();
        start();
        thread::sleep(Duration::from_secs(30));
        exit(0);
    }
    let test = thread::current().name().unwrap().to_owned();
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("log");
    let output = Command::new(env::current_exe().unwrap())
        .args(["--exact", &test, "--nocapture", "--include-ignored"])
        .env(LOG_VARIABLE, &path)
        .env("RUST_BACKTRACE", "0")
        .output()
        .unwrap();
    let log = fs::read_to_string(&path).unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(log.matches("before the panic").count(), 500);
    assert!(log.contains(file!()), "the location is missing");
    let last = log.lines().last().unwrap();
    assert!(
        last.contains("ERROR thread doomed") && last.ends_with("planted"),
        "{last}"
    );
    String::from_utf8(output.stderr).unwrap()
}

fn log_and_panic() {
    (0..500).for_each(|_| tracing::info!("before the panic"));
    panic!("planted");
}

#[test]
fn panic_of_a_thread_ends_the_process() {
    let stderr = ends_the_process(|| drop(spawn("doomed", log_and_panic)));
    assert!(stderr.starts_with("namesrv: thread doomed"), "{stderr}");
}

#[test]
fn panic_of_a_core_ends_the_process() {
    ends_the_process(|| {
        drop(spawn_core("doomed", None, Engine::Epoll, false, || async {
            log_and_panic()
        }))
    });
}

#[test]
#[ignore = "waits: two seconds until the forced exit"]
fn blocked_stderr_does_not_keep_the_process_alive() {
    let stderr = ends_the_process(|| {
        // A thread that is blocked on a full pipe holds this lock.
        std::mem::forget(io::stderr().lock());
        drop(spawn("doomed", log_and_panic));
    });
    assert_eq!(stderr, "");
}

/// Scoped threads are allowed, because they pass a panic on to their parent.
#[test]
fn no_other_module_starts_threads() {
    let mut paths = vec![Path::new("src/server").to_owned()];
    while let Some(path) = paths.pop() {
        let name = path.to_str().unwrap();
        if path.is_dir() {
            paths.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
        } else if name.ends_with(".rs")
            && !name.ends_with("tests.rs")
            && !name.ends_with("/threads.rs")
        {
            let text = fs::read_to_string(&path).unwrap();
            let code = text.split("mod tests {").next().unwrap();
            for call in ["thread::Builder", "thread::spawn", "rt::spawn_core"] {
                assert!(!code.contains(call), "{name} uses {call}");
            }
        }
    }
}
