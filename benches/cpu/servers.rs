//! The servers, each a process on CPU 0, killed when it is dropped.

use std::fs;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use rustix::thread::{CpuSet, sched_setaffinity};

use crate::raw;
use testkit::java::{Jars, is_installed};

const SERVER_CPU: &str = "0";
const LOAD_CPU: usize = 1;
const START_LIMIT: Duration = Duration::from_secs(60);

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
    child: Child,
}

impl Server {
    /// Starts a server. Returns `None` for Java if it is not installed.
    pub(crate) fn start(kind: Kind, home: &Path) -> Option<Self> {
        let unused = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = unused.local_addr().unwrap().port();
        drop(unused);
        let program = match kind {
            Kind::This => vec![
                env!("CARGO_BIN_EXE_namesrv").to_owned(),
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
        if !matches!(kind, Kind::Raw(_)) {
            command.arg("-c").arg(settings(port, home));
        }
        let child = command
            .current_dir(home)
            .env("ROCKETMQ_HOME", home)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let server = Self { kind, port, child };
        let start = Instant::now();
        while TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_err() {
            assert!(start.elapsed() < START_LIMIT, "{kind:?} does not listen");
            thread::sleep(Duration::from_millis(20));
        }
        Some(server)
    }

    /// Physical memory of the server.
    pub(crate) fn memory_kib(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let number = line.unwrap().trim().trim_end_matches(" kB");
        number.parse().unwrap()
    }

    /// CPU time of all threads of the server.
    pub(crate) fn cpu(&self) -> Duration {
        let tasks = fs::read_dir(format!("/proc/{}/task", self.child.id())).unwrap();
        let nanos = tasks.filter_map(|task| {
            let text = fs::read_to_string(task.ok()?.path().join("schedstat")).ok()?;
            text.split(' ').next()?.parse::<u64>().ok()
        });
        Duration::from_nanos(nanos.sum())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Both fail if the server has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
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
    let path = home.join(format!("{port}.properties"));
    let text = format!(
        "listenPort={port}\nkvConfigPath={0}/kv.json\nserverChannelMaxIdleTimeSeconds=3600\n\
         scanNotActiveBrokerInterval=3600000\ntls.test.mode.enable=false\n\
         tls.server.certPath={0}/server.pem\ntls.server.keyPath={0}/server.key\n",
        home.display()
    );
    fs::write(&path, text).unwrap();
    path.display().to_string()
}

fn java(home: &Path) -> Option<Vec<String>> {
    if !is_installed("java") {
        return None;
    }
    let cache = Path::new(env!("CARGO_TARGET_TMPDIR"))
        .parent()?
        .join("interop");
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
