//! Reads the key-value tables of another NameServer, and adds them to this server's.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use serde::Deserialize;
use tracing::{info, warn};

use super::client::{Client, Request};
use crate::route::command::KvChange;
use crate::route::kv::ORDER_TOPIC_CONFIG;
use crate::route::kv::file::KvWrite;
use crate::route::table::Table;
use crate::server::files::atomic;
use crate::settings::limits::Limits;
use crate::wire::answers;
use crate::wire::codes::{request, response};

/// The values by key, of each namespace that has any.
type Tables = BTreeMap<String, BTreeMap<String, String>>;

/// The namespaces to request from a server.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Listing {
    pub(crate) namespaces: BTreeSet<String>,
    /// Whether the server has no other namespaces.
    pub(crate) is_complete: bool,
    /// Whether the server knows the requests of `session/inventory.rs`. Java does not.
    #[serde(skip)]
    pub(crate) has_inventory: bool,
}

/// Lists the server's namespaces. The order configuration is always included, because every server
/// knows its name.
pub(crate) fn list(client: &mut Client) -> io::Result<Listing> {
    let code = request::GET_KVLIST_BY_NAMESPACE;
    let ext = &[("namespace", ""), ("listNamespaces", "true")];
    let mut listing = Listing::default();
    client.ask_all(&[Request { code, ext }], |_, response| {
        // Java responds with the table of the empty name, if it has one.
        if response.code != response::QUERY_NOT_FOUND
            && let Ok(own) = serde_json::from_str(response.success()?)
        {
            listing = own;
            listing.has_inventory = true;
        }
        Ok(())
    })?;
    listing.namespaces.insert(ORDER_TOPIC_CONFIG.to_owned());
    Ok(listing)
}

pub(crate) fn read(client: &mut Client, namespaces: &BTreeSet<String>) -> io::Result<Tables> {
    let ext = namespaces.iter().map(|name| [("namespace", &**name)]);
    let ext: Vec<_> = ext.collect();
    let code = request::GET_KVLIST_BY_NAMESPACE;
    let requests: Vec<_> = ext.iter().map(|ext| Request { code, ext }).collect();
    let mut tables = Tables::new();
    let mut room_bytes = Limits::default().kv_total_bytes;
    client.ask_all(&requests, |at, response| {
        if response.code == response::QUERY_NOT_FOUND {
            return Ok(());
        }
        let body = response.success()?;
        room_bytes = room_bytes.checked_sub(body.len()).ok_or_else(|| {
            io::Error::other("its key-value tables are larger than this server allows")
        })?;
        let table = answers::kv_table(body).map_err(io::Error::other)?;
        if !table.is_empty() {
            tables.insert(ext[at][0].1.to_owned(), table);
        }
        Ok(())
    })?;
    Ok(tables)
}

/// Copies the namespaces that this server does not have. Returns whether the other server has any.
pub(super) fn copy(
    server: &str,
    client: &mut Client,
    table: &mut Table,
    limits: &Limits,
) -> io::Result<bool> {
    let listing = list(client)?;
    if !listing.is_complete {
        warn!(
            "{server} does not list all its key-value namespaces, so only {ORDER_TOPIC_CONFIG} and \
             the listed ones are copied; if it has others, copy its kvConfig.json"
        );
    }
    let mut tables = read(client, &listing.namespaces)?;
    let has_any = !tables.is_empty();
    tables.retain(|namespace, _| table.kv().namespace(namespace).is_none());
    let namespaces = tables.len();
    if namespaces > 0 {
        match store(tables, table, limits) {
            Ok(()) => info!(namespaces, "copied the key-value tables of {server}"),
            Err(error) => warn!("the key-value tables of {server} cannot be stored: {error}"),
        }
    }
    Ok(has_any)
}

/// Also writes the key-value file, because the next start may copy nothing.
fn store(tables: Tables, table: &mut Table, limits: &Limits) -> io::Result<()> {
    let mut write = KvWrite::new(table.kv());
    for (namespace, entries) in tables {
        for (key, value) in entries {
            let change = KvChange {
                namespace: namespace.clone(),
                key,
                value: Some(value),
            };
            let changed = write.tables().changed(&change, limits);
            write.push(change, changed.map_err(io::Error::other)?);
        }
    }
    let path = Path::new(&table.settings().kv_config_path);
    atomic::update(path, |old| write.edit(old, limits))?;
    table.set_kv(Arc::clone(write.tables()));
    Ok(())
}
