//! The subcommands of `namesrv controller`, and other requests to the ports of running controllers.

use std::io;
use std::time::{Duration, Instant};

use crate::server::health::controller::{GroupHealth, Summary, own_problems};
use crate::server::process::escape::printable;
use crate::server::process::threads::on_each;
use crate::server::remote::client::{Client, Identity, Request};
use crate::server::shared::controller::NodeState;
use crate::server::{complain, say};
use crate::session::controller::{DROP_PEER, EXPORT, PEER_ID, STATUS};
use crate::settings::controller::{Members, Peer};
use crate::wire::codes::response;

const STATUS_LIMIT: Duration = Duration::from_secs(5);
/// Longer than the controller waits for its peers.
const CHANGE_LIMIT: Duration = Duration::from_secs(90);

const STATUS_REQUEST: Request<'_> = Request {
    code: STATUS,
    ext: &[],
};
const RUNS_JAVA: &str = "it runs Java's controller, or another program";

/// Exit statuses.
const DONE: i32 = 0;
const PROBLEM: i32 = 1;
const NO_RESPONSE: i32 = 2;

/// Prints a line for each controller, and the problems that they report.
pub(crate) fn status(members: &Members, identity: &Identity) -> i32 {
    let summaries = on_each(&members.all, |peer| summary_of(peer, identity));
    for (peer, summary) in members.all.iter().zip(&summaries) {
        let state = summary
            .as_ref()
            .map_or_else(|error| format!("no response: {error}"), describe);
        say(&printable(&format!(
            "{} {}: {state}",
            peer.id, peer.address
        )));
    }
    let responded: Vec<_> = summaries.iter().flatten().collect();
    let leader = responded.iter().find(|summary| summary.node.is_leader);
    let mut problems: Vec<String> = Vec::new();
    for summary in &responded {
        let node = &summary.node;
        // The state of any other node may be old, so only the leader judges the groups.
        let found = match (leader, &node.leader) {
            _ if node.is_leader => summary.problems.clone(),
            (None, None) => Vec::from_iter(summary.no_leader()),
            (None, Some(named)) => vec![format!(
                "The leader {named} does not respond or has stepped down, so stop no other controller."
            )],
            (Some(leader), Some(named)) if *named == leader.node.id => {
                Vec::from_iter(node.advice.clone())
            }
            (Some(_), _) => {
                let (id, advice) = (&node.id, node.advice.as_deref().unwrap_or_default());
                vec![format!(
                    "{id} does not follow the leader, so stop no other controller. {advice}"
                )]
            }
        };
        for problem in found.into_iter().chain(own_problems(node)) {
            if !problems.contains(&problem) {
                problems.push(problem);
            }
        }
    }
    if let Some(leader) = leader.map(|summary| &summary.node) {
        let is_outside = |(peer, summary): &(&Peer, &io::Result<Summary>)| {
            leader.peers.iter().all(|known| known.id != peer.id)
                || summary.as_ref().is_ok_and(|Summary { node, .. }| {
                    node.id != peer.id || node.is_leader && node.id != leader.id
                })
        };
        for (peer, _) in members.all.iter().zip(&summaries).filter(is_outside) {
            problems.push(format!(
                "{} is not in the group of the leader {}. If this lasts, compare \
                 controllerDLegerPeers on all nodes.",
                peer.id, leader.id
            ));
        }
    }
    for problem in &problems {
        say(&printable(problem));
    }
    match responded.len() {
        0 => NO_RESPONSE,
        count if count == summaries.len() && leader.is_some() && problems.is_empty() => DONE,
        _ => PROBLEM,
    }
}

fn summary_of(peer: &Peer, identity: &Identity) -> io::Result<Summary> {
    let text = ask(peer, STATUS_REQUEST, STATUS_LIMIT, identity)?.map_err(io::Error::other)?;
    serde_json::from_str(&text).map_err(io::Error::other)
}

/// `health --voting`. It asks at the controller's port, which is the same alone and embedded.
pub(crate) fn voting(own: &Peer, identity: &Identity) -> i32 {
    let reason = match summary_of(own, identity) {
        Ok(summary) if summary.node.is_voting.is_none() => {
            Some("this release cannot tell; use `namesrv controller status`".to_owned())
        }
        Ok(summary) => summary.not_voting(),
        Err(error) => Some(format!("no response from {}: {error}", own.address)),
    };
    match &reason {
        Some(reason) => complain(&printable(&format!("not voting: {reason}"))),
        None => say("voting"),
    }
    reason.map_or(DONE, |_| PROBLEM)
}

