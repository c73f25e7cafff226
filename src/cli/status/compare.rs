//! Finds disagreements between the NameServers that responded.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::server::Server;
use crate::cli::diff::members_text;
use crate::collect::CollectTree as _;
use crate::route::read::purpose::Purpose;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub(super) enum Kind {
    Broker,
    #[strum(to_string = "topics or queues of")]
    Queues,
    #[strum(to_string = "drain of")]
    Drain,
    Key,
    Topic,
}

/// Maps each NameServer's address to its value for one item, such as a broker group. `None` if that
/// NameServer lacks the item.
pub(super) type Values = BTreeMap<String, Option<String>>;

pub(super) type Disagreements = BTreeMap<(Kind, String), Values>;

pub(super) fn disagreements(servers: &[(&str, &Server)]) -> Disagreements {
    let mut found = Disagreements::new();
    // Compares one item across the NameServers, and adds any disagreement to `found`. `value_of` returns
    // `Some(None)` if a NameServer lacks the item. It returns `None` to exclude a NameServer that does not
    // report such items.
    let mut compare = |kind, name: &str, value_of: &dyn Fn(&Server) -> Option<Option<String>>| {
        let values = servers
            .iter()
            .filter_map(|(address, server)| Some((*address, value_of(server)?)));
        let values: Vec<_> = values.collect();
        if values.iter().any(|(_, value)| *value != values[0].1) {
            let values = values
                .into_iter()
                .map(|(address, value)| (address.to_owned(), value));
            found.insert((kind, name.to_owned()), values.collect_tree());
        }
    };
    let brokers = union(servers, |server| server.info.brokers.keys());
    for &name in &brokers {
        // A group has the zone and the acting-master flag of the member that has registered last. Healthy servers
        // can differ in both, so neither is compared.
        compare(Kind::Broker, name, &|server| {
            let group = server.info.brokers.get(name);
            Some(group.map(|group| format!("{} in {}", members_text(group), group.cluster)))
        });
        compare(Kind::Queues, name, &|server| {
            let digest = server.application_digests.as_ref()?.get(name)?;
            Some(Some(format!("digest {digest:016x}")))
        });
    }
    for name in union(servers, |server| {
        server.drains.iter().map(|drain| &drain.broker_name)
    }) {
        compare(Kind::Drain, name, &|server| {
            let drain = server
                .drains
                .iter()
                .find(|drain| drain.broker_name == *name);
            Some(drain.map(|drain| drain.mode.to_owned()))
        });
    }
    for namespace in union(servers, |server| server.kv.keys()) {
        for key in union(servers, |server| {
            server
                .kv
                .get(namespace)
                .into_iter()
                .flat_map(BTreeMap::keys)
        }) {
            compare(Kind::Key, &format!("{key} in {namespace}"), &|server| {
                let is_known =
                    server.listing.is_complete || server.listing.namespaces.contains(namespace);
                is_known.then(|| server.kv.get(namespace)?.get(key).cloned())
            });
        }
    }
    let topics = union(servers, |server| server.topic_names.iter().flatten());
    let clusters = union(servers, |server| server.info.clusters.keys());
    let is_application = |topic: &&&str| {
        let is_broker_name = |name: &str| brokers.contains(name);
        let is_cluster = |name: &str| clusters.contains(name);
        Purpose::of(topic, is_broker_name, is_cluster, |name| {
            topics.contains(name)
        }) == Purpose::Application
    };
    for &topic in topics.iter().filter(is_application) {
        compare(Kind::Topic, topic, &|server| {
            Some(
                server
                    .topic_names
                    .as_ref()?
                    .contains(topic)
                    .then(|| "present".to_owned()),
            )
        });
    }
    found
}

fn union<'a, I: Iterator<Item = &'a String>>(
    servers: &[(&str, &'a Server)],
    names_of: impl Fn(&'a Server) -> I,
) -> BTreeSet<&'a str> {
    servers
        .iter()
        .flat_map(|(_, server)| names_of(server))
        .map(String::as_str)
        .collect_tree()
}
