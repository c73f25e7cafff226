//! `namesrv forget`: ends the record of a retired broker and its topics on all NameServers.

use std::io;
use std::time::{Duration, Instant};

use super::output::{DONE, NO_RESPONSE, PROBLEM, print_line};
use crate::server::complain;
use crate::server::log::phrases::count;
use crate::server::process::escape::printable;
use crate::server::process::threads::on_each;
use crate::server::remote::client::{Client, Identity, read_info};
use crate::server::remote::{kv, report};
use crate::wire::answers::ClusterInfo;

/// Timeout for each of the two steps at one server.
const TIMEOUT: Duration = Duration::from_secs(5);

/// `broker` is a broker name, or the address of one broker. Returns the exit code.
pub(super) fn run(broker: &str, servers: &[String], identity: &Identity) -> i32 {
    let connections = on_each(servers, |server| {
        let mut client = Client::connect(server, Instant::now() + TIMEOUT, identity)?;
        io::Result::Ok((refusal(broker, &read_info(&mut client)?), client))
    });
    for (server, connection) in servers.iter().zip(&connections) {
        if let Ok((Some(advice), _)) = connection {
            complain(&printable(&format!(
                "nothing was changed: {broker} is still registered at {server}. {advice}"
            )));
            return PROBLEM;
        }
    }
    let results = on_each(connections, |connection| forget(broker, connection?.1));
    let mut exit_code = DONE;
    for (server, result) in servers.iter().zip(results) {
        match result {
            Ok(outcome) => print_line(&format!("{server}: {outcome}")),
            Err(error) => {
                complain(&printable(&format!(
                    "{server}: {error}. Its record is unchanged, so run this command again when it can take it."
                )));
                exit_code = NO_RESPONSE;
            }
        }
    }
    exit_code
}

/// The advice for a broker that is still registered.
fn refusal(broker: &str, info: &ClusterInfo) -> Option<&'static str> {
    if info.brokers.contains_key(broker) {
        return Some("Stop all its brokers first, or name a single retired one by its address.");
    }
    let mut addrs = info.brokers.values().flat_map(|group| group.addrs.values());
    addrs
        .any(|addr| addr == broker)
        .then_some("Stop it first, and wait until it has left the routes.")
}

fn forget(broker: &str, mut client: Client) -> io::Result<String> {
    client.until = Instant::now() + TIMEOUT;
    if !kv::list(&mut client)?.has_inventory {
        return Ok("Java's NameServer keeps no record".to_owned());
    }
    let forgotten = report::forget(&mut client, broker)?;
    let forgotten = forgotten
        .ok_or_else(|| io::Error::other("this release cannot forget a broker; upgrade it"))?;
    Ok(match (forgotten.brokers, forgotten.topics) {
        (0, 0) => format!("there is no record of {broker}"),
        (brokers, topics) => format!(
            "forgot {} and {}, system topics included",
            count(brokers, "broker", "brokers"),
            count(topics, "topic", "topics")
        ),
    })
}
