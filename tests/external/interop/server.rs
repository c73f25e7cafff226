//! The NameServer that the peers use: ours, or Java's to check the tests themselves.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::interop::peers::{Peers, Release};
use crate::interop::probe::Probe;
use testkit::java::program_log;
use testkit::process::Process;

const JAVA_MAIN: &str = "org.apache.rocketmq.namesrv.NamesrvStartup";
/// The log of our server, below its home.
const LOG: &str = "logs/rocketmqlogs/namesrv.log";
const HEAP_MIB: u32 = 128;
/// A JVM on a busy machine.
const JAVA_START_LIMIT: Duration = Duration::from_secs(60);
const START_LIMIT: Duration = Duration::from_secs(10);
const END_LIMIT: Duration = Duration::from_secs(15);

/// Which program is the NameServer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Ours,
    /// Ours in a container, whose default profile forbids io_uring.
    Contained,
    Java(Release),
}

/// A running NameServer.
pub(crate) struct Server {
    kind: Kind,
    home: PathBuf,
    address: SocketAddr,
    process: Process,
}

impl Server {
    /// Starts a server on a port of loopback and waits until it serves. `peers` has Java's jars.
    pub(crate) fn start(kind: Kind, peers: &[Peers], home: &Path, port: u16) -> Self {
        write_files(kind, peers, home, port);
        Self::start_prepared(kind, peers, home, port)
    }

    /// Starts ours with more settings.
    pub(crate) fn start_with(peers: &[Peers], home: &Path, port: u16, more: &str) -> Self {
        write_files(Kind::Ours, peers, home, port);
        let file = home.join("namesrv.properties");
        let settings = fs::read_to_string(&file).unwrap();
        fs::write(file, settings + more).unwrap();
        Self::start_prepared(Kind::Ours, peers, home, port)
    }

    /// Starts a server with the existing files.
    pub(crate) fn start_prepared(kind: Kind, peers: &[Peers], home: &Path, port: u16) -> Self {
        Self {
            kind,
            home: home.to_owned(),
            address: SocketAddr::from(([127, 0, 0, 1], port)),
            process: start_process(kind, peers, home, port),
        }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn has_logged(&self, text: &str) -> bool {
        let log = fs::read_to_string(self.home.join(LOG));
        log.unwrap().contains(text)
    }

    pub(crate) fn probe(&self) -> Probe {
        Probe::connect(self.address)
    }

    /// Stops the server with SIGTERM, calls `meanwhile`, and starts it again with the same files.
    pub(crate) fn restart(self, peers: &[Peers], meanwhile: impl FnOnce()) -> Self {
        let Self {
            kind,
            home,
            address,
            process,
        } = self;
        end(kind, process);
        meanwhile();
        let process = start_process(kind, peers, &home, address.port());
        Self {
            kind,
            home,
            address,
            process,
        }
    }

    /// Stops the server with SIGTERM, and checks its exit status.
    pub(crate) fn stop(self) {
        end(self.kind, self.process);
    }
}

fn end(kind: Kind, process: Process) {
    process.terminate();
    let status = process.wait_for_end(END_LIMIT);
    assert_eq!(
        status.code(),
        Some(expected_status(kind)),
        "after SIGTERM: {status}"
    );
}

/// The exit status after SIGTERM. A JVM reports the signal, our server ends with 0.
fn expected_status(kind: Kind) -> i32 {
    match kind {
        Kind::Ours | Kind::Contained => 0,
        Kind::Java(_) => 128 + 15,
    }
}

fn write_files(kind: Kind, peers: &[Peers], home: &Path, port: u16) {
    fs::create_dir_all(home).unwrap();
    if let Kind::Java(release) = kind {
        jars(peers, release).make_home(home);
    }
    let settings = format!(
        "listenPort={port}\nbindAddress=127.0.0.1\nkvConfigPath={}\n",
        home.join("kvConfig.json").display()
    );
    fs::write(home.join("namesrv.properties"), settings).unwrap();
}

fn start_process(kind: Kind, peers: &[Peers], home: &Path, port: u16) -> Process {
    let (mut command, limit) = match kind {
        Kind::Ours => (ours(home), START_LIMIT),
        Kind::Contained => (contained(home), START_LIMIT),
        Kind::Java(release) => {
            let java = jars(peers, release).java(JAVA_MAIN, HEAP_MIB, home, &[]);
            (java, JAVA_START_LIMIT)
        }
    };
    command.arg("-c").arg(home.join("namesrv.properties"));
    let mut process = Process::start("name server", command, &home.join("output.log"));
    process.also_log(match kind {
        Kind::Ours | Kind::Contained => home.join(LOG),
        Kind::Java(_) => program_log(home),
    });
    // Start scripts wait for exactly this line.
    let boot = "The Name Server boot success. serializeType=JSON, address 127.0.0.1";
    process.wait_for_line(&format!("{boot}:{port}"), limit);
    process
}

fn ours(home: &Path) -> Command {
    // Like Java, it writes its logs below the user's home.
    let mut command = Command::new(binary().unwrap());
    command
        .current_dir(home)
        .arg(format!("-Duser.home={}", home.display()))
        .env_remove("ROCKETMQ_HOME");
    command
}

/// Runs the server in a container on the files of this machine, so no image is needed. Changes go
/// to a separate layer.
fn contained(home: &Path) -> Command {
    let mut command = Command::new("podman");
    command
        .args(["--runtime", "runc", "run", "--rm", "--network", "host"])
        // Podman's own limits are higher than some machines allow.
        .args([
            "--ulimit",
            "nofile=10000:10000",
            "--ulimit",
            "nproc=4096:4096",
        ])
        // In seconds. If a test fails, `podman` is killed, but the container would go on.
        .args(["--timeout", "900"])
        .arg(format!("--volume={0}:{0}", home.display()))
        .arg(format!("--workdir={}", home.display()))
        .args(["--rootfs", "/:O", binary().unwrap()])
        .arg(format!("-Duser.home={}", home.display()));
    command
}

/// Our program; none where the package is built without its server.
pub(crate) fn binary() -> Option<&'static str> {
    option_env!("CARGO_BIN_EXE_namesrv")
}

fn jars(peers: &[Peers], release: Release) -> &Peers {
    let found = peers.iter().find(|peers| peers.release == release);
    found.unwrap_or_else(|| panic!("{} is not prepared", release.number))
}
