//! Looks up the masters of broker names at the NameServers, and asks them.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use super::RESPONSE_TIMEOUT;
use super::broker::read_client_view;
use crate::server::process::threads::on_each;
use crate::server::remote::client::{Client, Identity};
use crate::wire::answers::ClusterInfo;
use crate::wire::model::MASTER_ID;

/// Maximum number of masters to which a command is connected at once.
const MAX_CONNECTED_MASTERS: usize = 32;

pub(super) struct Master {
    pub(super) addr: String,
    /// The broker list of the NameServer that has this master.
    pub(super) cluster: Arc<ClusterInfo>,
    pub(super) client: Client,
}

/// Calls `ask` with a new connection to the master of each broker name, and returns the results in the order of
/// `brokers`. `deadline` limits each connection, and is called when that is opened. A master that no
/// server lists yields `NotFound`.
pub(super) fn ask_each<T: Send + Sync>(
    brokers: &[String],
    servers: &[String],
    identity: &Identity,
    deadline: impl Fn() -> Instant + Sync,
    ask: impl Fn(&mut Master) -> io::Result<T> + Sync,
) -> Vec<io::Result<T>> {
    let (found, next) = (find(brokers, servers, identity), AtomicUsize::new(0));
    let ask_one = |index: usize| {
        let (addr, cluster) = found[index]
            .clone()
            .map_err(|it| io::Error::new(io::ErrorKind::NotFound, it))?;
        let result = Client::connect(&addr, deadline(), identity).and_then(|client| {
            ask(&mut Master {
                addr: addr.clone(),
                cluster,
                client,
            })
        });
        let broker = &brokers[index];
        result.map_err(|error| {
            io::Error::other(format!("{broker} at {addr} cannot be asked: {error}"))
        })
    };
    let results = Vec::from_fn(brokers.len(), |_| OnceLock::new());
    on_each(0..brokers.len().min(MAX_CONNECTED_MASTERS), |_| {
        while let index = next.fetch_add(1, Ordering::Relaxed)
            && let Some(result) = results.get(index)
        {
            result.get_or_init(|| ask_one(index));
        }
    });
    let results = results.into_iter().map(OnceLock::into_inner);
    results
        .map(|it| it.expect("each master was asked"))
        .collect()
}

/// Returns each master's address and the broker list from the first NameServer that has it. Never falls back to a
/// slave, which may lack the latest messages.
///
/// A NameServer may rewrite broker addresses for the caller's network. This returns the rewritten
/// address, which mqadmin would also get.
fn find(
    brokers: &[String],
    servers: &[String],
    identity: &Identity,
) -> Vec<Result<(String, Arc<ClusterInfo>), String>> {
    let mut found = vec![Err("no server is named".to_owned()); brokers.len()];
    for server in servers {
        if found.iter().all(Result::is_ok) {
            break;
        }
        let list = ask_server(server, identity, read_client_view).map(Arc::new);
        for (broker, found) in brokers.iter().zip(&mut found).filter(|it| it.1.is_err()) {
            *found = list.as_ref().map_err(ToString::to_string).and_then(|list| {
                let group = list.brokers.get(broker);
                let addr = group.and_then(|group| group.addrs.get(&MASTER_ID));
                let addr = addr.ok_or_else(|| format!("{broker} has no master at {server}"))?;
                Ok((addr.clone(), Arc::clone(list)))
            });
        }
    }
    found
}

pub(super) fn ask_server<T>(
    server: &str,
    identity: &Identity,
    ask: impl FnOnce(&mut Client) -> io::Result<T>,
) -> io::Result<T> {
    let client = Client::connect(server, Instant::now() + RESPONSE_TIMEOUT, identity);
    let result = client.and_then(|mut client| ask(&mut client));
    result.map_err(|error| io::Error::other(format!("{server} cannot be read: {error}")))
}
