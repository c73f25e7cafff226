//! Containers on images that are made here.

use std::path::Path;
use std::process::{Command, ExitStatus, Output, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

use crate::packaging::programs::debian_suite;
use testkit::process::{Process, say};

/// Makes the image `$1` of the suite `$0`, with what a package needs to be installed and run. It stays in
/// podman's store, so that only the first run makes it.
const MAKE_DEBIAN: &str = "mmdebstrap --variant=minbase --include=procps,rpm,systemd-sysv \
    --dpkgopt='path-exclude=/usr/share/*/man/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
    $0 - | podman import - $1";

/// crun, the other runtime, does not work on machines that mix both versions of cgroups.
pub(super) const RUNTIME: [&str; 2] = ["--runtime", "runc"];
/// Podman's default limits are higher than some machines allow.
pub(super) const ULIMITS: [&str; 2] = ["--ulimit=nofile=10000:10000", "--ulimit=nproc=4096:4096"];

/// The name of an image with Debian, or what is missing to make it.
pub(crate) fn debian() -> Result<&'static str, String> {
    static MADE: OnceLock<Result<String, String>> = OnceLock::new();
    let make = || {
        let programs = [
            "podman",
            "runc",
            "mmdebstrap",
            "rpmbuild",
            "jq",
            "ssh-keygen",
        ];
        if let Some(program) = programs.into_iter().find(|name| !is_in_path(name)) {
            return Err(format!("{program} is missing"));
        }
        let suite = debian_suite();
        let image = format!("localhost/namesrv-test-debian-{suite}");
        if podman(&["image", "exists", &image]).status.success() {
            return Ok(image);
        }
        say("   making the root of a Debian");
        let made = Command::new("bash")
            .args(["-o", "pipefail", "-c", MAKE_DEBIAN, suite, &image])
            .output()
            .unwrap();
        let why = || {
            format!(
                "no root of a Debian: {}",
                String::from_utf8_lossy(&made.stderr)
            )
        };
        made.status.success().then_some(image).ok_or_else(why)
    };
    MADE.get_or_init(make).as_deref().map_err(String::clone)
}

fn is_in_path(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|folder| folder.join(program).exists())
}

/// Runs podman to its end.
pub(crate) fn podman(args: &[&str]) -> Output {
    Command::new("podman")
        .args(RUNTIME)
        .args(args)
        .stdin(Stdio::null())
        .output()
        .unwrap()
}

/// The same, but panics if podman fails.
pub(crate) fn podman_succeeds(args: &[&str]) {
    let output = podman(args);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "podman {args:?}: {stderr}");
}

/// A running container, removed at its end.
pub(crate) struct Container {
    name: String,
    process: Process,
}

impl Container {
    /// Runs with podman's default security profile, on the network of this machine. `args` are
    /// options, the image and its command.
    pub(crate) fn start(name: &str, log: &Path, args: &[String]) -> Self {
        let name = format!("namesrv-test-{}-{name}", std::process::id());
        let mut command = Command::new("podman");
        command
            .args(RUNTIME)
            .args(["run", "--rm", "--name", &name])
            .args(["--network", "host", "--pull", "never"])
            .args(ULIMITS)
            // In seconds: a failing test kills `podman` and not the container.
            .args(["--timeout", "900"])
            .args(args);
        let process = Process::start(&name, command, log);
        Self { name, process }
    }

    /// Runs a line of shell in it. Returns its output, or panics if it fails.
    pub(crate) fn shell(&self, line: &str) -> String {
        self.try_shell(line)
            .unwrap_or_else(|output| panic!("{line}: {output}"))
    }

    /// The same, but an error is what a failed line printed.
    pub(crate) fn try_shell(&self, line: &str) -> Result<String, String> {
        let output = podman(&["exec", &self.name, "sh", "-c", line]);
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        let (stdout, stderr) = (text(&output.stdout), text(&output.stderr));
        if output.status.success() {
            Ok(stdout)
        } else {
            Err(stdout + &stderr)
        }
    }

    /// Runs the health check of its image.
    pub(crate) fn is_healthy(&self) -> bool {
        podman(&["healthcheck", "run", &self.name]).status.success()
    }

    /// The first line of its output that begins with `wanted`.
    pub(crate) fn wait_for_line(&mut self, wanted: &str, limit: Duration) -> String {
        self.process.wait_for_line(wanted, limit)
    }

    /// Sends the signal that the first program of the container expects.
    pub(crate) fn stop(&self) {
        podman_succeeds(&["stop", &self.name]);
    }

    /// SIGTERM, as `podman stop` and Kubernetes send it.
    pub(crate) fn terminate(&self) {
        self.process.terminate();
    }

    pub(crate) fn wait_for_end(self, limit: Duration) -> ExitStatus {
        self.process.wait_for_end(limit)
    }
}
