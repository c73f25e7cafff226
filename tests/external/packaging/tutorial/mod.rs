//! Follows `docs/tutorial.md`: runs its commands in order, compares their output with the page, and
//! looks for each quotation on the status page, in Chromium.
//!
//! Tests use no image registry and no Docker engine, so the script `sandbox` replaces three things:
//!
//! - `apache/rocketmq:5.3.3` is not Apache's image, but one that is built here under that name. It
//!   has the same user, folders and entry points, and the release's jars from Maven. Its start
//!   scripts are our own, and it runs this machine's Java instead of Java 8.
//! - `docker` is podman, and `docker compose` is `docker-compose` on podman's socket. The variable
//!   `COMPOSE` names another program for that.
//! - `docker build` gets a finished binary and a local Debian. `compile.rs` tests the build from
//!   the sources.
//!
//! Needs what the group `containers` needs, and Debian's `docker-compose`, `netavark`,
//! `aardvark-dns`, `iptables`, `chromium`, `curl` and `unzip`.

mod page;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use crate::packaging::podman::debian;
use crate::packaging::programs::{copy_program, program};
use crate::packaging::target;
use page::{MessageId, Step};
use testkit::java::Jars;
use testkit::process::{Process, say};
use testkit::rundir::RunDir;

const SCRIPT: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/external/packaging/tutorial/sandbox"
);
const COMMAND_LIMIT: Duration = Duration::from_secs(300);
/// The longest wait is for the server's readiness, or for the broker's start on a busy machine.
const CHANGE_LIMIT: Duration = Duration::from_secs(90);
/// Each try starts a browser or a JVM, which would slow down the broker.
const RETRY_PAUSE: Duration = Duration::from_secs(3);

/// Commands with these words change nothing, so they are repeated until the cluster has caught up.
const READ_ONLY: [&str; 3] = ["curl ", " why ", " consumeMessage "];

/// Prints the status page after its scripts have run. The sandbox has no route to other hosts.
const BROWSER: &str = "chromium --headless --no-sandbox --disable-gpu --no-proxy-server \
    --disable-background-networking --host-resolver-rules='MAP * ~NOTFOUND, EXCLUDE 127.0.0.1' \
    --virtual-time-budget=3000 --dump-dom";

#[test]
#[ignore = "manual: needs root, podman, docker-compose, Chromium and Java"]
fn commands_print_what_the_page_shows() {
    let directory = RunDir::new(&target());
    let mut sandbox = Sandbox::start(directory.path());
    let mut message_id = MessageId::default();
    for step in page::steps() {
        match step {
            Step::Run(command) => {
                say(&format!("   $ {command}"));
                match command.strip_prefix("cd ") {
                    Some(folder) => sandbox.working_directory.push(folder),
                    None => drop(sandbox.run_successfully(command)),
                }
                check_published_ports(&sandbox);
            }
            Step::Compare { command, expected } => {
                say(&format!("   $ {command}"));
                let is_read_only = READ_ONLY.iter().any(|word| command.contains(word));
                let limit = if is_read_only {
                    CHANGE_LIMIT
                } else {
                    Duration::ZERO
                };
                sandbox.expect_output(command, &expected, limit, |output| {
                    page::matches(&expected, &message_id.as_on_page(output))
                });
            }
            Step::Look(quotation) => {
                say(&format!("   > {quotation}"));
                let command = format!("{BROWSER} {}", page::status_url());
                sandbox.expect_output(&command, quotation, CHANGE_LIMIT, |html| {
                    html.contains(quotation)
                });
            }
        }
    }
    let left = sandbox.run_successfully("podman ps --all --quiet && podman volume ls --quiet");
    assert_eq!(left, "", "containers or volumes are left");
}

fn check_published_ports(sandbox: &Sandbox) {
    let ports = sandbox.run_successfully("podman port --all");
    let is_local = |line: &str| line.contains(" -> 127.0.0.1:");
    assert!(ports.lines().all(is_local), "open to other hosts: {ports}");
}

struct Sandbox {
    folder: PathBuf,
    working_directory: PathBuf,
    _process: Process,
}

struct Outcome {
    is_success: bool,
    /// Standard output and standard error.
    output: String,
}

impl Sandbox {
    fn start(folder: &Path) -> Self {
        let jars = Jars::prepare("5.3.3", &target().join("interop")).unwrap();
        let checkout = folder.join("checkout");
        fs::create_dir(&checkout).unwrap();
        let sources = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging");
        let copy = Command::new("cp")
            .args(["-r", sources])
            .arg(&checkout)
            .status();
        assert!(copy.unwrap().success());
        copy_program(&program("namesrv"), &checkout.join("namesrv"));

        let mut command = Command::new(SCRIPT);
        command.arg("start").arg(folder);
        command.arg(debian().unwrap()).arg(jars.lib());
        let mut process = Process::start("sandbox", command, &folder.join("sandbox.log"));
        process.also_log(folder.join("containers.log"));
        process.wait_for_line("The sandbox is ready.", COMMAND_LIMIT);
        Self {
            folder: folder.to_owned(),
            working_directory: checkout,
            _process: process,
        }
    }

    fn shell(&self, line: &str) -> Command {
        let mut command = Command::new(SCRIPT);
        command.arg("run").arg(&self.folder);
        command.arg(&self.working_directory).arg(line);
        command
    }

    fn run(&self, line: &str) -> Outcome {
        let log = self.folder.join("command.log");
        fs::write(&log, "").unwrap();
        let status = Process::start(line, self.shell(line), &log).end_within(COMMAND_LIMIT);
        let output = fs::read_to_string(log).unwrap();
        let status = status.unwrap_or_else(|| panic!("`{line}` does not end:\n{output}"));
        Outcome {
            is_success: status.success(),
            output,
        }
    }

    fn run_successfully(&self, line: &str) -> String {
        let Outcome { is_success, output } = self.run(line);
        assert!(is_success, "`{line}` failed:\n{output}");
        output
    }

    /// Runs a command at least once, and repeats it until its output is right or `limit` has passed.
    fn expect_output(
        &self,
        line: &str,
        expected: &str,
        limit: Duration,
        mut is_right: impl FnMut(&str) -> bool,
    ) {
        let start = Instant::now();
        loop {
            let output = self.run(line).output;
            if is_right(&output) {
                return;
            }
            assert!(
                start.elapsed() < limit,
                "`{line}` printed:\n{output}\nThe tutorial shows:\n{expected}"
            );
            thread::sleep(RETRY_PAUSE);
        }
    }
}

impl Drop for Sandbox {
    /// The end of the sandbox would kill the containers, but leave their cgroups behind.
    fn drop(&mut self) {
        let line = "docker compose logs --no-color --tail 10; podman rm --all --force --time 0";
        let log = self.folder.join("containers.log");
        if let Ok(output) = self.shell(line).output() {
            let _ = fs::write(log, output.stdout);
        }
    }
}
