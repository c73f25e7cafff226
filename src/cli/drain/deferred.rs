//! Counts the messages that a broker stores out of its consumers' sight, and moves to their topics later.

use std::collections::BTreeMap;
use std::io;

use serde::Deserialize;

use super::broker::{
    GET_BROKER_RUNTIME_INFO, Progress, Queues, ask, offsets_of_queue, queues, sum, table, unread,
    unreadable,
};
use crate::server::remote::client::{Client, Request};
use crate::wire::{answers, json};

const GET_TIMER_METRICS: i32 = 61;
const QUERY_CONSUME_QUEUE: i32 = 321;

/// The entry of a broker's status that counts the messages in its timer wheel.
const WHEEL_KEY: &str = "timerCongestNum";
/// Holds the delayed messages and the retries of push consumers, with one queue for each delay level.
const SCHEDULE_TOPIC: &str = "SCHEDULE_TOPIC_XXXX";
/// Each timed message passes through its one queue.
const TIMER_TOPIC: &str = "rmq_sys_wheel_timer";
/// Holds the prepared messages of transactions, in one queue.
const HALF_TOPIC: &str = "RMQ_SYS_TRANS_HALF_TOPIC";
const TRANSACTION_GROUP: &str = "CID_RMQ_SYS_TRANS";
/// Gets the checkpoint and the acknowledgements of each pop from the timer wheel. The name of a cluster follows.
pub(super) const REVIVE_TOPIC_PREFIX: &str = "rmq_sys_REVIVE_LOG_";
const REVIVE_GROUP: &str = "CID_RMQ_SYS_REVIVE_GROUP";
/// Java's hash code of `ck`, the tag of a checkpoint (`PopAckConstants`).
const CHECKPOINT_TAG: i64 = 3176;
/// Number of entries of the revive topic that one request reads.
const REVIVE_PAGE: usize = 1000;

/// The values from `mqadmin brokerStatus` that `drain --wait` needs.
pub(super) struct Status {
    /// End offset of the commit log. It grows whenever the broker stores a message.
    pub(super) log_end: u64,
    /// Whether the broker is still indexing stored messages. Consumers cannot see those messages yet.
    pub(super) is_dispatching: bool,
    /// Number of timed messages that wait to enter the timer wheel (`TimerMessageStore`). With timers in RocksDB,
    /// none enters it, so this only grows.
    pub(super) before_wheel: u64,
    pub(super) in_wheel: u64,
    table: BTreeMap<String, String>,
}

impl Status {
    pub(super) fn read(broker: &mut Client) -> io::Result<Self> {
        let table = answers::kv_table(&ask(broker, GET_BROKER_RUNTIME_INFO)?);
        let table = table.map_err(io::Error::other)?;
        let number = |key: &str| table.get(key)?.parse::<u64>().ok();
        Ok(Self {
            log_end: number("commitLogMaxOffset").ok_or_else(|| unreadable("its status"))?,
            is_dispatching: number("dispatchBehindBytes").is_some_and(|bytes| bytes > 0),
            before_wheel: number("timerOffsetBehind").unwrap_or(0),
            in_wheel: number(WHEEL_KEY).unwrap_or(0),
            table,
        })
    }
}

/// Counts the messages that wait in the queues of the delay levels.
///
/// `status` has an entry such as "7,10" for a level with 7 delivered out of 10 stored messages. A 4.x broker
/// omits a level until its first delivery, so this reads the queues too.
pub(super) fn scheduled_messages(broker: &mut Client, status: &Status) -> io::Result<u64> {
    let stored = queues(broker, [SCHEDULE_TOPIC].into())?.remove(SCHEDULE_TOPIC);
    let (mut stored, mut next) = (stored.unwrap_or_default(), BTreeMap::new());
    for (key, value) in &status.table {
        let Some(level) = key.strip_prefix("scheduleMessageOffset_") else {
            continue;
        };
        let parse = || {
            let (delivered, end) = value.split_once(',')?;
            let queue = level.parse::<i32>().ok()?.checked_sub(1)?;
            Some((queue, delivered.parse().ok()?, end.parse().ok()?))
        };
        let (queue, delivered, end) = parse().ok_or_else(|| unreadable("its delay levels"))?;
        stored.entry(queue).or_insert(0..end);
        next.insert(queue, delivered);
    }
    Ok(unread(&stored, &next))
}

/// Whether the store still has a timed message, delivered or not.
pub(super) fn has_stored_timers(broker: &mut Client) -> io::Result<bool> {
    Ok(!offsets_of_queue(broker, TIMER_TOPIC, 0)?.is_empty())
}

