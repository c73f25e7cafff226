//! The real server over loopback: route reads on its cores, and a mass start.

use std::fs;
use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use testkit::harness::{Server, need_descriptors};

use crate::cluster::{self, BATCH, BROKERS};
use crate::measure::{Rates, Window, pin};

/// The kernel spreads connections over the cores at random, so each core needs many.
const CONNECTIONS_PER_THREAD: usize = 32;
const STARTING_BROKERS: usize = 2000;

struct Client {
    stream: BufReader<TcpStream>,
    frame: Vec<u8>,
}

impl Client {
    fn connect(server: &Server) -> Self {
        let stream = TcpStream::connect(server.address).unwrap();
        stream.set_nodelay(true).unwrap();
        stream
            .set_read_timeout(Some(Duration::from_secs(60)))
            .unwrap();
        Self {
            stream: BufReader::with_capacity(64 << 10, stream),
            frame: Vec::new(),
        }
    }

    fn send(&mut self, requests: &[u8]) {
        self.stream.get_mut().write_all(requests).unwrap();
    }

    fn expect_success(&mut self) {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length).unwrap();
        self.frame.resize(u32::from_be_bytes(length) as usize, 0);
        self.stream.read_exact(&mut self.frame).unwrap();
        let is_success = self.frame[4..].starts_with(br#"{"code":0,"#);
        assert!(is_success, "{}", String::from_utf8_lossy(&self.frame));
    }
}

/// The writer gets a thread of its own, which would otherwise depend on the number of cores.
fn start_server(cpus: &[usize], writer_cpu: usize) -> Server {
    let cores: Vec<String> = cpus.iter().map(|cpu| format!("{cpu}-{cpu}")).collect();
    Server::with(&[
        ("namesrv.cores", &cores.join(",")),
        ("namesrv.writerCore", &writer_cpu.to_string()),
        // The brokers send no heartbeats while other servers are measured.
        ("serverChannelMaxIdleTimeSeconds", "3600"),
        ("scanNotActiveBrokerInterval", "3600000"),
    ])
}

/// The CPU time of the server's threads whose names pass this test.
fn cpu_of(server: &Server, is_counted: impl Fn(&str) -> bool) -> Duration {
    let name = |folder: &str| fs::read_to_string(format!("{folder}/comm")).unwrap_or_default();
    let threads = server.thread_times().into_iter();
    let counted = threads.filter(|(folder, _)| is_counted(name(folder).trim()));
    counted.map(|(_, time)| time).sum()
}

fn is_core(name: &str) -> bool {
    name.strip_prefix("namesrv-")
        .is_some_and(|index| index.parse::<usize>().is_ok())
}

pub(crate) struct Bench {
    brokers: Client,
    server: Server,
    cores: usize,
    changes: usize,
}

impl Bench {
    pub(crate) fn start(cpus: &[usize], writer_cpu: usize) -> Self {
        let server = start_server(cpus, writer_cpu);
        let mut brokers = Client::connect(&server);
        for broker in 0..BROKERS {
            brokers.send(&cluster::register(broker, 0));
            brokers.expect_success();
        }
        Self {
            brokers,
            server,
            cores: cpus.len(),
            changes: 0,
        }
    }

    /// Reads with one thread on each of `load_cpus`. Also returns the share of the time in which the
    /// server's cores were busy.
    pub(crate) fn measure(&mut self, load_cpus: &[usize], window: Window) -> (Rates, f64) {
        let Self {
            brokers,
            server,
            cores,
            changes,
        } = self;
        let (server, batches) = (&*server, &cluster::read_batches());
        let versions = [0, 1].map(|version| cluster::register(0, version));
        let (began, cpu_before) = (Instant::now(), cpu_of(server, is_core));
        let reader = |cpu| {
            let clients = (0..CONNECTIONS_PER_THREAD).map(|_| Client::connect(server));
            let clients = clients.collect();
            move || read(cpu, clients, batches, window)
        };
        let rates = Rates::of(load_cpus.iter().copied().map(reader), load_cpus, || {
            *changes += 1;
            brokers.send(&versions[*changes % 2]);
            brokers.expect_success();
        });
        let busy = (cpu_of(server, is_core) - cpu_before).div_duration_f64(began.elapsed());
        (rates, busy / *cores as f64)
    }
}

/// Keeps a batch in flight on each connection. Returns the reads per second.
fn read(cpu: usize, mut clients: Vec<Client>, batches: &[Vec<u8>], window: Window) -> f64 {
    pin(&[cpu]);
    let mut batches = batches.iter().cycle();
    for client in &mut clients {
        client.send(batches.next().unwrap());
    }
    let rounds_per_s = window.rate(|| {
        for client in &mut clients {
            (0..BATCH).for_each(|_| client.expect_success());
            client.send(batches.next().unwrap());
        }
    });
    rounds_per_s * (clients.len() * BATCH) as f64
}

/// The writer's share of the server's CPU time while many brokers register at once.
pub(crate) fn writers_share_of_mass_start(core_cpu: usize, writer_cpu: usize) -> f64 {
    need_descriptors(STARTING_BROKERS + 100);
    let frames: Vec<_> = (0..STARTING_BROKERS)
        .map(|broker| cluster::register(broker, 0))
        .collect();
    let server = start_server(&[core_cpu], writer_cpu);
    let times = || {
        [
            cpu_of(&server, |name| name == "namesrv-writer"),
            cpu_of(&server, |_| true),
        ]
    };
    let before = times();
    let start = |frame: &Vec<u8>| {
        let mut broker = Client::connect(&server);
        broker.send(frame);
        broker
    };
    let mut brokers: Vec<_> = frames.iter().map(start).collect();
    brokers.iter_mut().for_each(Client::expect_success);
    let after = times();
    (after[0] - before[0]).div_duration_f64(after[1] - before[1])
}
