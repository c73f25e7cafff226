//! `namesrv controller export` and `drop-peer`, which change running controllers.

pub(super) mod args;
mod moved;
pub(super) mod status;

use std::time::Duration;

use super::args::Cli;
use super::output::{DONE, NO_RESPONSE, PROBLEM};
use crate::server::process::escape::printable;
use crate::server::remote::client::{Identity, Request};
use crate::server::remote::controller::ask;
use crate::server::{complain, say};
use crate::settings::controller::{Members, Peer};

/// Client timeout for `export` and `drop-peer`. The controller waits for its peers before it responds, so
/// this must exceed the controller's own timeout.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(90);

/// Prints the settings that Java's controller needs to read the exported data. Java has two Raft backends,
/// DLedger and jRaft. An export always has DLedger's format, even if jRaft was configured.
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

fn change(peer: &Peer, request: Request<'_>, identity: &Identity, options: &Cli) -> i32 {
    let shown = |line: &str| printable(&super::suggest::complete(line, options));
    match ask(&peer.address, request, CHANGE_TIMEOUT, identity) {
        Ok(Ok(report)) => {
            report.lines().for_each(|line| say(&shown(line)));
            DONE
        }
        Ok(Err(refusal)) => {
            refusal.lines().for_each(|line| complain(&shown(line)));
            PROBLEM
        }
        Err(error) => {
            complain(&shown(&format!(
                "{} {}: {error}. This command needs the running controller; `namesrv controller \
                 status` shows its state",
                peer.id, peer.address
            )));
            NO_RESPONSE
        }
    }
}
