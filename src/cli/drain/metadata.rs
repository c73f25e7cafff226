//! Reads a broker's settings, topics and connected consumers, for `drain --wait` and `controller switch`.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::broker::{ask, members, table, unreadable};
use crate::collect::CollectTree as _;
use crate::route::read::purpose::Purpose;
use crate::server::remote::client::{Client, Request};
use crate::settings::text::list_items;
use crate::wire::answers::ClusterInfo;
use crate::wire::json::{self, Member, Value};
use crate::wire::register::{MESSAGE_TYPE, ORDERED_TYPES};

const GET_ALL_TOPIC_CONFIG: i32 = 21;
const GET_BROKER_CONFIG: i32 = 26;
const GET_ALL_SUBSCRIPTIONGROUP_CONFIG: i32 = 201;
const GET_CONSUMER_CONNECTION_LIST: i32 = 203;

/// The broker's response code for a consumer group that has no connected client.
const CONSUMER_NOT_ONLINE: i32 = 206;

/// Lines of `key=value`. They look like a properties file, but have no escapes.
pub(crate) struct BrokerSettings(String);

impl BrokerSettings {
    pub(crate) fn read(broker: &mut Client) -> io::Result<Self> {
        ask(broker, GET_BROKER_CONFIG).map(Self)
    }

    pub(crate) fn value(&self, key: &str) -> &str {
        let mut lines = self.0.lines().rev();
        let value = lines.find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        value.unwrap_or_default().trim()
    }

    pub(crate) fn is_on(&self, key: &str) -> bool {
        self.value(key).eq_ignore_ascii_case("true")
    }

    pub(crate) fn name_servers(&self) -> Vec<String> {
        list_items(self.value("namesrvAddr"))
            .map(str::to_owned)
            .collect()
    }
}

/// Topic properties that routes do not include.
#[derive(Clone)]
pub(crate) struct Topic {
    pub(crate) is_ordered: bool,
    pub(crate) has_attributes: bool,
}

pub(crate) type Topics = BTreeMap<String, Topic>;

pub(crate) fn topics(broker: &mut Client) -> io::Result<Topics> {
    let body = ask(broker, GET_ALL_TOPIC_CONFIG)?;
    let topic = |Member { key, value, .. }: &Member<'_>| {
        let attributes = value.field("attributes");
        let kind = attributes.and_then(|all| all.entry(MESSAGE_TYPE));
        let has_ordered_type =
            matches!(kind, Some(Value::String(kind)) if ORDERED_TYPES.contains(&&**kind));
        let has_order = value.field("order").map_or(Ok(None), json::boolean).ok()?;
        let topic = Topic {
            is_ordered: has_ordered_type || has_order == Some(true),
            has_attributes: attributes
                .and_then(members)
                .is_some_and(|all| !all.is_empty()),
        };
        Some((key.to_string(), topic))
    };
    table(&body, "topicConfigTable", topic).ok_or_else(|| unreadable("its topics"))
}

/// For a topic that is ordered or has messages. The copied topic of a retired broker is neither, so this
/// needs no list of topics.
fn purpose_of(cluster: &ClusterInfo, topic: &str) -> Purpose {
    purpose_among(cluster, topic, |_| false)
}

pub(super) fn purpose_among(
    cluster: &ClusterInfo,
    topic: &str,
    is_topic: impl Fn(&str) -> bool,
) -> Purpose {
    let is_broker_name = |name: &str| cluster.brokers.contains_key(name);
    Purpose::of(
        topic,
        is_broker_name,
        |name| cluster.clusters.contains_key(name),
        is_topic,
    )
}

/// Returns the ordered topics whose keys a drain moves. A broker also marks the retry topics of their
/// consumers as ordered, but it fills those by itself.
pub(crate) fn ordered_topics(topics: &Topics, cluster: &ClusterInfo) -> BTreeSet<String> {
    let ordered = (topics.iter())
        .filter(|(name, topic)| topic.is_ordered && purpose_of(cluster, name).has_producers());
    ordered.map(|(name, _)| name.clone()).collect_tree()
}

/// The consumer groups connected to a broker, by name. May include consumer groups that read nothing from
/// this broker: a client announces all its consumer groups to every broker that it knows.
pub(crate) type Consumers = BTreeMap<String, ConsumerGroup>;

pub(crate) struct ConsumerGroup {
    pub(crate) is_broadcasting: bool,
    /// Whether the application pulls by itself. It can then read queues without a subscription.
    pub(crate) is_pulling: bool,
    pub(crate) topics: BTreeSet<String>,
    pub(crate) clients: Vec<ClientKind>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ClientKind {
    pub(crate) client_id: String,
    pub(crate) language: Option<String>,
    pub(crate) version: i32,
}

/// Returns the consumer groups that exist on the broker, connected or not.
pub(crate) fn group_names(broker: &mut Client) -> io::Result<BTreeSet<String>> {
    let body = ask(broker, GET_ALL_SUBSCRIPTIONGROUP_CONFIG)?;
    let name = |group: &Member<'_>| Some(group.key.to_string());
    table(&body, "subscriptionGroupTable", name).ok_or_else(|| unreadable("its consumer groups"))
}

/// Returns those of the named groups that have a connected member.
pub(crate) fn consumer_groups<'a>(
    broker: &mut Client,
    names: impl IntoIterator<Item = &'a str>,
) -> io::Result<Consumers> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Connections {
        connection_set: Vec<ClientKind>,
        consume_type: Option<String>,
        message_model: Option<String>,
        subscription_table: BTreeMap<String, IgnoredAny>,
    }
    let ext: Vec<_> = names
        .into_iter()
        .map(|name| [("consumerGroup", name)])
        .collect();
    let code = GET_CONSUMER_CONNECTION_LIST;
    let requests: Vec<_> = ext.iter().map(|ext| Request { code, ext }).collect();
    let mut consumers = Consumers::new();
    broker.ask_all(&requests, |at, response| {
        if response.code == CONSUMER_NOT_ONLINE {
            return Ok(());
        }
        let name = ext[at][0].1;
        let body: Connections = serde_json::from_str(response.success()?)
            .map_err(|_| unreadable(&format!("the consumers of {name}")))?;
        let group = ConsumerGroup {
            is_broadcasting: body.message_model.as_deref() == Some("BROADCASTING"),
            is_pulling: body.consume_type.as_deref() == Some("CONSUME_ACTIVELY"),
            topics: body.subscription_table.into_keys().collect_tree(),
            clients: body.connection_set,
        };
        if !group.clients.is_empty() {
            consumers.insert(name.to_owned(), group);
        }
        Ok(())
    })?;
    Ok(consumers)
}
