//! Plays a story at one server, and writes its transcript.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::mem::take;
use std::sync::Arc;

use serde_json::{Value, json};

use crate::diagnosis::checks::finding::Finding;
use crate::diagnosis::checks::table;
use crate::diagnosis::history;
use crate::diagnosis::incident::Kind;
use crate::diagnosis::lines::Class;
use crate::diagnosis::rules::assessment::Assessment;
use crate::diagnosis::tests::server::{START, Server};
use crate::diagnosis::why::{Query, SentAction, Sources, explain};
use crate::manual::assert_file_is;
use crate::route::command::{Command, Registration, Unregistration};
use crate::route::kv::{ORDER_TOPIC_CONFIG, drain};
use crate::route::table::testing;
use crate::session::client_stats::Report;
use crate::session::tally::AdminAction;
use crate::settings::Settings;
use crate::wire::model::{DataVersion, QueueShape};
use crate::wire::pace::run_to_end;
use crate::wire::register::TopicConfig;

const ADMIN_CONNECTION: usize = 0;
const ADMIN: &str = "192.0.2.1:4000";

/// A broker of 5.x.
#[derive(Clone)]
pub(super) struct Broker {
    pub(super) cluster: &'static str,
    pub(super) name: String,
    pub(super) id: i64,
    pub(super) addr: String,
    pub(super) zone: Option<&'static str>,
    pub(super) can_act_as_master: Option<bool>,
    /// The master epoch, which only a controller raises.
    pub(super) state_version: i64,
    /// The numbers of read and write queues, and the permission.
    pub(super) topics: BTreeMap<String, (i32, i32, i32)>,
}

pub(super) fn master(name: &str, topics: &[&str]) -> Broker {
    member(name, 0, topics)
}

pub(super) fn member(name: &str, id: i64, topics: &[&str]) -> Broker {
    let topics = topics.iter().map(|it| ((*it).to_owned(), (8, 8, 6)));
    Broker {
        cluster: "c",
        name: name.to_owned(),
        id,
        addr: format!("{name}-{id}:10911"),
        zone: None,
        can_act_as_master: None,
        state_version: 0,
        topics: topics.collect(),
    }
}

impl Broker {
    pub(super) fn with(mut self, topic: &str, queues: (i32, i32, i32)) -> Self {
        self.topics.insert(topic.to_owned(), queues);
        self
    }

    pub(super) fn at(mut self, addr: &str) -> Self {
        addr.clone_into(&mut self.addr);
        self
    }

    pub(super) fn in_zone(mut self, zone: &'static str) -> Self {
        self.zone = Some(zone);
        self
    }

    fn registration(&self, counter: i64) -> Registration {
        let all = (self.clone()).with(&self.name, (8, 8, 6)).with(
            &format!("rmq_sys_SYNC_BROKER_MEMBER_{}", self.name),
            (8, 8, 1),
        );
        let config = |(name, (read_queues, write_queues, perm))| TopicConfig {
            key: None,
            name,
            shape: QueueShape {
                read_queues,
                write_queues,
                perm,
                topic_sys_flag: 0,
            },
        };
        let topics = all.topics.into_iter().map(config);
        let mut registration = testing::master(all.name, all.addr, topics);
        self.cluster.clone_into(&mut registration.identity.cluster);
        registration.identity.broker_id = self.id;
        registration.zone_name = self.zone.map(str::to_owned);
        registration.enable_acting_master = self.can_act_as_master;
        registration.body.data_version = Some(DataVersion {
            counter,
            state_version: self.state_version,
            ..DataVersion::default()
        });
        registration
    }

    fn label(&self) -> String {
        format!("{} (id {} at {})", self.name, self.id, self.addr)
    }
}

struct Process {
    connection: usize,
    broker: Broker,
    /// Grows when the topics change.
    counter: i64,
    is_frozen: bool,
}

/// Each action takes a second.
pub(super) struct Scene {
    server: Server,
    /// By address.
    processes: BTreeMap<String, Process>,
    last_connection: usize,
    /// Newest first.
    actions: Vec<SentAction>,
    transcript: String,
}

impl Scene {
    pub(super) fn new() -> Self {
        Self {
            server: Server::new(1 << 24),
            processes: BTreeMap::new(),
            last_connection: ADMIN_CONNECTION,
            actions: Vec::new(),
            transcript: String::new(),
        }
    }

