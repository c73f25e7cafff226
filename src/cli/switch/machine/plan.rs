//! Chooses the new master, and runs the safety checks. Planning contacts the NameServers, the controller and
//! the brokers, so a wrong address, certificate or account fails before anything is drained.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::error::{Error, Risk, Step, all, require, settled};
use super::model::{Config, Group, Offsets, Replica, Subscription, Topics};
use super::options::{Options, Target};
use super::request::Request;
use super::task::Round;
use super::{checks, guards, hosts};
use crate::cli::drain::abbreviate;
use crate::cli::drain::checks::{erlang_clients, old_clients};
use crate::cli::drain::coverage::Unnamed;
use crate::cli::drain::owner::Drains;
use crate::cli::drain::survey::Survey;
use crate::collect::CollectTree as _;
use crate::diagnosis::writable::{erlang_warning, fallback_warning};
use crate::route::kv::drain::Drain;

pub(super) struct Plan {
    pub(super) group: String,
    /// A hide also pauses the consumers, which would otherwise send failed messages back to the master.
    pub(super) drain: Drain,
    /// The master's `namesrvAddr`.
    pub(super) name_servers: Vec<String>,
    /// The predicted effect of the drain on each NameServer's routes, in the order of `Options::servers`.
    pub(super) surveys: Vec<Survey>,
    pub(super) cluster: String,
    pub(super) master_epoch: i64,
    pub(super) old: Replica,
    pub(super) new: Replica,
    pub(super) topics: Topics,
    /// All consumer subscriptions seen on the master so far. Used to query the master's retry counters.
    /// Entries are never removed, because a consumer can still send retries after the master has stopped
    /// listing it.
    pub(super) subscriptions: BTreeSet<Subscription>,
    pub(super) transaction_lifetime: Duration,
    /// Number of in-sync replicas that the new master needs before it accepts writes.
    pub(super) needed_replicas: usize,
    warnings: Vec<String>,
}

/// A broker's state before the switch.
struct Inspection<'a> {
    replica: &'a Replica,
    config: &'a Config,
    topics: &'a Topics,
    offsets: &'a Offsets,
    log_end: u64,
}

