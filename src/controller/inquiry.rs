//! Before the leader replaces a master, it asks each other controller whether that one hears the master.
//! A broker can lose its connection to one controller alone, and keeps a half-open one for minutes.
//!
//! A follower that cannot connect to the leader relays nothing, so its reply also has the master's offsets.
//!
//! A query names brokers by their ids, so a peer's reply is true even if that peer's state lags.
//!
//! A new leader does not trust a close at the earlier one, because a slow leader makes living masters close their
//! connections too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::event::BrokerId;
use super::lag::{History, Witness};
#[cfg(feature = "controller")]
use crate::collect::CollectTree as _;

/// A master whose connections to two nodes have closed was almost certainly killed. Its failover waits only
/// this long for a further node, which may be frozen, and for two of the second node's round trips.
const WAIT_AFTER_CLOSES_MS: u64 = 300;

/// The groups whose master the leader misses. It is smaller than the state, and so fits into a message.
#[cfg(feature = "controller")]
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Query {
    pub(super) subjects: Vec<Subject>,
    #[serde(skip)]
    pub(super) asked_at: u64,
}

#[cfg(feature = "controller")]
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Subject {
    pub(super) name: String,
    pub(super) cluster: String,
    pub(super) master: BrokerId,
    pub(super) sync_state_set: Vec<BrokerId>,
}

/// The default stands for a peer that has not replied in time.
#[cfg(feature = "controller")]
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Reply {
    /// One entry for each subject of the query.
    pub(super) observations: Vec<Observation>,
    pub(super) offsets: Option<Offsets>,
}

#[cfg(feature = "controller")]
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Offsets {
    /// The peer's clock.
    pub(super) now: u64,
    /// For each subject, the offsets of its master that a slave of the set may lack. At the limit of groups, they take
    /// about 10 MB, which fits into a message.
    pub(super) histories: Vec<Option<History>>,
}

/// One peer's knowledge of one group.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Observation {
    /// The members of the sync-state set that the peer hears itself.
    pub(super) heard: Vec<BrokerId>,
    /// The master has just closed its connection to the peer.
    pub(super) has_master_closed: bool,
}

#[derive(Clone, Debug, Default)]
struct Peer {
    /// When the query that has no reply yet was sent.
    waits_since: Option<u64>,
    /// When the query of the last reply was sent.
    asked_at: u64,
    round_trip_ms: u64,
    /// The last reply, with the master that each group had then.
    observations: BTreeMap<String, (BrokerId, Observation)>,
    /// They outlast a query without a reply, because a peer can fail together with the master that it has heard.
    histories: BTreeMap<String, History>,
    clock_lead_ms: i64,
}

impl Peer {
    /// A reply says nothing about another master, or about a silence that began after the query.
    fn observation(&self, name: &str, master: BrokerId, since: u64) -> Option<&Observation> {
        let (subject, observation) = self.observations.get(name)?;
        (*subject == master && self.asked_at >= since).then_some(observation)
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Inquiry {
    /// The other controllers, by their ids.
    peers: BTreeMap<String, Peer>,
    /// The groups whose master this node may be missing.
    pub(super) groups: BTreeSet<Arc<str>>,
    /// For some of these groups: a master that this node missed as a follower, and the last time at which the leader
    /// still heard it. A leader that has stopped cannot reply, but its master can return to it.
    heard_by_leader: BTreeMap<Arc<str>, (BrokerId, u64)>,
}

impl Inquiry {
    pub(super) fn set_groups(&mut self, groups: BTreeSet<Arc<str>>) {
        self.heard_by_leader.retain(|name, _| groups.contains(name));
        self.groups = groups;
    }

    /// When an earlier leader last heard this master, which this node has missed ever since.
    pub(super) fn heard_by_leader_at(&self, name: &str, master: BrokerId) -> Option<u64> {
        let (id, heard_at) = self.heard_by_leader.get(name)?;
        (*id == master).then_some(*heard_at)
    }

    pub(super) fn has_peers(&self) -> bool {
        !self.peers.is_empty()
    }

    /// The replies about this master to queries that were sent at `since` or later.
    pub(super) fn about<'a>(&'a self, name: &'a str, master: BrokerId, since: u64) -> Replies<'a> {
        Replies {
            inquiry: self,
            name,
            master,
            since,
        }
    }

    /// The offsets of this master that the peers have reported.
    pub(super) fn witnesses<'a>(
        &'a self,
        name: &'a str,
        master: Option<BrokerId>,
    ) -> impl Iterator<Item = Witness<'a>> {
        self.peers.values().filter_map(move |peer| {
            let history = peer.histories.get(name)?;
            (Some(history.master) == master).then_some(Witness {
                history,
                clock_lead_ms: peer.clock_lead_ms,
            })
        })
    }

