//! Checks whether the addresses on the command line cover all NameServers.

use std::collections::BTreeSet;
use std::io;
use std::time::Instant;

use super::RESPONSE_TIMEOUT;
use crate::collect::CollectTree as _;
use crate::server::process::threads::on_each;
use crate::server::remote::client::{Client, Identity, resolve};

/// Number of connections that detect a load balancer. A balancer that picks one of two servers at random goes
/// undetected once in 2^16 = 65,536 checks.
const PROBE_CONNECTIONS: usize = 16;

/// Returns whether the address `server` leads to a single NameServer. The caller has just made a change
/// there, and `has_change` looks for it over new connections.
pub(crate) fn is_single(
    server: &str,
    identity: &Identity,
    has_change: impl Fn(&mut Client) -> io::Result<bool> + Sync,
) -> io::Result<bool> {
    // Skip an unreachable address. A host name may have addresses at which nothing listens, such as ::1 for
    // localhost.
    let probe = |addr: String| {
        let client = Client::connect(&addr, Instant::now() + RESPONSE_TIMEOUT, identity);
        has_change(&mut client.ok()?).ok()
    };
    let results = on_each(resolve(server, RESPONSE_TIMEOUT)?, |addr| {
        let mut results = (0..PROBE_CONNECTIONS).map_while(|_| probe(addr.to_string()));
        results.all(|has_change| has_change)
    });
    Ok(!results.contains(&false))
}

/// Warns if a master registers with more NameServers than the user has named. Compares counts instead of
/// addresses, because one server can have several names.
pub(crate) fn unnamed_warning(of_master: &[String], named: &[String]) -> Option<String> {
    let distinct = |list: &[String]| list.iter().collect_tree::<BTreeSet<_>>().len();
    (distinct(of_master) > distinct(named)).then(|| {
        format!(
            "the master registers with more NameServers than you have named: {}. Clients of the \
             others get no drain, and their sends can fail",
            of_master.join(";")
        )
    })
}
