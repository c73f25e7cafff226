//! Gives out ids, and registers brokers. No two brokers of a name ever have the same id.

use super::{Draft, Outcome, refuse, with_master};
use crate::controller::election::Ballot;
use crate::controller::event::{BrokerId, Event};
use crate::controller::groups::{FIRST_ID, Group, HOLD_PREFIX};
use crate::controller::removed_groups::RemovedGroups;
use crate::controller::request::Request;
use crate::controller::response::{self, Response};
use crate::controller::starts::Progress;
use crate::controller::watch::Health;
use crate::wire::codes::controller::response as code;
use crate::wire::codes::response::SYSTEM_BUSY;

/// The remedies for a broker whose registration is refused. The broker writes them to its log.
const NEW_ID: &str = "stop this broker, and start it with an empty store; if the whole group was not cleaned \
    since its last run, it is enough to delete the file brokerIdentity in its store";
const REMOVED_GROUP: &str = "if the group was cleaned, stop its brokers, delete the files brokerIdentity and \
    epochFileCheckpoint in their stores, and start the last master first; otherwise check controllerStorePath";

impl Ballot<'_> {
    /// Why a broker at this address cannot have this id, and what to do.
    fn objection(&self, id: BrokerId, address: &str) -> Option<String> {
        match self.group.address(id) {
            None => Some(format!(
                "has no broker with id {id}; if that id was cleaned, {NEW_ID}"
            )),
            Some(owner) if owner != address && self.shows_life(id) => Some(format!(
                "may still have a living broker with id {id} at {owner}; a broker that has moved from there starts \
                 after its heartbeat timeout; otherwise {NEW_ID}"
            )),
            Some(_) => None,
        }
    }
}

impl Draft<'_> {
    /// A member of the sync-state set that asks to register may have the longest log, so no election of this decision
    /// may pass it over.
    pub(in crate::controller) fn note_start(&mut self, request: &Request) {
        if let Request::Register {
            group, id, address, ..
        } = request
            && let Some(ballot) = self.find(group)
            && ballot.group.sync_state_set.contains(id)
        {
            let owner = ballot.watch.sender(ballot.group, *id);
            let progress = match ballot.objection(*id, address) {
                None => Progress::Registered,
                Some(_) if owner.is_some_and(|it| it.is_punctual(self.clock)) => {
                    Progress::Contested
                }
                Some(_) => Progress::Refused,
            };
            self.liveness.note_start(group, *id, progress, self.clock);
        }
    }

    fn check_length(&self, text: &str, code: i32) -> Result<(), Response> {
        let limit = self.options.limits.name_bytes;
        if text.len() > limit {
            return refuse(code, format!("a name or address exceeds {limit} bytes"));
        }
        Ok(())
    }

    /// The first id of a group that the state lacks.
    fn first_id(&self, name: &str) -> BrokerId {
        RemovedGroups::of(&self.groups)
            .next_id(name)
            .unwrap_or(FIRST_ID)
    }

    pub(super) fn next_id(&self, name: &str) -> Outcome {
        let group = self.trusted(name, code::BROKER_ID_INVALID)?;
        let id = group.map_or_else(|| self.first_id(name), Group::next_id);
        Ok(Response::success().with("nextBrokerId", &id))
    }

    pub(super) fn claim(
        &mut self,
        cluster: &str,
        name: &str,
        id: BrokerId,
        check_code: &str,
    ) -> Outcome {
        const CODE: i32 = code::BROKER_ID_INVALID;
        if name.starts_with(HOLD_PREFIX) {
            return refuse(
                CODE,
                format!("a broker name must not begin with {HOLD_PREFIX}"),
            );
        }
        let group = self.trusted(name, CODE)?;
        let first_id = group.is_none().then(|| self.first_id(name));
        match group.and_then(|group| group.members.get(&id)) {
            Some(member) if member.check_code == check_code => return Ok(Response::success()),
            Some(_) => return refuse(CODE, format!("another broker of {name} has id {id}")),
            None if let Some(first_id) = first_id.filter(|it| *it != id) => {
                return refuse(CODE, format!("the first id of {name} must be {first_id}"));
            }
            None if !(FIRST_ID..BrokerId::MAX).contains(&id) => {
                return refuse(CODE, format!("the id {id} is out of range"));
            }
            None => {}
        }
        for text in [cluster, name, check_code] {
            self.check_length(text, CODE)?;
        }
        self.reserve_member(name, id)?;
        self.push(Event::IdClaimed {
            group: name.to_owned(),
            cluster: cluster.to_owned(),
            id,
            address: check_code.split(';').next().unwrap_or_default().to_owned(),
            check_code: check_code.to_owned(),
        });
        Ok(Response::success())
    }

    pub(super) fn register(&mut self, name: &str, id: BrokerId, address: &str) -> Outcome {
        const CODE: i32 = code::BROKER_NEED_TO_BE_REGISTERED;
        // The end of a hold needs a living broker, and a broker sends no heartbeat before it has
        // registered. It learns no role while the hold lasts.
        let ballot = match self.find(name).filter(Ballot::are_holders_cleaned) {
            Some(ballot) => ballot,
            None if self.trusted(name, CODE)?.is_none() => {
                return refuse(
                    CODE,
                    format!("the controller has no group {name}; {REMOVED_GROUP}"),
                );
            }
            None => self.known(name, CODE)?,
        };
        let group = ballot.group;
        if let Some(objection) = ballot.objection(id, address) {
            self.check_length(address, code::INVALID_REQUEST)?;
            self.liveness.note_refusal(name, id, address, self.clock);
            return refuse(CODE, format!("{name} {objection}"));
        }
        let known_address = &group.members[&id].address;
        let is_restarted_master =
            group.master == Some(id) && ballot.watch.has_restarted(group, id, self.clock);
        // The request may be one that a running master has long given up, so it needs the same inquiry as a failover.
        // For a master that is only overdue, that inquiry begins within a third of its timeout.
        if is_restarted_master
            && (ballot.needs_inquiry() || ballot.watch.sender(group, id).is_some())
            && let Some(doubt) = ballot.doubt_of_peers(id)
        {
            return refuse(SYSTEM_BUSY, format!("{doubt} Try again."));
        }
        let mut response = match ballot.master_health() {
            Some(Health::Alive) if !is_restarted_master && ballot.unknown_epoch().is_none() => {
                with_master(Response::success(), group)
            }
            _ => Response::success(),
        };
        response.body = response::set_body(&group.sync_state_set, group.sync_state_set_epoch);
        if known_address != address {
            self.check_length(address, code::INVALID_REQUEST)?;
            let cluster = group.cluster.clone();
            if address.len() > known_address.len() {
                self.reserve_bytes(name, id, code::INVALID_REQUEST)?;
            }
            self.push(Event::AddressChanged {
                group: name.to_owned(),
                cluster,
                id,
                address: address.to_owned(),
            });
        }
        if is_restarted_master {
            self.depose_restarted_master(name);
        }
        Ok(response)
    }
}
