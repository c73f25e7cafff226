//! `namesrv drain` and `namesrv undrain`: set or delete a broker's mark on several NameServers.
//!
//! All servers are read first, and none is changed if one of them gives a reason to refuse. A server
//! that does not respond stops nothing: the others are changed, and the status says that one was
//! not.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

use super::diff::{order_in_route, printable};
use crate::route::kv::drain::{Drain, NAMESPACE};
use crate::server::log::phrases;
use crate::server::process::threads::on_each;
use crate::server::remote::client::{Client, Identity, Request, read_info, read_topics};
use crate::server::remote::kv;
use crate::server::{complain, say};
use crate::wire::answers::RouteData;
use crate::wire::codes::{request, response};
use crate::wire::model::{MASTER_ID, PERM_WRITE};

/// Time limit for the first response of a server, and for a change.
const RESPONSE_LIMIT: Duration = Duration::from_secs(10);
/// Time limit for reading all routes of a server.
const ROUTES_LIMIT: Duration = Duration::from_secs(60);
/// Names that one message lists.
const SHOWN: usize = 20;
/// Brokers write into these topics by themselves, whatever routes say.
const BROKERS_OWN_PREFIXES: [&str; 5] = [
    "%RETRY%",
    "%DLQ%",
    "rmq_sys_",
    "RMQ_SYS_TRANS_",
    "RMQ_SYS_ROCKSDB_TRANS_",
];

/// Exit status: nothing was changed.
const REFUSED: i32 = 1;
/// Exit status: at least one server was not changed.
const INCOMPLETE: i32 = 2;

/// The operator's command line.
#[derive(Clone, Copy)]
pub(crate) struct Order<'a> {
    pub(crate) broker: &'a str,
    /// `None` undrains.
    pub(crate) drain: Option<Drain>,
    pub(crate) force: bool,
}

/// A server's state before the change.
struct Survey {
    brokers: BTreeSet<String>,
    marks: BTreeMap<String, String>,
    /// `None` if the server does not list its topics.
    topics: Option<Topics>,
}

/// The topics that a drain concerns.
#[derive(Default)]
struct Topics {
    /// Topics that would lose their last writable queue.
    stranded: BTreeSet<String>,
    /// Producers choose their queues from `orderTopicConf` or a static mapping, without regard to
    /// permissions.
    undrainable: BTreeSet<String>,
    /// A topic that is writable on the broker. Its route shows whether the drain works.
    witness: Option<String>,
}

/// Runs the command; returns the status of the process.
pub(crate) fn run(order: Order<'_>, servers: &[String], identity: &Identity) -> i32 {
    let surveys = on_each(servers, |server| survey(order, server, identity));
    let reached: Vec<_> = surveys.iter().flatten().collect();
    if let Some(reason) = refusal(order, &reached) {
        for (server, survey) in servers.iter().zip(&surveys) {
            if let Err(error) = survey {
                complain(&printable(&format!("{server} cannot be read: {error}")));
            }
        }
        complain(&printable(&format!("nothing was changed: {reason}")));
        return REFUSED;
    }
    let results = on_each(servers.iter().zip(&surveys), |(server, survey)| {
        let survey = survey.as_ref().map_err(ToString::to_string)?;
        change(order, server, survey, identity).map_err(|error| error.to_string())
    });
    for (server, result) in servers.iter().zip(&results) {
        say(&printable(&match result {
            Ok(state) => format!("{server}: {} {state}", order.broker),
            Err(error) => format!("{server}: FAILED: {error}"),
        }));
    }
    if results.iter().any(Result::is_ok) {
        for warning in warnings(order, &reached) {
            say(&printable(&format!("warning: {warning}")));
        }
    }
    let failed = results.iter().filter(|result| result.is_err()).count();
    if failed == 0 {
        return 0;
    }
    complain(&format!(
        "{failed} of {} servers failed, and their clients may still get the old routes; run this \
         command again when they work",
        servers.len()
    ));
    INCOMPLETE
}

