//! Every command with default options and every page, on two servers with ten times the usual cluster. `SCALE=1`
//! gives the usual size, and `SCALE=0.1` suits a debug build.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::ops::Range;
use std::time::{Duration, Instant};
use std::{env, thread};

use serde_json::Value;

use super::assert_ended;
use crate::observe::site::Site;
use testkit::harness::{Ended, Home, wait_until};
use testkit::peer::Peer;
use testkit::process::say;
use testkit::request::{Body, Request};
use testkit::requests::Broker;

const USUAL_BROKERS: usize = 5000;
const USUAL_TOPICS: usize = 100_000;
const CLUSTERS: usize = 100;
/// Every broker has them.
const WIDE_TOPICS: [&str; 3] = ["TBW102", "audit-events", "cache-invalidations"];
const TIMEOUT: Duration = Duration::from_secs(300);
/// The tenfold clusters reach the limit of brokers, and their registrations may overload a small machine.
const CAPACITY_CHECKS: [&str; 2] = ["LIMIT_NEAR", "OVERLOAD"];

/// Selects racks by their numbers.
type Racks = fn(usize) -> bool;

/// Each group has a master and a slave. The groups of a set have the same topics, and their masters are in
/// different racks.
struct Cluster {
    sites: [Site; 2],
    sets: usize,
    groups_in_set: usize,
    topics_in_set: usize,
    state: &'static str,
}

fn group_name(group: usize) -> String {
    format!("rocketmq-production-eu-central-broker-{group:05}")
}

fn broker_addr(group: usize, id: usize) -> String {
    format!("b{group}-{id}.invalid:10911")
}

/// Half of the topics belong to consumer groups. The order of the names is not that of the sets.
fn topic_name(topic: usize) -> String {
    let kind = ["%RETRY%", "", "%DLQ%", ""][topic % 4];
    let number = topic * 7919 % 9_999_991;
    format!("{kind}com-example-orders-settlement-production-eu-central-{number:07}")
}

/// The CPU time of the children that this process has waited for.
fn children_time() -> Duration {
    let stat = fs::read_to_string("/proc/self/stat").unwrap();
    let fields = stat.rsplit_once(") ").unwrap().1.split(' ');
    let ticks = fields.skip(13).take(2).map(|it| it.parse::<u64>().unwrap());
    Duration::from_millis(10 * ticks.sum::<u64>())
}

fn peak_kib(pid: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:"))?;
    line.trim().trim_end_matches(" kB").parse().ok()
}

impl Cluster {
    fn groups_of(&self, sets: Range<usize>) -> Range<usize> {
        sets.start * self.groups_in_set..sets.end * self.groups_in_set
    }

    fn connect(&self) -> [Peer; 2] {
        self.sites.each_ref().map(|site| site.server.connect())
    }

    fn cluster_of(&self, set: usize) -> String {
        format!("cluster-{:02}", set * CLUSTERS / self.sets)
    }

    /// The body of a registration in a set, with `NAME` in the place of the broker's name.
    fn body_of(&self, set: usize) -> String {
        let topics = (set * self.topics_in_set..(set + 1) * self.topics_in_set).map(topic_name);
        let (topics, cluster) = (Vec::from_iter(topics), self.cluster_of(set));
        let own = [&cluster, "NAME", "rmq_sys_SYNC_BROKER_MEMBER_NAME"];
        let topics = topics.iter().map(String::as_str).chain(own);
        let topics = Vec::from_iter(topics.chain(WIDE_TOPICS));
        let request = Broker { name: "", addr: "" }.register(1, &topics);
        String::from_utf8(request.body_bytes()).unwrap()
    }

    /// Registers the brokers with this id at both servers. They stay while the connections are open.
    fn register(&self, peers: &mut [Peer; 2], sets: &Range<usize>, id: usize, racks: Racks) {
        for set in sets.clone() {
            let body = self.body_of(set);
            let parts = Vec::from_iter(body.split("NAME"));
            let groups = self.groups_of(set..set + 1).enumerate();
            for (_, group) in groups.filter(|(rack, _)| racks(*rack)) {
                let (name, addr) = (&group_name(group), &broker_addr(group, id));
                let request: Request = Broker { name, addr }
                    .register_body(Body::Raw(parts.join(name.as_str()).into_bytes()))
                    .set("brokerId", &id.to_string())
                    .set("clusterName", &self.cluster_of(set))
                    .with("heartbeatTimeoutMillis", "36000000");
                let frame = request.json_frame();
                peers.iter_mut().for_each(|peer| peer.send(&frame));
                for peer in &mut *peers {
                    assert_eq!(peer.answer().1.code, 0);
                }
            }
        }
    }

