//! The replica's task: it opens the store, takes the node from phase to phase, and starts over
//! after an error. Each step is one synced write, and the next is derived from the files, so the
//! process may die anywhere.
//!
//! After a disk error, the node leaves Raft and reopens the store every two seconds. After an export,
//! the next start imports Java's store again, whether or not Java has run.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use openraft::StoredMembership;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::format::Position;
use super::gate::Gate;
use super::handover::hand_over_if_due;
use super::member::Member;
use super::messages::{Request, Response, Stage};
use super::network::{CallError, Poll};
use super::options::ReplicaOptions;
use super::plan::{Duty, Forming, two_stores};
use super::record::{Export, Generation, JavaEnd, Offer, Phase, Record, Salvaged};
use super::shared::{Shared, Stored};
use super::status::{State, Voting};
use super::store::{Disk, FolderLock, Machine};
use super::trouble::Trouble;
use super::types::{Applied, Membership, invalid};
use crate::collect::CollectTree as _;
use crate::controller::Groups;
use crate::server::controller::java_store::{self, JavaStore, StoreError};

/// Runs until `stop` changes or its sender is dropped.
pub(super) async fn run(shared: Arc<Shared>, mut stop: watch::Receiver<()>) {
    let mut lock = None;
    let mut has_exported = false;
    loop {
        let disk = Disk::default();
        let trouble = tokio::select! {
            Err(trouble) = live(&shared, &disk, &mut lock, &mut has_exported) => Some(trouble),
            _ = stop.changed() => None,
        };
        shared.current().withdraw();
        match &trouble {
            Some(trouble) => shared.report(State::Failed, trouble.advice(shared.options())),
            None => shared.status.send_modify(|status| {
                (status.state, status.is_leader, status.leader) = (State::Waiting, false, None);
                status.voting = Voting::No;
            }),
        }
        stop_raft(&shared).await;
        disk.close().await;
        let pause = shared.options().lease();
        if trouble.is_none() || timeout(pause, stop.changed()).await.is_ok() {
            return;
        }
    }
}

async fn stop_raft(shared: &Shared) {
    let member = shared.current().member.take();
    if let Some(member) = member {
        let _ = member.raft.shutdown().await;
    }
}

async fn live(
    shared: &Shared,
    disk: &Disk,
    lock: &mut Option<FolderLock>,
    has_exported: &mut bool,
) -> Result<Infallible, Trouble> {
    let options = shared.options();
    let folder = options.folder();
    if lock.is_none() {
        let folder = folder.clone();
        let take = tokio::task::spawn_blocking(move || FolderLock::take(&folder));
        *lock = Some(take.await.map_err(io::Error::from)??);
    }
    let new = Record {
        group: options.group.clone(),
        self_id: options.self_id.clone(),
        raft_id: random_id()?,
        ended: BTreeSet::new(),
        phase: Phase::Free,
    };
    let mut record = disk.open(&folder, new.clone(), options.cache_bytes).await?;
    if (&record.group, &record.self_id) != (&options.group, &options.self_id) {
        if !matches!(record.phase, Phase::Free) {
            return Err(Trouble::Refused(format!(
                "The store in {} belongs to the node {} of the group {}, but this is {} of {}. \
                 Correct controllerDLegerSelfId, controllerDLegerGroup or controllerStorePath.",
                folder.display(),
                record.self_id,
                record.group,
                options.self_id,
                options.group,
            )));
        }
        // A free node has no vote and no log, so its settings may still be corrected.
        record = new;
    }
    let mut node = Node {
        shared,
        options,
        disk,
        record,
        gate: Arc::new(Gate::new(disk.clone())),
    };
    if disk.condition().store_fault.is_some() && !matches!(node.record.phase, Phase::Member(_)) {
        // The store may be a copy from before the node voted under this id.
        node.enter_anew(node.record.phase.clone()).await?;
    }
    loop {
        match node.record.phase.clone() {
            Phase::Free => node.offer_java_store(None).await?,
            Phase::Ready { offer, groups } => node.form(offer, &groups).await?,
            Phase::Member(generation) => node.serve(generation).await?,
            Phase::Exported(export) => node.export(&export, has_exported).await?,
        }
    }
}

