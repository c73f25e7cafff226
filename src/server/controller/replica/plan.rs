//! Decides from the states of all nodes what this node does next. Nothing here does I/O.
//!
//! A generation is formed only when every listed node has responded or was declared gone. So an
//! empty node never forms one while a peer has state.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::format::Position;
use super::messages::{NodeState, Stage, StoreFault};
use super::network::{CallError, Poll};
use super::options::ReplicaOptions;
use super::record::{Generation, Offer};
use super::status::Voting;
use super::types::Membership;
use crate::collect::CollectTree as _;

const DROP_PEER: &str = "`namesrv controller drop-peer ID`";

/// Every start passes through this state, so it is not logged as a warning.
pub(crate) const ELECTING: &str = "The controllers are electing a leader. If that takes more than a \
                                   few seconds, check their disks, network and TLS settings.";

/// The next step of a node that is in no generation.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Forming {
    Wait(String),
    /// Store the offer and fence Java's store.
    Prepare,
    Join {
        peer: String,
        generation: Generation,
    },
    /// Begin a generation with these voters, from this node's offer.
    Found(BTreeMap<u64, String>),
}

/// The next step of a member.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Duty {
    Run,
    /// Stay out of Raft.
    Halt(String),
    FetchExport {
        peer: String,
    },
    /// The generation has ended without this node.
    GiveUp,
    /// The store may be stale, and the others are a majority without it.
    Rejoin,
    /// Offer the log to a new generation.
    Salvage,
}

pub(super) struct View<'a> {
    pub(super) options: &'a ReplicaOptions,
    pub(super) own: &'a NodeState,
    pub(super) poll: &'a Poll,
}

