//! The brokers of the topic: their addresses in the text, and as targets of `--probe`.

use std::collections::BTreeMap;
use std::time::Instant;

use serde::Deserialize;

use super::{Explanation, TIMEOUT};
use crate::cli::drain::MAX_LISTED_NAMES;
use crate::cli::drain::broker::read_client_view;
use crate::cli::probe::Targets;
use crate::diagnosis::phrases::list;
use crate::server::remote::client::{Client, Identity};
use crate::wire::model::MASTER_ID;

/// A row of `queues` in the explanation.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Group {
    broker_name: String,
    broker_addrs: BTreeMap<i64, String>,
    is_in_zone: Option<bool>,
    obstacle: Option<String>,
}

impl Explanation {
    pub(super) fn groups(&self) -> Vec<Group> {
        let rows = self.details.get("queues");
        let groups = rows.and_then(|rows| Vec::deserialize(rows).ok());
        groups.unwrap_or_default()
    }

    /// `Brokers: a (10.0.0.1:10911, slave 10.0.0.2:10911), b (10.0.0.3:10911)`
    pub(super) fn addresses(&self) -> Option<String> {
        let mut groups = self.groups();
        // The order of a route can differ between servers. Names that producers cannot use stay first.
        groups.sort_by_cached_key(|it| {
            let is_writable = it.obstacle.is_none() && it.is_in_zone != Some(false);
            (is_writable, it.broker_name.clone())
        });
        let total = self.details.get("brokers").and_then(|it| it.as_u64());
        let total = groups.len().max(total.unwrap_or(0) as usize);
        let listed = groups.iter().take(MAX_LISTED_NAMES).map(|group| {
            let members = group.broker_addrs.iter().map(|(id, addr)| match *id {
                MASTER_ID => addr.clone(),
                _ => format!("slave {addr}"),
            });
            format!(
                "{} ({})",
                group.broker_name,
                Vec::from_iter(members).join(", ")
            )
        });
        (!groups.is_empty()).then(|| format!("Brokers: {}", list(listed, total)))
    }

    /// Adds the topic's brokers, at the addresses that the NameServer `server` gives to clients on this host.
    /// A status page knows only the registered addresses.
    pub(super) fn add_targets(
        &self,
        server: Option<&str>,
        identity: &Identity,
        targets: &mut Targets,
    ) {
        let view = server.and_then(|server| {
            let client = Client::connect(server, Instant::now() + TIMEOUT, identity);
            read_client_view(&mut client.ok()?).ok()
        });
        let view = view.unwrap_or_default().brokers;
        for group in self
            .groups()
            .iter()
            .filter(|it| it.is_in_zone != Some(false))
        {
            let mapped = view.get(&group.broker_name).map(|it| &it.addrs);
            targets.add(&group.broker_name, mapped.unwrap_or(&group.broker_addrs));
        }
    }
}
