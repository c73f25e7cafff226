//! Reads from a master what one round of `drain --wait` needs.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Instant;

use super::decision::{Bounds, Deferred, Reading, Rules};
use crate::cli::drain::broker::{self, GET_ALL_CONSUMER_OFFSET, Progress, Queues, sum};
use crate::cli::drain::deferred::{self, REVIVE_TOPIC_PREFIX, Status};
use crate::cli::drain::dropped;
use crate::cli::drain::master::Master;
use crate::cli::drain::metadata::{self, BrokerSettings, purpose_among};
use crate::collect::CollectTree as _;
use crate::server::remote::client::Client;

/// Name prefix of the broker's internal consumer groups (`MixAll.isSysConsumerGroup`). Their offsets are no
/// backlog, but [`deferred`] needs them.
const SYSTEM_GROUP_PREFIX: &str = "CID_RMQ_SYS_";
/// Gets the transactions that the broker has given up, like dead letters.
const DISCARDED_TRANSACTIONS_TOPIC: &str = "TRANS_CHECK_MAX_TIME_TOPIC";

/// A master's state, with the parts that only the command's output needs.
pub(super) struct MasterState {
    pub(super) reading: Reading,
    pub(super) name_servers: BTreeSet<String>,
    /// The kinds of messages that no request shows under this master's settings.
    pub(super) invisible: Vec<&'static str>,
    /// Why the connected consumers are unknown. The wait is safe without them.
    pub(super) details_error: Option<io::Error>,
}

/// The order matters. The offsets come first and the queues last, so a message that moves during the round counts
/// twice rather than not at all.
pub(super) fn read(master: &mut Master, rules: &Rules<'_>) -> io::Result<MasterState> {
    let (began, client) = (Instant::now(), &mut master.client);
    let (system_offsets, mut offsets) = read_offsets(client, rules)?;
    let status = Status::read(client)?;
    let scheduled = deferred::scheduled_messages(client, &status)?;
    let mut held_before = None;
    if rules.keeps_store() && !status.is_dispatching {
        held_before = Some(i128::from(scheduled) + deferred::timed_messages(client, &status)?);
    }
    let transactions = deferred::transactions(client, &system_offsets)?;

    // The list must be fresh, because the broker creates a topic for a group's first dead letter.
    let topics = metadata::topics(client)?;
    let (mut produced, mut valuable) = (BTreeSet::new(), BTreeSet::new());
    for topic in topics.keys() {
        let purpose = purpose_among(&master.cluster, topic, |name| topics.contains_key(name));
        if purpose.has_producers() {
            produced.insert(topic.clone());
        }
        if purpose.holds_application_messages(topic) || topic == DISCARDED_TRANSACTIONS_TOPIC {
            valuable.insert(topic.clone());
        }
    }
    add_unread_retries(&mut offsets, |topic| topics.contains_key(topic));
    let consumed = offsets.iter().map(|read| &read.topic);
    let wanted = produced.iter().chain(&valuable).chain(consumed);
    let mut stored = broker::queues(client, wanted.map(String::as_str).collect_tree())?;
    add_unlisted_queues(client, &offsets, &mut stored)?;
    // A broker keeps the offsets of a deleted topic.
    offsets.retain(|read| stored.contains_key(&read.topic));

    let mut delayed = vec![scheduled, status.in_wheel];
    let revive = topics
        .keys()
        .filter(|it| it.starts_with(REVIVE_TOPIC_PREFIX));
    for (topic, queues) in broker::queues(client, revive.map(String::as_str).collect_tree())? {
        delayed.push(deferred::pending_checkpoints(
            client,
            &topic,
            &queues,
            &system_offsets,
        )?);
    }
    let held_after = held_before.map(|_| count_held(client)).transpose()?;
    let settings = BrokerSettings::read(client)?;
    let uses_rocksdb = settings.is_on("timerRocksDBEnable");
    let before_wheel = if uses_rocksdb { 0 } else { status.before_wheel };
    // The queues were read between the two counts, and a delivery may have come before or after that.
    let arrivals = held_before.zip(held_after).map(|(before, after)| {
        let received = stored.values().map(broker::received);
        let received = i128::from(sum(received.chain([transactions.received])));
        Bounds {
            least: received + before.min(after),
            most: received + before.max(after) + i128::from(before_wheel),
        }
    });
    let mut reading = Reading {
        addr: master.addr.clone(),
        began,
        ended: Instant::now(),
        log_end: status.log_end,
        is_dispatching: status.is_dispatching,
        deferred: Deferred {
            messages: sum(delayed).saturating_add(before_wheel),
            transactions: transactions.unchecked,
            has_uncounted_timers: uses_rocksdb && deferred::has_stored_timers(client)?,
        },
        arrivals,
        stored,
        produced,
        valuable,
        offsets,
        unused: BTreeSet::new(),
        subscribed: BTreeSet::new(),
    };
    // This comes last, because an error can leave responses on the connection.
    let details_error = read_consumers(client, rules, &mut reading).err();
    Ok(MasterState {
        reading,
        name_servers: settings.name_servers().into_iter().collect_tree(),
        invisible: invisible(&settings),
        details_error,
    })
}