fn random_id() -> io::Result<u64> {
    getrandom::u64().map_err(|error| io::Error::other(error.to_string()))
}

/// Has one method for each [`Phase`]. When one returns, `live` calls that of the stored phase.
struct Node<'a> {
    shared: &'a Shared,
    options: &'a ReplicaOptions,
    disk: &'a Disk,
    record: Record,
    gate: Arc<Gate>,
}

impl Node<'_> {
    async fn java<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path, &str) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, Trouble> {
        let (path, id) = (
            self.options.store_path.clone(),
            self.options.self_id.clone(),
        );
        Ok(self.disk.run(move || work(&path, &id)).await??)
    }

    async fn fence(&self) -> Result<(), Trouble> {
        if let Some(backup) = self.java(java_store::retire).await? {
            tracing::info!(backup = %backup.display(), "moved Java's controller store");
        }
        Ok(())
    }

    async fn enter(&mut self, phase: Phase) -> Result<(), Trouble> {
        self.record.phase = phase;
        Ok(self.disk.save_record(self.record.clone()).await?)
    }

    /// Enters the phase with a new Raft id, so the node's earlier votes and log no longer count.
    async fn enter_anew(&mut self, phase: Phase) -> Result<(), Trouble> {
        self.record.raft_id = random_id()?;
        self.gate = Arc::new(Gate::new(self.disk.clone()));
        // The write clears the store's fault, so peers must not see the old id any more.
        if self.disk.condition().store_fault.is_some() {
            self.shared.current().withdraw();
        }
        self.enter(phase).await
    }

    async fn wait(&self, advice: String) {
        self.shared.report(State::Waiting, advice);
        sleep(self.options.time_unit).await;
    }

    fn plan_forming(&self, poll: &Poll, offer: Offer) -> Forming {
        let plan = self.shared.view(poll, |view| view.plan_forming(offer));
        plan.expect("the node has announced its standing")
    }

    /// Waits with Java's store untouched, until a group can be formed or joined.
    async fn offer_java_store(&mut self, exported_term: Option<u64>) -> Result<(), Trouble> {
        let (offer, _) = self.read_offer(exported_term).await?;
        self.shared.announce(&self.record, Stage::Free(offer));
        while let Forming::Wait(advice) = self.plan_forming(&self.shared.poll().await, offer) {
            self.wait(advice).await;
        }
        let (latest, groups) = self.read_offer(exported_term).await?;
        if latest == offer {
            let groups = groups.to_bytes();
            self.enter(Phase::Ready { offer, groups }).await?;
            self.fence().await?;
        }
        Ok(())
    }

    async fn read_offer(&self, exported_term: Option<u64>) -> Result<(Offer, Groups), Trouble> {
        let store = self.java(java_store::read).await?;
        let java = store.as_ref().map(|store| JavaEnd {
            term: store.last_term,
            index: store.last_index,
        });
        if java.map(|end| end.term) < exported_term {
            return Err(Trouble::Refused(format!(
                "The store that the export wrote to {} is missing, or was replaced by an older \
                 one. Put the store that Java's controller used last there. If other controllers \
                 have it, you can instead stop namesrv and move both that folder and {} away.",
                self.options.java_folder().display(),
                self.options.folder().display(),
            )));
        }
        let mut offer = Offer {
            java,
            ..Offer::default()
        };
        if let Some(JavaStore { groups, .. }) = store {
            return Ok((offer, groups));
        }
        let options = self.options.clone();
        let unlisted = self.disk.run(move || find_unlisted_store(&options));
        if let Some(name) = unlisted.await?? {
            return Err(Trouble::Refused(format!(
                "This node has no state, but {} holds {name}, whose id is not in \
                 controllerDLegerPeers. If that is this node's store, give the node its old id \
                 again. Otherwise move that folder away, or choose another controllerStorePath.",
                self.options.store_path.display(),
            )));
        }
        offer.is_lost = self.java(java_store::is_retired).await?;
        Ok((offer, Groups::default()))
    }

    async fn form(&mut self, offer: Offer, groups: &[u8]) -> Result<(), Trouble> {
        if self.java(java_store::read).await?.is_some() {
            // The process died before it set the fence, so Java may have run since.
            return match offer.salvaged {
                None => self.enter_anew(Phase::Free).await,
                Some(_) => Err(Trouble::Refused(two_stores(self.options))),
            };
        }
        self.fence().await?;
        self.shared.announce(&self.record, Stage::Ready(offer));
        let (generation, start, poll) = loop {
            let poll = self.shared.poll().await;
            match self.plan_forming(&poll, offer) {
                Forming::Wait(advice) => self.wait(advice).await,
                Forming::Prepare => unreachable!("the node is ready"),
                Forming::Found(voters) => {
                    let ids = voters.keys().copied().collect_tree();
                    let membership = Membership::new(vec![ids], voters).map_err(invalid)?;
                    let log_id = Some(Position::default().into());
                    let start = Applied {
                        log_id,
                        membership: StoredMembership::new(log_id, membership),
                        is_exported: false,
                        groups: self.founding_state(&poll, groups)?,
                    };
                    let (id, java) = (random_id()?, offer.java);
                    break (Generation { id, java }, start, poll);
                }
                Forming::Join { peer, generation } => {
                    let request = Request::Snapshot {
                        generation: generation.id,
                    };
                    match self.fetch(&peer, request).await {
                        Some(Response::Snapshot(start))
                            if self.confirm_join(generation, offer).await =>
                        {
                            break (generation, start.restore()?, poll);
                        }
                        _ => sleep(self.options.time_unit).await,
                    }
                }
            }
        };
        let ended = poll.values().flatten().flat_map(|peer| &peer.ended);
        self.record.ended.extend(ended);
        self.record.phase = Phase::Member(generation);
        self.disk.reset(self.record.clone(), start).await?;
        self.shared.current().gone.clear();
        Ok(())
    }

    /// After `drop-peer`, a generation can end while this node joins it. The next one must not count on
    /// this node's Raft id, which the node would give up on leaving the old one. So the node first stops
    /// looking ready, and then checks that the generation goes on. If not, it is ready again.
    async fn confirm_join(&self, generation: Generation, offer: Offer) -> bool {
        self.shared.current().withdraw();
        let poll = self.shared.peers.poll().await;
        let peers = || poll.values().flatten();
        let goes_on = peers().any(|peer| peer.stage == Stage::Member(generation))
            && !peers().any(|peer| peer.ended.contains(&generation.id));
        if !goes_on {
            self.shared.announce(&self.record, Stage::Ready(offer));
        }
        goes_on
    }

    fn founding_state(&self, poll: &Poll, offered: &[u8]) -> io::Result<Groups> {
        let groups = Groups::from_bytes(offered).map_err(invalid)?;
        if groups.is_empty()
            || self.shared.view(poll, |view| view.may_offers_be_old()) == Some(false)
        {
            return Ok(groups);
        }
        tracing::warn!(
            "The controllers go on from a state that may lack the last changes. No slave can be \
             elected until its master has reported it as in sync again."
        );
        Ok(groups.without_trust_in_sets())
    }

    async fn fetch(&self, peer: &str, request: Request) -> Option<Response> {
        let timeout = self.options.transfer_timeout();
        let response = self.shared.peers.call(peer, request, timeout).await;
        let report = |reason: &CallError| {
            let advice = format!(
                "The controller cannot get the state from {peer}: {reason}. It keeps trying. If \
                 this lasts, check that node and the network."
            );
            self.shared.report(State::Waiting, advice);
        };
        response.inspect_err(report).ok()
    }

    async fn serve(&mut self, generation: Generation) -> Result<(), Trouble> {
        let has_java_store = self.java(java_store::read).await?.is_some();
        if !has_java_store {
            self.refuse_copied_log().await?;
            self.fence().await?;
        }
        let machine = Machine::load(self.disk).await?;
        self.shared.current().machine = Some(machine.clone());
        let stored = machine.replay_whole_log().await?;
        let membership = stored.membership.membership();
        self.shared.current().stored = Some(Stored {
            disk: self.disk.clone(),
            gate: self.gate.clone(),
            membership: membership.clone(),
        });
        self.shared
            .announce(&self.record, Stage::Member(generation));
        let poll = self.poll_for_gate(membership).await;
        let mut duty = self.plan_duty(&poll, generation, membership, has_java_store);
        if duty == Duty::Run {
            duty = self.run_raft(generation, &machine).await?;
        }
        let applied = machine.applied().clone();
        if applied.is_exported {
            return self.end_by_export(generation, &applied.groups).await;
        }
        match duty {
            Duty::Run => {}
            Duty::Halt(advice) => {
                self.shared.report(State::Waiting, advice);
                sleep(self.options.lease()).await;
            }
            Duty::FetchExport { peer } => {
                let request = Request::Exported {
                    generation: generation.id,
                };
                match self.fetch(&peer, request).await {
                    Some(Response::Exported(export)) => {
                        let groups = Groups::from_bytes(&export.groups).map_err(invalid)?;
                        self.end_by_export(generation, &groups).await?;
                    }
                    _ => sleep(self.options.time_unit).await,
                }
            }
            Duty::GiveUp => {
                tracing::warn!("the controllers went on without this node, which joins them anew");
                self.disk.keep_copy(&self.options.folder()).await?;
                self.record.ended.insert(generation.id);
                self.enter_anew(Phase::Free).await?;
            }
            Duty::Rejoin => {
                tracing::warn!(
                    "the controller's store is a copy or has lost changes, so this node joins the \
                     others anew"
                );
                self.disk.keep_copy(&self.options.folder()).await?;
                self.enter_anew(Phase::Free).await?;
            }
            Duty::Salvage => self.salvage(generation, &machine).await?,
        }
        Ok(())
    }

    /// The import has moved Java's log away, so a log behind the fence was copied there since.
    /// Whoever did that wants it imported, and must not see it vanish into a backup.
    async fn refuse_copied_log(&self) -> Result<(), Trouble> {
        let data = self.options.java_folder().join("data");
        let has_log = move || fs::read_dir(data).is_ok_and(|mut files| files.next().is_some());
        if !self.disk.run(has_log).await? || !self.java(java_store::is_retired).await? {
            return Ok(());
        }
        Err(Trouble::Refused(format!(
            "A store of Java's controller was copied into {java}, but namesrv has a state of its \
             own. To import Java's, stop namesrv on every node, move both {java} and {} away, and \
             copy Java's store again. To keep the state of namesrv, move only {java} away.",
            self.options.folder().display(),
            java = self.options.java_folder().display(),
        )))
    }

    async fn poll_for_gate(&self, membership: &Membership) -> Poll {
        let poll = self.shared.poll().await;
        self.shared.view(&poll, |view| {
            let mut seen = self.gate.seen();
            seen.committed = view.committed();
            seen.polls_without_majority = match view.has_majority(membership) {
                true => 0,
                false => seen.polls_without_majority.saturating_add(1),
            };
        });
        poll
    }

    fn plan_duty(
        &self,
        poll: &Poll,
        generation: Generation,
        membership: &Membership,
        has_java_store: bool,
    ) -> Duty {
        let plan = self.shared.view(poll, |view| {
            view.plan_duty(generation, membership, has_java_store)
        });
        plan.expect("the node has announced its standing")
    }

    /// Takes part in Raft until an export is applied or the node has another duty.
    async fn run_raft(&self, generation: Generation, machine: &Machine) -> Result<Duty, Trouble> {
        let (peers, id) = (&self.shared.peers, self.record.raft_id);
        let member = Member::start(peers, id, generation, self.disk, machine, self.gate.clone());
        let member = Arc::new(member.await?);
        self.shared.current().member = Some(member.clone());
        let interval = self.options.time_unit;
        let watch_raft = async {
            let mut metrics = member.raft.metrics();
            while !machine.applied().is_exported {
                if let Err(fatal) = member.metrics().running_state {
                    return Err(self.disk.first_error().unwrap_or_else(|| invalid(fatal)));
                }
                self.shared.report_running(&member);
                // The lease also runs out while Raft waits for the disk and reports nothing.
                if let Ok(Err(closed)) = timeout(interval, metrics.changed()).await {
                    return Err(self.disk.first_error().unwrap_or_else(|| invalid(closed)));
                }
            }
            Ok(Duty::Run)
        };
        let watch_peers = async {
            let mut pause = interval;
            loop {
                sleep(pause).await;
                let poll = self.poll_for_gate(&member.membership()).await;
                match self.plan_duty(&poll, generation, &member.membership(), false) {
                    Duty::Run => member.admit(&poll).await,
                    other => return other,
                }
                hand_over_if_due(self.shared, &member, &poll).await;
                // A node that is being replaced should vote before the next one is stopped.
                let missing = self.shared.view(&poll, |view| {
                    view.missing_voters(&member.membership()).len()
                });
                pause = if missing == Some(0) {
                    2 * interval
                } else {
                    interval / 2
                };
            }
        };
        let duty = tokio::select! {
            duty = watch_raft => duty?,
            duty = watch_peers => duty,
        };
        let advice = "The controller is leaving its group. If that takes more than a few seconds, \
                      check the disk of controllerStorePath.";
        self.shared.report(State::Waiting, advice.to_owned());
        stop_raft(self.shared).await;
        Ok(duty)
    }

    async fn salvage(&mut self, generation: Generation, machine: &Machine) -> Result<(), Trouble> {
        let state = machine.replay_whole_log().await?;
        if state.is_exported {
            return self.end_by_export(generation, &state.groups).await;
        }
        let salvaged = Salvaged {
            earlier_generations: self.record.ended.len() as u64,
            position: state.log_id.map_or_default(Into::into),
        };
        let offer = Offer {
            java: generation.java,
            salvaged: Some(salvaged),
            is_lost: false,
        };
        self.record.ended.insert(generation.id);
        let groups = state.groups.to_bytes();
        self.enter_anew(Phase::Ready { offer, groups }).await
    }

    async fn end_by_export(&mut self, ended: Generation, groups: &Groups) -> Result<(), Trouble> {
        self.record.ended.insert(ended.id);
        let export = Export {
            generation: ended.id,
            term: ended.export_term(),
            groups: groups.to_bytes(),
        };
        self.enter_anew(Phase::Exported(export)).await
    }

    /// The fence stands until Java's store is complete. After that, only Java's store counts.
    async fn export(&mut self, export: &Export, has_exported: &mut bool) -> Result<(), Trouble> {
        if self.java(java_store::is_retired).await? {
            let groups = Groups::from_bytes(&export.groups).map_err(invalid)?;
            let (term, file_size) = (export.term, self.options.mapped_file_size);
            *has_exported = true;
            self.java(move |path, id| java_store::write(path, id, &groups, term, file_size))
                .await?;
        }
        if !*has_exported {
            return self.offer_java_store(Some(export.term)).await;
        }
        self.shared.announce(&self.record, Stage::Stopped);
        let advice = format!(
            "An export has stopped this controller, and Java's store is in {}. When every node has \
             written its store, stop namesrv and start Java's controller. To go on with namesrv \
             instead, restart it on every node.",
            self.options.java_folder().display()
        );
        loop {
            self.shared.report(State::Exported, advice.clone());
            sleep(self.options.lease()).await;
            self.shared.poll().await;
        }
    }
}

/// Finds the store of a node whose id was changed. Several listed nodes may share a folder.
fn find_unlisted_store(options: &ReplicaOptions) -> io::Result<Option<String>> {
    for entry in fs::read_dir(&options.store_path)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        // Every node that has ever had state has this folder, with Java's store or the fence.
        let id = name.strip_prefix("dledger-");
        if id.is_some_and(|id| !options.peers.iter().any(|peer| peer == id)) {
            return Ok(Some(name));
        }
    }
    Ok(None)
}
