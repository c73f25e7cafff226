//! The checks of `--away-from` and `--to-host`.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::error::{Blocked, Error, Risk, Step, all, require, settled};
use super::model::{Group, Replica};
use super::options::{Host, parse_ip};
use super::request::Request;
use super::task::Round;
use super::{checks, guards};
use crate::cli::drain::abbreviate;
use crate::settings::controller::Peer;

fn host_of(addr: &str) -> &str {
    addr.rsplit_once(':').map_or(addr, |(host, _)| host)
}

fn is_named(round: &Round, host: &Host, name: &str) -> Step<bool> {
    if name.eq_ignore_ascii_case(&host.name) {
        return Ok(true);
    }
    if let Some(ip) = parse_ip(name) {
        return Ok(host.ips.contains(&ip));
    }
    let ips: &Vec<IpAddr> = round.get(Request::Resolve(name.to_owned()))?;
    Ok(ips.iter().any(|ip| host.ips.contains(ip)))
}

pub(super) fn is_on(round: &Round, host: &Host, addr: &str) -> Step<bool> {
    is_named(round, host, host_of(addr))
}

/// Splits a group's members into those on `host` and those on other hosts.
fn partition(round: &Round, host: &Host, group: &Group) -> Step<(Vec<Replica>, Vec<Replica>)> {
    let mut is_here = all(group
        .members()
        .map(|member| is_on(round, host, &member.addr)))?
    .into_iter();
    Ok(group
        .members()
        .cloned()
        .partition(|_| is_here.next() == Some(true)))
}

/// Returns the controller-managed groups with a member on the host, even if that member is down.
pub(super) fn find_groups(round: &Round, host: &Host) -> Step<Vec<String>> {
    let [mut names, mut on_host, mut undrained, mut hosts] = [const { BTreeSet::new() }; 4];
    for (server, drains) in checks::all_drains(round)? {
        for (name, group) in &round.broker_list(server)?.brokers {
            if all(group.addrs.values().map(|addr| is_on(round, host, addr)))?.contains(&true) {
                on_host.insert(name.clone());
                undrained.extend((!drains.stored_drains.contains_key(name)).then(|| name.clone()));
            }
            hosts.extend(group.addrs.values().map(|addr| host_of(addr).to_owned()));
            names.insert(name.clone());
        }
    }
    let (groups, mut found) = (&round.leader(&Vec::from_iter(names))?.groups, Vec::new());
    for (name, group) in groups {
        let (here, _) = partition(round, host, group)?;
        if !here.is_empty() {
            found.push(name.clone());
        }
    }
    let host = host.to_string();
    if found.is_empty() && on_host.is_empty() {
        return Err(Error::EmptyHost { host, hosts }.into());
    }
    on_host.retain(|name| !groups.contains_key(name));
    let (drained, groups) = (&on_host - &undrained, &on_host & &undrained);
    let drain_command = |group: &str| round.options().command(&["drain", group, "--wait"]);
    if let Some(command) = groups.first().map(|group| drain_command(group)) {
        guards::refuse_unless_forced(
            round,
            None,
            vec![Risk::Uncontrolled {
                host,
                groups,
                command,
            }],
        )?;
    }
    if let Some(command) = drained.first().map(|group| drain_command(group)) {
        let warning = format!(
            "these groups have no controller, and are drained: {}. Their unread messages wait \
             while they are stopped; check each for such messages, as in: {command}",
            abbreviate(&drained)
        );
        round.warn(None, &warning);
    }
    Ok(found)
}

/// Fails if another running `switch --away-from` conflicts with this command. The other command could move a
/// master onto the host that we are vacating. Or it could be vacating the host that we move masters to.
pub(super) fn check_other_switches(round: &Round) -> Step {
    let owners = checks::all_drains(round)?
        .into_iter()
        .flat_map(|(_, drains)| drains.owners.values());
    for other in owners.filter_map(|owner| owner.away_from.as_ref()) {
        let conflicts = match (round.options().away_from(), round.options().target_host()) {
            (Some(host), _) => !is_named(round, host, other)?,
            (None, Some(host)) => is_named(round, host, other)?,
            (None, None) => false,
        };
        if conflicts {
            return Err(Blocked::Fatal(Error::OtherHost(other.clone())));
        }
    }
    Ok(())
}

