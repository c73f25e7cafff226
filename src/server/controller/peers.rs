//! Authenticates other controllers, by their addresses and by the signatures of their messages.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::net::lookup_host;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::session::access::{self, is_signature_of};
use crate::settings::controller::{ControllerSettings, Members, Peer};

/// Time between two lookups of a peer's host name. A container gets a new address with each start.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(2);
/// The same while messages arrive from an unknown address.
pub(super) const MIN_LOOKUP_INTERVAL: Duration = Duration::from_millis(250);

/// The ext field that ties a response to its request.
pub(super) const NONCE: &str = "nonce";
const NONCE_DIGITS: usize = 32;

/// The current addresses of the listed controllers.
pub(super) struct PeerAddresses {
    own_id: String,
    peers: Vec<(Peer, ArcSwap<Vec<IpAddr>>)>,
    /// Host names whose first lookup has not ended.
    pending: AtomicUsize,
    has_stranger: Notify,
}

impl PeerAddresses {
    /// Starts a task for each host name, so that no request waits for a lookup.
    pub(super) fn start(members: &Members) -> Arc<Self> {
        let with_addresses = |peer: &Peer| {
            let literal = Vec::from_iter(peer.host.parse::<IpAddr>());
            (peer.clone(), ArcSwap::from_pointee(literal))
        };
        let addresses = Arc::new(Self {
            own_id: members.own.id.clone(),
            peers: members.all.iter().map(with_addresses).collect(),
            pending: AtomicUsize::new(0),
            has_stranger: Notify::new(),
        });
        for (index, (_, known)) in addresses.peers.iter().enumerate() {
            if known.load().is_empty() && members.all.len() > 1 {
                addresses.pending.fetch_add(1, Ordering::Relaxed);
                tokio::spawn(Arc::clone(&addresses).keep_resolved(index));
            }
        }
        addresses
    }

    async fn keep_resolved(self: Arc<Self>, index: usize) {
        let (peer, addresses) = &self.peers[index];
        for round in 0..u64::MAX {
            // While the resolver fails, the last addresses stay.
            if let Ok(found) = lookup_host((&*peer.host, peer.port)).await {
                addresses.store(Arc::new(found.map(|at| at.ip().to_canonical()).collect()));
            }
            self.pending
                .fetch_sub((round == 0).into(), Ordering::Relaxed);
            let has_stranger = self.has_stranger.notified();
            sleep(MIN_LOOKUP_INTERVAL).await;
            let _ = timeout(LOOKUP_INTERVAL - MIN_LOOKUP_INTERVAL, has_stranger).await;
        }
    }

    /// A message from an unknown address may come from a peer that has moved.
    pub(super) fn look_up_soon(&self) {
        self.has_stranger.notify_waiters();
    }

    /// Before the first lookups have ended, a peer without an address must not count as down.
    pub(super) fn are_all_looked_up(&self) -> bool {
        self.pending.load(Ordering::Relaxed) == 0
    }

    /// Whether another controller may send from this address.
    pub(super) fn admits(&self, address: IpAddr, options: &ControllerSettings) -> bool {
        self.is_listed(address) || options.allowed_peers.contains(address)
    }

    /// Whether another controller in `controllerDLegerPeers` has this address.
    pub(super) fn is_listed(&self, address: IpAddr) -> bool {
        let mut others = self.peers.iter().filter(|(peer, _)| peer.id != self.own_id);
        others.any(|(_, known)| known.load().contains(&address.to_canonical()))
    }

    pub(super) fn of(&self, id: &str) -> Vec<SocketAddr> {
        let Some((peer, known)) = self.peers.iter().find(|(peer, _)| peer.id == id) else {
            return Vec::new();
        };
        let known = known.load();
        known.iter().map(|ip| (*ip, peer.port).into()).collect()
    }

    /// The addresses from which the others expect this controller.
    pub(super) fn own(&self) -> Vec<IpAddr> {
        self.of(&self.own_id).iter().map(SocketAddr::ip).collect()
    }
}

/// Part of each signature, so that a signed request cannot be replayed as a response.
#[derive(Clone, Copy)]
pub(super) enum Direction {
    Request,
    Response,
}

pub(super) fn new_nonce() -> Result<String, getrandom::Error> {
    Ok(format!(
        "{:016x}{:016x}",
        getrandom::u64()?,
        getrandom::u64()?
    ))
}

fn signed_fields(direction: Direction, nonce: &str) -> [(&str, &str); 2] {
    let direction = match direction {
        Direction::Request => "request",
        Direction::Response => "response",
    };
    [("direction", direction), (NONCE, nonce)]
}

/// `None` without a secret.
pub(super) fn sign(
    direction: Direction,
    nonce: &str,
    body: &[u8],
    options: &ControllerSettings,
) -> Option<String> {
    let fields = signed_fields(direction, nonce);
    Some(access::sign(&fields, body, options.secrets().signing()?))
}

/// Applies the access rules to a request of another controller. See [`PeerAddresses::is_listed`].
pub(super) fn check_request(
    (address, is_listed): (IpAddr, bool),
    nonce: &str,
    signature: Option<&str>,
    body: &[u8],
    options: &ControllerSettings,
) -> Result<(), String> {
    if !is_listed && !options.allowed_peers.contains(address) {
        return Err(format!(
            "{address} is not the address of another controller in controllerDLegerPeers; if one has moved \
             there, restart the others with the new list; behind a NAT, add it to namesrv.controllerAllow"
        ));
    }
    Ok(verify(Direction::Request, nonce, signature, body, options)?)
}

/// Unless a secret is required, every message passes.
pub(super) fn verify(
    direction: Direction,
    nonce: &str,
    signature: Option<&str>,
    body: &[u8],
    options: &ControllerSettings,
) -> Result<(), &'static str> {
    if !options.secrets().are_required() {
        return Ok(());
    }
    let Some(signature) = signature else {
        return Err(
            "the message is not signed: set namesrv.controllerSecretFile on all controllers",
        );
    };
    // A signature has no separators, so a nonce of another length could take bytes from the body.
    let fields = signed_fields(direction, nonce);
    let has_signed = |secret| is_signature_of(signature, &fields, body, secret);
    match nonce.len() == NONCE_DIGITS && options.secrets().accepted().any(has_signed) {
        true => Ok(()),
        false => Err(
            "the signature is wrong: each controller must have the secret that the others sign with (namesrv.controllerSecretFile)",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn strangers_cause_only_one_lookup_in_each_interval() {
        let all = ["n0", "n1"].map(|id| Peer {
            id: id.to_owned(),
            address: "localhost:1".to_owned(),
            host: "localhost".to_owned(),
            port: 1,
        });
        let start = std::time::Instant::now();
        let addresses = PeerAddresses::start(&Members {
            group: None,
            own: all[0].clone(),
            all: all.into(),
        });
        let result = &addresses.peers[1].1;
        for earlier_lookups in 0..3 {
            let last = result.load_full();
            while Arc::ptr_eq(&last, &result.load_full()) {
                assert!(start.elapsed() < 30 * LOOKUP_INTERVAL, "no lookup");
                addresses.look_up_soon();
                sleep(Duration::from_millis(1)).await;
            }
            assert!(start.elapsed() >= earlier_lookups * MIN_LOOKUP_INTERVAL);
        }
    }
}