    /// A new leadership must not rest on the replies of an earlier one.
    pub(super) fn forget_replies(&mut self) {
        self.peers
            .values_mut()
            .for_each(|peer| *peer = Peer::default());
    }
}

#[cfg(feature = "controller")]
impl Inquiry {
    pub(super) fn add_peer(&mut self, id: &str) {
        self.peers.insert(id.to_owned(), Peer::default());
    }

    pub(super) fn note_heard_by_leader(&mut self, name: Arc<str>, master: BrokerId, now: u64) {
        self.heard_by_leader.insert(name, (master, now));
    }

    pub(super) fn forget_reply_of(&mut self, id: &str) {
        if let Some(peer) = self.peers.get_mut(id) {
            peer.observations.clear();
            peer.histories.clear();
        }
    }

    pub(super) fn note_query(&mut self, id: &str, now: u64) {
        if let Some(peer) = self.peers.get_mut(id) {
            peer.waits_since = Some(now);
        }
    }

    pub(super) fn record(&mut self, id: &str, query: Query, reply: Reply, now: u64) {
        let is_awaited = |peer: &&mut Peer| peer.waits_since == Some(query.asked_at);
        let Some(peer) = self.peers.get_mut(id).filter(is_awaited) else {
            return;
        };
        if let Some(offsets) = reply.offsets {
            let histories = query.subjects.iter().zip(offsets.histories);
            peer.histories = histories
                .filter_map(|(subject, history)| Some((subject.name.clone(), history?)))
                .collect_tree();
            peer.clock_lead_ms = offsets.now.wrapping_sub(now).cast_signed();
        }
        let mut observations = reply.observations.into_iter();
        (peer.waits_since, peer.asked_at) = (None, query.asked_at);
        peer.round_trip_ms = now - query.asked_at;
        peer.observations.clear();
        for Subject { name, master, .. } in query.subjects {
            let observation = observations.next().unwrap_or_default();
            peer.observations.insert(name, (master, observation));
        }
    }
}

/// The peers' replies about one master and its group.
#[derive(Clone, Copy)]
pub(super) struct Replies<'a> {
    inquiry: &'a Inquiry,
    name: &'a str,
    master: BrokerId,
    since: u64,
}

impl<'a> Replies<'a> {
    fn of(self, peer: &'a Peer) -> Option<&'a Observation> {
        peer.observation(self.name, self.master, self.since)
    }

    fn all(self) -> impl Iterator<Item = &'a Observation> {
        self.inquiry
            .peers
            .values()
            .filter_map(move |peer| self.of(peer))
    }

    pub(super) fn is_heard(self, id: BrokerId) -> bool {
        self.all()
            .any(|observation| observation.heard.contains(&id))
    }

    /// Whether no further peer needs to reply. `has_closed` says that the master has closed its connection to
    /// this node.
    pub(super) fn are_complete(self, has_closed: bool, now: u64) -> bool {
        let peers = || self.inquiry.peers.values();
        let has_seen_kill =
            |peer: &&Peer| has_closed && self.of(peer).is_some_and(|it| it.has_master_closed);
        let round_trip_ms = peers()
            .filter(has_seen_kill)
            .map(|peer| peer.round_trip_ms)
            .max();
        let is_late = |peer: &Peer| match (peer.waits_since, round_trip_ms) {
            (Some(since), Some(round_trip_ms)) => {
                now - since >= WAIT_AFTER_CLOSES_MS + 2 * round_trip_ms
            }
            _ => false,
        };
        peers().all(|peer| self.of(peer).is_some() || is_late(peer))
    }
}
