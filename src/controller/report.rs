//! A group as the status page, the metrics and `why` show it.

use std::collections::BTreeMap;
use std::fmt;

use super::clock::Clock;
use super::conflict::IdConflict;
use super::election::Ballot;
use super::event::BrokerId;
use super::groups::Group;
use super::hold::Holder;
use super::watch::{Health, Watch};
use crate::collect::CollectTree as _;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupReport {
    pub name: String,
    pub cluster: String,
    pub master: Option<BrokerId>,
    pub master_epoch: i32,
    pub sync_state_set_epoch: i32,
    /// For a group that the state does not know, these are the senders of heartbeats. A held group
    /// also lists the brokers that cause the hold.
    pub members: Vec<MemberReport>,
    /// `None` if the master is alive and another broker could take over.
    pub trouble: Option<Trouble>,
    /// Only the leader knows of a broker that it refuses.
    pub id_conflict: Option<IdConflict>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberReport {
    pub id: BrokerId,
    pub address: String,
    pub is_in_sync: bool,
    pub health: Health,
    /// From the last heartbeat, if there was one.
    pub epoch: Option<i32>,
    pub max_offset: Option<i64>,
}

/// Why a group has no master, or could not fail over. It displays as an explanation for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// Brokers have had a master, but the state does not know their group.
    UnknownGroup {
        broker_epoch: i32,
    },
    /// Brokers have had a later master than the state knows.
    OutdatedState {
        broker_epoch: i32,
        state_epoch: i32,
    },
    NeverElected,
    /// The group has no master until one of these brokers is alive and asks for an election.
    NoMaster {
        sync_state_set: Vec<BrokerId>,
    },
    MasterSilent {
        has_successor: bool,
    },
    NoSlave,
    NoSlaveInSync,
    NoLivingSlaveInSync,
}

impl Trouble {
    pub(super) fn of_unknown_epoch(broker_epoch: i32, group: Option<&Group>) -> Self {
        match group {
            None => Self::UnknownGroup { broker_epoch },
            Some(group) => Self::OutdatedState {
                broker_epoch,
                state_epoch: group.master_epoch,
            },
        }
    }

    fn of(ballot: &Ballot<'_>) -> Option<Self> {
        let group = ballot.group;
        if let Some(epoch) = ballot.unknown_epoch() {
            return Some(Self::of_unknown_epoch(epoch, Some(group)));
        }
        let has_successor = ballot.successor().is_some();
        Some(match ballot.master_health() {
            None if !group.has_had_master() => Self::NeverElected,
            None => Self::NoMaster {
                sync_state_set: group.sync_state_set.iter().copied().collect(),
            },
            Some(Health::Uncertain | Health::Dead) => Self::MasterSilent { has_successor },
            Some(Health::Alive) if has_successor => return None,
            Some(Health::Alive) if group.members.len() == 1 => Self::NoSlave,
            Some(Health::Alive) if group.sync_state_set.len() == 1 => Self::NoSlaveInSync,
            Some(Health::Alive) if ballot.lagging_members().next().is_some() => Self::NoSlaveInSync,
            Some(Health::Alive) => Self::NoLivingSlaveInSync,
        })
    }

