//! Adds up the counts of all cores, for the status page. Any thread may do so.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::ClientStats;
use super::clients::Record;
use super::identity::release_name;
use super::table::{Entry, Table};
use crate::collect::CollectTree as _;
use crate::route::snapshot::Snapshot;
use crate::session::access::authentication::Authentication;

/// A list of all that was active within [`RETENTION_MS`](super::RETENTION_MS), the busiest first.
#[derive(Clone, Debug)]
pub(crate) struct Listed<T> {
    pub(crate) items: Vec<T>,
    /// A table was full, so rare items may be missing, and counts may be too low.
    pub(crate) is_estimate: bool,
}

/// The connections of one address that report the same identity. An address can have several.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Program {
    /// `None` stands for all clients that did not fit into the table.
    pub(crate) address: Option<IpAddr>,
    /// `JAVA`, `GO`, `CPP` and so on.
    pub(crate) language: Option<&'static str>,
    /// A number of `MQVersion`. Clients in other languages send that of some Java release.
    pub(crate) version: i32,
    /// The access key, as the peer has sent it: any text of up to 64 bytes.
    pub(crate) account: Option<Arc<str>>,
}

impl Program {
    fn of(record: &Record) -> Self {
        let identity = &record.identity;
        Self {
            address: identity.address,
            language: identity.language,
            version: identity.version,
            account: identity.account.clone(),
        }
    }