/// Counts the delayed and timed messages once more, for [`Reading::arrivals`].
fn count_held(master: &mut Client) -> io::Result<i128> {
    let status = Status::read(master)?;
    let scheduled = deferred::scheduled_messages(master, &status)?;
    Ok(i128::from(scheduled) + deferred::timed_messages(master, &status)?)
}

/// Returns the offsets of the broker's own groups, and those of applications.
fn read_offsets(
    master: &mut Client,
    rules: &Rules<'_>,
) -> io::Result<(Vec<Progress>, Vec<Progress>)> {
    let body = broker::ask(master, GET_ALL_CONSUMER_OFFSET)?;
    let unreadable = || broker::unreadable("its consumer offsets");
    let mut offsets = broker::consumer_offsets(&body).ok_or_else(unreadable)?;
    // Light message queues are the inboxes of devices, which can be offline for days.
    if !rules.keeps_store() {
        offsets.extend(broker::light_queue_offsets(&body).ok_or_else(unreadable)?);
    }
    let is_system = |read: &Progress| read.group.starts_with(SYSTEM_GROUP_PREFIX);
    Ok(offsets.into_iter().partition(is_system))
}

/// Adds the `%RETRY%` topics that have never been consumed to `offsets`. The broker reports no
/// consumer offset for them, so the backlog would otherwise miss their messages.
fn add_unread_retries(offsets: &mut Vec<Progress>, has_topic: impl Fn(&str) -> bool) {
    let retries = |read: &Progress| (format!("%RETRY%{}", read.group), read.group.clone());
    let mut unread: BTreeSet<_> = offsets.iter().map(retries).collect_tree();
    for read in &*offsets {
        unread.remove(&(read.topic.clone(), read.group.clone()));
    }
    let unread = unread.into_iter().filter(|(topic, _)| has_topic(topic));
    offsets.extend(unread.map(|(topic, group)| Progress {
        topic,
        group,
        next: BTreeMap::new(),
    }));
}

/// Adds the queues that `GET_TOPIC_STATS_INFO` omits to `stored`, if they have a consumer offset.
///
/// Such queues are left over after a topic's queue count is reduced. On a 4.x broker, they may
/// still be readable.
fn add_unlisted_queues(
    master: &mut Client,
    offsets: &[Progress],
    stored: &mut BTreeMap<String, Queues>,
) -> io::Result<()> {
    for read in offsets {
        let Some(queues) = stored.get_mut(&read.topic) else {
            continue;
        };
        for id in read.next.keys() {
            if !queues.contains_key(id) {
                queues.insert(*id, broker::offsets_of_queue(master, &read.topic, *id)?);
            }
        }
    }
    Ok(())
}

/// Fills in [`Reading::unused`] and [`Reading::subscribed`].
fn read_consumers(master: &mut Client, rules: &Rules<'_>, reading: &mut Reading) -> io::Result<()> {
    let mut lagging = broker::Backlog::new();
    for read in &reading.offsets {
        // Pop consumers read their retry topics without a subscription.
        let may_be_dropped =
            dropped::is_broadcast(&read.group) || reading.produced.contains(&read.topic);
        if let left @ 1.. = reading.left(read)
            && may_be_dropped
            && rules.awaits(&read.group)
        {
            let topics = lagging.entry(read.group.clone()).or_default();
            topics.insert(read.topic.clone(), left);
        }
    }
    for (group, topics) in dropped::find(master, lagging)? {
        (reading.unused).extend(topics.into_keys().map(|topic| (group.clone(), topic)));
    }
    let unread = reading.without_readers(|_| false);
    if unread.keys().any(|topic| rules.protects(topic)) {
        let names = metadata::group_names(master)?;
        let groups = metadata::consumer_groups(master, names.iter().map(String::as_str))?;
        reading.subscribed = groups.into_values().flat_map(|it| it.topics).collect_tree();
    }
    Ok(())
}

fn invisible(settings: &BrokerSettings) -> Vec<&'static str> {
    let mut kinds = Vec::new();
    if settings.is_on("popConsumerKVServiceEnable") {
        kinds.push("popped messages without an acknowledgement (popConsumerKVServiceEnable)");
    }
    if settings.is_on("transRocksDBEnable") && !settings.is_on("transWriteOriginTransHalfEnable") {
        kinds.push("open transactions (transRocksDBEnable)");
    }
    kinds
}