/// The first listed node that responds as Java's controller does.
pub(crate) fn find_java<'a>(members: &'a Members, identity: &Identity) -> Option<&'a Peer> {
    let responses = on_each(&members.all, |peer| {
        ask(peer, STATUS_REQUEST, STATUS_LIMIT, identity)
    });
    let is_java = |response: &_| matches!(response, Ok(Err(refusal)) if refusal == RUNS_JAVA);
    members.all.get(responses.iter().position(is_java)?)
}

fn describe(summary: &Summary) -> String {
    let role = match &summary.node.leader {
        _ if summary.node.is_leader => "leader".to_owned(),
        Some(leader) => format!("follows {leader}"),
        None => format!("{}, no leader", <&str>::from(summary.node.state)),
    };
    if summary.node.state != NodeState::Running {
        return role;
    }
    let (reachable, voters) = (summary.reachable_voters, summary.voters);
    let line = format!("{role}; voters that respond: {reachable} of {voters}");
    // After a start, a node has only an old snapshot of the groups until it has caught up.
    if summary.node.leader.is_none() {
        return line;
    }
    if summary.node.is_voting == Some(false) {
        return format!("{line}; not voting");
    }
    let known = summary.groups.range(GroupHealth::NoMaster..);
    let groups: usize = known.map(|(_, count)| count).sum();
    match summary.groups.get(&GroupHealth::UnknownEpoch) {
        Some(held @ 1..) => format!("{line}; broker names: {groups}, and held: {held}"),
        _ => format!("{line}; broker names: {groups}"),
    }
}

pub(crate) fn export(members: &Members, identity: &Identity) -> i32 {
    change(
        &members.own,
        Request {
            code: EXPORT,
            ext: &[],
        },
        identity,
    )
}

/// An export is always a store for DLedger, also where the group came from the jRaft keys.
pub(crate) fn print_dledger_keys(members: &Members, store_path: &str) {
    let peers = members
        .all
        .iter()
        .map(|peer| format!("{}-{}", peer.id, peer.address));
    say(&format!(
        "jRaft cannot read these stores, and would start empty. Give Java these lines, with each \
         node's own id:\ncontrollerType=DLedger\ncontrollerDLegerGroup={}\ncontrollerDLegerPeers={}\n\
         controllerDLegerSelfId={}\ncontrollerStorePath={store_path}",
        members.group.as_deref().unwrap_or_default(),
        peers.collect::<Vec<_>>().join(";"),
        members.own.id,
    ));
}

pub(crate) fn drop_peer(id: &str, members: &Members, identity: &Identity) -> i32 {
    let request = Request {
        code: DROP_PEER,
        ext: &[(PEER_ID, id)],
    };
    change(&members.own, request, identity)
}

fn change(peer: &Peer, request: Request<'_>, identity: &Identity) -> i32 {
    match ask(peer, request, CHANGE_LIMIT, identity) {
        Ok(Ok(report)) => {
            report.lines().for_each(|line| say(&printable(line)));
            DONE
        }
        Ok(Err(refusal)) => {
            refusal.lines().for_each(|line| complain(&printable(line)));
            PROBLEM
        }
        Err(error) => {
            complain(&printable(&format!(
                "{} {}: {error}. This command needs the running controller; `namesrv controller \
                 status` shows its state",
                peer.id, peer.address
            )));
            NO_RESPONSE
        }
    }
}

/// The inner error is the controller's refusal.
fn ask(
    peer: &Peer,
    request: Request<'_>,
    limit: Duration,
    identity: &Identity,
) -> io::Result<Result<String, String>> {
    let mut client = Client::connect(&peer.address, Instant::now() + limit, identity)?;
    let mut result = Ok(String::new());
    client.ask_all(&[request], |_, response| {
        result = match response.code {
            response::SUCCESS => Ok(response.body.to_owned()),
            response::REQUEST_CODE_NOT_SUPPORTED => Err(RUNS_JAVA.to_owned()),
            _ => Err(response.remark.to_owned()),
        };
        Ok(())
    })?;
    Ok(result)
}