    /// The name of the version, such as `5.3.3`.
    pub(crate) fn release(&self) -> Option<String> {
        release_name(self.version)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Client {
    pub(crate) program: Program,
    /// A signature of the account was checked. Otherwise anyone can have sent its access key.
    pub(crate) is_account_verified: bool,
    /// The different ways in which the open connections authenticate, or else that of the last one.
    pub(crate) authentications: Vec<Authentication>,
    /// The connections have sent registrations. Others of the same program are a client of their own.
    pub(crate) is_broker: bool,
    /// Open connections that have sent a request.
    pub(crate) connections: u64,
    pub(crate) requests: u64,
    /// The mean over the last minute.
    pub(crate) requests_per_second: f64,
    /// Time since the last request.
    pub(crate) idle_ms: u64,
}

/// A client that has asked for the route of a topic.
#[derive(Clone, Debug)]
pub(crate) struct Reader {
    pub(crate) program: Program,
    pub(crate) requests: u64,
    /// Time since the last request, up to a second too long.
    pub(crate) idle_ms: u64,
}

/// A topic whose route requests found no route in the tables. It may exist by now.
#[derive(Clone, Debug)]
pub(crate) struct AbsentTopic {
    /// Any text. After 256 bytes it is cut, and ends with `…`.
    pub(crate) name: String,
    pub(crate) requests: u64,
    /// Time since the last request, up to a second too long.
    pub(crate) idle_ms: u64,
    /// The busiest first.
    pub(crate) askers: Vec<Reader>,
}

/// The counts of all cores at one time. Making it and each method walk over whole tables, so a
/// serving core must not do that.
#[derive(Debug)]
pub(crate) struct Report<'a> {
    /// Each with its listed records by id.
    pub(super) cores: Vec<(&'a ClientStats, BTreeMap<u32, Arc<Record>>)>,
    now_ms: u64,
}

/// Readers by the topic's half of a key.
type ReadersByTopic = BTreeMap<u32, BTreeMap<Program, Reader>>;

impl<'a> Report<'a> {
    pub(crate) fn new(cores: impl IntoIterator<Item = &'a ClientStats>, now_ms: u64) -> Self {
        let with_records = |stats: &'a ClientStats| {
            let records = stats
                .clients
                .listed(now_ms)
                .map(|record| (record.id, record));
            (stats, records.collect_tree())
        };
        Self {
            cores: cores.into_iter().map(with_records).collect(),
            now_ms,
        }
    }

    /// All clients, brokers included, by descending requests a second.
    pub(crate) fn clients(&self) -> Listed<Client> {
        let mut registered_ms = BTreeMap::new();
        for record in self.records().filter(|r| r.identity.broker_conn.is_some()) {
            let newest_ms = registered_ms.entry(Program::of(record)).or_default();
            *newest_ms = record.first_ms.load(Relaxed).max(*newest_ms);
        }
        let mut clients = BTreeMap::new();
        for record in self.records() {
            let program = Program::of(record);
            // Until its first registration, a broker's connection counts in the record of clients.
            let has_registered = |at_ms: &u64| {
                record.connections.load(Relaxed) == 0 && record.last_ms.load(Relaxed) <= *at_ms
            };
            let is_broker = record.identity.broker_conn.is_some()
                || registered_ms.get(&program).is_some_and(has_registered);
            let client = clients
                .entry((program.clone(), is_broker))
                .or_insert(Client {
                    program,
                    is_account_verified: false,
                    authentications: Vec::new(),
                    is_broker,
                    connections: 0,
                    requests: 0,
                    requests_per_second: 0.0,
                    idle_ms: u64::MAX,
                });
            let authentication = record.identity.authentication;
            let connections = u64::from(record.connections.load(Relaxed));
            let idle_ms = self.now_ms.saturating_sub(record.last_ms.load(Relaxed));
            if client.connections == 0 && (connections > 0 || idle_ms <= client.idle_ms) {
                client.authentications = vec![authentication];
            } else if connections > 0 && !client.authentications.contains(&authentication) {
                client.authentications.push(authentication);
            }
            client.is_account_verified |= authentication.signature.is_valid();
            client.connections += connections;
            client.requests += record.requests.load(Relaxed);
            client.requests_per_second += record.requests_per_second(self.now_ms);
            client.idle_ms = client.idle_ms.min(idle_ms);
        }
        let mut items: Vec<_> = clients.into_values().collect();
        items.sort_by(|a, b| b.requests_per_second.total_cmp(&a.requests_per_second));
        self.listed(items, &[])
    }

    /// The program behind each connection that has sent a registration, by `LiveEntry::conn`.
    pub(crate) fn brokers(&self) -> BTreeMap<u64, Program> {
        let broker = |record: &Record| Some((record.identity.broker_conn?, Program::of(record)));
        self.records().filter_map(broker).collect_tree()
    }

    /// The open connections of brokers that the access rules of `snapshot` will reject, by id, with their
    /// address and the reason.
    #[cfg(feature = "server")]
    pub(crate) fn denied_brokers(&self, snapshot: &Snapshot) -> BTreeMap<u64, (IpAddr, String)> {
        let open = self
            .records()
            .filter(|record| record.connections.load(Relaxed) > 0);
        let denial = |Record { identity, .. }: &Record| {
            Some((
                identity.broker_conn?,
                (identity.address?, identity.predict_denial(snapshot)?),
            ))
        };
        open.filter_map(denial).collect_tree()
    }

    /// The clients that are known to have got the route of `topic`.
    pub(crate) fn known_readers(&self, snapshot: &Snapshot, topic: &str) -> Listed<Reader> {
        self.of_topic(|stats| &stats.readers, snapshot, topic)
    }

    /// The known readers of `topic`, and then, with no requests, the clients whose reads may have been dropped.
    /// A warning about readers uses this list, because the lack of a warning says that there are none.
    pub(crate) fn readers(&self, snapshot: &Snapshot, topic: &str) -> Listed<Reader> {
        let mut readers = self.known_readers(snapshot, topic);
        for (stats, records) in &self.cores {
            let uncertain = records.values();
            let uncertain = uncertain.filter(|it| stats.may_lack_reads_of(it, self.now_ms));
            readers.items.extend(uncertain.map(|record| Reader {
                program: Program::of(record),
                requests: 0,
                idle_ms: self.now_ms.saturating_sub(record.last_ms.load(Relaxed)),
            }));
        }
        readers
    }

    /// The clients that asked for `topic` while it was absent.
    pub(crate) fn askers(&self, snapshot: &Snapshot, topic: &str) -> Listed<Reader> {
        self.of_topic(|stats| &stats.askers, snapshot, topic)
    }

    /// The existing topics whose routes this address got, with the number of requests. Hashes the
    /// names of all topics.
    pub(crate) fn topics_read_by<'s>(
        &self,
        snapshot: &'s Snapshot,
        address: IpAddr,
    ) -> Listed<(&'s str, u64)> {
        let mut requests = BTreeMap::<u32, u64>::new();
        for (entry, record) in self.pairs(|stats| &stats.readers) {
            if record.identity.address == Some(address) {
                *requests.entry(topic_of(entry)).or_default() += entry.count;
            }
        }
        let read = |name| Some((name, *requests.get(&topic_key(snapshot, name))?));
        let mut items: Vec<_> = snapshot.topic_names().filter_map(read).collect();
        items.sort_by_key(|(name, requests)| (Reverse(*requests), *name));
        self.listed(items, &[|stats| &stats.readers])
    }

