//! Queries a broker for its queue offsets and consumer offsets. Sends the same requests as mqadmin
//! (see Java's `AdminBrokerProcessor`).

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

use crate::server::remote::client::{Client, Request};
use crate::wire::answers::ClusterInfo;
use crate::wire::codes::{request, response};
use crate::wire::json::{self, Member, Value};

pub(crate) const GET_BROKER_RUNTIME_INFO: i32 = 28;
const GET_MAX_OFFSET: i32 = 30;
const GET_MIN_OFFSET: i32 = 31;
pub(crate) const GET_ALL_CONSUMER_OFFSET: i32 = 43;
const GET_TOPIC_STATS_INFO: i32 = 202;

/// Maps each queue id to the offset range of its stored messages.
pub(super) type Queues = BTreeMap<i32, Range<i64>>;

/// Number of unread messages, by consumer group and topic.
pub(crate) type Backlog = BTreeMap<String, BTreeMap<String, u64>>;

pub(super) fn offsets_of_queue(
    broker: &mut Client,
    topic: &str,
    id: i32,
) -> io::Result<Range<i64>> {
    let id = id.to_string();
    let ext = &[("topic", topic), ("queueId", &id)];
    let requests = [GET_MIN_OFFSET, GET_MAX_OFFSET].map(|code| Request { code, ext });
    let mut ends = [0; 2];
    broker.ask_all(&requests, |at, response| {
        response.success()?;
        let what = || unreadable(&format!("an offset of {topic}"));
        ends[at] = response.offset.ok_or_else(what)?;
        Ok(())
    })?;
    Ok(ends[0]..ends[1])
}

/// Counts the messages that a topic has ever received.
pub(super) fn received(queues: &Queues) -> u64 {
    sum(queues.values().map(|it| u64::try_from(it.end).unwrap_or(0)))
}

pub(crate) fn sum(counts: impl IntoIterator<Item = u64>) -> u64 {
    counts.into_iter().fold(0, u64::saturating_add)
}

/// Counts unread messages. A queue without a consumer offset is entirely unread.
pub(super) fn unread(queues: &Queues, next: &BTreeMap<i32, i64>) -> u64 {
    sum(queues.iter().map(|(id, stored)| {
        let first = next
            .get(id)
            .map_or(stored.start, |next| stored.start.max(*next));
        u64::try_from(stored.end.saturating_sub(first)).unwrap_or(0)
    }))
}

pub(crate) fn ask(broker: &mut Client, code: i32) -> io::Result<String> {
    let mut body = String::new();
    broker.ask_all(&[Request { code, ext: &[] }], |_, response| {
        response.success()?.clone_into(&mut body);
        Ok(())
    })?;
    Ok(body)
}

/// Reads a NameServer's broker list with the addresses that a client on this host gets, which a view may have
/// changed.
pub(crate) fn read_client_view(server: &mut Client) -> io::Result<ClusterInfo> {
    ClusterInfo::parse(&ask(server, request::GET_BROKER_CLUSTER_INFO)?).map_err(io::Error::other)
}

/// Omits topics that do not exist.
pub(super) fn queues(
    broker: &mut Client,
    topics: BTreeSet<&str>,
) -> io::Result<BTreeMap<String, Queues>> {
    let ext: Vec<_> = topics.into_iter().map(|topic| [("topic", topic)]).collect();
    let code = GET_TOPIC_STATS_INFO;
    let requests: Vec<_> = ext.iter().map(|ext| Request { code, ext }).collect();
    let mut stored = BTreeMap::new();
    broker.ask_all(&requests, |at, response| {
        if response.code != response::TOPIC_NOT_EXIST {
            let topic = ext[at][0].1;
            let queues = topic_stats(response.success()?);
            let what = || unreadable(&format!("the offsets of {topic}"));
            stored.insert(topic.to_owned(), queues.ok_or_else(what)?);
        }
        Ok(())
    })?;
    Ok(stored)
}