    fn registered(&self, sets: &Range<usize>, id: usize, racks: Racks) -> [Peer; 2] {
        let mut peers = self.connect();
        self.register(&mut peers, sets, id, racks);
        peers
    }

    fn wait_for_brokers(&self, counts: [usize; 2]) {
        for (site, count) in self.sites.iter().zip(counts) {
            wait_until("the brokers have left", TIMEOUT, || {
                thread::sleep(Duration::from_millis(200));
                site.json("/brokers?limit=0")["total"] == count
            });
        }
        // The servers examine and save a change in the background, which is no cost of the next command.
        self.measure("(settling)", || {
            wait_until("the servers are idle", TIMEOUT, || {
                let before = self.servers_time();
                thread::sleep(Duration::from_secs(2));
                self.servers_time().saturating_sub(before) < Duration::from_millis(200)
            });
            0
        });
    }

    fn servers_time(&self) -> Duration {
        let times = self.sites.iter().map(|site| site.server.thread_times());
        times.flat_map(|times| times.into_values()).sum()
    }

    /// `work` returns its own peak memory in KiB.
    fn measure(&self, what: &str, work: impl FnOnce() -> u64) {
        let (start, own, servers) = (Instant::now(), children_time(), self.servers_time());
        let peak_mib = work() / 1024;
        say(&format!(
            "{:<24} {what:<20} {:6.2} s, CPU {:6.2} s, {peak_mib:4} MiB; servers: CPU {:7.3} s, {:4} MiB",
            self.state,
            start.elapsed().as_secs_f64(),
            (children_time() - own).as_secs_f64(),
            self.servers_time().saturating_sub(servers).as_secs_f64(),
            self.sites[0].server.peak_resident_kib() / 1024,
        ));
    }

    fn run(&self, what: &str, line: &str) -> Ended {
        let (home, mut code) = (Home::new(), None);
        let mut command = home.command();
        command
            .args(line.split(' '))
            .args(
                self.sites
                    .iter()
                    .map(|site| site.server.address.to_string()),
            )
            .stdout(File::create(home.path("stdout")).unwrap())
            .stderr(File::create(home.path("stderr")).unwrap());
        self.measure(what, || {
            let (mut child, mut peak) = (command.spawn().unwrap(), 0);
            while child.try_wait().unwrap().is_none() {
                peak = peak_kib(child.id()).unwrap_or(peak);
                thread::sleep(Duration::from_millis(2));
            }
            code = child.wait().unwrap().code();
            peak
        });
        Ended {
            code,
            stdout: home.read("stdout"),
            stderr: home.read("stderr"),
        }
    }

    fn check_status(&self, problems: &[&str]) {
        let json = self.run("status --json", "status --json");
        let status: Value = serde_json::from_str(&json.stdout).unwrap();
        let checks = status["checks"].as_array().unwrap().iter();
        let failed = checks.filter(|check| check["severity"] == "problem");
        let mut codes = Vec::from_iter(failed.map(|check| check["code"].as_str().unwrap()));
        let exit_code = i32::from(!codes.is_empty());
        assert_ended(&json, exit_code, &[]);
        codes.retain(|code| !CAPACITY_CHECKS.contains(code));
        codes.sort_unstable();
        codes.dedup();
        assert_eq!(codes, problems);
        assert_ended(&self.run("status", "status"), exit_code, problems);
    }

    /// The last group is registered in every state. Its topics are usable if it has a master.
    fn check_commands(&self, problems: &[&str], has_masters: bool, missing_brokers: usize) {
        self.check_status(problems);
        let topic = topic_name(self.sets * self.topics_in_set - 1);
        let (code, summary) = match has_masters {
            true => (0, "has a route"),
            false => (1, "no writable queue"),
        };
        assert_ended(&self.run("why", &format!("why {topic}")), code, &[summary]);
        let wide = self.run("why, wide topic", &format!("why {}", WIDE_TOPICS[1]));
        assert_ended(&wide, code, &[summary]);
        let typo = format!("why {}", topic.replace("orders", "ordres"));
        let similar = format!("Similar names: {topic}");
        assert_ended(&self.run("why, misspelled", &typo), 1, &[&similar]);
        assert_ended(&self.run("diff", "diff"), 0, &["no differences"]);
        let group = group_name(self.sets * self.groups_in_set - 1);
        assert_ended(
            &self.run("drain", &format!("drain {group}")),
            0,
            &["is drained"],
        );
        assert_ended(&self.run("undrain", &format!("undrain {group}")), 0, &[]);
        let refused = self.run("forget, refused", &format!("forget {group}"));
        assert_ended(&refused, 1, &["still registered"]);
        self.check_pages(&topic, &group, missing_brokers);
        self.check_incidents(missing_brokers > 0);
    }

