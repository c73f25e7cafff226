//! Carries the calls of the [`Driver`](crate::controller::Driver) to the other controllers, and its responses to the
//! brokers. `dispatch/relayed.rs` receives these calls.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::sleep;

use super::node::Node;
use super::outbox::{Caller, Outbox};
use super::replica::{RelayedFrame, Replica};
use crate::controller::{Arrival, Leadership, Outgoing, Response};
use crate::wire::frame::{Frame, SerializeType};

pub(super) async fn run(node: &Node, replica: &Replica) {
    let mut in_flight = FuturesUnordered::new();
    loop {
        for Outgoing {
            id,
            peer,
            call,
            timeout_ms,
        } in poll_driver(node, replica)
        {
            let timeout = Duration::from_millis(timeout_ms);
            in_flight.push(async move { (id, replica.call(&peer, call, timeout).await) });
        }
        let idle_ms = node
            .driver
            .borrow()
            .next_poll_ms()
            .saturating_sub(node.now_ms());
        tokio::select! {
            biased;
            Some((id, outcome)) = in_flight.next() => {
                for (caller, response) in node.drive(|driver, cx| driver.handle_reply(cx, id, outcome)) {
                    respond(node, caller, response);
                }
            }
            () = node.has_calls.notified() => {}
            () = sleep(Duration::from_millis(idle_ms)) => {}
        }
    }
}

fn poll_driver(node: &Node, replica: &Replica) -> Vec<Outgoing<RelayedFrame>> {
    let other_leader = replica.other_leader();
    let leadership = match &other_leader {
        Some(id) => Leadership::Peer(id),
        None if node.is_leader() => Leadership::Own,
        None => Leadership::Unknown,
    };
    let due = node.drive(|driver, cx| driver.poll(cx, leadership));
    node.state.refused.add_many("relay", due.dropped_events);
    for caller in due.refused {
        respond(node, caller, None);
    }
    due.calls
}

/// The leader's frame is empty if it had no response in time.
fn respond(node: &Node, caller: Caller, frame: Option<Vec<u8>>) {
    match frame.filter(|frame| !frame.is_empty()) {
        Some(frame) => node.send(&caller, frame),
        None => node.respond(caller, Response::not_leader()),
    }
}

pub(super) fn arrival<'a>(
    outbox: &'a Outbox,
    frame: &'a Frame<'_>,
) -> Arrival<impl FnOnce() -> RelayedFrame + 'a> {
    Arrival {
        connection: outbox.connection,
        frame_bytes: frame.total_bytes,
        copy_frame: || RelayedFrame {
            client: outbox.client,
            security: outbox.security,
            has_binary_header: frame.serialize == SerializeType::RocketMq,
            header: frame.header.to_vec(),
            body: frame.body.to_vec(),
        },
    }
}
