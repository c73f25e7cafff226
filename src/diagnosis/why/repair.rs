//! Builds the `mqadmin` commands that correct a topic's permission or read queues.
//!
//! No command of `mqadmin` changes only one of them. `UpdateTopicPermSubCommand` sends the queue counts of the
//! route's first entry, and clears the order flag. `UpdateTopicSubCommand` resets all that it is not given, except
//! for the attributes. So each master gets its own `updateTopic`, with the values that it has registered.

use crate::diagnosis::faults::Fault;
use crate::diagnosis::phrases::{naming, shell_word};
use crate::diagnosis::present::Present;
use crate::diagnosis::writable::choice::{Holder, Route};
use crate::route::kv::ORDER_TOPIC_CONFIG;
use crate::route::snapshot::Snapshot;
use crate::wire::model::{MASTER_ID, PERM_READ, PERM_WRITE, QueueShape};

/// The options of `updateTopic` for the bits of `TopicSysFlag`.
const SYSTEM_FLAGS: [(i32, &str); 2] = [(1, " -u true"), (2, " -s true")];

#[derive(Default)]
pub(super) struct Repair {
    /// The last one introduces the commands.
    pub(super) reasons: Vec<String>,
    pub(super) commands: Vec<String>,
}

/// The configuration that one master must get.
struct Update<'a> {
    broker_name: &'a str,
    addr: &'a str,
    queues: QueueShape,
    is_ordered: bool,
    /// Saved and copied tables do not say whether a topic is ordered.
    is_unconfirmed: bool,
    /// The master has no readable topic at all.
    is_write_only: bool,
}

/// Has no commands if they would be more than `limit`. Some of them would end the fault, and with it the advice.
pub(super) fn plan(present: &Present, topic: &str, limit: usize) -> Option<Repair> {
    let snapshot = &*present.snapshot;
    let id = snapshot.topic_id(topic)?;
    let (fault, purpose) = [
        (Fault::ReadOnly, " if producers need the topic"),
        (Fault::WriteOnly, " if consumers need the topic"),
        (
            Fault::Unread,
            ", so that consumers get the waiting messages",
        ),
    ]
    .into_iter()
    .find(|(fault, _)| present.faults.has(*fault, id))?;
    let route = present.route_of(topic, id, None);
    let changes = match fault {
        Fault::ReadOnly => writable_queues(&route),
        _ => readable_queues(&route),
    };
    let update = |(name, queues)| Update::new(snapshot, id, name, queues);
    let mut updates = Vec::from_iter(changes.into_iter().filter_map(update));
    // The order of a route can differ between servers.
    updates.sort_unstable_by_key(|it| it.broker_name);
    let write_only = updates.extract_if(.., |it| it.is_write_only);
    let write_only = Vec::from_iter(write_only.map(|it| it.broker_name));
    let statement = "No topic is readable at these brokers, so correct their brokerPermission";
    let mut repair = Repair {
        reasons: Vec::from_iter(naming(statement, write_only)),
        ..Repair::default()
    };
    if updates.is_empty() {
        return Some(repair);
    }
    let commands = commands(snapshot, topic, &updates);
    let advice = if updates.iter().any(|it| it.is_unconfirmed) {
        "Ask again for the commands that repair this, once the topic's brokers have registered."
            .to_owned()
    } else if commands.len() > limit {
        let count = commands.len();
        format!("Run the {count} commands that namesrv why --json lists{purpose}.")
    } else {
        repair.commands = commands;
        format!("Run all these commands{purpose}:")
    };
    repair.reasons.push(format!("{}: {advice}", fault.code()));
    Some(repair)
}

/// The new queues of a read-only topic. A broker without write queues stays so, unless none has any.
fn writable_queues<'a>(route: &Route<'a>) -> Vec<(&'a str, QueueShape)> {
    let has_write_queues = route.holders.iter().any(|it| it.queues.write_queues > 0);
    let change = |holder: &Holder<'a>| {
        let mut queues = holder.queues;
        queues.perm |= PERM_WRITE;
        if !has_write_queues {
            queues.write_queues = queues.read_queues.max(1);
        }
        (queues.write_queues > 0).then(|| (holder.name, all_readable(queues)))
    };
    route.holders.iter().filter_map(change).collect()
}

/// The new queues of the brokers that take messages which no consumer reads.
fn readable_queues<'a>(route: &Route<'a>) -> Vec<(&'a str, QueueShape)> {
    let choice = route.choice(None);
    let unread = (route.holders.iter()).filter(|it| choice.has_unread_queues(it));
    unread
        .map(|it| (it.name, all_readable(it.queues)))
        .collect()
}

fn all_readable(mut queues: QueueShape) -> QueueShape {
    queues.perm |= PERM_READ;
    queues.read_queues = queues.read_queues.max(queues.write_queues);
    queues
}

impl<'a> Update<'a> {
    fn new(snapshot: &'a Snapshot, topic: u32, name: &'a str, queues: QueueShape) -> Option<Self> {
        let (id, group) = (snapshot.group_id(name)?, snapshot.group_named(name)?);
        let mut readable = snapshot.topics_of_master(id, |it| it.perm & PERM_READ != 0);
        Some(Self {
            broker_name: name,
            addr: &group.member(MASTER_ID)?.addr,
            queues,
            is_ordered: snapshot.is_ordered_at(id, topic),
            is_unconfirmed: snapshot.is_topic_unconfirmed(group, topic),
            is_write_only: readable.next().is_none(),
        })
    }
}

fn commands(snapshot: &Snapshot, topic: &str, updates: &[Update<'_>]) -> Vec<String> {
    let conf = snapshot.kv.get(ORDER_TOPIC_CONFIG, topic);
    // Brokers set the flag of each topic in that table, but a compressed registration does not show the flag.
    let is_ordered = |update: &Update<'_>| update.is_ordered || conf.is_some();
    let topic = shell_word(topic);
    let command = |update: &Update<'_>| {
        let QueueShape {
            read_queues,
            write_queues,
            perm,
            topic_sys_flag,
        } = update.queues;
        let (addr, order) = (shell_word(update.addr), is_ordered(update));
        let flags = SYSTEM_FLAGS.iter().filter(|it| topic_sys_flag & it.0 != 0);
        let flags = String::from_iter(flags.map(|it| it.1));
        format!(
            "mqadmin updateTopic -b {addr} -t {topic} -r {read_queues} -w {write_queues} -p {perm} -o {order}{flags}"
        )
    };
    let mut commands = Vec::from_iter(updates.iter().map(command));
    // `-o true` adds the broker to the `orderTopicConf` and reorders it, which would move producers' keys.
    if updates.iter().any(is_ordered) {
        let key = format!("-s {ORDER_TOPIC_CONFIG} -k {topic}");
        commands.push(match conf {
            Some(conf) => format!("mqadmin updateKvConfig {key} -v {}", shell_word(conf)),
            None => format!("mqadmin deleteKvConfig {key}"),
        });
    }
    commands
}
