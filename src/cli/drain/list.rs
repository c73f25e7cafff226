//! `namesrv drain --list`: prints which brokers are drained on each NameServer.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Instant;

use serde::Serialize;
use serde_json::{Value, json};

use super::owner::Drains;
use super::{RESPONSE_TIMEOUT, describe, subject};
use crate::cli::output::{DONE, Line, NO_RESPONSE, PROBLEM, Report};
use crate::collect::CollectTree as _;
use crate::route::kv::drain::Drain;
use crate::server::process::threads::on_each;
use crate::server::remote::client::{Client, Identity, read_info};
use crate::wire::answers::ClusterInfo;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ListedDrain {
    pub(crate) broker_name: String,
    /// The drain mode that clients see: `readonly` or `hide`.
    pub(crate) mode: &'static str,
    is_registered: bool,
    is_by_switch: bool,
    has_lease_expired: bool,
}

impl ListedDrain {
    /// The sentence after the broker's name.
    fn state(&self) -> String {
        let absence = match self.is_registered {
            true => "",
            false => " (it is not registered there)",
        };
        let owner = match (self.has_lease_expired, self.is_by_switch) {
            (true, _) => " (by a switch whose lease has expired; run it again)",
            (false, true) => " (by a switch; if that has ended, run it again)",
            (false, false) => "",
        };
        [describe(Drain::from_stored(self.mode)), absence, owner].concat()
    }
}

/// One line for the drains of all servers, with a few names for each state. `None` if there are no drains.
pub(crate) fn summary<'a>(drains: impl IntoIterator<Item = &'a ListedDrain>) -> Option<String> {
    let mut by_state = BTreeMap::<_, BTreeSet<_>>::new();
    for drain in drains {
        let names = by_state.entry(drain.state()).or_default();
        names.insert(drain.broker_name.clone());
    }
    let describe = |(state, names)| format!("{} {state}", subject(&Vec::from_iter(names)));
    let parts = Vec::from_iter(by_state.into_iter().map(describe));
    (!parts.is_empty()).then(|| parts.join("; "))
}

pub(crate) fn entries(drains: &Drains, cluster: &ClusterInfo) -> Vec<ListedDrain> {
    let entry = |name: &String| {
        Some(ListedDrain {
            broker_name: name.clone(),
            mode: drains.effective(name)?.value(),
            is_registered: cluster.brokers.contains_key(name),
            is_by_switch: drains.owners.contains_key(name),
            has_lease_expired: drains.has_expired(name),
        })
    };
    drains.stored_drains.keys().filter_map(entry).collect()
}

/// The drained brokers of each NameServer, as (NameServer address, query result).
pub(crate) struct DrainList<'a>(Vec<(&'a String, io::Result<Vec<ListedDrain>>)>);

impl<'a> DrainList<'a> {
    pub(crate) fn read(servers: &'a [String], identity: &Identity) -> Self {
        Self(on_each(servers, |server| (server, read(server, identity))))
    }

    fn responses(&self) -> impl Iterator<Item = &Vec<ListedDrain>> {
        self.0.iter().flat_map(|(_, result)| result)
    }

    fn has_differences(&self) -> bool {
        let states = self.responses().map(|drains| {
            Vec::from_iter(
                drains
                    .iter()
                    .map(|drain| (&drain.broker_name, drain.mode, drain.has_lease_expired)),
            )
        });
        states.collect_tree::<BTreeSet<_>>().len() > 1
    }
}

impl Report for DrainList<'_> {
    fn text(&self) -> Vec<Line> {
        let mut lines = Vec::new();
        for (server, result) in &self.0 {
            match result.as_deref() {
                Err(error) => lines.push(format!("{server}: FAILED: {error}")),
                Ok([]) => lines.push(format!("{server}: no broker is drained")),
                Ok(drains) => lines.extend(
                    drains
                        .iter()
                        .map(|it| format!("{server}: {} {}", it.broker_name, it.state())),
                ),
            }
        }
        if self.has_differences() {
            // If `controller switch` drained the group, do not suggest a manual drain. The switch removes the
            // group from routes only temporarily, but `drain --hide` would do so permanently.
            let advice = match self.responses().flatten().any(|it| it.is_by_switch) {
                true => "first let the switch end, or run it again",
                false => "repeat the last drain or undrain with all of them",
            };
            lines.push(format!("warning: the servers differ; {advice}"));
        }
        lines.into_iter().map(Line::Stdout).collect()
    }

    fn json(&self) -> Value {
        let servers = self.0.iter().map(|(server, result)| match result {
            Ok(drains) => json!({"address": server, "drains": drains}),
            Err(error) => json!({"address": server, "error": error.to_string()}),
        });
        json!({"servers": Vec::from_iter(servers), "hasDifferences": self.has_differences()})
    }

    fn exit_code(&self) -> i32 {
        match (
            self.responses().count() == self.0.len(),
            self.has_differences(),
        ) {
            (false, _) => NO_RESPONSE,
            (true, true) => PROBLEM,
            (true, false) => DONE,
        }
    }
}

fn read(server: &str, identity: &Identity) -> io::Result<Vec<ListedDrain>> {
    let mut client = Client::connect(server, Instant::now() + RESPONSE_TIMEOUT, identity)?;
    Ok(entries(
        &Drains::read(&mut client)?,
        &read_info(&mut client)?,
    ))
}