/// Checks that the group has enough in-sync brokers on other hosts to accept messages while `host` is down.
pub(super) fn check_others_in_sync(round: &Round, host: &Host, name: &str, group: &Group) -> Step {
    let needed = round
        .config(&checks::master_of(round, name, group)?.addr)?
        .needed_replicas
        .max(1);
    let (_, mut absent) = partition(round, host, group)?;
    let found = absent.len();
    absent.retain(|member| !group.is_in_sync(member));
    let group = name.to_owned();
    if found < needed {
        return Err(Blocked::Fatal(Error::TooFewElsewhere {
            group,
            needed,
            found,
        }));
    }
    require(found - absent.len() >= needed, || {
        Error::NotInSyncElsewhere { group, absent }
    })
}

/// Checks that one of the group's brokers on `host` could become the master: it must be in sync, and
/// registered with every NameServer. A broker that was just restarted may need time for both.
pub(super) fn check_target_in_sync(round: &Round, host: &Host, name: &str, group: &Group) -> Step {
    let results = all(partition(round, host, group)?.0.iter().map(|member| {
        let in_sync = require(group.is_in_sync(member), || {
            Error::NotInSync(member.clone())
        });
        settled(in_sync.and_then(|()| checks::registered(round, name, member)))
    }))?;
    let best = results
        .into_iter()
        .max_by_key(Result::is_ok)
        .ok_or_else(|| {
            Blocked::Fatal(Error::NoMemberOnHost {
                group: name.to_owned(),
                host: host.to_string(),
                members: group.members().cloned().collect(),
            })
        })?;
    Ok(best?)
}

/// Checks that it is safe to stop the brokers on `host`.
///
/// Consumers keep reading from an old master until they refresh their routes. So the check passes only after
/// one route poll interval. The delay applies even if this command moved no master, because an earlier
/// command may just have moved one.
pub(super) fn check_vacated(round: &Round, host: &Host, names: &[String]) -> Step {
    check_other_switches(round)?;
    let groups = &round.leader(names)?.groups;
    for (name, group) in groups {
        if is_on(round, host, &checks::master_of(round, name, group)?.addr)? {
            return Err(Blocked::Fatal(Error::MasterReturned {
                group: name.clone(),
                host: host.to_string(),
            }));
        }
    }
    require(round.waited() >= round.options().one_poll(), || {
        Error::ConsumersMayBeStale
    })?;
    let checks = groups.iter().map(|(name, group)| {
        check_others_in_sync(round, host, name, group)?;
        checks::registered_master(round, name, group)
    });
    all(checks).map(drop)
}

pub(super) fn leader_on<'a>(round: &'a Round, host: &Host) -> Step<Option<&'a Peer>> {
    let leader = &round.leader(&[])?.peer;
    Ok(is_on(round, host, &leader.address)?.then_some(leader))
}

/// Returns the IDs of the controllers that are not on `host`. Warns if they do not form a quorum.
pub(super) fn other_controllers(round: &Round, host: &Host) -> Step<Vec<String>> {
    let peers = &round.options().controllers;
    let ids = all(peers
        .iter()
        .map(|peer| Ok((!is_on(round, host, &peer.address)?).then(|| peer.id.clone()))))?;
    let ids: Vec<_> = ids.into_iter().flatten().collect();
    if 2 * ids.len() <= peers.len() {
        round.warn(
            None,
            &format!(
                "the controllers have no majority without {host}, so keep those there running"
            ),
        );
    }
    Ok(ids)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_its_host_in_every_spelling() {
        for (addr, host) in [
            ("[fd00:0:0:0:0:0:0:1]:10911", "fd00::1"),
            ("[fd00:0:0:0:0:0:0:1%eth0]:10911", "fd00::1"),
            ("fd00::1:10911", "[fd00::1]"),
            ("[::ffff:10.0.0.1]:10911", "10.0.0.1"),
        ] {
            assert!(
                parse_ip(host).is_some() && parse_ip(host_of(addr)) == parse_ip(host),
                "{addr}"
            );
        }
    }
}