/// Counts the messages in the timer wheel, without the checkpoints and acknowledgements of pop consumers if the
/// broker can tell them apart. The count can drift, even below zero, so only its changes matter. With timers in
/// RocksDB, a delivery does not lower it.
pub(super) fn timed_messages(broker: &mut Client, status: &Status) -> io::Result<i128> {
    // A 4.x broker has no timer, and may leave an unknown request without a response.
    if !status.table.contains_key(WHEEL_KEY) {
        return Ok(0);
    }
    let code = GET_TIMER_METRICS;
    broker.ask_one(Request { code, ext: &[] }, |response| {
        let counts = response.success().ok().and_then(|body| {
            table::<_, Vec<_>>(body, "timingCount", |topic| {
                let count = json::int64(topic.value.field("count")?).ok()??;
                let is_pop = topic.key.starts_with(REVIVE_TOPIC_PREFIX);
                Some(if is_pop { 0 } else { i128::from(count) })
            })
        });
        Ok(counts.map_or_else(|| status.in_wheel.into(), |counts| counts.into_iter().sum()))
    })
}

/// The prepared messages of transactions.
pub(super) struct Transactions {
    /// The broker's periodic check has not passed these yet, so they may be open. It passes a message once that
    /// is committed, rolled back, discarded or queued again (`TransactionalMessageServiceImpl.check`).
    pub(super) unchecked: u64,
    pub(super) received: u64,
}

/// Reads the queue directly, because a 4.x broker creates the topic only at its first check.
pub(super) fn transactions(broker: &mut Client, offsets: &[Progress]) -> io::Result<Transactions> {
    let queue = offsets_of_queue(broker, HALF_TOPIC, 0)?;
    let next = offsets_of(offsets, TRANSACTION_GROUP, HALF_TOPIC);
    Ok(Transactions {
        received: u64::try_from(queue.end).unwrap_or(0),
        unchecked: unread(&[(0, queue)].into(), &next),
    })
}

/// Counts the checkpoints of pops that have left the timer wheel, and whose unacknowledged messages the broker
/// has yet to store as retries. Of a long queue, it counts only the first page with checkpoints.
///
/// The offset of the revive group is that of the last checkpoint that it has handled (`PopReviveService`).
/// Acknowledgements stay behind it for ever, so only the tags of the entries show whether work is left.
pub(super) fn pending_checkpoints(
    broker: &mut Client,
    topic: &str,
    queues: &Queues,
    offsets: &[Progress],
) -> io::Result<u64> {
    let (handled, mut counts) = (offsets_of(offsets, REVIVE_GROUP, topic), Vec::new());
    for (id, stored) in queues {
        let next = handled.get(id).map_or(0, |last| last.saturating_add(1));
        for index in (stored.start.max(next)..stored.end).step_by(REVIVE_PAGE) {
            if let count @ 1.. = checkpoints_in_page(broker, topic, *id, index)? {
                counts.push(count);
                break;
            }
        }
    }
    Ok(sum(counts))
}

fn checkpoints_in_page(broker: &mut Client, topic: &str, id: i32, index: i64) -> io::Result<u64> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Page {
        queue_data: Vec<Entry>,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Entry {
        tags_code: i64,
        /// With `enableConsumeQueueExt`, this has the tag.
        extend_data_json: Option<String>,
    }
    let (id, index, count) = (id.to_string(), index.to_string(), REVIVE_PAGE.to_string());
    let ext = &[
        ("topic", topic),
        ("queueId", &id),
        ("index", &index),
        ("count", &count),
    ];
    let code = QUERY_CONSUME_QUEUE;
    broker.ask_one(Request { code, ext }, |response| {
        let unknown_form = |_| unreadable("its pops");
        let page: Page = serde_json::from_str(response.success()?).map_err(unknown_form)?;
        let mut checkpoints = 0;
        for mut entry in page.queue_data {
            if let Some(extension) = &entry.extend_data_json {
                entry = serde_json::from_str(extension).map_err(unknown_form)?;
            }
            checkpoints += u64::from(entry.tags_code == CHECKPOINT_TAG);
        }
        Ok(checkpoints)
    })
}

/// The result is empty until the group has stored its first offset.
fn offsets_of(offsets: &[Progress], group: &str, topic: &str) -> BTreeMap<i32, i64> {
    let found = (offsets.iter()).find(|it| it.group == group && it.topic == topic);
    found.map_or_default(|it| it.next.clone())
}