    /// Each state with problems has lost a broker of group 0, so the list must name that group.
    fn check_incidents(&self, has_problems: bool) {
        let text = self.run("incidents", "incidents");
        let parts: &[&str] = if has_problems {
            &["Problems:", "topics had queues there"]
        } else {
            &[]
        };
        assert_ended(&text, 0, parts);
        let json = self.run("incidents --json", "incidents --json");
        assert_ended(&json, 0, &[]);
        let list: Value = serde_json::from_str(&json.stdout).unwrap();
        let has_lost_broker = |row: &Value| {
            let [codes, brokers] =
                ["codes", "affectedBrokers"].map(|it| row[it].as_array().unwrap());
            codes.contains(&"BROKER_MISSING".into())
                && brokers.iter().any(|it| it["brokerName"] == group_name(0))
        };
        let rows = list["incidents"].as_array().unwrap();
        assert_eq!(rows.iter().any(has_lost_broker), has_problems);
        self.measure("/incidents", || {
            let total = self.sites[0].json("/incidents")["total"].as_u64();
            assert!(total >= Some(u64::from(has_problems)));
            0
        });
    }

    /// The requests of the status page, and the other routes that grow with the cluster.
    fn check_pages(&self, topic: &str, group: &str, missing_brokers: usize) {
        let get = |what: &str, path: &str, part: &str| {
            self.measure(what, || {
                let (status, text) = self.sites[0].get(path);
                assert!(status == 200 && text.contains(part), "{path}: {text:.2000}");
                0
            });
        };
        let missing = "rocketmq_nameserver_missing_brokers";
        get("scrape", "/metrics", missing);
        let counted = self.sites[0].metric(missing, &[]) as usize;
        assert_eq!(counted, missing_brokers);
        get("/status", "/status", "\"problems\":");
        get("/clusters", "/clusters", &self.cluster_of(self.sets - 1));
        for (list, name) in [("brokers", group), ("topics", topic)] {
            let (all, field) = (format!("/{list}?health=all"), "\"health\":");
            let search = &name[name.len() - 7..];
            for (what, query, part) in [
                ("", "counts=true".to_owned(), field),
                (", offset", "offset=100".to_owned(), "\"total\":"),
                (", search", format!("counts=true&search={search}"), name),
                (", one name", format!("name={name}"), name),
                (
                    ", check",
                    "check=BROKER_MISSING".to_owned(),
                    "\"findings\":",
                ),
            ] {
                get(&format!("/{list}{what}"), &format!("{all}&{query}"), part);
            }
        }
        let of_broker = format!("/topics?health=all&broker={group}");
        get("/topics, of a broker", &of_broker, "\"topic\":");
        get("/why", &format!("/why?topic={topic}"), group);
        let wide = WIDE_TOPICS[1];
        get("/why, wide topic", &format!("/why?topic={wide}"), wide);
        get("/route, wide topic", &format!("/route?topic={wide}"), group);
    }

    fn check_differing_topics(&self, count: usize) {
        let diff = self.run("diff", "diff");
        assert_ended(&diff, 1, &[&format!("\n{count} differences: topic")]);
        assert!(diff.stdout.len() < 30_000);
    }

    /// The topics that differ if `groups` groups in these sets have changed at one server.
    fn affected_topics(&self, sets: &Range<usize>, groups: usize) -> usize {
        let clusters = BTreeSet::from_iter(sets.clone().map(|set| self.cluster_of(set)));
        sets.len() * self.topics_in_set + 2 * groups + clusters.len() + WIDE_TOPICS.len()
    }
}

