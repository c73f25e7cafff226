//! A day in production: 5,000 simulated brokers, real brokers and clients, lost packets, cuts and
//! restarts, for as long as `DAY` says.
//!
//! Goal: memory, descriptors and latency of the server do not grow, no route is wrong, no message
//! is lost, and no send fails while all brokers run. Method: `loadgen` starts the server, simulates
//! most of the cluster and checks every answer about it. In the first half of the time it also
//! restarts the server, with SIGKILL and SIGTERM in turn. In the second half the server is not
//! restarted, so a leak would show. Real brokers and clients connect to a loopback address that
//! loses one packet in a hundred, and every 15 minutes loses all packets for a while. Everything
//! runs in a network namespace.
//!
//! ```text
//! cargo build --release
//! DAY=24h cargo test --test external a_day -- --ignored
//! ```
//!
//! All files stay in `target/day`; `day.csv` has a line for each minute.

use std::collections::HashSet;
use std::fmt::{Debug, Write as _};
use std::fs::{self, OpenOptions};
use std::io::{self, Read, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::{self, JoinHandle, sleep};
use std::time::{Duration, Instant};

use crate::interop::admin::Admin;
use crate::interop::broker::{Broker, REGISTER_LIMIT};
use crate::interop::network::{enter_own_network, run_command};
use crate::interop::peers::Peers;
use crate::interop::route::Queues;
use crate::interop::shell::Shell;
use crate::interop::target;
use testkit::ports::free_ports;
use testkit::process::{Process, say, wait_for};

const MINUTE: Duration = Duration::from_secs(60);
const TOPIC: &str = "day";
const QUEUES: Queues = Queues {
    read: 4,
    write: 4,
    perm: 6,
};
/// The address at which real brokers and clients reach the server. Simulated ones use 127.0.0.1.
const LOSSY: &str = "127.0.0.2";
/// How long [`LOSSY`] loses all packets.
const CUT: Duration = Duration::from_secs(40);
/// Long enough for any step of a JVM on a busy machine.
const LIMIT: Duration = Duration::from_secs(300);
/// How often to try to start a producer.
const TRIES: u32 = 20;
/// [`Sample::event`] of a minute in which a broker restarted.
const BROKER: &str = "broker";
const COLUMNS: &str = "minute,server_start,rss_mb,descriptors,threads,cpu_s,p99_us,brokers,connections,\
                       sent,failed,event";

pub(crate) fn run(peers: &[Peers], length: &str) {
    let minutes = minutes(length);
    let home = target().join("day");
    let _ = fs::remove_dir_all(&home);
    fs::create_dir_all(&home).unwrap();
    enter_own_network();
    for end in ["-d", "-s"] {
        run_command(&format!(
            "iptables -A INPUT {end} {LOSSY} -m statistic --mode random --probability 0.01 -j DROP"
        ));
    }
    let mut day = Day::start(peers, &home, minutes);
    for minute in 1..minutes - 2 {
        sleep((day.start + MINUTE * minute).saturating_duration_since(Instant::now()));
        let event = day.disturb(minute);
        day.sample(minute, event);
    }
    day.end();
}

fn minutes(length: &str) -> u32 {
    let (number, unit) = length.split_at(length.len() - 1);
    let number: u32 = number.parse().unwrap();
    match unit {
        "h" => 60 * number,
        "m" => number,
        _ => panic!("DAY={length}: write 24h or 10m"),
    }
}

/// A line of `day.csv`.
struct Sample {
    /// When the current process of the server started, in seconds since 1970.
    server_start: f64,
    rss_mb: f64,
    descriptors: f64,
    threads: f64,
    p99_us: f64,
    /// Number of failed sends of the current producer.
    failed: u32,
    event: &'static str,
}

struct Day<'a> {
    peers: &'a [Peers],
    home: PathBuf,
    start: Instant,
    server: SocketAddr,
    load: Process,
    /// Number of lines in the load generator's log that were already evaluated.
    load_lines: usize,
    brokers: Vec<Broker>,
    producer: Shell,
    /// Number of producers so far.
    producers: u32,
    /// Bodies of the messages that were sent with success.
    sent: HashSet<String>,
    failures: Vec<String>,
    consumer: JoinHandle<HashSet<String>>,
    samples: Vec<Sample>,
}