impl Plan {
    /// Plans the switch of the group `name`. Returns `None` if its master need not move.
    ///
    /// `drained_together` lists all groups to switch. `taken_over` lists the groups that an earlier switch
    /// command left drained. The plan treats these as undrained, because this command will undrain them
    /// first.
    pub(super) fn make(
        round: &Round,
        name: &str,
        drained_together: &[String],
        taken_over: &[String],
    ) -> Step<Option<Self>> {
        let (options, drains) = (round.options(), checks::all_drains(round)?);
        let surveys = survey(round, name, &drains, drained_together, taken_over)?;
        let cluster = cluster_of(name, &surveys)?;
        let group = round.group(name)?;
        let master = checks::master_of(round, name, group)?;
        // Check that no other switch command has drained the group, and that every NameServer lists the
        // current master. Skip groups that we take over from an earlier command. For those, `Takeover` waits
        // until the master has registered.
        if !taken_over.iter().any(|other| other == name) {
            for (&(server, drains), survey) in drains.iter().zip(&surveys) {
                require(!drains.owners.contains_key(name), || {
                    Error::DrainChanged(server.clone())
                })?;
                let error = || Error::OtherMaster {
                    server: server.clone(),
                    master: master.clone(),
                };
                require(checks::has_master(&survey.cluster, name, master), error)?;
            }
        }
        if !must_move(round, master)? {
            round.print_once(format!("{master} is already the master of {name}"));
            if surveys
                .iter()
                .any(|survey| survey.stored_drains.contains_key(name))
            {
                round.warn(None, &format!("{name} is drained, and stays so"));
            }
            return Ok(None);
        }
        let leader = round.leader(&[name.to_owned()])?.peer.address.clone();
        round
            .perform(Request::CheckPermission(leader))
            .map_err(|it| it.context(Error::NotAdministrator))?;
        let (new, old) = (choose(round, name, group)?, inspect(round, master)?);
        checks::can_copy_topics(old.topics, new.topics)?;
        checks::can_copy_offsets(old.offsets, new.offsets)?;
        let has_time =
            old.config.waits_for_slaves || options.force || options.timeout > options.quiet_time;
        require(has_time, || Error::TimeoutTooShort)?;
        let mut subscriptions = BTreeSet::new();
        let retries = guards::retrying_groups(round, master, &mut subscriptions)?;
        let consumers = round.consumers(&master.addr)?;

        let to_pause = guards::groups_to_pause(consumers, old.topics, retries);
        let at_risk = consumers_at_risk(options, &to_pause);
        let needs_pause = at_risk.is_some();
        let drain = match options.given_pause.unwrap_or(needs_pause) {
            true => Drain::Hidden,
            false => Drain::ReadOnly,
        };

        let mut warnings = side_effects(drain, at_risk.as_deref());
        warnings.extend(unnamed_warning(round, name, old.config)?);
        warnings.extend(guards::go_warning(options, consumers, old.topics));
        warnings.extend(fallback_warning(name, &old_clients(&surveys)));
        warnings.extend(erlang_warning(name, erlang_clients(&surveys)));
        let brokers = &surveys[0].cluster;
        let mut surveys: Vec<_> = surveys.into_iter().cloned().collect();
        let mut risks = match drain {
            Drain::Hidden => guards::pause_risks(round, name, old.config, consumers, old.topics),
            Drain::ReadOnly if retries.is_empty() => Vec::new(),
            Drain::ReadOnly => vec![Risk::Retries(retries.clone())],
        };
        if !risks.is_empty() && options.given_pause.is_none() && !options.force {
            risks.extend(at_risk.map(Risk::UnpausedRetries));
        }
        risks.extend((old.config.has_unreplicated_pop_state).then_some(Risk::PopState));
        risks.extend(
            surveys
                .iter()
                .all(|survey| survey.topics.is_none())
                .then_some(Risk::UnlistedTopics),
        );
        risks.extend(guards::topic_risk(
            round,
            name,
            &mut surveys,
            old.topics,
            brokers,
        ));
        guards::refuse_unless_forced(round, Some(name), risks)?;
        Ok(Some(Self {
            group: name.to_owned(),
            drain,
            name_servers: old.config.name_servers.clone(),
            surveys,
            cluster,
            master_epoch: group.master_epoch,
            old: master.clone(),
            new: new.replica.clone(),
            topics: old.topics.clone(),
            subscriptions,
            transaction_lifetime: old.config.transaction_lifetime,
            needed_replicas: new.config.needed_replicas,
            warnings,
        }))
    }

    pub(super) fn announce(&self, round: &Round, verb: &str) {
        let Self {
            group, old, new, ..
        } = self;
        round.print(format!("{verb} {group} from {old} to {new}"));
        self.warnings
            .iter()
            .for_each(|warning| round.warn(Some(group), warning));
    }
}

pub(super) fn must_move(round: &Round, master: &Replica) -> Step<bool> {
    match (round.options().away_from(), &round.options().target) {
        (Some(host), _) => hosts::is_on(round, host, &master.addr),
        (None, Target::AnySlave) => Ok(true),
        (None, _) => Ok(!is_target(round, master)?),
    }
}

fn is_target(round: &Round, member: &Replica) -> Step<bool> {
    let is_on = |host| hosts::is_on(round, host, &member.addr);
    let is_named = match &round.options().target {
        Target::AnySlave => true,
        Target::Id(id) => *id == member.id,
        Target::Host(host) => is_on(host)?,
    };
    Ok(is_named && !round.options().away_from().map_or(Ok(false), is_on)?)
}

fn survey<'a>(
    round: &'a Round,
    name: &str,
    drains: &[(&String, &Drains)],
    drained_together: &[String],
    taken_over: &[String],
) -> Step<Vec<&'a Survey>> {
    let surveys = drains.iter().map(|&(server, drains)| {
        let mut stored_drains = drains.stored_drains.clone();
        let owners = drains.owners.iter();
        for (group, owner) in owners.filter(|(group, _)| taken_over.contains(group)) {
            match &owner.earlier_mark {
                Some(stored) => stored_drains.insert(group.clone(), stored.clone()),
                None => stored_drains.remove(group),
            };
        }
        round.get(Request::Survey {
            server: server.clone(),
            group: name.to_owned(),
            drained_together: drained_together.to_vec(),
            stored_drains,
        })
    });
    all(surveys).map_err(|blocked| blocked.context(Error::ServerNeeded))
}