fn run_commands(usual_brokers: usize, topics_in_set: usize) {
    let scale = env::var("SCALE").map_or(10.0, |text| text.parse::<f64>().unwrap());
    let usual_sets = USUAL_TOPICS / topics_in_set;
    let mut cluster = Cluster {
        sites: [(); 2].map(|()| Site::with(&[("serverChannelMaxIdleTimeSeconds", "36000")])),
        sets: ((usual_sets as f64 * scale) as usize).max(3),
        groups_in_set: usual_brokers / 2 / usual_sets,
        topics_in_set,
        state: "healthy",
    };
    let (third, rest) = (0..cluster.sets / 3, cluster.sets / 3..cluster.sets);
    let (groups, gone) = (
        cluster.sets * cluster.groups_in_set,
        cluster.groups_of(third.clone()),
    );
    let (brokers, left) = (2 * groups, 2 * (groups - gone.len()));
    say(&format!(
        "{brokers} brokers, {} topics",
        cluster.sets * topics_in_set
    ));
    let (all, [any, first, others]): (_, [Racks; 3]) =
        (0..cluster.sets, [|_| true, |n| n == 0, |n| n > 0]);
    let [rack_1, rack_2] = cluster.registered(&all, 0, first);
    let [mut masters, mut other_masters] =
        [&third, &rest].map(|sets| cluster.registered(sets, 0, others));
    let [mut slaves, _other_slaves] = [&third, &rest].map(|sets| cluster.registered(sets, 1, any));
    for site in &cluster.sites {
        wait_until("the server is ready", TIMEOUT, || {
            site.get("/readyz").0 == 200
        });
    }
    cluster.wait_for_brokers([brokers; 2]);
    cluster.check_commands(&[], true, 0);

    cluster.state = "one slave gone";
    drop(cluster.registered(&(0..1), 1, first));
    cluster.wait_for_brokers([brokers - 1; 2]);
    cluster.check_incidents(true);
    cluster.register(&mut slaves, &(0..1), 1, first);

    cluster.state = "a rack gone at one";
    drop(rack_1);
    cluster.wait_for_brokers([brokers - all.len(), brokers]);
    cluster.check_differing_topics(cluster.affected_topics(&all, all.len()));

    cluster.state = "a rack gone";
    drop(rack_2);
    cluster.wait_for_brokers([brokers - all.len(); 2]);
    cluster.check_commands(&["BROKER_MISSING", "NO_MASTER"], true, all.len());
    cluster.register(&mut masters, &third, 0, first);
    cluster.register(&mut other_masters, &rest, 0, first);

    cluster.state = "a third gone at one";
    let ([master_1, master_2], [slave_1, slave_2]) = (masters, slaves);
    drop((master_1, slave_1));
    cluster.wait_for_brokers([left, brokers]);
    cluster.check_differing_topics(cluster.affected_topics(&third, gone.len()));

    cluster.state = "a third gone";
    drop((master_2, slave_2));
    cluster.wait_for_brokers([left; 2]);
    cluster.check_commands(&["BROKER_MISSING", "TOPIC_LOST"], true, brokers - left);
    let names = Vec::from_iter(gone.map(group_name)).join(" ");
    let count = format!("forgot {} brokers", brokers - left);
    assert_ended(
        &cluster.run("forget", &format!("forget {names}")),
        0,
        &[&count],
    );
    cluster.state = "a third forgotten";
    cluster.check_status(&[]);

    cluster.state = "without masters";
    let [masters, _slaves] = [0, 1].map(|id| cluster.registered(&third, id, any));
    drop((masters, other_masters));
    cluster.wait_for_brokers([groups; 2]);
    cluster.check_commands(
        &["BROKER_MISSING", "NO_MASTER", "TOPIC_UNWRITABLE"],
        false,
        groups,
    );
    let addrs = Vec::from_iter((0..groups.min(1000)).map(|group| broker_addr(group, 0)));
    let forget = cluster.run("forget", &format!("forget {}", addrs.join(",")));
    assert_ended(&forget, 0, &[&format!("forgot {} brokers", addrs.len())]);
}

#[test]
#[ignore = "manual: two servers with 2,000 brokers and a million topics; needs a release build; SCALE=1 is a tenth"]
fn commands_work_with_many_topics_on_each_broker() {
    run_commands(200, 10_000);
}

#[test]
#[ignore = "manual: two servers with 50,000 brokers and a million topics; needs a release build; SCALE=1 is a tenth"]
fn commands_work_with_many_brokers() {
    run_commands(USUAL_BROKERS, 200);
}