impl<'a> Day<'a> {
    fn start(peers: &'a [Peers], home: &Path, minutes: u32) -> Self {
        let mut load = start_load(home, 60 * minutes);
        load.wait_for_line("all brokers and clients are connected", LIMIT);
        let start = Instant::now();
        let port = fs::read_to_string(home.join("port")).unwrap();
        let server: SocketAddr = format!("{LOSSY}:{}", port.trim()).parse().unwrap();
        let mut brokers = Vec::new();
        for (peers, port) in peers[..2].iter().zip(free_ports::<2>()) {
            let mut broker = Broker::new(peers, &home.join(peers.release.number), port, server);
            // For timed messages, a 5.x broker compares 37 MB every second.
            broker.configure(&["timerWheelEnable=false"]);
            broker.start(peers);
            brokers.push(broker);
        }
        let addresses: Vec<_> = brokers.iter().map(|broker| broker.address).collect();
        // A broker whose first registration was lost sends the next one within this time.
        sleep(REGISTER_LIMIT);
        let mut admin = Admin::start(&peers[0], &home.join("admin"), server);
        admin.create_topic(TOPIC, QUEUES, &addresses);
        // A 4.x consumer would try to connect to all simulated brokers, again and again.
        let consumer = Shell::start(&peers[0], "consumer", &home.join("consumer"), &[]);
        let until = start + MINUTE * (minutes - 1);
        let producer = &["-Dstream.pause=200"];
        let mut day = Self {
            peers,
            home: home.to_owned(),
            start,
            server,
            load,
            load_lines: 0,
            brokers,
            producer: Shell::start(&peers[0], "producer", &home.join("producer"), producer),
            producers: 0,
            sent: HashSet::new(),
            failures: Vec::new(),
            consumer: thread::spawn(move || consume(consumer, server, until)),
            samples: Vec::new(),
        };
        fs::write(home.join("day.csv"), format!("{COLUMNS}\n")).unwrap();
        day.start_producer();
        day
    }

