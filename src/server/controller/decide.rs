//! The leader's loop: takes the waiting requests, confirms that this node leads, decides, commits, and
//! only then responds and notifies. One batch is in flight, and whatever arrives meanwhile forms the next.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::sleep;
use tracing::{Level, debug, enabled, info, warn};

use super::node::{Node, options};
use super::notices::Notifier;
use super::queue::Waiting;
use super::replica::{CommitError, Replica};
use crate::controller::{Cleans, Decision, Election, PAUSE_MS, Response, SCAN_MS, TICK_MS};
use crate::diagnosis::phrases::few;
use crate::wire::codes::response::SYSTEM_ERROR;

const TICK: Duration = Duration::from_millis(TICK_MS);

/// Gives the rules the time and the settings, also while a commit is in flight.
pub(super) async fn tick(node: &Node) {
    let mut logged_waits = BTreeSet::new();
    for count in 0..u64::MAX {
        sleep(TICK).await;
        update_rules(node);
        let (mut rules, groups) = (node.rules.borrow_mut(), node.groups());
        rules.tick(&groups, node.now_ms());
        node.has_work.notify_one();
        if let Some(replica) = node.replica.get()
            && count % (SCAN_MS / TICK_MS) == 0
        {
            replica.set_reception(rules.reception(&groups));
            if enabled!(Level::DEBUG) {
                let waits = rules.waits(&groups);
                for (broker, why) in waits.difference(&logged_waits) {
                    debug!(broker, %why, "the controller waits with an election");
                }
                logged_waits = waits;
            }
        }
    }
}

fn update_rules(node: &Node) {
    let (mut rules, now_ms) = (node.rules.borrow_mut(), node.now_ms());
    let queue = node.queue.borrow();
    rules.set_options(options(&node.shared));
    rules.pause_elections(node.shared.settings().controller.are_elections_paused());
    for (connection, waited_ms) in queue.waits(now_ms).take_while(|(_, ms)| *ms >= PAUSE_MS) {
        rules.waited_on(connection, waited_ms, now_ms);
    }
}

pub(super) async fn follow_leadership(node: &Node, replica: &Replica) {
    let mut status = replica.status();
    let mut known_term = None;
    loop {
        let leading_term = {
            let status = status.borrow_and_update();
            status.is_leader.then_some(status.term)
        };
        if leading_term != known_term {
            known_term = leading_term;
            let mut rules = node.rules.borrow_mut();
            match leading_term {
                Some(_) => rules.became_leader(node.now_ms()),
                None => rules.lost_leadership(node.now_ms()),
            }
        }
        if status.changed().await.is_err() {
            return;
        }
    }
}

pub(super) async fn run(node: &Node, replica: &Replica, notifier: &Notifier) {
    loop {
        if node.queue.borrow().is_empty() && !has_due_elections(node) {
            node.has_work.notified().await;
            continue;
        }
        let mut batch = node.queue.borrow_mut().begin_batch();
        let result = commit(node, replica, &mut batch).await;
        update_rules(node);
        node.queue.borrow_mut().end_batch();
        let callers = batch.into_iter().map(|waiting| waiting.caller);
        match result {
            Ok((decision, cleans)) => {
                for notice in decision.notices {
                    notifier.send(notice);
                }
                for (caller, response) in callers.zip(decision.responses) {
                    node.respond(caller, response);
                }
                for election in &decision.elections {
                    report_election(node, election);
                }
                for (broker, ids) in cleans {
                    let ids = few(&Vec::from_iter(ids));
                    info!(
                        broker,
                        ids, "cleaned dead broker ids to stay within the limits"
                    );
                }
                // With a single node, a batch of reads never yields, and could starve the other tasks.
                tokio::task::yield_now().await;
            }
            Err(refusal) => {
                callers.for_each(|caller| node.respond(caller, refusal.clone()));
                // The elections are still due.
                sleep(TICK).await;
            }
        }
    }
}

fn has_due_elections(node: &Node) -> bool {
    node.is_leader() && (node.rules.borrow_mut()).has_due_elections(&node.groups(), node.now_ms())
}

/// The error is the response to all requests of the batch.
async fn commit(
    node: &Node,
    replica: &Replica,
    batch: &mut [Waiting],
) -> Result<(Decision, Cleans), Response> {
    let groups = replica
        .confirm()
        .await
        .map_err(|_| Response::not_leader())?;
    update_rules(node);
    let requests = batch.iter().map(|waiting| &waiting.request);
    let (mut decision, cleans) = node
        .rules
        .borrow_mut()
        .decide(&groups, requests, node.now_ms());
    if decision.batch.events.is_empty() {
        let audits = batch.iter_mut().filter_map(|it| it.caller.audit.as_mut());
        audits.for_each(|audited| audited.is_idle = true);
        return Ok((decision, cleans));
    }
    match replica.commit(std::mem::take(&mut decision.batch)).await {
        Ok(()) => Ok((decision, cleans)),
        Err(CommitError::NotLeader) => Err(Response::not_leader()),
        Err(error) => {
            node.state.refused.add("commit");
            Err(Response::refusal(SYSTEM_ERROR, error.to_string()))
        }
    }
}

fn report_election(node: &Node, election: &Election) {
    let (broker, previous, epoch) = (&*election.group, election.previous, election.master_epoch);
    let result = match election.master {
        Some(master) if election.is_unclean => {
            warn!(
                broker,
                master, previous, epoch, "master elected outside the sync-state set"
            );
            "unclean"
        }
        Some(master) => {
            info!(broker, master, previous, epoch, "master elected");
            "elected"
        }
        None => {
            warn!(
                broker,
                previous, epoch, "the master is dead, and no broker can take over"
            );
            "no_master"
        }
    };
    node.state.elections.add(result);
}