/// Builds the error for a broker's response that cannot be parsed. Callers must fail rather than use a
/// default, which would make the broker look empty.
pub(crate) fn unreadable(what: &str) -> io::Error {
    io::Error::other(format!("the response with {what} has an unknown form"))
}

/// The offsets of one consumer group in one topic.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Progress {
    pub(crate) topic: String,
    pub(crate) group: String,
    /// The offset of the next message to consume, by queue id.
    pub(crate) next: BTreeMap<i32, i64>,
}

pub(crate) fn members<'v, 'a>(value: &'v Value<'a>) -> Option<&'v [Member<'a>]> {
    match value {
        Value::Object(members) => Some(members),
        _ => None,
    }
}

/// Parses `body` as JSON, and turns the object in its field `name` into a collection by calling `convert` on
/// each member. Returns `None` if the field is missing, or if parsing or any conversion fails.
pub(crate) fn table<T, C: FromIterator<T>>(
    body: &str,
    name: &str,
    convert: impl Fn(&Member<'_>) -> Option<T>,
) -> Option<C> {
    let body = json::parse(body).ok()?;
    members(body.field(name)?)?.iter().map(convert).collect()
}

/// Parses a broker's consumer offsets. In `{"offsetTable":{"TOPIC@GROUP":{0:17}}}`, queue 0 is at offset 17.
pub(crate) fn consumer_offsets(body: &str) -> Option<Vec<Progress>> {
    let offset =
        |queue: &Member<'_>| Some((queue.key.parse().ok()?, json::int64(&queue.value).ok()??));
    let progress = |member: &Member<'_>| {
        let (topic, group) = member.key.split_once('@')?;
        Some(Progress {
            topic: topic.to_owned(),
            group: group.to_owned(),
            next: members(&member.value)?
                .iter()
                .map(offset)
                .collect::<Option<_>>()?,
        })
    };
    table(body, "offsetTable", progress)
}

/// Parses the offsets in light message queues (LMQ), each of which is a topic with one queue. Only a broker with
/// `enableLmq` has them, as `{"lmqOffsetTable":{"TOPIC@GROUP":17}}` (`LmqConsumerOffsetManager`).
pub(super) fn light_queue_offsets(body: &str) -> Option<Vec<Progress>> {
    const TABLE: &str = "lmqOffsetTable";
    if !body.contains(&format!("\"{TABLE}\"")) {
        return Some(Vec::new());
    }
    table(body, TABLE, |member| {
        let (topic, group) = member.key.split_once('@')?;
        Some(Progress {
            topic: topic.to_owned(),
            group: group.to_owned(),
            next: [(0, json::int64(&member.value).ok()??)].into(),
        })
    })
}

/// Parses the offset range of each queue from a topic's statistics:
/// `{"offsetTable":{{"queueId":0,…}:{"maxOffset":9,"minOffset":2,…},…}}`.
///
/// This is not valid JSON, because the keys are objects, so the function searches for the quoted field names.
/// Text inside a string cannot match, because its quotes are escaped.
fn topic_stats(body: &str) -> Option<Queues> {
    let numbers = |name: &str| -> Option<Vec<i64>> {
        let key = format!("\"{name}\":");
        let values = body.split(&key).skip(1);
        let number = |rest: &str| rest.split([',', '}']).next()?.trim().parse().ok();
        values.map(number).collect()
    };
    let (ids, starts, ends) = (
        numbers("queueId")?,
        numbers("minOffset")?,
        numbers("maxOffset")?,
    );
    if !body.contains("\"offsetTable\":") || ids.len() != starts.len() || ids.len() != ends.len() {
        return None;
    }
    let queue = |(id, (start, end))| Some((i32::try_from(id).ok()?, start..end));
    let ranges = starts.into_iter().zip(ends);
    ids.into_iter().zip(ranges).map(queue).collect()
}