    fn disturb(&mut self, minute: u32) -> &'static str {
        if minute % 15 == 3 {
            run_command(&format!("iptables -I INPUT -d {LOSSY} -j DROP"));
            sleep(CUT);
            run_command(&format!("iptables -D INPUT -d {LOSSY} -j DROP"));
            "cut"
        } else if minute % 20 == 8 {
            let number = minute as usize / 20;
            let broker = &mut self.brokers[number % 2];
            if number % 4 < 2 {
                broker.kill();
            } else {
                broker.terminate();
                broker.wait_for_end();
            }
            broker.start(&self.peers[number % 2]);
            BROKER
        } else if minute.is_multiple_of(10) {
            self.stop_producer();
            self.start_producer();
            "producer"
        } else {
            ""
        }
    }

    fn start_producer(&mut self) {
        // A producer cannot start while the server restarts.
        let started = (0..TRIES).any(|_| {
            let Self { server, .. } = self;
            self.producers += 1;
            let number = self.producers;
            let command = format!("stream {server} {TOPIC} day-{number} {number}-");
            let answer = self.producer.try_ask(&command, LIMIT);
            if let Err(why) = &answer {
                say(&format!("a producer did not start: {why:?}"));
            }
            answer.is_ok()
        });
        assert!(started, "no producer started");
    }

    fn stop_producer(&mut self) {
        let report = self.producer.ask("stop", LIMIT);
        let count: u32 = report[0].split(' ').next().unwrap().parse().unwrap();
        let failed: HashSet<&str> = report[1..]
            .iter()
            .map(|line| line.split(' ').next().unwrap())
            .collect();
        let bodies = (0..count).map(|number| format!("{}-{number}", self.producers));
        self.sent
            .extend(bodies.filter(|body| !failed.contains(&**body)));
        self.failures.extend_from_slice(&report[1..]);
    }

    fn sample(&mut self, minute: u32, event: &'static str) {
        let metrics = wait_for("the server answers with its metrics", LIMIT, || {
            self.metrics().ok()
        });
        let metric = |name: &str| -> f64 {
            let lines = metrics.lines().filter(|line| {
                line.strip_prefix(name)
                    .is_some_and(|rest| rest.starts_with([' ', '{']))
            });
            lines
                .filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
                .sum()
        };
        let progress = self.producer.ask("progress", LIMIT).remove(0);
        let (sent, failed) = progress.split_once(' ').unwrap();
        let sample = Sample {
            server_start: metric("process_start_time_seconds"),
            rss_mb: metric("process_resident_memory_bytes") / 1e6,
            descriptors: metric("process_open_fds"),
            threads: metric("process_threads"),
            p99_us: self.load_p99(),
            failed: failed.parse().unwrap(),
            event,
        };
        let line = format!(
            "{minute},{},{:.1},{},{},{:.2},{},{},{},{sent},{failed},{event}\n",
            sample.server_start,
            sample.rss_mb,
            sample.descriptors,
            sample.threads,
            metric("process_cpu_seconds_total"),
            sample.p99_us,
            metric("rocketmq_nameserver_brokers"),
            metric("rocketmq_nameserver_connections"),
        );
        let mut csv = OpenOptions::new()
            .append(true)
            .open(self.home.join("day.csv"));
        csv.as_mut().unwrap().write_all(line.as_bytes()).unwrap();
        self.samples.push(sample);
    }

    fn metrics(&self) -> io::Result<String> {
        let port = self.server.port() + 10;
        let mut stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_read_timeout(Some(MINUTE))?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        if answer.contains("process_start_time_seconds") {
            Ok(answer)
        } else {
            Err(io::ErrorKind::InvalidData.into())
        }
    }

    /// The load generator prints a 99th percentile for each second. This is the median of those
    /// since the last call. Requests during which the machine stalled are not in them.
    fn load_p99(&mut self) -> f64 {
        let log = fs::read_to_string(self.home.join("load.log")).unwrap();
        let lines: Vec<&str> = log.lines().collect();
        let new = lines[self.load_lines..].iter();
        let p99 = new.filter_map(|line| {
            let (_, p99) = line.split_once("p99 ")?;
            let (number, unit) = p99.split_once(' ')?;
            let number: f64 = number.parse().ok()?;
            Some(match unit {
                "us" => number,
                "ms" => number * 1e3,
                _ => number * 1e6,
            })
        });
        self.load_lines = lines.len();
        median(p99.collect())
    }

    fn end(mut self) {
        self.stop_producer();
        let received = self.consumer.join().unwrap();
        let lost: Vec<&String> = self.sent.difference(&received).collect();
        let status = self.load.wait_for_end(LIMIT);
        let mut verdict = Verdict::default();
        verdict.check(
            "the load generator's verdict",
            status.code() == Some(0),
            &status,
        );
        verdict.check("messages lost", lost.is_empty(), &lost.len());
        let unexplained = unexplained_failures(&self.samples);
        verdict.check(
            "failed sends while all brokers ran",
            unexplained == 0,
            &unexplained,
        );
        let server_start = self.samples.last().unwrap().server_start;
        let last: Vec<&Sample> = self
            .samples
            .iter()
            .filter(|sample| sample.server_start == server_start)
            .collect();
        verdict.check_growth("memory in MB", &last, 1.05, |sample| sample.rss_mb);
        verdict.check_growth("descriptors", &last, 1.02, |sample| sample.descriptors);
        verdict.check_growth("threads", &last, 1.0, |sample| sample.threads);
        let all: Vec<&Sample> = self.samples.iter().collect();
        verdict.check_growth("p99 in us", &all, 2.0, |sample| sample.p99_us);
        let _ = writeln!(
            verdict.text,
            "{} messages, {} failed sends in all",
            self.sent.len(),
            self.failures.len()
        );
        fs::write(self.home.join("failures.txt"), self.failures.join("\n")).unwrap();
        fs::write(self.home.join("verdict.txt"), &verdict.text).unwrap();
        say(&verdict.text);
        assert!(!verdict.is_bad, "see {}", self.home.display());
    }
}