fn survey(order: Order<'_>, server: &str, identity: &Identity) -> io::Result<Survey> {
    let mut client = Client::connect(server, Instant::now() + RESPONSE_LIMIT, identity)?;
    let brokers = read_info(&mut client)?.brokers.into_keys().collect();
    // A mark on Java's server has no effect, but comes with its file to ours. So it can be deleted.
    if order.drain.is_some() && !kv::list(&mut client)?.has_inventory {
        let reason = "Java's NameServer cannot drain; use mqadmin wipeWritePerm there";
        return Err(io::Error::other(reason));
    }
    let mut tables = kv::read(&mut client, &[NAMESPACE.to_owned()].into())?;
    let marks = tables.remove(NAMESPACE).unwrap_or_default();
    client.until = Instant::now() + ROUTES_LIMIT;
    let topics = match order.drain {
        Some(_) => concerned_topics(&mut client, order.broker, &marks)?,
        None => None,
    };
    Ok(Survey {
        brokers,
        marks,
        topics,
    })
}

fn concerned_topics(
    client: &mut Client,
    broker: &str,
    marks: &BTreeMap<String, String>,
) -> io::Result<Option<Topics>> {
    let Some(names) = read_topics(client)? else {
        return Ok(None);
    };
    let mut topics = Topics::default();
    client.ask_routes(&names, |topic, response| {
        if response.code == response::TOPIC_NOT_EXIST {
            return Ok(());
        }
        let route = RouteData::parse(response.success()?).map_err(io::Error::other)?;
        let order = order_in_route(response.body).map_err(io::Error::other)?;
        let mut ordered = order.iter().flat_map(|order| order.split(';'));
        if ordered.any(|entry| entry.split(':').next() == Some(broker))
            || route.mappings.contains_key(broker)
        {
            topics.undrainable.insert(topic.to_owned());
        } else if is_writable(&route, broker) {
            topics.witness.get_or_insert_with(|| topic.to_owned());
            let mut open = route
                .queues
                .keys()
                .filter(|name| !marks.contains_key(*name));
            let is_last = open.all(|name| name == broker || !is_writable(&route, name));
            if is_last && !marks.contains_key(broker) && !is_brokers_own(topic, broker) {
                topics.stranded.insert(topic.to_owned());
            }
        }
        Ok(())
    })?;
    Ok(Some(topics))
}

/// Whether a producer would send to this broker (`MQClientInstance.topicRouteData2TopicPublishInfo`).
fn is_writable(route: &RouteData, broker: &str) -> bool {
    let (queues, data) = (route.queues.get(broker), route.brokers.get(broker));
    queues.is_some_and(|queues| queues.perm & PERM_WRITE != 0 && queues.write_queues > 0)
        && data.is_some_and(|data| data.addrs.contains_key(&MASTER_ID))
}

/// Each broker has a topic with its own name, which no other has.
fn is_brokers_own(topic: &str, broker: &str) -> bool {
    topic == broker || BROKERS_OWN_PREFIXES.iter().any(|p| topic.starts_with(p))
}

fn refusal(order: Order<'_>, surveys: &[&Survey]) -> Option<String> {
    if order.force || surveys.is_empty() {
        return None;
    }
    let broker = order.broker;
    let names = surveys
        .iter()
        .flat_map(|s| s.brokers.iter().chain(s.marks.keys()));
    let names: BTreeSet<_> = names.map(String::as_str).collect();
    if !names.contains(broker) {
        let distance = |name: &&str| strsim::osa_distance(name, broker);
        let nearest = names.into_iter().min_by_key(distance);
        let nearest = nearest.filter(|name| distance(name) <= broker.len().div_ceil(3));
        let hint = match (nearest, order.drain) {
            (Some(name), None) => format!("; did you mean {name}?"),
            (Some(name), Some(_)) => format!("; did you mean {name}? If it is down, add --force"),
            (None, Some(_)) => "; give its brokerName, or add --force if it is down".to_owned(),
            (None, None) => String::new(),
        };
        return Some(format!("no server knows a broker named {broker}{hint}"));
    }
    if order.drain.is_some() && surveys.iter().all(|survey| survey.topics.is_none()) {
        let reason = "no server lists its topics (enableAllTopicList=false), so one might be left \
                      without a writable queue; add --force to drain anyway";
        return Some(reason.to_owned());
    }
    let stranded = list(surveys, |topics| &topics.stranded)?;
    Some(format!(
        "these topics would have no writable queue: {stranded}. Create them on another broker, or \
         add --force"
    ))
}

