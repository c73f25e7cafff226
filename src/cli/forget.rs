//! `namesrv forget`: ends the record of retired brokers and their topics on all NameServers.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use super::context::{Checked, Context};
use super::names;
use super::output::{DONE, NO_RESPONSE, PROBLEM, print_error, print_line};
use crate::collect::CollectTree as _;
use crate::diagnosis::phrases::{count, few};
use crate::server::process::threads::on_each;
use crate::server::remote::client::{Client, read_info};
use crate::server::remote::{kv, report};
use crate::wire::answers::ClusterInfo;

/// A server has failed when it has made no progress for this long.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the exit code.
pub(super) fn run(first: &str, more: &[String], context: &Context<'_>) -> Checked<i32> {
    let (lists, servers) = names::partition(first, more)?;
    let brokers = names::split(&lists, |_| false);
    let (brokers, servers, identity) = (&*brokers, &context.servers(&servers)?, context.admin()?);
    let connections = on_each(servers, |server| {
        let mut client = Client::connect(server, Instant::now() + TIMEOUT, identity)?;
        client.stall_timeout = Some(TIMEOUT);
        io::Result::Ok((refusal(brokers, server, &read_info(&mut client)?), client))
    });
    if let Some(reason) = connections.iter().flatten().find_map(|it| it.0.as_ref()) {
        print_error(&format!("nothing was changed: {reason}"));
        return Ok(PROBLEM);
    }
    let results = on_each(connections, |connection| {
        let mut left = brokers;
        let result = connection.and_then(|(_, client)| forget(&mut left, client));
        (result, left.len())
    });
    let mut exit_code = DONE;
    for (server, (result, left)) in servers.iter().zip(results) {
        match result {
            Ok(outcome) => print_line(&format!("{server}: {outcome}")),
            Err(error) => {
                let state = match left {
                    _ if left == brokers.len() => "is unchanged".to_owned(),
                    _ => format!("may still have {left} of the brokers"),
                };
                print_error(&format!(
                    "{server}: {error}. Its record {state}, so run this command again when it can take it."
                ));
                exit_code = NO_RESPONSE;
            }
        }
    }
    Ok(exit_code)
}

/// Names the brokers that are still registered, and says what to do.
fn refusal(brokers: &[&str], server: &str, info: &ClusterInfo) -> Option<String> {
    let addrs = info.brokers.values().flat_map(|group| group.addrs.values());
    let addrs: BTreeSet<_> = addrs.map(String::as_str).collect_tree();
    let is_name = |broker: &str| info.brokers.contains_key(broker);
    let is_registered = |broker: &&str| is_name(broker) || addrs.contains(broker);
    let registered = Vec::from_iter(brokers.iter().copied().filter(is_registered));
    let (verb, advice) = match registered[..] {
        [] => return None,
        [name] if is_name(name) => (
            "is",
            "Stop all its brokers first, or name a single retired one by its address.",
        ),
        [_] => (
            "is",
            "Stop it first, and wait until it has left the routes.",
        ),
        _ => (
            "are",
            "Stop them first, and wait until they have left the routes.",
        ),
    };
    let names = few(&registered);
    Some(format!(
        "{names} {verb} still registered at {server}. {advice}"
    ))
}

/// Removes the brokers from `left` as the server forgets them.
fn forget(left: &mut &[&str], mut client: Client) -> io::Result<String> {
    if !kv::list(&mut client)?.has_inventory {
        return Ok("Java's NameServer keeps no record".to_owned());
    }
    let (mut brokers, mut topics, mut unknown) = (0, 0, Vec::new());
    while !left.is_empty() {
        let forgotten = report::forget(&mut client, left)?;
        brokers += forgotten.brokers;
        topics += forgotten.topics;
        unknown.extend(forgotten.unknown);
    }
    let mut parts = Vec::new();
    if brokers + topics > 0 {
        parts.push(format!(
            "forgot {} and {}, system topics included",
            count(brokers, "broker", "brokers"),
            count(topics, "topic", "topics")
        ));
    }
    if !unknown.is_empty() {
        parts.push(format!("there is no record of {}", unknown.join(", ")));
    }
    Ok(parts.join("; "))
}
