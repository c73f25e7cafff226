//! Runs loadgen against a server and reads its result.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, Stdio};
use std::sync::{Condvar, Mutex};
use std::thread::{available_parallelism, sleep};
use std::time::Duration;

use loadgen::drive::probe;
use loadgen::report::result::RunResult;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use testkit::harness::{Home, binary};

/// A small cluster that makes all kinds of requests within a few seconds. No response is called slow,
/// because the machine may be busy with other tests.
pub(crate) const SMALL: [&str; 14] = [
    "--visible-within=60s",
    "--removal-window=10s",
    "--brokers=40",
    "--topics=30",
    "--clients=20",
    "--client-topics=5",
    "--poll=200ms",
    "--register=1s",
    "--heartbeat=500ms",
    "--cluster-poll=500ms",
    "--warmup=300ms",
    "--duration=2s",
    "--slow=60s",
    "--timeout=10s",
];

pub(crate) fn loadgen() -> Command {
    Command::new(env!("CARGO_BIN_EXE_loadgen"))
}

/// The exit code, and both outputs.
pub(crate) fn output(command: &mut Command) -> (i32, String) {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat());
    (output.status.code().unwrap(), text.unwrap())
}

pub(crate) fn list_brokers(addr: SocketAddr) -> Result<Vec<String>, String> {
    probe::list_brokers(addr, &Default::default()).map_err(|error| error.to_string())
}

/// A server command with a wrapper command as its prefix.
pub(crate) fn server_behind(prefix: &str) -> String {
    let arguments = "-DbindAddress=127.0.0.1 -DlistenPort={port} -Duser.home={dir}";
    format!("{prefix} {} {arguments}", binary())
}

/// Compiles a C file. Returns a command that preloads it into the program that follows.
pub(crate) fn preload(home: &Home, source: &str, macros: &[&str]) -> String {
    let library = home.path("preloaded.so");
    testkit::preload::compile(format!("tests/e2e/{source}").as_ref(), macros, &library);
    format!("env LD_PRELOAD={}", library.display())
}

static RUNS: Mutex<usize> = Mutex::new(0);
static RUN_ENDED: Condvar = Condvar::new();

/// Allows three runs for two CPUs. A run and its server need over half a CPU in a debug build. With more
/// runs, responses take seconds, and a run ends before its brokers have done what the test counts.
struct Permit;

impl Permit {
    fn acquire() -> Self {
        let most = available_parallelism().map_or(1, usize::from) * 3 / 2;
        let runs = RUN_ENDED.wait_while(RUNS.lock().unwrap(), |runs| *runs >= most);
        *runs.unwrap() += 1;
        Self
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        *RUNS.lock().unwrap() -= 1;
        RUN_ENDED.notify_one();
    }
}

pub(crate) struct Running {
    child: Child,
    home: Home,
    _permit: Permit,
}

pub(crate) fn start(addr: SocketAddr, words: &[&str]) -> Running {
    spawn(loadgen(), addr, &[&SMALL, words].concat())
}

/// Like [`start`], but a wrapper command starts loadgen.
pub(crate) fn start_behind(prefix: &str, addr: SocketAddr, words: &[&str]) -> Running {
    let mut prefix = prefix.split(' ');
    let mut wrapper = Command::new(prefix.next().unwrap());
    wrapper.args(prefix).arg(loadgen().get_program());
    spawn(wrapper, addr, &[&SMALL, words].concat())
}

/// Like [`run`], but slow responses count.
pub(crate) fn run_with_default_limits(addr: SocketAddr, words: &[&str]) -> Finished {
    let small = SMALL.iter().filter(|word| !word.starts_with("--slow="));
    let words: Vec<_> = small.chain(words).copied().collect();
    spawn(loadgen(), addr, &words).finish()
}

fn spawn(mut loadgen: Command, addr: SocketAddr, words: &[&str]) -> Running {
    let (_permit, home) = (Permit::acquire(), Home::new());
    let child = loadgen
        .arg(format!("--server={addr}"))
        .args(words)
        .arg("--json")
        .arg(home.path("run.json"))
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    Running {
        child,
        home,
        _permit,
    }
}

/// Exit code, what loadgen printed, and its result.
pub(crate) type Finished = (i32, String, RunResult);

/// Runs loadgen to its end.
pub(crate) fn run(addr: SocketAddr, words: &[&str]) -> Finished {
    start(addr, words).finish()
}

impl Running {
    /// Stops loadgen for this time, as a host does that takes its CPUs away. `meanwhile` runs first.
    pub(crate) fn pause(&self, time: Duration, meanwhile: impl FnOnce()) {
        self.signal(Signal::SIGSTOP);
        meanwhile();
        sleep(time);
        self.signal(Signal::SIGCONT);
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.child.id() as i32), signal).unwrap();
    }

    pub(crate) fn has_died_by(&mut self, signal: Signal) -> bool {
        let status = self.child.try_wait().unwrap();
        status.is_some_and(|status| status.signal() == Some(signal as i32))
    }

    /// Waits for a line of progress.
    pub(crate) fn wait_for(&mut self, text: &str) {
        let mut lines = BufReader::new(self.child.stderr.as_mut().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap().contains(text)), "no {text}");
    }

    pub(crate) fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// The exit code, both outputs, and the result file.
    pub(crate) fn end(self) -> (i32, String, String) {
        let output = self.child.wait_with_output().unwrap();
        let text = String::from_utf8([output.stderr, output.stdout].concat());
        // Where the verdict's lines are wrapped depends on their figures.
        (
            output.status.code().unwrap(),
            text.unwrap().replace("\n    ", " "),
            self.home.read("run.json"),
        )
    }

    pub(crate) fn finish(self) -> Finished {
        let (code, text, json) = self.end();
        let result = RunResult::parse(&json).expect(&text);
        (code, text, result)
    }
}
