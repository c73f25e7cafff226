//! `namesrv diff`: finds differences between NameServers. They do not replicate, so a broker that is missing
//! on one server can go unnoticed until clients fail over to that server.
//!
//! "No differences" means that clients can use any of the servers. So two things count as differences even if
//! all servers agree: an error response, and a broker that was restored from a file or a peer but has not
//! registered since. A different order of brokers in a route is only a warning, because two Java servers can
//! also order them differently. A setting that differs is only a warning too, because the routes may still agree.

mod routes;
mod settings;
mod shorten;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Display, Write as _};
use std::io;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use self::routes::{Routes, Source};
use self::settings::RouteSettings;
use self::shorten::shorten;
use super::output::{Format, Line, NO_RESPONSE, Report, print_json, try_print};
use crate::collect::CollectTree as _;
use crate::diagnosis::phrases;
use crate::route::kv::ORDER_TOPIC_CONFIG;
use crate::server::complain;
use crate::server::process::escape::printable;
use crate::server::process::threads::on_each;
use crate::server::remote::client::{
    Client, Identity, Request, TopicList, read_info, read_topics_with_digests,
};
use crate::server::remote::kv;
use crate::session::own_request::OwnRequest;
use crate::wire::answers::{self, BrokerData, ClusterInfo, RouteData};
use crate::wire::json::{self, JsonError};

/// Maximum number of times that the servers are compared. A difference is reported only if it appears every
/// time, which filters out changes that are still on their way to a server.
const COMPARISONS: usize = 3;
/// Pause between two comparisons. We assume that a change reaches all servers within this time.
const RECHECK_DELAY: Duration = Duration::from_secs(2);
/// The command fails when a server has made no progress for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of differences printed for each kind of item (broker, topic, key), unless `--all` is given.
const MAX_PRINTED: usize = 20;

/// The data read from one NameServer.
#[derive(Default)]
struct ServerState {
    /// The value of each broker and KV entry, and of routes that differ, as normalized text, so that
    /// equivalent responses are equal.
    texts: BTreeMap<Item, String>,
    /// The kinds of items that this server cannot list.
    not_compared: Vec<NotCompared>,
}