impl View<'_> {
    /// This node and the peers that have responded.
    fn nodes(&self) -> impl Iterator<Item = (&String, &NodeState)> {
        let peers = self.poll.iter();
        let peers = peers.filter_map(|(id, node_state)| Some((id, node_state.as_ref().ok()?)));
        peers.chain([(&self.options.self_id, self.own)])
    }

    pub(super) fn node_state(&self, id: &str) -> Option<&NodeState> {
        self.nodes().find(|node| node.0 == id).map(|node| node.1)
    }

    fn ids_where(&self, test: impl Fn(&NodeState) -> bool) -> BTreeSet<&String> {
        let found = self.nodes().filter(|(_, node_state)| test(node_state));
        found.map(|(id, _)| id).collect_tree()
    }

    /// Why a peer that runs does not say what state it has.
    pub(super) fn refusal(&self, id: &str) -> Option<&CallError> {
        let error = self.poll.get(id)?.as_ref().err()?;
        error.has_responded.then_some(error)
    }

    fn is_gone(&self, id: &str) -> bool {
        self.refusal(id).is_none() && self.nodes().any(|(_, node)| node.gone.contains(id))
    }

    pub(super) fn ended(&self) -> BTreeSet<u64> {
        let ended = self.nodes().flat_map(|(_, node)| &node.ended);
        ended.copied().collect_tree()
    }

    /// The generation of a node, unless it is known to have ended.
    fn living_generation(&self, node: &NodeState) -> Option<Generation> {
        let generation = node.stage.generation()?;
        (!self.ended().contains(&generation.id)).then_some(generation)
    }

    pub(super) fn plan_forming(&self, offer: Offer) -> Forming {
        let mut members = self
            .nodes()
            .filter_map(|(id, node)| Some((id, node, self.living_generation(node)?)));
        let step = match members.next() {
            None => self.plan_founding(),
            Some((first, _, generation)) if members.any(|other| other.2 != generation) => {
                Err(format!(
                    "{first} and another peer belong to groups that were formed separately. Stop \
                     the node whose state is wrong, and remove its folders namesrv-ID and \
                     dledger-ID from controllerStorePath."
                ))
            }
            Some((peer, member, generation)) => {
                let is_unrelated =
                    offer.salvaged.is_some() && !self.own.ended.is_subset(&member.ended);
                if offer.java > generation.java || is_unrelated {
                    Err(format!(
                        "This node has state that the group of {peer} was not formed from. If this \
                         node's state is right, as it is when Java's controller ran last, stop \
                         {peer} and remove its folder namesrv-{peer}. Otherwise stop this node, \
                         and move {} and {} away.",
                        self.options.java_folder().display(),
                        self.options.folder().display(),
                    ))
                } else {
                    let peer = peer.clone();
                    Ok(Forming::Join { peer, generation })
                }
            }
        };
        match step {
            Err(advice) => Forming::Wait(advice),
            Ok(_) if matches!(self.own.stage, Stage::Free(_)) => Forming::Prepare,
            Ok(step) => step,
        }
    }

    /// Whether the next node may be replaced while this one is in no generation.
    pub(super) fn voting_while_forming(&self) -> Voting {
        let Some(offer) = self.own.stage.offer() else {
            return Voting::No;
        };
        let is_empty = |node: &NodeState| node.stage.offer() == Some(Offer::default());
        let may_have_state = |id: &String| {
            self.refusal(id).is_some() || self.node_state(id).is_some_and(|node| !is_empty(node))
        };
        // A peer of ours that refuses the poll may be in a group, or can form none with this node.
        let is_refused = |id: &String| self.refusal(id).is_some_and(|error| !error.runs_java);
        let has_group_state = |node: &NodeState| {
            let offer = node.stage.offer();
            self.living_generation(node).is_some() || offer.is_some_and(|it| it.salvaged.is_some())
        };
        if self.own.peers.iter().any(is_refused)
            || self.nodes().any(|(_, node)| has_group_state(node))
        {
            Voting::No
        } else if offer.has_state() {
            Voting::AwaitsPeers
        } else if self.own.peers.iter().any(may_have_state) {
            Voting::No
        } else {
            Voting::InNewGroup
        }
    }

    /// Whether a majority could have committed changes that no offer has.
    pub(super) fn may_offers_be_old(&self) -> bool {
        let offers = || self.nodes().filter_map(|(_, node)| node.stage.offer());
        let (listed, holders) = (
            self.own.peers.len(),
            offers().filter(Offer::has_state).count(),
        );
        offers().any(|offer| offer.salvaged.is_some()) || listed - holders > listed / 2
    }

    fn plan_founding(&self) -> Result<Forming, String> {
        self.check_attendance()?;
        self.check_offers()?;
        let unready = self.ids_where(|node| !matches!(node.stage, Stage::Ready(_)));
        let best = self
            .nodes()
            .max_by_key(|(id, node)| (node.stage.offer(), Reverse(*id)));
        let founder = best.map_or(&self.options.self_id, |(id, _)| id);
        if unready.is_empty() && *founder == self.options.self_id {
            let voters = self.nodes().map(|(id, node)| (node.raft_id, id.clone()));
            return Ok(Forming::Found(voters.collect_tree()));
        }
        Ok(Forming::Wait(format!(
            "The group is forming from the state of {founder}. If that takes more than a few \
             seconds, look at the status of the other controllers."
        )))
    }

    /// Such a peer runs, so the advice to start or drop it would do harm.
    fn tls_advice(&self) -> Option<String> {
        let failures = self.poll.keys().filter_map(|id| {
            let error = self.refusal(id).filter(|error| error.is_tls_error)?;
            Some(format!("{id} ({error})"))
        });
        let failures: Vec<_> = failures.collect();
        (!failures.is_empty()).then(|| {
            format!(
                "The controller has no TLS connection to {}. Each node needs useTLS=true before any \
                 enforces TLS, and must trust the certificates that the others have in \
                 tls.server.certPath and tls.client.certPath. Run `namesrv --check` on both sides.",
                list(failures)
            )
        })
    }

    fn check_attendance(&self) -> Result<(), String> {
        self.tls_advice().map_or(Ok(()), Err)?;
        let silent = self.poll.iter().filter(|(id, _)| !self.is_gone(id));
        let silent: Vec<_> = silent
            .filter_map(|(id, node_state)| Some(format!("{id} ({})", node_state.as_ref().err()?)))
            .collect();
        if !silent.is_empty() {
            return Err(format!(
                "The controller waits for {}, because any peer may have the newest state. Start \
                 namesrv on every node of controllerDLegerPeers. For a node that is gone for good, \
                 run {DROP_PEER}.",
                list(&silent)
            ));
        }
        let differing = self.ids_where(|node| node.peers != self.own.peers);
        if !differing.is_empty() {
            return Err(format!(
                "controllerDLegerPeers has other ids on {} than on this node. Give all nodes the \
                 same list, and restart those that you changed.",
                list(differing)
            ));
        }
        let stopped = self.ids_where(|node| node.stage == Stage::Stopped);
        if !stopped.is_empty() {
            return Err(format!(
                "An export has stopped {}. Start Java's controller on every node, or restart \
                 namesrv there to go on with namesrv.",
                list(stopped)
            ));
        }
        let behind = self.ids_where(|node| node.stage.generation().is_some());
        if !behind.is_empty() {
            return Err(format!(
                "The controller waits for {} to leave a group that has ended. If that takes more \
                 than a few seconds, look at the status there.",
                list(behind)
            ));
        }
        Ok(())
    }

    /// Checks that the best offer has every change that was ever committed.
    fn check_offers(&self) -> Result<(), String> {
        let offering = |test: fn(Offer) -> bool| {
            self.ids_where(move |node| node.stage.offer().is_some_and(test))
        };
        let holders = offering(|offer| offer.has_state());
        let lost = offering(|offer| offer.is_lost);
        if holders.is_empty() && !lost.is_empty() {
            return Err(format!(
                "A controller has run on {}, but its folder namesrv-ID in controllerStorePath has \
                 lost its state, and no peer has any. Put the folder back. To start with no state, \
                 which ends failover for existing brokers, stop namesrv there and move both \
                 namesrv-ID and dledger-ID away.",
                list(lost)
            ));
        }
        // A salvage has been confirmed by the operator.
        if holders.is_empty() || !offering(|offer| offer.salvaged.is_some()).is_empty() {
            return Ok(());
        }
        let others = self.own.peers.iter().filter(|id| !holders.contains(id));
        let could_have_committed = others.clone().count() > self.own.peers.len() / 2;
        let unconfirmed: Vec<_> = others.filter(|id| !self.is_gone(id)).collect();
        if could_have_committed && !unconfirmed.is_empty() {
            return Err(format!(
                "Java's store was found only on {}, so it may lack the last changes. Check \
                 controllerStorePath on {}, and restart namesrv there. If a node has no store any \
                 more, or never had one, confirm that with {DROP_PEER}.",
                list(holders),
                list(unconfirmed)
            ));
        }
        Ok(())
    }

    pub(super) fn plan_duty(
        &self,
        generation: Generation,
        membership: &Membership,
        has_java_store: bool,
    ) -> Duty {
        let exporters = self.ids_where(|node| node.exported == Some(generation.id));
        if let Some(peer) = exporters.first() {
            let peer = (*peer).clone();
            return Duty::FetchExport { peer };
        }
        let is_salvaging = |node: &NodeState| {
            let offer = node.stage.offer();
            offer.is_some_and(|offer| offer.salvaged.is_some())
        };
        let leavers = self.ids_where(|node| node.ended.contains(&generation.id));
        let salvagers =
            self.ids_where(|node| node.ended.contains(&generation.id) && is_salvaging(node));
        if leavers != salvagers {
            return Duty::GiveUp;
        }
        if has_java_store {
            return Duty::Halt(two_stores(self.options));
        }
        let missing = self.missing_voters(membership);
        let is_written_off = missing.iter().all(|id| self.is_gone(id));
        if !salvagers.is_empty() || is_written_off && !self.has_majority(membership) {
            return Duty::Salvage;
        }
        let strangers = self.strangers(generation);
        if strangers.len() * 2 >= self.own.peers.len() {
            return Duty::Halt(separate_groups(strangers));
        }
        let diverged = self.ids_where(|node| {
            node.stage == self.own.stage && node.health.is_some_and(|its| its.has_diverged)
        });
        if !diverged.is_empty() {
            return Duty::Halt(format!(
                "A leader lacks changes that {} knows to be committed, so a node was restored from \
                 an old copy. The controllers elect no master from either state. Keep the one node \
                 with the newest state. Stop the others, move their folders namesrv-ID away, run \
                 {DROP_PEER} for each of them, and start them again.",
                list(diverged)
            ));
        }
        self.own
            .store_fault()
            .map_or(Duty::Run, |store_fault| self.plan_recovery(store_fault))
    }

    /// A store that may have forgotten entries or votes never votes again under its Raft id.
    fn plan_recovery(&self, store_fault: StoreFault) -> Duty {
        let sound = self.ids_where(|node| {
            node.stage == self.own.stage
                && node
                    .health
                    .is_none_or(|its| its.is_voter && its.store_fault.is_none())
        });
        if sound.len() > self.own.peers.len() / 2 {
            return Duty::Rejoin;
        }
        let (id, folder) = (&self.options.self_id, self.options.folder());
        let fault = match store_fault {
            StoreFault::Copied => "is a copy, which may be old",
            StoreFault::Reverted => "has lost changes, through damage or a restore",
        };
        let is_awaited = |id: &&String| self.node_state(id).is_none() && !self.is_gone(id);
        let awaited: Vec<_> = self.own.peers.iter().filter(is_awaited).collect();
        let remedy = if !awaited.is_empty() {
            format!(
                "The controller waits for {}, which may have a newer state. For a node that is gone \
                 for good, run {DROP_PEER}.",
                list(awaited)
            )
        } else if store_fault == StoreFault::Reverted && !self.is_gone(id) {
            format!(
                "Check the disk. To go on from the newest state that is left, run `namesrv \
                 controller drop-peer {id}`."
            )
        } else {
            return Duty::Salvage;
        };
        Duty::Halt(format!(
            "The store in {} {fault}. {remedy}",
            folder.display()
        ))
    }

    /// The last entry that a member of this node's generation knows to be committed.
    pub(super) fn committed(&self) -> Option<Position> {
        let members = self
            .nodes()
            .filter(|(_, node)| node.stage == self.own.stage);
        members.filter_map(|(_, node)| node.health?.committed).max()
    }

    /// The nodes that belong to another generation which has not ended.
    fn strangers(&self, own: Generation) -> BTreeSet<&String> {
        self.ids_where(|node| self.living_generation(node).is_some_and(|its| its != own))
    }

    fn is_present(&self, raft_id: u64) -> bool {
        self.nodes()
            .any(|(_, node)| node.raft_id == raft_id && node.store_fault().is_none())
    }

    /// The nodes that do not respond, or no longer have the store with which they voted.
    pub(super) fn missing_voters<'m>(&self, membership: &'m Membership) -> BTreeSet<&'m String> {
        let missing = membership.voter_ids().filter(|id| !self.is_present(*id));
        missing
            .filter_map(|id| membership.get_node(&id))
            .collect_tree()
    }

    pub(super) fn has_majority(&self, membership: &Membership) -> bool {
        membership.get_joint_config().iter().all(|voters| {
            voters.iter().filter(|id| self.is_present(**id)).count() > voters.len() / 2
        })
    }

    /// The advice of a member that takes part in Raft.
    pub(super) fn advise(
        &self,
        generation: Generation,
        membership: &Membership,
        has_leader: bool,
    ) -> Option<String> {
        if let Some(advice) = self.tls_advice() {
            return Some(advice);
        }
        let missing = self.missing_voters(membership);
        if !has_leader && !self.has_majority(membership) {
            let with_reason = missing.iter().map(|id| match self.poll.get(*id) {
                Some(Err(reason)) => format!("{id} ({reason})"),
                Some(Ok(node)) if node.store_fault().is_some() => {
                    format!("{id} (its store may be old)")
                }
                _ if self.own.peers.contains(*id) => format!("{id} (it has lost its store)"),
                _ => format!("{id} (it is not in controllerDLegerPeers)"),
            });
            let rejects = |id: &&String| self.refusal(id).is_some_and(|error| !error.runs_java);
            if missing.iter().any(rejects) {
                return Some(format!(
                    "This controller has no majority, because it cannot use {}. A peer that rejects its \
                     messages is running, so do not drop it. Correct the cause, and start any other peer.",
                    list(with_reason)
                ));
            }
            return Some(format!(
                "The controllers have no majority, so no master can be elected. These voters are \
                 missing: {}. Start them, or repair the network. If they run Java's controller \
                 after an export, remove namesrv-ID and dledger-ID here and start Java's too. Only \
                 if the data of all of them is gone for good, run {DROP_PEER} for each: the group \
                 then goes on from the remaining state, which may lack the last changes.",
                list(with_reason)
            ));
        }
        if !has_leader {
            return Some(ELECTING.to_owned());
        }
        let strangers = self.strangers(generation);
        if !strangers.is_empty() {
            return Some(separate_groups(strangers));
        }
        let unlisted = missing.iter().filter(|id| !self.own.peers.contains(**id));
        let unlisted: Vec<_> = unlisted.collect();
        (!unlisted.is_empty()).then(|| {
            format!(
                "controllerDLegerPeers lacks the voter {}. Add it to the list, or remove it from \
                 the group with {DROP_PEER}.",
                list(unlisted)
            )
        })
    }
}

pub(super) fn two_stores(options: &ReplicaOptions) -> String {
    format!(
        "Java's store is back in {}, so Java's controller may have run since namesrv did. Stop \
         namesrv. To go on from Java's state, move {} away on every node. To go on from the state \
         of namesrv, move Java's folder away.",
        options.java_folder().display(),
        options.folder().display(),
    )
}

fn separate_groups(strangers: BTreeSet<&String>) -> String {
    format!(
        "This node and {} belong to groups that were formed separately. Stop each node whose state \
         is wrong, remove its folders namesrv-ID and dledger-ID from controllerStorePath, and \
         start it again.",
        list(strangers)
    )
}

pub(super) fn list(items: impl IntoIterator<Item: ToString>) -> String {
    let mut items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    let last = items.pop().unwrap_or_default();
    if items.is_empty() {
        return last;
    }
    format!("{} and {last}", items.join(", "))
}
