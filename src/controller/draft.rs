//! Decides requests one after another, on a copy of the state that has the events so far.

mod capacity;
mod clean;
mod identity;

use std::collections::{BTreeMap, BTreeSet};

use super::clock::Clock;
use super::election::{Ballot, Election};
use super::event::{Batch, BrokerId, Event};
use super::groups::{FIRST_ID, Group, Groups};
use super::hold::{self, StoredHold};
use super::liveness::Liveness;
use super::options::Options;
use super::removed_groups::RemovedGroups;
use super::report::Trouble;
use super::request::Request;
use super::response::{self, Notice, Response};
use super::watch::Health;
use crate::wire::codes::controller::response as code;
use crate::wire::codes::response::SYSTEM_BUSY;

/// Send no response or notice of a decision before its batch is committed. A batch without events needs
/// no commit. If the commit fails, drop the decision: its elections are due again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Decision {
    pub batch: Batch,
    /// One for each request, in their order.
    pub responses: Vec<Response>,
    pub notices: Vec<Notice>,
    pub elections: Vec<Election>,
}

/// The dead ids that a batch cleans to stay within the limits, by broker name.
pub(crate) type Cleans = BTreeMap<String, BTreeSet<BrokerId>>;

const TOO_MANY_CHANGES: &str = "too many changes at once; try again";

/// An error is a refusal. It is sent like any other response.
type Outcome = Result<Response, Response>;

fn refuse<T>(code: i32, remark: impl Into<String>) -> Result<T, Response> {
    Err(Response::refusal(code, remark))
}

pub(super) struct Draft<'a> {
    groups: Groups,
    liveness: &'a mut Liveness,
    clock: &'a Clock,
    options: &'a Options,
    response_bytes: usize,
    /// A search of all groups has found too few dead ids, so this decision does not repeat it.
    lacks_dead_ids: bool,
    pub(super) cleans: Cleans,
    pub(super) decision: Decision,
}

impl<'a> Draft<'a> {
    pub(super) fn new(
        groups: &Groups,
        liveness: &'a mut Liveness,
        clock: &'a Clock,
        options: &'a Options,
    ) -> Self {
        let mut decision = Decision::default();
        decision.batch.base_version = groups.version();
        Self {
            groups: groups.clone(),
            liveness,
            clock,
            options,
            response_bytes: 0,
            lacks_dead_ids: false,
            cleans: Cleans::new(),
            decision,
        }
    }

    pub(super) fn elect_if_due(&mut self, name: &str) {
        let Some(ballot) = self.find(name).filter(Ballot::is_due) else {
            return;
        };
        let (successor, may_master_run) = (ballot.successor(), ballot.may_master_run());
        // Only heartbeats have shown the lag, and a controller that restarts during the wait forgets those.
        if let Some(sync_state_set) = ballot.set_without_lag().filter(|_| successor.is_none()) {
            self.push(Event::SetChanged {
                group: name.to_owned(),
                sync_state_set,
            });
        }
        if successor.is_some() || !may_master_run {
            self.install(name, successor);
        }
    }

    /// Removes the stored hold if it has ended, and stores the holders that this node has heard.
    pub(super) fn update_hold(&mut self, name: &str) {
        if self.find(name).is_none_or(|ballot| ballot.has_stale_hold()) {
            self.end_hold(name);
        }
        while !self.is_full()
            && self
                .options
                .limits
                .has_capacity_for_hold(self.groups.size_bytes())
            && let Some(ballot) = self.find(name)
            && let Some(holder) = ballot.unstored_holder()
        {
            self.push(hold::holder_added(name, ballot.group, holder));
        }
    }

    fn end_hold(&mut self, name: &str) {
        let stored = StoredHold(self.groups.hold(name));
        let has_master_restarted = stored.has_master_restarted();
        if stored.exists() {
            self.push(hold::ended(name));
        }
        if has_master_restarted {
            self.depose_restarted_master(name);
        }
    }