fn cluster_of(name: &str, surveys: &[&Survey]) -> Result<String, Error> {
    let groups = surveys.iter().flat_map(|survey| &survey.cluster.brokers);
    let groups: BTreeMap<_, _> = groups.map(|(name, group)| (&**name, group)).collect_tree();
    let cluster = groups.get(name).map(|group| group.cluster.clone());
    cluster.ok_or_else(|| {
        let nearest = groups
            .into_keys()
            .min_by_key(|other| strsim::osa_distance(other, name));
        Error::UnknownGroup {
            group: name.to_owned(),
            nearest: nearest.map(str::to_owned),
        }
    })
}

/// Chooses the eligible slave with the most messages. The lowest id breaks a tie.
fn choose<'a>(round: &'a Round, name: &str, group: &'a Group) -> Step<Inspection<'a>> {
    let targets = all(group
        .candidates()
        .map(|slave| Ok(is_target(round, slave)?.then_some(slave))))?;
    let slaves = all(targets.into_iter().flatten().map(|slave| {
        settled(checks::registered(round, name, slave).and_then(|()| inspect(round, slave)))
    }))?;
    let rank = |slave: &Inspection<'_>| (slave.log_end, Reverse(slave.replica.id));
    if let Some(best) = slaves
        .into_iter()
        .max_by_key(|slave| slave.as_ref().ok().map(rank))
    {
        return Ok(best?);
    }
    let Target::Id(id) = round.options().target else {
        return Err(Error::NoSlave(name.to_owned()).into());
    };
    let error = match group.members().find(|member| member.id == id) {
        Some(slave) => Error::NotInSync(slave.clone()),
        None => Error::UnknownId {
            group: name.to_owned(),
            id,
            members: group.members().cloned().collect(),
        },
    };
    Err(error.into())
}

fn inspect<'a>(round: &'a Round, replica: &'a Replica) -> Step<Inspection<'a>> {
    let read = |addr| -> Step<_> {
        Ok(Inspection {
            replica,
            offsets: round.offsets(addr)?,
            config: round.config(addr)?,
            topics: round.topics(addr)?,
            log_end: round.log_end(addr)?,
        })
    };
    read(&replica.addr)
        .map_err(|blocked| blocked.context(|error| Error::BrokerNeeded(replica.id, error)))
}

/// Names the consumers whose retries an election could lose, if there are any.
fn consumers_at_risk(options: &Options, groups: &BTreeSet<String>) -> Option<String> {
    let seen = (!groups.is_empty()).then(|| abbreviate(groups));
    // The master does not know the consumers behind a proxy.
    let unseen = (options.has_proxies).then(|| "the consumers behind the proxies".to_owned());
    (seen.into_iter().chain(unseen)).reduce(|seen, unseen| format!("{seen} and of {unseen}"))
}

/// A dry run writes nothing, so it cannot tell an unnamed NameServer from a named one under another address.
fn unnamed_warning(round: &Round, name: &str, master: &Config) -> Step<Option<String>> {
    if !round.options().is_dry_run {
        return Ok(None);
    }
    let unnamed: &Unnamed = round.get(Request::Undrained {
        listed: master.name_servers.clone(),
        group: name.to_owned(),
        drain: Drain::ReadOnly,
    })?;
    Ok(unnamed.lacking().map(|servers| {
        format!(
            "the master also registers with {servers}. The switch refuses unless you have named each of \
             them, by any address"
        )
    }))
}

fn side_effects(drain: Drain, at_risk: Option<&str>) -> Vec<String> {
    let mut effects = vec![
        "keys move to other queues and back, so messages with one key can overtake each other"
            .to_owned(),
        "consumers may see duplicates".to_owned(),
    ];
    if drain == Drain::Hidden {
        let reason = at_risk.map(|consumers| format!(", to protect the retries of {consumers}"));
        effects.push(format!(
            "the group's messages are not consumed during the switch{}",
            reason.unwrap_or_default()
        ));
    }
    effects
}
