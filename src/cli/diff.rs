//! `namesrv diff`: finds differences between NameServers. They do not replicate, so a broker that is missing
//! on one server can go unnoticed until clients fail over to that server.
//!
//! "No differences" means that clients can use any of the servers. So two things count as differences even if
//! all servers agree: an error response, and a broker that was restored from a file or a peer but has not
//! registered since. A different order of brokers in a route is only a warning, because two Java servers can
//! also order them differently.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::output::{Format, Line, NO_RESPONSE, Report, print_json, try_print};
use crate::collect::CollectTree as _;
use crate::route::kv::ORDER_TOPIC_CONFIG;
use crate::route::read::purpose::Purpose;
use crate::server::complain;
use crate::server::log::phrases;
use crate::server::process::escape::printable;
use crate::server::process::threads::on_each;
use crate::server::remote::client::{Client, Identity, Request, read_info, read_topics};
use crate::server::remote::kv;
use crate::wire::answers::{self, BrokerData, ClusterInfo, RouteData};
use crate::wire::codes::{request, response};
use crate::wire::json::{self, JsonError};

/// Maximum number of times that the servers are compared. A difference is reported only if it appears every
/// time, which filters out changes that are still on their way to a server.
const COMPARISONS: usize = 3;
/// Pause between two comparisons. We assume that a change reaches all servers within this time.
const RECHECK_DELAY: Duration = Duration::from_secs(2);
/// Total timeout for reading one server's state.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of differences printed for each kind of item (broker, topic, key), unless `--all` is given.
const MAX_PRINTED: usize = 20;

/// The data read from one NameServer.
#[derive(Default)]
struct ServerState {
    /// The value of each broker, route and KV entry as normalized text, so that equivalent responses are
    /// equal.
    texts: BTreeMap<Item, String>,
    /// For each application topic, a hash of the broker names in route order. Used to detect reordering.
    broker_orders: BTreeMap<String, u64>,
    /// Items that are reported even if all NameServers agree: routes that could not be read, and groups with
    /// a restored broker that has not registered again.
    faults: BTreeSet<Item>,
    /// The kinds of items that this server cannot list.
    not_compared: Vec<NotCompared>,
}