    pub(crate) fn absent_topics(&self) -> Listed<AbsentTopic> {
        let mut askers = self.by_topic(|stats| &stats.askers, |_| true);
        let mut topics = BTreeMap::new();
        for (stats, _) in &self.cores {
            let read_name = |slot| stats.absent_names.load(slot);
            for (entry, name) in stats.absent_topics.entries(self.now_ms, read_name) {
                let key = topic_of(entry);
                let topic = topics.entry(key).or_insert_with(|| AbsentTopic {
                    name,
                    requests: 0,
                    idle_ms: u64::MAX,
                    askers: busiest_first(askers.remove(&key)),
                });
                topic.requests += entry.count;
                topic.idle_ms = topic.idle_ms.min(self.idle_ms(entry));
            }
        }
        let mut items: Vec<_> = topics.into_values().collect();
        items.sort_by(|a, b| (b.requests, &a.name).cmp(&(a.requests, &b.name)));
        let tables: [TableOf; 2] = [|stats| &stats.absent_topics, |stats| &stats.askers];
        self.listed(items, &tables)
    }

    fn records(&self) -> impl Iterator<Item = &Record> {
        let records = self.cores.iter().flat_map(|(_, records)| records.values());
        records.map(|record| &**record)
    }

    /// The entries of a table of pairs, each with its client.
    fn pairs(&self, table: TableOf) -> impl Iterator<Item = (Entry, &Record)> {
        self.cores.iter().flat_map(move |(stats, records)| {
            let entries = table(stats).entries(self.now_ms, |_| ());
            entries.filter_map(|(entry, ())| Some((entry, &**records.get(&(entry.key as u32))?)))
        })
    }

    fn by_topic(&self, table: TableOf, is_wanted: impl Fn(u32) -> bool) -> ReadersByTopic {
        let mut topics = ReadersByTopic::new();
        let pairs = self.pairs(table);
        for (entry, record) in pairs.filter(|(entry, _)| is_wanted(topic_of(*entry))) {
            let program = Program::of(record);
            let readers = topics.entry(topic_of(entry)).or_default();
            let reader = readers.entry(program.clone()).or_insert(Reader {
                program,
                requests: 0,
                idle_ms: u64::MAX,
            });
            reader.requests += entry.count;
            reader.idle_ms = reader.idle_ms.min(self.idle_ms(entry));
        }
        topics
    }

    fn of_topic(&self, table: TableOf, snapshot: &Snapshot, topic: &str) -> Listed<Reader> {
        let key = topic_key(snapshot, topic);
        let readers = self.by_topic(table, |other| other == key).remove(&key);
        self.listed(busiest_first(readers), &[table])
    }

    fn idle_ms(&self, entry: Entry) -> u64 {
        self.now_ms.saturating_sub(entry.last_ms)
    }

    /// `items` come from these tables and from the records of the clients.
    fn listed<T>(&self, items: Vec<T>, tables: &[TableOf]) -> Listed<T> {
        let is_estimate = self.cores.iter().any(|(stats, _)| {
            let is_incomplete = |table: &TableOf| table(stats).is_incomplete(self.now_ms);
            stats.clients.is_incomplete(self.now_ms) || tables.iter().any(is_incomplete)
        });
        Listed { items, is_estimate }
    }
}

type TableOf = fn(&ClientStats) -> &Table;

pub(super) fn topic_of(entry: Entry) -> u32 {
    (entry.key >> 32) as u32
}

pub(super) fn topic_key(snapshot: &Snapshot, topic: &str) -> u32 {
    snapshot.topic_hash(topic) as u32
}

fn busiest_first(readers: Option<BTreeMap<Program, Reader>>) -> Vec<Reader> {
    let mut readers: Vec<_> = readers.unwrap_or_default().into_values().collect();
    readers.sort_by_key(|reader| Reverse(reader.requests));
    readers
}
