//! A pause of the whole machine is not blamed on a compared server, and hides none of its faults.

use std::fs;
use std::process::{Child, Stdio};
use std::thread::sleep;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use testkit::harness::{Home, TEST_TIMEOUT, wait_until};

use crate::faulty::{Fault, serve};
use crate::paired::short;
use crate::tool::{loadgen, server_behind};

/// A second longer than `--timeout`.
const PAUSE: Duration = Duration::from_secs(4);

struct Comparing {
    tool: Child,
    home: Home,
}

impl Comparing {
    /// Compares two real servers, each of which writes its process id to a file.
    fn real_servers() -> Self {
        let [a, b] = ["a", "b"]
            .map(|file| server_behind(&format!("sh -c 'echo $$ >> {file}; exec \"$@\"' -")));
        Self::start(&a, &b)
    }

    fn start(a: &str, b: &str) -> Self {
        let (home, mut tool) = (Home::new(), loadgen());
        tool.current_dir(home.path(""))
            .args(["compare", "--a", a, "--b", b])
            .args(short(&[
                "--timeout=3s",
                "--duration=3s",
                "--json=found.json",
            ]));
        let tool = tool
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        Self { tool, home }
    }

    /// Waits until the load of this pair has begun, and returns the processes of A and B.
    fn await_pair(&self, index: usize) -> [Pid; 2] {
        let pid = |file| self.home.read(file).lines().nth(index)?.parse().ok();
        let has_clients = |pid: i32| {
            let links = fs::read_dir(format!("/proc/{pid}/fd"))
                .into_iter()
                .flatten()
                .flatten();
            let targets = links.filter_map(|link| fs::read_link(link.path()).ok());
            targets
                .filter(|it| it.to_string_lossy().starts_with("socket:"))
                .count()
                > 30
        };
        wait_until("both servers have their clients", TEST_TIMEOUT, || {
            ["a", "b"]
                .into_iter()
                .all(|file| pid(file).is_some_and(has_clients))
        });
        ["a", "b"].map(|file| Pid::from_raw(pid(file).unwrap()))
    }

    /// Stops `servers` while requests arrive, and then loadgen. They resume in the opposite order.
    fn pause(&self, servers: &[Pid]) {
        let all = [servers, &[Pid::from_raw(self.tool.id() as i32)]].concat();
        for pid in &all {
            kill(*pid, Signal::SIGSTOP).unwrap();
            sleep(Duration::from_millis(100));
        }
        sleep(PAUSE);
        for pid in all.iter().rev() {
            kill(*pid, Signal::SIGCONT).unwrap();
            sleep(Duration::from_millis(100));
        }
    }

    /// Returns the JSON, if there is one.
    #[track_caller]
    fn expect(self, exit_code: i32, part: &str) -> Option<Value> {
        let output = self.tool.wait_with_output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(
            output.status.code() == Some(exit_code) && text.contains(part),
            "{}: {text}",
            output.status
        );
        serde_json::from_str(&self.home.read("found.json")).ok()
    }
}

#[test]
#[ignore = "waits: the machine pauses for seconds"]
fn a_paused_pair_is_repeated_and_counted() {
    let comparing = Comparing::real_servers();
    comparing.pause(&comparing.await_pair(0));
    let found = comparing.expect(0, "repeated because the machine paused: 1.");
    assert_eq!(found.unwrap()["repeated_pairs"], 1);
}

#[test]
#[ignore = "waits: the machine pauses four times"]
fn the_fourth_paused_pair_ends_a_comparison_without_a_verdict() {
    let comparing = Comparing::real_servers();
    (0..4).for_each(|index| comparing.pause(&comparing.await_pair(index)));
    comparing.expect(3, "NO VERDICT: the machine paused during 4 pairs");
}

#[test]
#[ignore = "waits: the machine pauses for seconds"]
fn a_crash_or_a_hang_counts_despite_a_pause() {
    for (signal, exit_code, verdict) in [
        (Signal::SIGKILL, 4, "server B: WRONG ANSWERS"),
        (Signal::SIGSTOP, 5, "server B: SATURATED SERVER"),
    ] {
        let comparing = Comparing::real_servers();
        let [a, b] = comparing.await_pair(0);
        kill(Pid::from_raw(comparing.tool.id() as i32), Signal::SIGSTOP).unwrap();
        kill(b, signal).unwrap();
        comparing.pause(&[a]);
        comparing.expect(exit_code, verdict);
    }
}

#[test]
#[ignore = "waits: the machine pauses for seconds"]
fn a_wrong_response_counts_despite_a_pause() {
    // A stale route shows only at the end of a pair, and so after the pause.
    let [a, b] = [Fault::None, Fault::Stale].map(|fault| serve(fault).to_string());
    let comparing = Comparing::start(&a, &b);
    wait_until("the brokers have registered", TEST_TIMEOUT, || {
        loadgen::drive::probe::list_brokers(a.parse().unwrap()).is_ok_and(|names| !names.is_empty())
    });
    comparing.pause(&[]);
    comparing.expect(4, "server B: WRONG ANSWERS");
}