/// The result of comparing the servers once.
struct Reading {
    states: Vec<ServerState>,
    /// Number of compared items.
    items: usize,
    /// Sorted. Topics sort last and are compared in their order, so they can be appended.
    differences: Vec<Item>,
    /// Routes that list the same brokers as on the first NameServer, but in a different order. Each entry is
    /// (topic, NameServer index).
    reordered: BTreeSet<(String, usize)>,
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
    fn topic(&self) -> Option<&String> {
        match self {
            Self::Topic(name) => Some(name),
            _ => None,
        }
    }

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

#[derive(Clone, Copy, PartialEq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
enum NotCompared {
    Topics,
    Namespaces,
    Registrations,
    Settings,
}

/// Runs `namesrv diff`, prints the result, and returns the exit code.
pub(crate) fn run(servers: &[String], identity: &Identity, all: bool, format: Format) -> i32 {
    let max_printed = if all { usize::MAX } else { MAX_PRINTED };
    let max_values = match format {
        Format::Text => max_printed,
        Format::Json => usize::MAX,
    };
    let exit_code = compare(servers, identity, max_values).and_then(|mut reading| {
        let settings = read_settings(servers, identity, &mut reading.states)?;
        let comparison = Comparison {
            servers,
            max_printed,
            reading,
            settings,
        };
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

struct Comparison<'a> {
    servers: &'a [String],
    max_printed: usize,
    reading: Reading,
    /// By server, if it shows them.
    settings: Vec<Option<RouteSettings>>,
}

impl Comparison<'_> {
    fn differing_settings(&self) -> Vec<(&'static str, Vec<(&String, &String)>)> {
        settings::differences(self.servers, &self.settings)
    }
}

impl Report for Comparison<'_> {
    fn exit_code(&self) -> i32 {
        i32::from(!self.reading.differences.is_empty())
    }

    fn text(&self) -> Vec<Line> {
        let (servers, max_printed, reading) = (self.servers, self.max_printed, &self.reading);
        let mut text = if reading.differences.is_empty() {
            let items = reading.items;
            format!("no differences in {items} broker names, topics and key-value entries\n")
        } else {
            report(servers, reading, max_printed)
        };
        for (key, values) in self.differing_settings() {
            let _ = writeln!(
                text,
                "warning: {key} differs, and can make the routes differ"
            );
            for (server, value) in values {
                let value = if value.is_empty() { "not set" } else { value };
                let _ = writeln!(text, "  {server}: {}", escape(value));
            }
        }
        text.extend(order_warning(servers, reading, max_printed));
        text += &report_not_compared(servers, &reading.states);
        text.lines().map(str::to_owned).map(Line::Stdout).collect()
    }

    fn json(&self) -> Value {
        let (servers, reading) = (self.servers, &self.reading);
        let by_server = |value_of: &dyn Fn(&ServerState) -> Value| {
            Value::from_iter(servers.iter().zip(reading.states.iter().map(value_of)))
        };
        let differences = reading.differences.iter().map(|item| {
            let (kind, name) = item.kind_and_name();
            let values = by_server(&|state| json!(state.texts.get(item)));
            json!({"kind": kind.replace(' ', "_"), "name": name, "values": values})
        });
        let reordered = reading.reordered.iter();
        let reordered =
            reordered.map(|(topic, index)| json!({"topic": topic, "address": servers[*index]}));
        let settings = self.differing_settings().into_iter();
        let settings = settings.map(|(key, values)| {
            let values = values.into_iter().map(|(server, value)| (server, &**value));
            json!({"key": key, "values": Value::from_iter(values)})
        });
        json!({
            "comparedItems": reading.items,
            "differences": Vec::from_iter(differences),
            "reordered": Vec::from_iter(reordered),
            "settings": Vec::from_iter(settings),
            "notCompared": by_server(&|state| json!(state.not_compared)),
        })
    }
}

/// Returns the items that have differed in every comparison, with their last values.
fn compare(servers: &[String], identity: &Identity, max_values: usize) -> Result<Reading, String> {
    if servers.len() < 2 {
        return Err(
            "name at least two NameServers, as HOST:PORT, with -n or in NAMESRV_ADDR".into(),
        );
    }
    let mut reading = read_all(servers, identity, None, max_values)?;
    for _ in 1..COMPARISONS {
        if reading.differences.is_empty() {
            break;
        }
        reading.states.clear();
        thread::sleep(RECHECK_DELAY);
        let mut again = read_all(servers, identity, Some(&reading.differences), max_values)?;
        reading.reordered.append(&mut again.reordered);
        (reading.states, reading.differences) = (again.states, again.differences);
    }
    Ok(reading)
}

fn read_settings(
    servers: &[String],
    identity: &Identity,
    states: &mut [ServerState],
) -> Result<Vec<Option<RouteSettings>>, String> {
    in_parallel(servers, servers.iter().zip(states), |(server, state)| {
        let mut client = Client::connect(server, Instant::now() + STALL_TIMEOUT, identity)?;
        let is_java = state.not_compared.contains(&NotCompared::Registrations);
        let settings = settings::read(&mut client, is_java)?;
        if settings.is_none() {
            state.not_compared.push(NotCompared::Settings);
        }
        Ok(settings)
    })
}

fn find_differences(states: &[ServerState]) -> BTreeSet<Item> {
    let items = states.iter().flat_map(|state| state.texts.keys());
    let differs = |item: &&Item| {
        let first = states[0].texts.get(*item);
        // A group with a restored broker that has not registered again is reported even if all
        // NameServers agree.
        matches!(item, Item::Unconfirmed(_))
            || states.iter().any(|state| state.texts.get(*item) != first)
    };
    items.filter(differs).cloned().collect_tree()
}

/// Reads the brokers, KV entries and routes of all servers concurrently. If `suspects` is given, only these items
/// can differ. The result has the routes of the first `max_values` topics that differ.
fn read_all(
    servers: &[String],
    identity: &Identity,
    suspects: Option<&[Item]>,
    max_values: usize,
) -> Result<Reading, String> {
    let connect = |server: &String| {
        let mut client = Client::connect(server, Instant::now() + STALL_TIMEOUT, identity)?;
        client.stall_timeout = Some(STALL_TIMEOUT);
        Ok(client)
    };
    let mut clients = in_parallel(servers, servers, connect)?;
    let lists = in_parallel(servers, &mut clients, read_lists)?;
    if lists.iter().all(|lists| lists.topics.is_none()) {
        return Err("no server lists its topics; set enableAllTopicList=true on one".to_owned());
    }
    let (mut states, mut topic_lists, mut namespaces) = (Vec::new(), Vec::new(), BTreeSet::new());
    let mut first_info = None;
    for lists in lists {
        states.push(lists.state);
        first_info.get_or_insert(lists.info);
        topic_lists.push(lists.topics);
        namespaces.extend(lists.namespaces);
    }
    let inputs = clients.iter_mut().zip(&mut states);
    in_parallel(servers, inputs, |(client, state)| {
        read_keys(client, &namespaces, state)
    })?;
    let mut differences = Vec::from_iter(find_differences(&states));
    differences.retain(|item| suspects.is_none_or(|all| all.binary_search(item).is_ok()));
    let items = states.iter().flat_map(|state| state.texts.keys());
    let mut reading = Reading {
        items: items.collect_tree::<BTreeSet<_>>().len(),
        states,
        differences,
        reordered: BTreeSet::new(),
    };
    let mut topics = Vec::from_iter(topic_lists.iter().flatten().flat_map(|list| &list.names));
    // This sort only merges the lists.
    topics.sort();
    topics.dedup();
    let routes = Routes {
        servers,
        info: &first_info.unwrap_or_default(),
        topics: &topics,
        max_values,
    };
    let sources = clients.iter_mut().zip(&topic_lists);
    let sources = sources.map(|(client, list)| Source::new(client, list.as_ref()));
    let suspects = suspects.map(|all| Vec::from_iter(all.iter().filter_map(Item::topic)));
    let wanted = suspects.as_ref().unwrap_or(&topics);
    routes.compare(&mut Vec::from_iter(sources), wanted, &mut reading)?;
    Ok(reading)
}

fn cannot_compare(server: &str, error: &dyn Display) -> String {
    format!("{server} cannot be compared: {error}")
}

/// Runs `work` on a thread for each server.
fn in_parallel<T: Send, R: Send>(
    servers: &[String],
    inputs: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> io::Result<R> + Sync,
) -> Result<Vec<R>, String> {
    let results = on_each(inputs, work).into_iter().zip(servers);
    let results =
        results.map(|(result, server)| result.map_err(|error| cannot_compare(server, &error)));
    results.collect()
}

/// The brokers, topics and KV namespaces that one NameServer lists. `read_all` merges the lists of all
/// NameServers to decide which topics and namespaces to read.
struct Lists {
    state: ServerState,
    info: ClusterInfo,
    /// `None` if the server has `enableAllTopicList=false`.
    topics: Option<TopicList>,
    namespaces: BTreeSet<String>,
}

fn read_lists(client: &mut Client) -> io::Result<Lists> {
    let info = read_info(client)?;
    let topics = read_topics_with_digests(client)?;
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
            state.texts.insert(Item::Unconfirmed(name), text);
        }
    } else {
        state.not_compared.push(NotCompared::Registrations);
    }
    let mut clusters_of = BTreeMap::<&str, Vec<&str>>::new();
    for (cluster, names) in &info.clusters {
        for name in names {
            clusters_of.entry(name).or_default().push(cluster);
        }
    }
    for (name, broker) in &info.brokers {
        let clusters = clusters_of.remove(&**name).unwrap_or_default();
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
fn read_unconfirmed(
    client: &mut Client,
    info: &ClusterInfo,
) -> io::Result<BTreeMap<String, Vec<String>>> {
    let mut unconfirmed = BTreeMap::new();
    let names = Vec::from_iter(info.brokers.keys());
    let encoded = names
        .iter()
        .map(|broker_name| OwnRequest::UnconfirmedMembers { broker_name }.encode());
    let encoded = Vec::from_iter(encoded);
    let requests = Vec::from_iter(encoded.iter().map(|&(code, ref ext)| Request { code, ext }));
    client.ask_all(&requests, |at, response| {
        let addrs: Vec<String> = serde_json::from_str(response.success()?)?;
        if !addrs.is_empty() {
            unconfirmed.insert(names[at].clone(), addrs);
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

pub(super) fn members_text(broker: &BrokerData) -> String {
    let addrs = broker.addrs.iter().map(|(id, addr)| format!("{id}={addr}"));
    addrs.collect::<Vec<_>>().join(" ")
}

fn broker_text(broker: &BrokerData) -> String {
    let mut text = members_text(broker);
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
        let broker = route.brokers.get(name).map_or_default(broker_text);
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

/// Shortens long values, unless all differences are wanted.
fn report(servers: &[String], reading: &Reading, max_printed: usize) -> String {
    let mut text = String::new();
    let mut counts = BTreeMap::new();
    for item in &reading.differences {
        let (kind, name) = item.kind_and_name();
        let count: &mut usize = counts.entry(kind).or_default();
        *count += 1;
        if *count > max_printed {
            continue;
        }
        let _ = writeln!(text, "{kind} {}", escape(&name));
        let values = reading.states.iter().map(|state| state.texts.get(item));
        let values = match max_printed {
            usize::MAX => values.map(Option::<&String>::cloned).collect(),
            _ => shorten(&Vec::from_iter(values.map(|it| it.map(String::as_str)))),
        };
        for (server, value) in servers.iter().zip(&values) {
            let value = match value {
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

fn order_warning(servers: &[String], reading: &Reading, max_printed: usize) -> Option<String> {
    let (topics, others): (BTreeSet<_>, BTreeSet<_>) = reading.reordered.iter().cloned().unzip();
    let names = topics.iter().take(max_printed).map(|topic| escape(topic));
    (!topics.is_empty()).then(|| {
        format!(
            "warning: the order of brokers on {} differs from that on {} in these topics: {}. Producers \
             that send by key with the Go client up to 2.1.2, with EMQX, or through proxies in local \
             mode choose other brokers with each order, and NewLife's .NET consumers from 3.0 on other \
             queues. Let all such clients of a topic use one server, and move them together \
             (docs/replace-java.md). Servers of namesrv agree if they have the same namesrv.queueOrder.\n",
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
                NotCompared::Registrations => {
                    format!("whether brokers have registered at {server} (Java lists no others)")
                }
                NotCompared::Settings => {
                    format!("the settings of {server} (it shows them only to an administrator)")
                }
            };
            let _ = writeln!(text, "not compared: {what}");
        }
    }
    text
}
