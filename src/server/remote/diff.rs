//! `namesrv diff`: finds differences between NameServers. They do not talk to each other, so a
//! broker that is missing on one of them is noticed only when another one fails.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::thread;
use std::time::{Duration, Instant};

use super::client::{Client, Identity, Request, read_info};
use crate::route::kv::ORDER_TOPIC_CONFIG;
use crate::server::complain;
use crate::wire::answers::{self, BrokerData, RouteData};
use crate::wire::codes::{request, response};

/// Number of comparisons. A difference is reported if all of them find it.
const COMPARISONS: usize = 3;
/// Pause between two comparisons. Changes reach all servers within this time.
const PAUSE: Duration = Duration::from_secs(2);
/// Time limit for all answers of one server.
const LIMIT: Duration = Duration::from_secs(60);
/// Differences of each kind that are printed without `--all`.
const SHOWN: usize = 20;

/// A server's answers as text. Two texts are equal if the answers mean the same.
type View = BTreeMap<Item, String>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Item {
    Broker(String),
    Order(String),
    Topic(String),
}

/// Runs the command; returns the status of the process.
pub(crate) fn run(servers: &[String], identity: &Identity, all: bool) -> i32 {
    let status = compare(servers, identity).and_then(
        |Comparison {
             items,
             views,
             differences,
         }| {
            let text = if differences.is_empty() {
                format!("no differences in {items} broker names, topics and order configurations\n")
            } else {
                let most = if all { usize::MAX } else { SHOWN };
                report(servers, &views, &differences, most)
            };
            match io::stdout().write_all(text.as_bytes()) {
                // A reader that has seen enough (`| head`) does not change the result.
                Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
                    Err(format!("the result cannot be written: {error}"))
                }
                _ => Ok(i32::from(!differences.is_empty())),
            }
        },
    );
    status.unwrap_or_else(|problem| {
        complain(&printable(&problem));
        2
    })
}

/// Escapes control characters and invisible ones, so that text from a peer can neither command the
/// terminal nor forge a line.
fn printable(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        match character {
            '"' | '\'' => escaped.push(character),
            _ => escaped.extend(character.escape_debug()),
        }
    }
    escaped
}

struct Comparison {
    /// Number of compared items.
    items: usize,
    /// The last answers of each server.
    views: Vec<View>,
    /// Items that differed in every comparison.
    differences: BTreeSet<Item>,
}

fn compare(servers: &[String], identity: &Identity) -> Result<Comparison, String> {
    let mut views = ask_all(servers, identity, None)?;
    let items = views.iter().flat_map(BTreeMap::keys);
    let items = items.collect::<BTreeSet<_>>().len();
    let mut differences = different(&views);
    for _ in 1..COMPARISONS {
        if differences.is_empty() {
            break;
        }
        thread::sleep(PAUSE);
        views = ask_all(servers, identity, Some(&differences))?;
        differences = differences
            .intersection(&different(&views))
            .cloned()
            .collect();
    }
    Ok(Comparison {
        items,
        views,
        differences,
    })
}

fn different(views: &[View]) -> BTreeSet<Item> {
    let items = views.iter().flat_map(BTreeMap::keys);
    let differs = |item: &&Item| {
        views
            .iter()
            .any(|view| view.get(*item) != views[0].get(*item))
    };
    items.filter(differs).cloned().collect()
}

/// Asks all servers at the same time: for everything, or only for the topics among `items`.
fn ask_all(
    servers: &[String],
    identity: &Identity,
    items: Option<&BTreeSet<Item>>,
) -> Result<Vec<View>, String> {
    let until = Instant::now() + LIMIT;
    let connect = |server: &String| Client::connect(server, until, identity);
    let mut clients = at_once(servers, servers.iter().collect(), connect)?;
    let lists = at_once(servers, clients.iter_mut().collect(), |client| {
        read_lists(client)
    })?;
    let (mut views, topics): (Vec<View>, Vec<_>) = lists.into_iter().unzip();
    if topics.iter().all(Option::is_none) {
        return Err("no server lists its topics; set enableAllTopicList=true on one".to_owned());
    }
    let mut topics: BTreeSet<String> = topics.into_iter().flatten().flatten().collect();
    if let Some(items) = items {
        topics.retain(|topic| items.contains(&Item::Topic(topic.clone())));
    }
    let routes = at_once(servers, clients.iter_mut().collect(), |client| {
        read_routes(client, &topics)
    })?;
    for (view, routes) in views.iter_mut().zip(routes) {
        view.extend(routes);
    }
    Ok(views)
}