    /// The master `ba` has the topics `t` and `u`.
    pub(super) fn healthy() -> Self {
        let mut scene = Self::new();
        scene.register(&master("ba", &["t", "u"]));
        scene
    }

    pub(super) fn configure(&mut self, change: impl FnOnce(&mut Settings)) {
        let mut settings = Settings::clone(&self.server.snapshot.settings);
        change(&mut settings);
        self.server.table.set_settings(Arc::new(settings));
        self.server.publish();
    }

    /// All brokers that are not frozen send heartbeats meanwhile.
    pub(super) fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.server.round();
            self.server.pass(1000);
            for (addr, _) in self.processes.iter().filter(|(_, it)| !it.is_frozen) {
                for entry in self.server.snapshot.live_at(addr) {
                    entry.live.touch(self.server.now.mono_ms);
                }
            }
            self.server.expire_brokers();
        }
    }

    fn write(&mut self, line: &str) {
        writeln!(self.transcript, "{line}").unwrap();
    }

    fn heading(&mut self, text: &str) {
        let seconds = (self.server.now.wall_ms - START) / 1000;
        self.write(&format!("{}:{:02} {text}", seconds / 60, seconds % 60));
    }

    fn act(&mut self, action: &str) {
        self.wait(1);
        self.heading(action);
    }

    pub(super) fn register(&mut self, broker: &Broker) {
        let topics = broker.topics.iter().map(|(name, queues)| match queues {
            (8, 8, 6) => name.clone(),
            (read, write, perm) => format!("{name} ({read} read, {write} write, perm {perm})"),
        });
        let topics = Vec::from_iter(topics).join(", ");
        self.act(&format!("{} registers [{topics}]", broker.label()));
        let process = self.processes.entry(broker.addr.clone());
        let process = process.or_insert_with(|| {
            self.last_connection += 1;
            Process {
                connection: self.last_connection,
                broker: broker.clone(),
                counter: 1,
                is_frozen: false,
            }
        });
        process.counter += i64::from(process.broker.topics != broker.topics);
        (process.broker, process.is_frozen) = (broker.clone(), false);
        let command = Command::Register(Box::new(broker.registration(process.counter)));
        self.server.apply((process.connection, 0), command);
    }

    pub(super) fn kill(&mut self, broker: &Broker) {
        self.act(&format!("{} dies", broker.label()));
        let process = self.processes.remove(&broker.addr).unwrap();
        self.server.kill(process.connection, 0);
    }

    /// Until it registers again.
    pub(super) fn freeze(&mut self, broker: &Broker) {
        self.act(&format!("{} freezes", broker.label()));
        self.processes.get_mut(&broker.addr).unwrap().is_frozen = true;
    }

    /// A broker that has died uses a new connection.
    pub(super) fn unregister(&mut self, broker: &Broker) {
        self.act(&format!("{} unregisters", broker.label()));
        let process = self.processes.remove(&broker.addr);
        let connection = process.map_or(ADMIN_CONNECTION, |it| it.connection);
        let command = Command::Unregister(Unregistration {
            cluster: Some(broker.cluster.to_owned()),
            broker_name: Some(broker.name.clone()),
            broker_addr: Some(broker.addr.clone()),
        });
        self.server.apply((connection, 0), command);
    }

    fn administer(&mut self, command: &str, action: AdminAction) {
        self.act(command);
        let (sender, time) = (ADMIN.to_owned(), self.server.now.wall_ms);
        let sent = SentAction {
            action,
            sender,
            time,
        };
        self.actions.insert(0, sent);
    }

    pub(super) fn drain(&mut self, name: &str) {
        self.administer(&format!("drain {name}"), AdminAction::Drain(name.into()));
        self.server.set_kv(drain::NAMESPACE, name, Some("readonly"));
    }

    pub(super) fn hide(&mut self, name: &str) {
        let action = AdminAction::Hide(name.into());
        self.administer(&format!("drain --hide {name}"), action);
        self.server.set_kv(drain::NAMESPACE, name, Some("hide"));
    }

    pub(super) fn wipe_write_perm(&mut self, name: &str) {
        let action = AdminAction::WipeWritePerm(name.into());
        self.administer(&format!("wipeWritePerm {name}"), action);
        let (broker_name, add) = (name.to_owned(), false);
        let command = Command::SetWritePerm { broker_name, add };
        self.server.apply((ADMIN_CONNECTION, 0), command);
    }

    pub(super) fn delete(&mut self, topic: &str) {
        self.act(&format!("deleteTopic {topic}"));
        self.server.delete(topic);
    }

    pub(super) fn order(&mut self, topic: &str, conf: &str) {
        self.act(&format!("the orderTopicConf of {topic} becomes {conf}"));
        self.server.set_kv(ORDER_TOPIC_CONFIG, topic, Some(conf));
    }

    pub(super) fn forget(&mut self, name_or_addr: &str) {
        self.act(&format!("forget {name_or_addr}"));
        let (server, given) = (&mut self.server, BTreeSet::from([name_or_addr]));
        (server.monitor).forget(&given, &server.snapshot, server.now.wall_ms);
    }

    pub(super) fn restart(&mut self) {
        self.act("the server restarts");
        self.server.restart(1000);
    }

    /// Leaves out a remedy that the table of checks has word for word.
    fn write_finding(&mut self, finding: &Value) {
        let [severity, code, text, remedy] =
            ["severity", "code", "text", "remedy"].map(|field| finding[field].as_str().unwrap());
        self.write(&format!("  {severity} {code}: {text}"));
        if remedy != Finding::new(table::find(code).unwrap(), "").remedy {
            self.write(&format!("    remedy: {remedy}"));
        }
    }

    /// Exactly the checks with these `codes` must fail.
    #[track_caller]
    pub(super) fn status(&mut self, codes: &[&str]) {
        self.server.assert_record_equals_status();
        let present = self.server.round();
        let findings = json!(run_to_end(Assessment::of(&present)).findings());
        self.heading("status");
        items(&findings).for_each(|it| self.write_finding(it));
        let found = Vec::from_iter(items(&findings).map(|it| &it["code"]));
        assert_eq!(json!(found), json!(codes), "{}", self.transcript);
    }

    #[track_caller]
    pub(super) fn why(&mut self, topic: &str, verdict: &str) {
        self.why_in_zone(topic, None, verdict);
    }

    #[track_caller]
    pub(super) fn why_in_zone(&mut self, topic: &str, zone: Option<&str>, verdict: &str) {
        let present = self.server.round();
        let query = Query {
            topic: topic.to_owned(),
            zone: zone.map(str::to_owned),
            limit: None,
        };
        let sources = Sources {
            incidents: history::of_subject(&self.server.monitor.record, Kind::Topic, topic),
            broker_incidents: Vec::new(),
            actions: self.actions.clone(),
            clients: Report::new([], 0),
            hides_senders: false,
        };
        let why = json!(run_to_end(explain(&present, &query, sources)));
        let option = zone.map_or_default(|zone| format!(" --zone {zone}"));
        self.heading(&format!("why {topic}{option}"));
        self.write(&format!(
            "  {verdict}: {}",
            why["summary"].as_str().unwrap()
        ));
        for field in ["nearest", "reasons", "commands"] {
            for line in items(&why[field]) {
                self.write(&format!("  {field}: {}", line.as_str().unwrap()));
            }
        }
        items(&why["checks"]).for_each(|it| self.write_finding(it));
        for row in items(&why["queues"]).filter(|it| it["obstacle"].is_string()) {
            self.write(&format!(
                "  obstacle at {}: {}",
                row["brokerName"], row["obstacle"]
            ));
        }
        if let Some(time) = why["time"].as_i64() {
            self.write(&format!("  time: second {}", (time - START) / 1000));
        }
        assert_eq!(why["verdict"], verdict, "{}", self.transcript);
    }

    /// Writes the lines about incidents since the last call.
    pub(super) fn log(&mut self) {
        self.server.round();
        self.heading("the log");
        let lines = take(&mut self.server.log).into_iter();
        for line in lines.filter(|it| it.class == Class::Incident) {
            let fields = line.fields(usize::MAX).into_iter();
            let fields = String::from_iter(fields.map(|(key, value)| format!(" {key}={value:?}")));
            self.write(&format!("  {}{fields}", line.message));
        }
    }

    /// Compares the transcript with the file of this `name` in `snapshots`.
    #[track_caller]
    pub(super) fn assert_transcript(self, name: &str) {
        let path = format!("src/diagnosis/tests/stories/snapshots/{name}.txt");
        assert_file_is(&path, &self.transcript);
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().unwrap().iter()
}
