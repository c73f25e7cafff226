//! Recent rejections that may keep a broker out of service. Cores add to them without a lock.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Mutex, PoisonError};

use crossbeam::queue::ArrayQueue;

use super::Shared;
use crate::connection::EndReason;
use crate::diagnosis::rejected::Rejection;
use crate::session::access::needed_role;
use crate::session::tally::{Audited, ClaimedBroker, Ground};
use crate::transport::Failure;

/// Maximum number of rejections in each queue, and of senders that are remembered from it.
const CAPACITY: usize = 256;
/// Brokers register at least once a minute, so one that is still rejected stays listed.
const RETENTION_MS: u64 = 75_000;

/// Two logs, so that the failed handshakes of many clients displace no broker.
#[derive(Default)]
pub(crate) struct Rejections {
    pub(crate) requests: RejectionLog<(ClaimedBroker, IpAddr)>,
    pub(crate) handshakes: RejectionLog<IpAddr>,
}

pub(crate) struct RejectionLog<Sender> {
    incoming: ArrayQueue<Box<(Sender, Rejection)>>,
    /// Only readers take this lock.
    latest: Mutex<BTreeMap<Sender, Rejection>>,
}

impl<Sender> Default for RejectionLog<Sender> {
    fn default() -> Self {
        Self {
            incoming: ArrayQueue::new(CAPACITY),
            latest: Mutex::default(),
        }
    }
}

impl<Sender: Clone + Ord> RejectionLog<Sender> {
    pub(crate) fn add(&self, sender: Sender, reason: String, mono_ms: u64) {
        let rejection = Rejection {
            mono_ms,
            reason,
            ground: Ground::Access,
        };
        self.push(sender, rejection);
    }

    fn push(&self, sender: Sender, rejection: Rejection) {
        self.incoming.force_push(Box::new((sender, rejection)));
    }

    /// The last rejection of each sender.
    pub(crate) fn recent(&self, now_ms: u64) -> BTreeMap<Sender, Rejection> {
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        latest.extend(
            (0..CAPACITY)
                .map_while(|_| self.incoming.pop())
                .map(|entry| *entry),
        );
        latest.retain(|_, rejection| now_ms < rejection.mono_ms + RETENTION_MS);
        while latest.len() > CAPACITY
            && let Some((oldest, _)) = latest.iter().min_by_key(|(_, it)| it.mono_ms)
        {
            let oldest = oldest.clone();
            latest.remove(&oldest);
        }
        latest.clone()
    }
}

impl Shared {
    /// Records a rejected broker. Also removes the account of an exempt peer, which nobody has verified.
    pub(crate) fn review_audit(&self, peer: Option<SocketAddr>, audited: &mut Audited) {
        let (address, record) = (
            peer.map(|peer| peer.ip().to_canonical()),
            &mut audited.record,
        );
        let role = needed_role(record.request);
        record
            .account
            .take_if(|_| self.settings().exemptions.cover(role, address));
        if let (Some(broker), Some(address), Some(reason)) =
            (audited.denied_broker.take(), address, &record.refusal)
        {
            let (broker, ground) = *broker;
            let rejection = Rejection {
                mono_ms: self.clock.mono_ms(),
                reason: reason.clone(),
                ground,
            };
            self.rejections.requests.push((broker, address), rejection);
        }
    }

    /// Records a connection that has ended because of the TLS settings of either side.
    pub(crate) fn note_end(&self, peer: Option<SocketAddr>, reason: EndReason) {
        if let (Some(peer), EndReason::Transport(failure)) = (peer, reason)
            && matches!(
                failure,
                Failure::Tls | Failure::TlsRequired | Failure::TlsDisabled
            )
        {
            self.rejections.handshakes.add(
                peer.ip().to_canonical(),
                failure.to_string(),
                self.clock.mono_ms(),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_keeps_the_newest_senders_until_they_expire() {
        let (log, count) = (RejectionLog::default(), CAPACITY as u64);
        for end in [2 * count, 4 * count] {
            (end - 2 * count..end).for_each(|sender| log.add(sender, String::new(), sender));
            assert!(log.recent(end).into_keys().eq(end - count..end));
        }
        assert!(log.recent(4 * count + RETENTION_MS).is_empty());
    }
}