#[derive(Default)]
struct Verdict {
    text: String,
    is_bad: bool,
}

impl Verdict {
    fn check(&mut self, what: &str, is_good: bool, found: &dyn Debug) {
        self.is_bad |= !is_good;
        let word = if is_good { "ok " } else { "BAD" };
        let _ = writeln!(self.text, "{word} {what}: {found:?}");
    }

    /// Checks that the median of the last third is at most `limit` times that of the middle third.
    /// The first third does not count, because the server has just started.
    fn check_growth(
        &mut self,
        what: &str,
        samples: &[&Sample],
        limit: f64,
        value: fn(&Sample) -> f64,
    ) {
        let third = samples.len() / 3;
        let of = |samples: &[&Sample]| median(samples.iter().map(|sample| value(sample)).collect());
        let (middle, last) = (
            of(&samples[third..2 * third]),
            of(&samples[samples.len() - third..]),
        );
        self.check(what, last <= middle * limit, &(middle, last));
    }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}

/// Number of failed sends, without those in a minute in which a broker restarted and in the minute
/// after it.
fn unexplained_failures(samples: &[Sample]) -> u32 {
    let mut count = 0;
    for pair in samples.windows(2) {
        // A new producer counts from 0.
        let new = pair[1].failed.checked_sub(pair[0].failed);
        if pair.iter().all(|sample| sample.event != BROKER) {
            count += new.unwrap_or(pair[1].failed);
        }
    }
    count
}

/// Starts the load generator, which starts the server and writes its port to a file.
fn start_load(home: &Path, seconds: u32) -> Process {
    // The programs are copied, so that a restart does not start a later build.
    for program in ["namesrv", "loadgen"] {
        fs::copy(target().join("release").join(program), home.join(program)).unwrap();
    }
    let dir = home.display();
    let server = format!(
        "sh -c 'echo {{port}} >{dir}/port; exec {dir}/namesrv -DlistenPort={{port}} \
         -Duser.home={dir}/server -DkvConfigPath={dir}/server/kvConfig.json'"
    );
    fs::create_dir(home.join("server")).unwrap();
    let mut command = Command::new(home.join("loadgen"));
    command
        .args(["--server", &server])
        .arg(format!("--duration={seconds}s"))
        .arg(format!("--json={dir}/load.json"))
        .arg(format!("--html={dir}/load.html"))
        .arg("--restart=kill,stop,kill,stop,kill")
        .arg(format!("--restart-every={}s", seconds / 10))
        .arg(format!("--lose-after={}s", seconds / 12))
        .args(["--lose=2%", "--lose-every=3m", "--return-after=30s"])
        // The list of all brokers contains the real ones, which `loadgen` would report as an error.
        .args(["--cluster-poll=0", "--watch=0"])
        .args(["--brokers=5000", "--heartbeat=10s", "--clients=200"]);
    Process::start("loadgen", command, &home.join("load.log"))
}

/// Runs consumers of one group, one after the other, until this time. Returns the bodies of all
/// messages that they received.
fn consume(mut shell: Shell, server: SocketAddr, until: Instant) -> HashSet<String> {
    let mut received = HashSet::new();
    while let Some(left) = until.checked_duration_since(Instant::now()) {
        let time = left.min(7 * MINUTE);
        let command = format!(
            "consume {server} {TOPIC} day 1000000000 {}",
            time.as_millis()
        );
        match shell.try_ask(&command, time + LIMIT) {
            Ok(bodies) => received.extend(bodies),
            Err(why) => say(&format!("a consumer did not start: {why:?}")),
        }
    }
    received
}
