//! Finds the offsets that their consumer group does not use. They never advance, so `drain --wait` must not
//! wait for them.

use std::collections::BTreeSet;
use std::io;

use super::broker::Backlog;
use super::metadata::{ConsumerGroup, consumer_groups, group_names};
use crate::collect::CollectTree as _;
use crate::server::remote::client::{Client, Request};

const GET_CONSUMER_RUNNING_INFO: i32 = 307;
/// A 5.x broker tracks the progress of a broadcasting group under its name with this suffix, and keeps those
/// offsets even when the group is deleted (`BroadcastOffsetManager`).
const BROADCAST_SUFFIX: &str = "@broadcast";

/// Whether this key of a [`Backlog`] stands for what a group reads by broadcast.
pub(super) fn is_broadcast(key: &str) -> bool {
    key.ends_with(BROADCAST_SUFFIX)
}

fn group_of(key: &str) -> &str {
    key.trim_suffix(BROADCAST_SUFFIX)
}

/// Returns the part of `unread` that its connected group does not read, and the broadcasts of deleted groups.
pub(super) fn find(master: &mut Client, unread: Backlog) -> io::Result<Backlog> {
    let connected = consumer_groups(master, unread.keys().map(|key| group_of(key)))?;
    let mut existing = BTreeSet::new();
    if unread.keys().any(|key| is_broadcast(key)) {
        existing = group_names(master)?;
    }
    let mut dropped = Backlog::new();
    for (key, mut topics) in unread {
        let name = group_of(&key);
        let used = match connected.get(name) {
            _ if is_broadcast(&key) && !existing.contains(name) => Some(BTreeSet::new()),
            Some(group) => used_topics(master, &key, group, &Vec::from_iter(topics.keys()))?,
            None => None,
        };
        topics.retain(|topic, _| used.as_ref().is_some_and(|used| !used.contains(topic)));
        dropped.extend((!topics.is_empty()).then_some((key, topics)));
    }
    Ok(dropped)
}

/// Returns the topics in which a group uses the offsets under `key`, or `None` if it may use any. It asks no
/// further member once it has found all of `wanted`.
fn used_topics(
    master: &mut Client,
    key: &str,
    group: &ConsumerGroup,
    wanted: &[&String],
) -> io::Result<Option<BTreeSet<String>>> {
    let mut used = BTreeSet::new();
    let has_left_broadcast = match (is_broadcast(key), group.is_broadcasting) {
        // Its members store their own offsets, so this one comes from a reset.
        (false, true) => return Ok(Some(used)),
        (true, false) => true,
        _ if group.is_pulling || group.topics.is_empty() => return Ok(None),
        _ => {
            used.clone_from(&group.topics);
            false
        }
    };
    // The master keeps only the message model and the subscriptions of the last heartbeat
    // (`ConsumerGroupInfo`), so they prove nothing about the other members.
    for member in &group.clients {
        if group.clients.len() == 1 || wanted.iter().all(|topic| used.contains(*topic)) {
            break;
        }
        // The body is not valid JSON, because some of its keys are objects.
        let info = running_info(master, group_of(key), &member.client_id)?;
        let values = info.split("\"topic\":").skip(1);
        let names = values.filter_map(|rest| rest.split('"').nth(1));
        let own: BTreeSet<_> = names.map(str::to_owned).collect_tree();
        if own.is_empty() {
            return Ok(None);
        }
        if !has_left_broadcast || info.contains("\"BROADCASTING\"") {
            used.extend(own);
        }
    }
    Ok(Some(used))
}

/// Asks a consumer through the master, as `mqadmin consumerStatus` does. The result is empty if the consumer
/// does not respond.
fn running_info(master: &mut Client, group: &str, id: &str) -> io::Result<String> {
    let (code, mut body) = (GET_CONSUMER_RUNNING_INFO, String::new());
    let ext = &[
        ("consumerGroup", group),
        ("clientId", id),
        ("jstackEnable", "false"),
    ];
    master.ask_all(&[Request { code, ext }], |_, response| {
        response.success().unwrap_or_default().clone_into(&mut body);
        Ok(())
    })?;
    Ok(body)
}
