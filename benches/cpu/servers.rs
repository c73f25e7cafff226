//! The servers, each a process on CPU 0, killed when it is dropped.

use std::path::Path;
use std::time::Duration;

use crate::raw;
use testkit::harness::{self, binary, target};
use testkit::pinned;
pub(crate) use testkit::pinned::pin_this_process;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    This,
    Java,
    /// A server that sends this many bytes for each frame.
    Raw(usize),
    /// The same on io_uring.
    RawUring(usize),
}

pub(crate) struct Server {
    pub(crate) kind: Kind,
    pub(crate) port: u16,
    process: harness::Server,
}

impl Server {
    /// Starts a server. Returns `None` for Java if it is not installed.
    pub(crate) fn start(kind: Kind, home: &Path) -> Option<Self> {
        Self::start_with(kind, home, &[])
    }

    /// The same, with more arguments.
    pub(crate) fn start_with(kind: Kind, home: &Path, args: &[&str]) -> Option<Self> {
        let port = pinned::unused_port();
        let mut program = match kind {
            Kind::This => pinned::namesrv(binary(), home),
            Kind::Java => pinned::java(&target(), home, 2)?,
            Kind::Raw(bytes) | Kind::RawUring(bytes) => {
                let mode = match kind {
                    Kind::Raw(_) => raw::MODE,
                    _ => raw::URING_MODE,
                };
                let own = std::env::current_exe().unwrap().display().to_string();
                vec![own, mode.to_owned(), port.to_string(), bytes.to_string()]
            }
        };
        program.extend(args.iter().map(|arg| (*arg).to_owned()));
        let process = pinned::start(&program, home, &settings(port, home));
        Some(Self {
            kind,
            port,
            process,
        })
    }

    /// Starts a build of this server with these values of `namesrv.io` and `namesrv.cores`.
    pub(crate) fn start_build(binary: &str, home: &Path, io: &str, cores: &str) -> Self {
        let port = pinned::unused_port();
        let mut program = ["taskset", "-c", cores].map(str::to_owned).to_vec();
        program.extend(pinned::namesrv(binary, home));
        let settings = format!(
            "{}namesrv.io={io}\nnamesrv.cores={cores}\n",
            settings(port, home)
        );
        Self {
            kind: Kind::This,
            port,
            process: pinned::start(&program, home, &settings),
        }
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Physical memory of the server.
    pub(crate) fn memory_kib(&self) -> u64 {
        self.process.resident_kib()
    }

    /// CPU time of all threads of the server.
    pub(crate) fn cpu(&self) -> Duration {
        self.process.thread_times().values().sum()
    }
}

fn settings(port: u16, home: &Path) -> String {
    format!(
        "{1}tls.test.mode.enable=false\n\
         tls.server.certPath={0}/server.pem\ntls.server.keyPath={0}/server.key\n",
        home.display(),
        pinned::settings(port, home)
    )
}