/// Runs `work` on a thread for each server.
fn at_once<T: Send, R: Send>(
    servers: &[String],
    inputs: Vec<T>,
    work: impl Fn(T) -> io::Result<R> + Sync,
) -> Result<Vec<R>, String> {
    thread::scope(|scope| {
        let work = &work;
        let start = |input| scope.spawn(move || work(input));
        let threads: Vec<_> = inputs.into_iter().map(start).collect();
        let results = threads.into_iter().zip(servers).map(|(thread, server)| {
            let result = thread.join().expect("the thread does not panic");
            result.map_err(|error| format!("{server} cannot be compared: {error}"))
        });
        results.collect()
    })
}

/// Reads the brokers, the order configuration and the names of all topics. The names are `None` if
/// `enableAllTopicList=false` hides them; then the names from the other servers are used.
fn read_lists(client: &mut Client) -> io::Result<(View, Option<BTreeSet<String>>)> {
    let ask = |code, ext| Request { code, ext };
    let info = read_info(client)?;
    let topics = client.ask(ask(request::GET_ALL_TOPIC_LIST_FROM_NAMESERVER, &[]))?;
    let topics = topics.map(|topics| answers::topic_list(&topics));
    let topics = topics.transpose().map_err(io::Error::other)?;
    let order = [("namespace", ORDER_TOPIC_CONFIG)];
    let order = client.ask(ask(request::GET_KVLIST_BY_NAMESPACE, &order))?;
    let order = answers::kv_table(&order.unwrap_or_default()).map_err(io::Error::other)?;
    let mut view = View::new();
    for (name, broker) in &info.brokers {
        let clusters = info
            .clusters
            .iter()
            .filter(|(_, names)| names.contains(name));
        let clusters: Vec<&str> = clusters.map(|(cluster, _)| &**cluster).collect();
        let text = format!("{} in {}", broker_text(broker), clusters.join(" and "));
        view.insert(Item::Broker(name.clone()), text);
    }
    view.extend(
        order
            .into_iter()
            .map(|(topic, text)| (Item::Order(topic), text)),
    );
    Ok((view, topics))
}

fn read_routes(client: &mut Client, topics: &BTreeSet<String>) -> io::Result<View> {
    let mut view = View::new();
    client.ask_routes(topics, |topic, answer| {
        let text = match answer.code {
            response::TOPIC_NOT_EXIST => return Ok(()),
            response::SUCCESS => {
                let route = RouteData::parse(answer.body).map_err(io::Error::other)?;
                route_text(&route)
            }
            code => format!("answers with code {code}"),
        };
        view.insert(Item::Topic(topic.to_owned()), text);
        Ok(())
    })?;
    Ok(view)
}

fn broker_text(broker: &BrokerData) -> String {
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

fn route_text(route: &RouteData) -> String {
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
    parts.join(", ")
}

fn report(servers: &[String], views: &[View], differences: &BTreeSet<Item>, most: usize) -> String {
    let mut text = String::new();
    let mut counts = BTreeMap::new();
    for item in differences {
        let (kind, name) = match item {
            Item::Broker(name) => ("broker", name),
            Item::Order(name) => ("order of topic", name),
            Item::Topic(name) => ("topic", name),
        };
        let count: &mut usize = counts.entry(kind).or_default();
        *count += 1;
        if *count > most {
            continue;
        }
        let _ = writeln!(text, "{kind} {}", printable(name));
        for (server, view) in servers.iter().zip(views) {
            let value = view.get(item).map_or("missing", String::as_str);
            let _ = writeln!(text, "  {server}: {}", printable(value));
        }
    }
    for (kind, count) in counts {
        let _ = writeln!(text, "{count} differences: {kind}");
    }
    text
}
