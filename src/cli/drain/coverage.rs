//! Checks whether the addresses on the command line cover all NameServers.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Instant;

use super::owner::Drains;
use super::{RESPONSE_TIMEOUT, abbreviate};
use crate::collect::CollectTree as _;
use crate::route::kv::drain::Drain;
use crate::server::process::threads::on_each;
use crate::server::remote::client::{Client, Identity, resolve};

/// Number of connections that detect a load balancer. A balancer that picks one of two servers at random goes
/// undetected once in 2^16 = 65,536 checks.
const PROBE_CONNECTIONS: usize = 16;
/// Maximum number of entries in a master's `namesrvAddr`, and of the addresses behind them. Each gets a thread.
const MAX_LISTED_SERVERS: usize = 64;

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

/// The NameServers in a master's `namesrvAddr` that the user may have left out.
#[derive(Default)]
pub(crate) struct Unnamed {
    /// These respond, but have not shown the change.
    lacking: BTreeSet<String>,
    down: BTreeSet<String>,
}

/// The result of asking one address, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Finding {
    HasChange,
    /// The server demands a signature, or its TLS settings differ.
    Refuses,
    LacksChange,
}

impl Unnamed {
    /// Like [`Self::find`], after the caller has drained `brokers`.
    pub(crate) fn find_undrained(
        listed: &[String],
        named: &[String],
        identity: &Identity,
        brokers: &[String],
        drain: Drain,
    ) -> io::Result<Self> {
        Self::find(listed, named, identity, |client| {
            let drains = Drains::read(client)?;
            let mut found = brokers.iter().map(|broker| drains.effective(broker));
            Ok(found.all(|found| found == Some(drain) || found == Some(Drain::Hidden)))
        })
    }

    /// Asks the addresses in `listed` that the user has not named. The caller has changed all `named` servers,
    /// so `has_change` recognizes them under any address.
    ///
    /// The requests are not signed, because only a broker vouches for these addresses.
    pub(crate) fn find(
        listed: &[String],
        named: &[String],
        identity: &Identity,
        has_change: impl Fn(&mut Client) -> io::Result<bool> + Sync,
    ) -> io::Result<Self> {
        let listed: BTreeSet<_> = listed.iter().collect_tree();
        require_few(listed.len())?;
        let others = Vec::from_iter(listed.iter().filter(|it| !named.contains(it)));
        let addresses_of = |server: &String| resolve(server, RESPONSE_TIMEOUT).unwrap_or_default();
        let known = on_each(named, addresses_of).concat();
        let addresses = on_each(&others, |server| addresses_of(server));
        require_few(addresses.iter().map(Vec::len).sum())?;
        let mut unsigned = Identity::default();
        unsigned.tls.clone_from(&identity.tls);
        let findings = on_each(addresses, |addresses| {
            let findings = on_each(addresses, |addr| match known.contains(&addr) {
                true => Some(Finding::HasChange),
                false => ask(addr, &unsigned, &has_change),
            });
            Vec::from_iter(findings.into_iter().flatten())
        });
        // A server that refuses to respond is a named one, unless the master has more than the user has named.
        let further: usize = findings.iter().map(|it| it.len().saturating_sub(1)).sum();
        let has_more = listed.len() + further > named.len();
        let (mut lacking, mut down) = (BTreeSet::new(), BTreeSet::new());
        for (server, findings) in others.into_iter().zip(findings) {
            match findings.into_iter().max() {
                Some(Finding::LacksChange) => lacking.insert(server.to_string()),
                Some(Finding::Refuses) if has_more => lacking.insert(server.to_string()),
                None if has_more => down.insert(server.to_string()),
                _ => continue,
            };
        }
        Ok(Self { lacking, down })
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.lacking.extend(other.lacking);
        self.down.extend(other.down);
    }

    /// The addresses that respond without the change, as a list for a message.
    pub(crate) fn lacking(&self) -> Option<String> {
        (!self.lacking.is_empty()).then(|| abbreviate(&self.lacking))
    }

    pub(crate) fn error(&self) -> Option<String> {
        self.lacking().map(|servers| {
            format!(
                "the master also registers with these running NameServers, whose clients would keep \
                 sending to it: {servers}. Name them too"
            )
        })
    }

    pub(crate) fn warning(&self) -> Option<String> {
        (!self.down.is_empty()).then(|| {
            format!(
                "the master also lists these NameServers, which do not respond: {}. If they run, their \
                 clients get no drain",
                abbreviate(&self.down)
            )
        })
    }
}

fn require_few(servers: usize) -> io::Result<()> {
    match servers <= MAX_LISTED_SERVERS {
        true => Ok(()),
        false => Err(io::Error::other(format!(
            "the master's namesrvAddr has more than {MAX_LISTED_SERVERS} addresses"
        ))),
    }
}

/// Returns `None` if the server is down. Uses several connections, because `addr` may be a load balancer's.
fn ask(
    addr: SocketAddr,
    identity: &Identity,
    has_change: impl Fn(&mut Client) -> io::Result<bool>,
) -> Option<Finding> {
    let until = Instant::now() + RESPONSE_TIMEOUT;
    let ask_once = |_| {
        let mut client = Client::connect(&addr.to_string(), until, identity).ok()?;
        match has_change(&mut client).map_err(|error| error.kind()) {
            Ok(true) => Some(Finding::HasChange),
            Err(ErrorKind::PermissionDenied | ErrorKind::InvalidData) => Some(Finding::Refuses),
            // Java's NameServer responds, but cannot drain.
            Ok(false) | Err(ErrorKind::Other) => Some(Finding::LacksChange),
            Err(_) => None,
        }
    };
    (0..PROBE_CONNECTIONS).map_while(ask_once).max()
}
