//! Finds the offsets that a running consumer group does not use: those of topics that it no longer subscribes
//! to, and all those of a broadcasting group. They never advance, so `drain --wait` must not wait for them.

use std::collections::BTreeSet;
use std::io;

use super::broker::Backlog;
use super::metadata::consumer_groups;
use crate::collect::CollectTree as _;
use crate::server::remote::client::{Client, Request};

const GET_CONSUMER_RUNNING_INFO: i32 = 307;

/// Returns the part of `unread` whose group is connected, and either broadcasts or has no member that
/// subscribes to the topic.
pub(super) fn find(master: &mut Client, mut unread: Backlog) -> io::Result<Backlog> {
    let mut dropped = Backlog::new();
    for (name, group) in consumer_groups(master, unread.keys().map(String::as_str))? {
        // Its members store their own offsets, so this one comes from a reset. A 5.x broker tracks their
        // progress as the group `NAME@broadcast`, which is never connected and therefore still awaited.
        if group.is_broadcasting {
            dropped.extend(unread.remove_entry(&name));
            continue;
        }
        if group.is_pulling || group.topics.is_empty() {
            continue;
        }
        let mut topics = unread.remove(&name).unwrap_or_default();
        topics.retain(|topic, _| !group.topics.contains(topic));
        // The master keeps only the subscriptions of the last heartbeat
        // (`ConsumerGroupInfo.updateSubscription`), so they prove nothing about the other members.
        for member in &group.clients {
            if group.clients.len() > 1 && !topics.is_empty() {
                let own = topics_of_member(master, &name, &member.client_id)?;
                topics.retain(|topic, _| !own.is_empty() && !own.contains(topic));
            }
        }
        dropped.extend((!topics.is_empty()).then_some((name, topics)));
    }
    Ok(dropped)
}

/// Asks a consumer through the master, as `mqadmin consumerStatus` does. Returns no topics if the consumer
/// does not respond.
fn topics_of_member(master: &mut Client, group: &str, id: &str) -> io::Result<BTreeSet<String>> {
    let (code, mut topics) = (GET_CONSUMER_RUNNING_INFO, BTreeSet::new());
    let ext = &[
        ("consumerGroup", group),
        ("clientId", id),
        ("jstackEnable", "false"),
    ];
    master.ask_all(&[Request { code, ext }], |_, response| {
        // The body is not valid JSON, because some of its keys are objects.
        let values = response.success().unwrap_or_default().split("\"topic\":");
        let names = values.skip(1).filter_map(|rest| rest.split('"').nth(1));
        topics = names.map(str::to_owned).collect_tree();
        Ok(())
    })?;
    Ok(topics)
}