    /// A broker that takes the same epoch twice overwrites the offset at which that epoch began, and
    /// its slaves can no longer match their logs with its own (`AutoSwitchHAService.changeToMaster`).
    /// So the group loses its master, and the broker asks for an election in the next step of its start.
    /// A held group keeps its epoch until the hold ends.
    fn depose_restarted_master(&mut self, name: &str) {
        let stored = StoredHold(self.groups.hold(name));
        if !stored.exists() {
            self.push(Event::Elected {
                group: name.to_owned(),
                master: None,
            });
        } else if !stored.has_master_restarted() {
            self.push(hold::master_restarted(name));
        }
    }

    fn is_full(&self) -> bool {
        self.decision.batch.events.len() >= self.options.limits.events_in_batch
    }

    pub(super) fn respond(&mut self, request: &Request) {
        let either = |outcome: Outcome| outcome.unwrap_or_else(|refusal| refusal);
        let named = |outcome, cluster: &String, group: &String| {
            let response = either(outcome).with("clusterName", cluster);
            response.with("brokerName", group)
        };
        if let Request::Elect { group, .. }
        | Request::Register { group, .. }
        | Request::Clean { group, .. }
        | Request::ClaimId { group, .. } = request
            && !self.is_full()
        {
            self.update_hold(group);
        }
        let response = match request {
            _ if self.is_full() && !request.is_read() => {
                Response::refusal(SYSTEM_BUSY, TOO_MANY_CHANGES)
            }
            Request::ChangeSet {
                group,
                master,
                master_epoch,
                sync_state_set: set,
                sync_state_set_epoch: set_epoch,
            } => self
                .change_set(group, *master, *master_epoch, set, *set_epoch)
                .unwrap_or_else(|refusal| refusal.with("newSyncStateSetEpoch", &0)),
            Request::Elect {
                group,
                id,
                is_designated,
            } => either(self.elect(group, *id, *is_designated)),
            Request::Register {
                cluster,
                group,
                id,
                address,
            } => named(self.register(group, *id, address), cluster, group),
            Request::GetGroup { group } => either(self.get_group(group)),
            Request::GetDetails { groups } => either(self.get_details(groups)),
            Request::Clean {
                group,
                ids,
                includes_living,
            } => either(self.clean(group, ids, *includes_living)),
            Request::NextId { cluster, group } => named(self.next_id(group), cluster, group),
            Request::ClaimId {
                cluster,
                group,
                id,
                check_code,
            } => named(self.claim(cluster, group, *id, check_code), cluster, group),
        };
        self.response_bytes += response.body.len();
        self.decision.responses.push(response);
    }

    fn push(&mut self, event: Event) {
        self.groups.apply(&event);
        self.decision.batch.events.push(event);
    }

    fn find<'b>(&'b self, name: &'b str) -> Option<Ballot<'b>> {
        self.groups.get(name).map(|group| self.ballot(name, group))
    }