fn warnings(order: Order<'_>, surveys: &[&Survey]) -> Vec<String> {
    let is_hidden = order.drain == Some(Drain::Hidden);
    let broker = order.broker;
    let stranded = list(surveys, |topics| &topics.stranded)
        .map(|topics| format!("these topics have no writable queue now: {topics}"));
    let undrainable = list(surveys, |topics| &topics.undrainable).map(|topics| {
        let effect = if is_hidden { ", and fail" } else { "" };
        format!(
            "these topics are not drained: {topics}. Their orderTopicConf or static mapping names \
             {broker}, so producers still choose it{effect}"
        )
    });
    let hidden = is_hidden.then(|| {
        format!("consumers do not see {broker} either: its messages wait until it is undrained")
    });
    [stranded, undrainable, hidden]
        .into_iter()
        .flatten()
        .collect()
}

/// The first of these topics of all servers, as text; `None` if there are none.
fn list(surveys: &[&Survey], of: impl Fn(&Topics) -> &BTreeSet<String>) -> Option<String> {
    let topics = surveys.iter().filter_map(|survey| survey.topics.as_ref());
    let names: BTreeSet<_> = topics.flat_map(of).map(String::as_str).collect();
    (!names.is_empty()).then(|| phrases::list(names.iter().take(SHOWN), names.len()))
}

/// Sets or deletes the mark. Returns the new state of the broker, to follow its name.
fn change(
    order: Order<'_>,
    server: &str,
    survey: &Survey,
    identity: &Identity,
) -> io::Result<String> {
    let mut client = Client::connect(server, Instant::now() + RESPONSE_LIMIT, identity)?;
    let mut ext = vec![("namespace", NAMESPACE), ("key", order.broker)];
    ext.extend(order.drain.map(|drain| ("value", drain.mark())));
    let code = match order.drain {
        Some(_) => request::PUT_KV_CONFIG,
        None => request::DELETE_KV_CONFIG,
    };
    client.ask_all(&[Request { code, ext: &ext }], |_, response| {
        response.success().map(drop)
    })?;
    if let Some(topic) = survey.topics.as_ref().and_then(|t| t.witness.as_deref()) {
        check_drained(&mut client, topic, order.broker)?;
    }
    let state = match order.drain {
        Some(Drain::ReadOnly) => "is drained: its queues are read-only",
        Some(Drain::Hidden) => "is drained and hidden from clients",
        None if survey.marks.contains_key(order.broker) => "is no longer drained",
        None => "was not drained",
    };
    Ok(match survey.brokers.contains(order.broker) {
        true => state.to_owned(),
        false => format!("{state} (it is not registered there)"),
    })
}

/// A release without drains stores the mark too.
fn check_drained(client: &mut Client, topic: &str, broker: &str) -> io::Result<()> {
    let (code, ext) = (request::GET_ROUTEINFO_BY_TOPIC, &[("topic", topic)]);
    client.ask_all(&[Request { code, ext }], |_, response| {
        if RouteData::parse(response.body).is_ok_and(|route| is_writable(&route, broker)) {
            let reason = "it has stored the mark, but its routes ignore it; upgrade this server";
            return Err(io::Error::other(reason));
        }
        Ok(())
    })
}
