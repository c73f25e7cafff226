//! The servers, each a process on CPU 0, killed when it is dropped.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::thread::{CpuSet, sched_setaffinity};

use crate::raw;
use testkit::harness::{self, Home, binary, target};
use testkit::java::{Jars, is_installed};

const SERVER_CPU: &str = "0";
const LOAD_CPU: usize = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    This,
    Java,
    /// A server that sends this many bytes for each frame.
    Raw(usize),
}

pub(crate) struct Server {
    pub(crate) kind: Kind,
    pub(crate) port: u16,
    process: harness::Server,
}

impl Server {
    /// Starts a server. Returns `None` for Java if it is not installed.
    pub(crate) fn start(kind: Kind, home: &Path) -> Option<Self> {
        let unused = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = unused.local_addr().unwrap().port();
        drop(unused);
        let program = match kind {
            Kind::This => vec![
                binary().to_owned(),
                format!("-Duser.home={}", home.display()),
            ],
            Kind::Java => java(home)?,
            Kind::Raw(bytes) => {
                let own = std::env::current_exe().unwrap().display().to_string();
                vec![
                    own,
                    raw::MODE.to_owned(),
                    port.to_string(),
                    bytes.to_string(),
                ]
            }
        };
        let mut command = Command::new("taskset");
        command.args(["-c", SERVER_CPU]).args(program);
        command.current_dir(home).env("ROCKETMQ_HOME", home);
        let own = Home::below(home);
        fs::write(own.path("namesrv.properties"), settings(port, home)).unwrap();
        let process = harness::Server::run(own, command);
        Some(Self {
            kind,
            port,
            process,
        })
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

/// The load runs on CPU 1, which the servers do not use.
pub(crate) fn pin_this_process() {
    let mut cpus = CpuSet::new();
    cpus.set(LOAD_CPU);
    sched_setaffinity(None, &cpus).expect("this machine has a second CPU");
}

/// The heartbeat timeout is long, so that no broker expires while another server is measured.
fn settings(port: u16, home: &Path) -> String {
    format!(
        "listenPort={port}\nbindAddress=127.0.0.1\n\
         kvConfigPath={0}/kv.json\nserverChannelMaxIdleTimeSeconds=3600\n\
         scanNotActiveBrokerInterval=3600000\ntls.test.mode.enable=false\n\
         tls.server.certPath={0}/server.pem\ntls.server.keyPath={0}/server.key\n",
        home.display()
    )
}

fn java(home: &Path) -> Option<Vec<String>> {
    if !is_installed("java") {
        return None;
    }
    let cache = target().join("interop");
    let jars = match Jars::prepare("5.3.3", &cache) {
        Ok(jars) => jars,
        Err(problem) => {
            eprintln!("without Java: {problem}");
            return None;
        }
    };
    let command = format!(
        "java -Xms2g -Xmx2g -XX:+UseG1GC -Duser.home={} -cp {}/* \
         org.apache.rocketmq.namesrv.NamesrvStartup",
        home.display(),
        jars.lib().display()
    );
    Some(command.split(' ').map(str::to_owned).collect())
}