    fn ballot<'b>(&'b self, name: &'b str, group: &'b Group) -> Ballot<'b> {
        Ballot::new(
            name,
            group,
            &self.groups,
            self.liveness,
            self.clock,
            self.options,
        )
    }

    /// The group, or a refusal with `code` if its brokers know a later epoch than the state.
    fn trusted(&self, name: &str, code: i32) -> Result<Option<&Group>, Response> {
        let group = self.groups.get(name);
        let unknown_epoch = match group {
            Some(group) => self.ballot(name, group).unknown_epoch(),
            None => self.liveness.watch(name).epoch_of_unknown_group(self.clock),
        };
        match unknown_epoch {
            Some(epoch) => refuse(code, Trouble::of_unknown_epoch(epoch, group).to_string()),
            None => Ok(group),
        }
    }

    /// Like [`Self::trusted`], but also refuses an unknown group.
    fn known<'b>(&'b self, name: &'b str, code: i32) -> Result<Ballot<'b>, Response> {
        match self.trusted(name, code)? {
            Some(group) => Ok(self.ballot(name, group)),
            None => refuse(code, format!("the controller has no group {name}")),
        }
    }

    fn get_group(&self, name: &str) -> Outcome {
        let group = self.known(name, code::BROKER_METADATA_NOT_EXIST)?.group;
        Ok(Response {
            ext: response::master_fields(group),
            body: response::set_body(&group.sync_state_set, group.sync_state_set_epoch),
            ..Response::success()
        })
    }

    fn get_details(&self, names: &BTreeSet<String>) -> Outcome {
        if self.response_bytes >= self.options.limits.response_bytes {
            return refuse(SYSTEM_BUSY, "too many large responses at once; try again");
        }
        let groups = names.iter();
        let groups = groups.filter_map(|name| Some((&**name, self.groups.get(name)?)));
        let is_alive =
            |name: &str, group: &Group, id| self.ballot(name, group).health(id) == Health::Alive;
        Ok(Response {
            body: response::details_body(groups, is_alive),
            ..Response::success()
        })
    }

    fn change_set(
        &mut self,
        name: &str,
        master: BrokerId,
        master_epoch: i32,
        set: &BTreeSet<BrokerId>,
        set_epoch: i32,
    ) -> Outcome {
        const FAILED: i32 = code::ALTER_SYNC_STATE_SET_FAILED;
        let group = self.known(name, FAILED)?.group;
        // A busy master reports a new slave once for each of its acknowledgements, until the first response arrives.
        if *set == group.sync_state_set {
            return refuse(FAILED, "the sync-state set stays the same");
        }
        if group.master != Some(master) {
            let remark = format!("broker {master} is not the master of {name}");
            return refuse(code::INVALID_MASTER, remark);
        }
        if master_epoch != group.master_epoch {
            let remark = format!("the master epoch is {}", group.master_epoch);
            return refuse(code::FENCED_MASTER_EPOCH, remark);
        }
        if set_epoch != group.sync_state_set_epoch {
            let remark = format!("the epoch of the set is {}", group.sync_state_set_epoch);
            return refuse(code::FENCED_SYNC_STATE_SET_EPOCH, remark);
        }
        // After a refusal, the master waits for each slave of its old set and of the refused one, even for a stopped
        // slave (`AutoSwitchHAService.getSyncStateSet`). So unlike Java, this accepts a member that sends no heartbeats,
        // and cleaned ids. The state's size allows for one cleaned id for each member.
        let strangers = set.iter().filter(|id| !group.members.contains_key(id));
        let is_invalid = |(count, id): &(usize, &BrokerId)| {
            *count >= group.members.len() || !(FIRST_ID..group.next_id()).contains(id)
        };
        if let Some((_, id)) = strangers.enumerate().find(is_invalid) {
            let remark = format!("{name} has no broker with id {id}");
            return refuse(code::INVALID_REPLICAS, remark);
        }
        if !set.contains(&master) {
            return refuse(FAILED, "the sync-state set must contain the master");
        }
        self.push(Event::SetChanged {
            group: name.to_owned(),
            sync_state_set: set.clone(),
        });
        let epoch = set_epoch.saturating_add(1);
        let mut response = Response::success().with("newSyncStateSetEpoch", &epoch);
        response.body = response::set_body(set, epoch);
        Ok(response)
    }

    fn elect(&mut self, name: &str, id: Option<BrokerId>, is_designated: bool) -> Outcome {
        const UNKNOWN: i32 = code::BROKER_NEED_TO_BE_REGISTERED;
        if let (true, Some(id), Some(ballot)) = (is_designated, id, self.find(name))
            && ballot.are_holders_cleaned()
            && ballot.is_eligible(id)
        {
            self.end_hold(name);
        }
        let ballot = self.known(name, UNKNOWN)?;
        let group = ballot.group;
        let is_first = !group.has_had_master();
        let winner = match (id, ballot.master_health()) {
            (Some(id), _) if is_first => group.members.contains_key(&id).then_some(id),
            _ if is_designated => id.filter(|id| ballot.is_eligible(*id)),
            (_, Some(Health::Alive)) | (None, Some(Health::Uncertain)) => group.master,
            (_, Some(Health::Uncertain)) => ballot.successor().and(group.master),
            (_, Some(Health::Dead)) => ballot.successor(),
            (_, None) => ballot.successor_asked_by(id),
        };
        if winner.is_none() {
            if let Some(id) = id.filter(|_| is_designated)
                && let Some(lag_ms) = ballot.designated_lag_ms(id)
            {
                return refuse(code::ELECT_MASTER_FAILED, lag_remark(name, id, lag_ms));
            }
            if let Some(loss) = id.and_then(|id| ballot.loss_of(id)) {
                return refuse(code::ELECT_MASTER_FAILED, loss.to_string());
            }
            if id.is_some() || is_designated {
                let remark = format!("no such broker of {name} is both alive and in sync");
                return refuse(code::ELECT_MASTER_FAILED, remark);
            }
            // Java would never give a master to a group with a later epoch and an empty sync-state set.
            if !is_first {
                self.install(name, None);
            }
            let remark = format!("{name} has no master, and no broker can take over");
            return refuse(code::MASTER_NOT_AVAILABLE, remark);
        }
        if winner == group.master {
            let kept = Response::refusal(code::MASTER_STILL_EXIST, "the master stays the same");
            let mut response = with_master(kept, group);
            response.body = response::unchanged_master_body(group);
            return Ok(response);
        }
        if is_first {
            self.continue_epochs(name)?;
            self.liveness.note_first_election(name, self.clock);
        }
        self.install(name, winner);
        let group = self.known(name, UNKNOWN)?.group;
        let mut response = with_master(Response::success(), group);
        response.body = response::new_master_body(name, group);
        Ok(response)
    }

    /// Raises the master epoch of a new group to that of a removed one. Each step is an event, as in Java's log, so a very
    /// high epoch needs several batches.
    fn continue_epochs(&mut self, name: &str) -> Result<(), Response> {
        let epoch = self.groups.get(name).map_or(0, |group| group.master_epoch);
        let steps = (epoch..RemovedGroups::of(&self.groups).last_epoch(name)).len();
        let limit = self.options.limits.events_in_batch;
        for _ in 0..steps.min(limit) {
            let (group, master) = (name.to_owned(), None);
            self.push(Event::Elected { group, master });
        }
        if steps > limit {
            return refuse(SYSTEM_BUSY, TOO_MANY_CHANGES);
        }
        if let Some(event) = RemovedGroups::of(&self.groups).released(name) {
            self.push(event);
        }
        Ok(())
    }

    /// Records the result of an election, and tells the living members about a new master.
    fn install(&mut self, name: &str, master: Option<BrokerId>) {
        let Some(ballot) = self.find(name) else {
            return;
        };
        let previous = ballot.group.master;
        let is_unclean =
            ballot.group.has_had_master() && master.is_some_and(|id| !ballot.is_in_sync(id));
        self.push(Event::Elected {
            group: name.to_owned(),
            master,
        });
        let Some(group) = self.groups.get(name) else {
            return;
        };
        self.decision.elections.push(Election {
            group: name.to_owned(),
            previous,
            master,
            master_epoch: group.master_epoch,
            is_unclean,
        });
        if master.is_none() || !self.options.notify_brokers {
            return;
        }
        let watch = self.liveness.watch(name);
        for (id, member) in &group.members {
            if watch.living(group, *id, self.clock).is_some() {
                (self.decision.notices).extend(Notice::new(&member.address, name, group));
            }
        }
    }
}

fn lag_remark(name: &str, id: BrokerId, lag_ms: u64) -> String {
    format!(
        "broker {id} of {name} lags by at least {:.1} s, so its election would lose messages; try again when it has \
         caught up, or accept the loss with enableElectUncleanMaster=true",
        lag_ms as f64 / 1000.0
    )
}

fn with_master(mut response: Response, group: &Group) -> Response {
    response.ext = response::master_fields(group);
    response.with("syncStateSetEpoch", &group.sync_state_set_epoch)
}