    /// Whether the controller decides nothing for the group until an operator acts.
    pub(crate) fn is_held(&self) -> bool {
        matches!(self, Self::UnknownGroup { .. } | Self::OutdatedState { .. })
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const HELD: &str = "It gives out no id and holds no election for this group.";
        const STORE: &str = "the controller with the store that these brokers used last \
            (controllerStorePath). If that store is lost, stop all brokers of the group,";
        const GROUP: &str = "-a CONTROLLER -c CLUSTER -bn BROKER";
        const RESET: &str = "delete their files brokerIdentity and epochFileCheckpoint, and start the last master first.";
        match self {
            Self::UnknownGroup { broker_epoch } => write!(
                f,
                "Brokers report master epoch {broker_epoch}, but the controller does not know \
                 their group. {HELD} Start {STORE} {RESET}"
            ),
            Self::OutdatedState {
                broker_epoch,
                state_epoch,
            } => write!(
                f,
                "Brokers report a master of epoch {broker_epoch}, which the controller has not \
                 elected: its state ends at epoch {state_epoch}. {HELD} If such a broker has come \
                 from another group, stop it and remove it with mqadmin cleanBrokerMetadata -b ID {GROUP}; \
                 the group goes on at its master's next heartbeat, or after mqadmin electMaster. \
                 Otherwise start {STORE} remove \
                 the group with mqadmin cleanBrokerMetadata -l {GROUP}, {RESET}"
            ),
            Self::NeverElected => f.write_str(
                "The group has never had a master. The first broker that completes its start \
                 becomes master.",
            ),
            Self::NoMaster { sync_state_set } if sync_state_set.is_empty() => f.write_str(
                "The controllers have recovered from a state that may be old, so no broker is known \
                 to have all messages. Start all brokers of the group, and set \
                 enableElectUncleanMaster=true until the one with the most messages is elected.",
            ),
            Self::NoMaster { sync_state_set } => write!(
                f,
                "The master is gone, and only the brokers of the sync-state set {sync_state_set:?} \
                 are known to have all messages. Start one of them. If one already runs, check that it \
                 reaches the leader: otherwise it completes its start only after the network is \
                 repaired, or once another node leads. enableElectUncleanMaster=true \
                 lets another broker take over, which can lose messages."
            ),
            Self::MasterSilent { has_successor } => write!(
                f,
                "The master sends no heartbeats to this controller. After its timeout, {}. The master keeps \
                 its role while other controllers hear it, or while a slave's log grows. \
                 `namesrv controller status` says what the leader waits for.",
                if *has_successor {
                    "a slave will take over"
                } else {
                    "no slave can take over"
                }
            ),
            Self::NoSlave => {
                f.write_str("No failover is possible, because the group has no slave.")
            }
            Self::NoSlaveInSync => f.write_str(
                "No failover is possible until a slave has caught up with the master and joins \
                 the sync-state set. A slave with asyncLearner=true never joins it, and neither does one \
                 whose store is from before a clean of the whole group.",
            ),
            Self::NoLivingSlaveInSync => f.write_str(
                "No failover is possible, because no slave in the sync-state set sends heartbeats.",
            ),
        }
    }
}

impl GroupReport {
    /// The trouble in words, with the broker that causes a hold.
    #[cfg(feature = "server")]
    pub(crate) fn explanation(&self) -> Option<String> {
        let trouble = self.trouble.as_ref()?;
        let Trouble::OutdatedState { broker_epoch, .. } = trouble else {
            return Some(trouble.to_string());
        };
        let mut members = self.members.iter();
        let holder = members.find(|member| member.epoch == Some(*broker_epoch));
        let name = |it: &MemberReport| format!("Broker {} at {} is ahead. ", it.id, it.address);
        Some(format!("{}{trouble}", holder.map_or_default(name)))
    }

    pub(super) fn of_known(name: &str, ballot: &Ballot<'_>) -> Self {
        let group = ballot.group;
        let members = group.members.iter().map(|(id, member)| {
            let sender = ballot.watch.sender(group, *id);
            MemberReport {
                id: *id,
                address: member.address.clone(),
                is_in_sync: group.sync_state_set.contains(id),
                health: ballot.health(*id),
                epoch: sender.map(|sender| sender.epoch),
                max_offset: sender.map(|sender| sender.max_offset),
            }
        });
        let mut members: BTreeMap<_, _> = members.map(|member| (member.id, member)).collect_tree();
        for Holder { id, epoch, address } in ballot.holders() {
            let living = ballot.watch.living(group, id, ballot.clock);
            let member = members.entry(id).or_insert_with(|| MemberReport {
                id,
                address: String::new(),
                is_in_sync: false,
                health: living.map_or(Health::Dead, |_| Health::Alive),
                epoch: None,
                max_offset: living.map(|sender| sender.max_offset),
            });
            (member.epoch, member.address) = (member.epoch.max(Some(epoch)), address.to_owned());
        }
        Self {
            name: name.to_owned(),
            cluster: group.cluster.clone(),
            master: group.master,
            master_epoch: group.master_epoch,
            sync_state_set_epoch: group.sync_state_set_epoch,
            members: members.into_values().collect(),
            trouble: Trouble::of(ballot),
            id_conflict: IdConflict::of(ballot),
        }
    }

    /// `None` unless heartbeats show that the group has had a master.
    pub(super) fn of_unknown(name: &str, watch: &Watch, clock: &Clock) -> Option<Self> {
        let broker_epoch = watch.epoch_of_unknown_group(clock)?;
        let members = watch.senders.iter().map(|sender| MemberReport {
            id: sender.id,
            address: sender.address.to_string(),
            is_in_sync: false,
            health: if sender.is_alive(clock) {
                Health::Alive
            } else {
                Health::Dead
            },
            epoch: Some(sender.epoch),
            max_offset: Some(sender.max_offset),
        });
        let mut members: Vec<_> = members.collect();
        members.sort_by_key(|member| member.id);
        Some(Self {
            name: name.to_owned(),
            cluster: watch.senders.first()?.cluster.to_string(),
            master: None,
            master_epoch: 0,
            sync_state_set_epoch: 0,
            members,
            trouble: Some(Trouble::UnknownGroup { broker_epoch }),
            id_conflict: None,
        })
    }
}