impl ServerState {
    fn add_fault(&mut self, item: Item, text: String) {
        self.faults.insert(item.clone());
        self.texts.insert(item, text);
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Item {
    Broker(String),
    /// A group with a broker that may be dead. The NameServer restored the broker from a file or from another
    /// NameServer, and the broker has not registered since.
    Unconfirmed(String),
    Order(String),
    Key {
        namespace: String,
        key: String,
    },
    Topic(String),
}

impl Item {
    fn kind_and_name(&self) -> (&'static str, String) {
        match self {
            Self::Broker(name) => ("broker", name.clone()),
            Self::Unconfirmed(name) => ("unconfirmed broker", name.clone()),
            Self::Order(name) => ("order of topic", name.clone()),
            Self::Key { namespace, key } => ("key", format!("{key} in {namespace}")),
            Self::Topic(name) => ("topic", name.clone()),
        }
    }
}

#[derive(Clone, Copy, serde::Serialize)]
#[serde(rename_all = "snake_case")]
enum NotCompared {
    Topics,
    Namespaces,
    Registrations,
}

/// Runs `namesrv diff`, prints the result, and returns the exit code.
pub(crate) fn run(servers: &[String], identity: &Identity, all: bool, format: Format) -> i32 {
    let max_printed = if all { usize::MAX } else { MAX_PRINTED };
    let exit_code = compare(servers, identity, max_printed).and_then(|comparison| {
        try_print(&comparison, format)
            .map_err(|error| format!("the result cannot be written: {error}"))?;
        Ok(comparison.exit_code())
    });
    exit_code.unwrap_or_else(|problem| {
        if format == Format::Json {
            print_json(&json!({"error": problem}));
        }
        complain(&escape(&problem));
        NO_RESPONSE
    })
}

/// Escapes control characters for printing. Also escapes backslashes, so that a newline and a literal `\n`
/// never look the same.
fn escape(text: &str) -> String {
    printable(&text.replace('\\', r"\\"))
}

struct Comparison {
    servers: Vec<String>,
    max_printed: usize,
    /// Number of compared items.
    items: usize,
    /// The last responses of each server.
    states: Vec<ServerState>,
    /// Items that differed in every comparison.
    differences: BTreeSet<Item>,
    /// Routes that list the same brokers as on the first NameServer, but in a different order. Each entry is
    /// (topic, NameServer index).
    reordered: BTreeSet<(String, usize)>,
}

impl Report for Comparison {
    fn exit_code(&self) -> i32 {
        i32::from(!self.differences.is_empty())
    }

    fn text(&self) -> Vec<Line> {
        let (servers, max_printed, items) = (&self.servers, self.max_printed, self.items);
        let mut text = if self.differences.is_empty() {
            format!("no differences in {items} broker names, topics and key-value entries\n")
        } else {
            report(servers, &self.states, &self.differences, max_printed)
        };
        text.extend(order_warning(servers, &self.reordered, max_printed));
        text += &report_not_compared(servers, &self.states);
        text.lines().map(str::to_owned).map(Line::Stdout).collect()
    }

    fn json(&self) -> Value {
        let servers = &self.servers;
        let by_server = |value_of: &dyn Fn(&ServerState) -> Value| {
            Value::from_iter(servers.iter().zip(self.states.iter().map(value_of)))
        };
        let differences = self.differences.iter().map(|item| {
            let (kind, name) = item.kind_and_name();
            let values = by_server(&|state| json!(state.texts.get(item)));
            json!({"kind": kind.replace(' ', "_"), "name": name, "values": values})
        });
        let reordered = self.reordered.iter();
        let reordered =
            reordered.map(|(topic, index)| json!({"topic": topic, "address": servers[*index]}));
        json!({
            "comparedItems": self.items,
            "differences": Vec::from_iter(differences),
            "reordered": Vec::from_iter(reordered),
            "notCompared": by_server(&|state| json!(state.not_compared)),
        })
    }
}

fn compare(
    servers: &[String],
    identity: &Identity,
    max_printed: usize,
) -> Result<Comparison, String> {
    if servers.len() < 2 {
        return Err(
            "name at least two NameServers, as HOST:PORT, with -n or in NAMESRV_ADDR".into(),
        );
    }
    let mut states = read_all(servers, identity, None)?;
    let items = states.iter().flat_map(|state| state.texts.keys());
    let items = items.collect_tree::<BTreeSet<_>>().len();
    let mut differences = find_differences(&states);
    let mut reordered: BTreeSet<_> = reordered_topics(&states).collect_tree();
    for _ in 1..COMPARISONS {
        if differences.is_empty() {
            break;
        }
        thread::sleep(RECHECK_DELAY);
        states = read_all(servers, identity, Some(&differences))?;
        reordered.extend(reordered_topics(&states));
        differences = differences
            .intersection(&find_differences(&states))
            .cloned()
            .collect_tree();
    }
    Ok(Comparison {
        servers: servers.to_vec(),
        max_printed,
        items,
        states,
        differences,
        reordered,
    })
}

fn reordered_topics(states: &[ServerState]) -> impl Iterator<Item = (String, usize)> {
    let first = &states[0];
    first.broker_orders.iter().flat_map(move |(topic, order)| {
        let item = Item::Topic(topic.clone());
        let is_reordered = move |index: &usize| {
            let state = &states[*index];
            state.broker_orders.get(topic) != Some(order)
                && state.texts.get(&item) == first.texts.get(&item)
        };
        let others = (1..states.len()).filter(is_reordered);
        others.map(|index| (topic.clone(), index))
    })
}

fn find_differences(states: &[ServerState]) -> BTreeSet<Item> {
    let items = states.iter().flat_map(|state| state.texts.keys());
    let differs = |item: &&Item| {
        let first = states[0].texts.get(*item);
        let differs =
            |state: &ServerState| state.faults.contains(*item) || state.texts.get(*item) != first;
        states.iter().any(differs)
    };
    items.filter(differs).cloned().collect_tree()
}

/// Reads the brokers, KV entries and routes of all servers concurrently. If `items` is given, routes are read
/// only for the topics in it.
fn read_all(
    servers: &[String],
    identity: &Identity,
    items: Option<&BTreeSet<Item>>,
) -> Result<Vec<ServerState>, String> {
    let until = Instant::now() + TIMEOUT;
    let connect = |server: &String| Client::connect(server, until, identity);
    let mut clients = in_parallel(servers, servers.iter().collect(), connect)?;
    let lists = in_parallel(servers, clients.iter_mut().collect(), read_lists)?;
    if lists.iter().all(|lists| lists.topics.is_none()) {
        return Err("no server lists its topics; set enableAllTopicList=true on one".to_owned());
    }
    let (mut states, mut topics, mut namespaces) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    let mut infos = Vec::new();
    for lists in lists {
        states.push(lists.state);
        infos.push(lists.info);
        topics.extend(lists.topics.into_iter().flatten());
        namespaces.extend(lists.namespaces);
    }
    if let Some(items) = items {
        topics.retain(|topic| items.contains(&Item::Topic(topic.clone())));
    }
    let inputs = clients.iter_mut().zip(&mut states).zip(&infos).collect();
    in_parallel(servers, inputs, |((client, state), info)| {
        read_keys(client, &namespaces, state)?;
        read_routes(client, &topics, info, state)
    })?;
    Ok(states)
}

/// Runs `work` on a thread for each server.
fn in_parallel<T: Send, R: Send>(
    servers: &[String],
    inputs: Vec<T>,
    work: impl Fn(T) -> io::Result<R> + Sync,
) -> Result<Vec<R>, String> {
    let results = on_each(inputs, work).into_iter().zip(servers);
    let results = results.map(|(result, server)| {
        result.map_err(|error| format!("{server} cannot be compared: {error}"))
    });
    results.collect()
}

/// The brokers, topics and KV namespaces that one NameServer lists. `read_all` merges the lists of all
/// NameServers to decide which topics and namespaces to read.
struct Lists {
    state: ServerState,
    info: ClusterInfo,
    /// `None` if the server has `enableAllTopicList=false`.
    topics: Option<BTreeSet<String>>,
    namespaces: BTreeSet<String>,
}

fn read_lists(client: &mut Client) -> io::Result<Lists> {
    let info = read_info(client)?;
    let topics = read_topics(client)?;
    let listing = kv::list(client)?;
    let mut state = ServerState::default();
    if topics.is_none() {
        state.not_compared.push(NotCompared::Topics);
    }
    if !listing.is_complete {
        state.not_compared.push(NotCompared::Namespaces);
    }
    if listing.has_inventory {
        for (name, addrs) in read_unconfirmed(client, &info)? {
            let addrs = addrs.join(" and ");
            let text = format!("{addrs} has not registered there yet, or not all its topics");
            state.add_fault(Item::Unconfirmed(name), text);
        }
    } else {
        state.not_compared.push(NotCompared::Registrations);
    }
    for (name, broker) in &info.brokers {
        let clusters = info
            .clusters
            .iter()
            .filter(|(_, names)| names.contains(name));
        let clusters: Vec<&str> = clusters.map(|(cluster, _)| &**cluster).collect();
        let text = format!("{} in {}", broker_text(broker), clusters.join(" and "));
        state.texts.insert(Item::Broker(name.clone()), text);
    }
    Ok(Lists {
        state,
        info,
        topics,
        namespaces: listing.namespaces,
    })
}

/// Returns the addresses of unconfirmed brokers, by broker name. The NameServer restored these brokers from a
/// file or from another NameServer, and they have not fully registered since.
pub(super) fn read_unconfirmed(
    client: &mut Client,
    info: &ClusterInfo,
) -> io::Result<BTreeMap<String, Vec<String>>> {
    let mut unconfirmed = BTreeMap::new();
    let names = info.brokers.keys();
    let ext = names.map(|name| [("brokerName", &**name), ("listUnconfirmed", "true")]);
    let ext: Vec<_> = ext.collect();
    let code = request::GET_BROKER_MEMBER_GROUP;
    let requests: Vec<_> = ext.iter().map(|ext| Request { code, ext }).collect();
    client.ask_all(&requests, |at, response| {
        let addrs: Vec<String> = serde_json::from_str(response.success()?)?;
        if !addrs.is_empty() {
            unconfirmed.insert(ext[at][0].1.to_owned(), addrs);
        }
        Ok(())
    })?;
    Ok(unconfirmed)
}

fn read_keys(
    client: &mut Client,
    namespaces: &BTreeSet<String>,
    state: &mut ServerState,
) -> io::Result<()> {
    for (namespace, entries) in kv::read(client, namespaces)? {
        for (key, value) in entries {
            let item = if namespace == ORDER_TOPIC_CONFIG {
                Item::Order(key)
            } else {
                let namespace = namespace.clone();
                Item::Key { namespace, key }
            };
            state.texts.insert(item, value);
        }
    }
    Ok(())
}

fn read_routes(
    client: &mut Client,
    topics: &BTreeSet<String>,
    info: &ClusterInfo,
    state: &mut ServerState,
) -> io::Result<()> {
    let is_broker_name = |name: &str| info.brokers.contains_key(name);
    let is_cluster = |name: &str| info.clusters.contains_key(name);
    client.ask_routes(topics, |topic, response| {
        let item = Item::Topic(topic.to_owned());
        match response.code {
            response::TOPIC_NOT_EXIST => {}
            response::SUCCESS => {
                let text = route_text(response.body).map_err(io::Error::other)?;
                state.texts.insert(item, text);
                if Purpose::of(topic, is_broker_name, is_cluster, |name| {
                    topics.contains(name)
                }) == Purpose::Application
                {
                    let names = answers::broker_order(response.body).map_err(io::Error::other)?;
                    let digest = BuildHasherDefault::<DefaultHasher>::new().hash_one(names);
                    state.broker_orders.insert(topic.to_owned(), digest);
                }
            }
            code => state.add_fault(
                item,
                format!("answers with code {code}: {}", response.remark),
            ),
        }
        Ok(())
    })
}

pub(super) fn broker_text(broker: &BrokerData) -> String {
    let addrs = broker.addrs.iter().map(|(id, addr)| format!("{id}={addr}"));
    let mut text = addrs.collect::<Vec<_>>().join(" ");
    if broker.enable_acting_master {
        text += " acting master allowed";
    }
    if let Some(zone) = &broker.zone_name {
        let _ = write!(text, " zone {zone}");
    }
    text
}

fn route_text(body: &str) -> Result<String, JsonError> {
    let route = RouteData::parse(body)?;
    let mut parts = Vec::new();
    for (name, queues) in &route.queues {
        let broker = route.brokers.get(name).map(broker_text).unwrap_or_default();
        parts.push(format!(
            "{name} ({broker}) queues {}/{} perm {} flag {}",
            queues.read_queues, queues.write_queues, queues.perm, queues.topic_sys_flag
        ));
    }
    let servers = route.filter_servers.iter();
    parts.extend(servers.map(|(addr, servers)| format!("filters of {addr}: {servers:?}")));
    let mappings = route.mappings.iter();
    parts.extend(mappings.map(|(name, mapping)| format!("static at {name}: {mapping:?}")));
    parts.extend(order_in_route(body)?.map(|order| format!("order {order}")));
    Ok(parts.join(", "))
}

/// Returns the `orderTopicConf` field of a route's JSON, if any. Servers with `orderMessageEnable=true` add
/// that field, and producers choose their queues from it.
pub(super) fn order_in_route(body: &str) -> Result<Option<String>, JsonError> {
    const FIELD: &str = "orderTopicConf";
    if !body.contains(FIELD) {
        return Ok(None);
    }
    let order = answers::object(body)?.and_then(|route| route.field(FIELD).cloned());
    Ok(order
        .map(json::text)
        .transpose()?
        .flatten()
        .map(String::from))
}

fn report(
    servers: &[String],
    states: &[ServerState],
    differences: &BTreeSet<Item>,
    max_printed: usize,
) -> String {
    let mut text = String::new();
    let mut counts = BTreeMap::new();
    for item in differences {
        let (kind, name) = item.kind_and_name();
        let count: &mut usize = counts.entry(kind).or_default();
        *count += 1;
        if *count > max_printed {
            continue;
        }
        let _ = writeln!(text, "{kind} {}", escape(&name));
        for (server, state) in servers.iter().zip(states) {
            let value = match state.texts.get(item) {
                Some(value) => value,
                None if matches!(item, Item::Unconfirmed(_)) => continue,
                None => "missing",
            };
            let _ = writeln!(text, "  {server}: {}", escape(value));
        }
    }
    for (kind, count) in counts {
        let count = phrases::count(count, "difference", "differences");
        let _ = writeln!(text, "{count}: {kind}");
    }
    text
}

fn order_warning(
    servers: &[String],
    reordered: &BTreeSet<(String, usize)>,
    max_printed: usize,
) -> Option<String> {
    let (topics, others): (BTreeSet<_>, BTreeSet<_>) = reordered.iter().cloned().unzip();
    let names = topics.iter().take(max_printed).map(|topic| escape(topic));
    (!topics.is_empty()).then(|| {
        format!(
            "warning: the order of brokers on {} differs from that on {} in these topics: {}. Producers \
             that send by key with the Go client up to 2.1.2, with EMQX, or through proxies in local \
             mode choose other brokers with each order, and NewLife's .NET consumers from 3.0 on other \
             queues. Let all such clients of a topic use one server, and move them together \
             (docs/replace-java.md). Servers of namesrv agree if they have the same namesrv.queueOrder; \
             0.3.0 and older have the order \"name\".\n",
            phrases::list(others.iter().map(|index| &servers[*index]), others.len()),
            servers[0],
            phrases::list(names, topics.len())
        )
    })
}

fn report_not_compared(servers: &[String], states: &[ServerState]) -> String {
    let mut text = String::new();
    for (server, state) in servers.iter().zip(states) {
        for not_compared in &state.not_compared {
            let what = match not_compared {
                NotCompared::Topics => {
                    format!("topics that only {server} has (enableAllTopicList=false)")
                }
                NotCompared::Namespaces => format!(
                    "key-value namespaces that only {server} has (it does not list them all; see \
                     its kvConfig.json)"
                ),
                NotCompared::Registrations => format!(
                    "whether brokers have registered at {server} (Java lists no others, but an \
                     older namesrv may)"
                ),
            };
            let _ = writeln!(text, "not compared: {what}");
        }
    }
    text
}
