//! Checks the sender of each request, and responds at once or passes the request on. Nothing here waits.

mod relayed;

use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::spawn_local;

use super::limits::{self, IN_FLIGHT_REQUESTS, REPORT_BYTES, SMALL_FRAME_BYTES};
use super::node::Node;
use super::outbox::{Caller, Outbox};
use super::peers::{self, Direction, NONCE};
use super::queue::Waiting;
use super::replica::Replica;
use super::{calls, frames, report};
use crate::controller::{Heartbeat, Request, Response, Routing};
use crate::route::command::{Change, Command, Envelope, Origin, Outcome};
use crate::server::shared::controller::{CONTROLLER_CORE, SettingsUpdate};
use crate::session::access::SIGNATURE;
use crate::session::access::authentication::Denial;
use crate::session::controller::{
    self as session, DROP_PEER, EXPORT, PEER_MESSAGE, STATUS, TRANSFER_LEADERSHIP,
};
use crate::settings::accounts::Role;
use crate::settings::listing::controller_listing;
use crate::wire::codes::controller::request;
use crate::wire::codes::request::{BROKER_HEARTBEAT, UPDATE_NAMESRV_CONFIG};
use crate::wire::codes::response::{
    NO_PERMISSION, REQUEST_CODE_NOT_SUPPORTED, SYSTEM_BUSY, SYSTEM_ERROR,
};
use crate::wire::codes::{FLAG_RESPONSE, remark, version};
use crate::wire::frame::Frame;
use crate::wire::header::{Header, HeaderFields};

/// Handles a request. Returns whether its sender has shown itself to be a broker, an administrator or
/// another controller. `memory` is what a large frame has taken from its budget.
pub(super) fn dispatch(
    node: &Rc<Node>,
    outbox: &Rc<Outbox>,
    (frame, header): &(Frame<'_>, Header<'_>),
    memory: Option<OwnedSemaphorePermit>,
) -> bool {
    let Some((caller, role)) = admit(node, outbox, frame, header) else {
        return false;
    };
    match header.code {
        BROKER_HEARTBEAT => node.respond(caller, heartbeat(node, outbox, header, frame)),
        request::GET_METADATA_INFO => node.respond(caller, leader(node, outbox)),
        request::GET_CONTROLLER_CONFIG => {
            node.respond(caller, text(controller_listing(&node.shared.settings())));
        }
        STATUS => node.respond(caller, status(node)),
        _ if outbox.in_flight() > IN_FLIGHT_REQUESTS => node.respond_busy(caller, "in_flight"),
        PEER_MESSAGE => pass_to_replica(node, caller, header, frame.body, memory),
        request::UPDATE_CONTROLLER_CONFIG | EXPORT | DROP_PEER | TRANSFER_LEADERSHIP => {
            start_command(node, caller, header, frame.body);
        }
        _ => enqueue(node, caller, header, frame),
    }
    role > Role::Client || header.code == PEER_MESSAGE
}

/// Counts a request, and checks its sender. Returns the role that it needs, or `None` if it was denied.
fn admit(
    node: &Node,
    outbox: &Rc<Outbox>,
    frame: &Frame<'_>,
    header: &Header<'_>,
) -> Option<(Caller, Role)> {
    node.state.requests.add(session::request_kind(header.code));
    let mut caller = Caller::new(outbox, header);
    let role = session::needed_role(header);
    let is_verified = match check_sender(node, outbox, role, header, frame.body) {
        Ok(is_verified) => is_verified,
        Err(denial) => {
            deny(node, caller, header, denial);
            return None;
        }
    };
    if role == Role::Admin && !session::is_read(header.code) {
        caller.audit = Some(Box::new(session::describe(header, frame.body, is_verified)));
    }
    Some((caller, role))
}

fn deny(node: &Node, mut caller: Caller, header: &Header<'_>, denial: Denial) {
    let reason = denial.remark.into_owned();
    node.state.refused.add("permission");
    if let Some(broker) = session::claimed_broker(header) {
        let sender = (broker, caller.outbox.client.ip().to_canonical());
        node.shared
            .rejections
            .requests
            .add(sender, reason.clone(), node.now_ms());
    }
    caller.audit = Some(Box::new(session::describe(header, &[], denial.is_verified)));
    node.refuse(caller, NO_PERMISSION, reason);
}

/// Returns whether the signature of an account was verified.
fn check_sender(
    node: &Node,
    outbox: &Outbox,
    role: Role,
    header: &Header<'_>,
    body: &[u8],
) -> Result<bool, Denial> {
    let address = outbox.client.ip().to_canonical();
    let is_listed = node.peers.is_listed(address);
    if header.code != PEER_MESSAGE {
        let sender = session::Sender {
            address,
            is_remote: outbox.is_remote,
            is_listed,
        };
        let (snapshot, limits) = (node.shared.published.load(), &node.shared.limits);
        return session::check_sender(role, sender, (header, body), &snapshot, limits);
    }
    let options = &node.shared.settings().controller;
    if !node.peers.admits(address, options) {
        node.peers.look_up_soon();
    }
    let (nonce, signature) = (
        header.ext.get(NONCE).unwrap_or_default(),
        header.ext.get(SIGNATURE),
    );
    let result = peers::check_request((address, is_listed), nonce, signature, body, options);
    if nonce.len() + signature.map_or(0, str::len) + body.len() <= SMALL_FRAME_BYTES {
        let (nonce, signature, body) = (
            nonce.to_owned(),
            signature.map(str::to_owned),
            body.to_vec(),
        );
        let test = move |rules: &_| {
            peers::check_request(
                (address, is_listed),
                &nonce,
                signature.as_deref(),
                &body,
                rules,
            )
        };
        node.state
            .peer_samples
            .add(address, result.is_ok(), node.now_ms(), Box::new(test));
    }
    result.map_err(Denial::unverified)?;
    Ok(false)
}

fn text(body: impl Into<Vec<u8>>) -> Response {
    Response {
        body: body.into(),
        ..Response::success()
    }
}

fn heartbeat(node: &Node, outbox: &Outbox, header: &Header<'_>, frame: &Frame<'_>) -> Response {
    let beat = match Heartbeat::decode(&header.ext) {
        Ok(beat) => beat,
        Err(refusal) => return refusal,
    };
    let started = node.replica.get().zip(node.notifier.get());
    let may_remind =
        || started.is_some_and(|(replica, notifier)| replica.keeps_up() && notifier.can_remind());
    let arrival = calls::arrival(outbox, frame);
    let (response, reminder) =
        node.drive(|driver, cx| driver.heartbeat(cx, &beat, arrival, may_remind));
    if let Some((notice, notifier)) = reminder.zip(node.notifier.get()) {
        notifier.remind(notice);
    }
    response
}

/// GET_METADATA_INFO (1005). A broker that the leader misses gets this node's address, and sends its requests here.
fn leader(node: &Node, outbox: &Outbox) -> Response {
    let (status, members) = (node.status(), &node.state.members);
    let stands_in =
        (node.driver.borrow()).stands_in_for_leader(&node.rules.borrow(), outbox.connection);
    let peers = members.all.iter();
    let peers: String = peers
        .map(|peer| format!("{}:{};", peer.id, peer.address))
        .collect();
    let mut response = Response::success()
        .with("isLeader", &status.is_leader)
        .with("peers", &peers);
    if let Some(group) = &members.group {
        response = response.with("group", group);
    }
    match status.leader.and_then(|id| members.find(&id)) {
        Some(leader) => {
            let contact = if stands_in { &members.own } else { leader };
            response
                .with("controllerLeaderId", &leader.id)
                .with("controllerLeaderAddress", &contact.address)
        }
        None => response,
    }
}

fn status(node: &Node) -> Response {
    let status = node.status();
    let groups = report::groups(node, &status);
    let summary = (node.shared).summarize(report::describe(node, status, &groups), &groups);
    text(serde_json::to_vec(&summary).unwrap_or_default())
}

fn enqueue(node: &Rc<Node>, caller: Caller, header: &Header<'_>, frame: &Frame<'_>) {
    if frame.body.len() > limits::parsed_body_bytes(&node.shared) {
        return node.refuse(caller, SYSTEM_ERROR, remark::BODY_TOO_LARGE);
    }
    let mut request = match Request::decode(header.code, &header.ext, frame.body) {
        Ok(Some(request)) if !node.is_leader() => {
            return forward_or_refuse(node, caller, &request, frame);
        }
        Ok(Some(request)) => request,
        Ok(None) => {
            let (prefix, suffix) = (remark::UNSUPPORTED_PREFIX, remark::UNSUPPORTED_SUFFIX);
            let remark = format!("{prefix}{}{suffix}", header.code);
            return node.refuse(caller, REQUEST_CODE_NOT_SUPPORTED, remark);
        }
        Err(refusal) => return node.respond(caller, refusal),
    };
    // A decoded name takes many times its bytes in the frame, and the queue counts only those.
    if let Request::GetDetails { groups: names } = &mut request
        && frame.body.len() > SMALL_FRAME_BYTES
    {
        let groups = node.groups();
        names.retain(|name| groups.get(name).is_some());
    }
    let waiting = Waiting {
        request,
        caller,
        frame_bytes: frame.total_bytes,
        arrived_ms: node.now_ms(),
    };
    let pushed = node.queue.borrow_mut().push(waiting);
    match pushed {
        Ok(()) => node.has_work.notify_one(),
        Err(caller) => node.respond_busy(caller, "queue"),
    }
}

fn forward_or_refuse(node: &Node, caller: Caller, request: &Request, frame: &Frame<'_>) {
    if caller.is_oneway {
        return node.respond(caller, Response::not_leader());
    }
    let outbox = Rc::clone(&caller.outbox);
    let arrival = calls::arrival(&outbox, frame);
    match node.drive(|driver, cx| driver.request_as_follower(cx, request, arrival, caller)) {
        Routing::Forwarded => {}
        Routing::NotLeader(caller) => node.respond(caller, Response::not_leader()),
        Routing::Busy(caller) => node.respond_busy(caller, "relay"),
    }
}

/// The error is the response while the controller starts.
fn replica(node: &Node) -> Result<&Replica, Response> {
    let reason = || Response::refusal(SYSTEM_ERROR, node.status().advice.unwrap_or_default());
    node.replica.get().ok_or_else(reason)
}

fn pass_to_replica(
    node: &Rc<Node>,
    caller: Caller,
    header: &Header<'_>,
    body: &[u8],
    memory: Option<OwnedSemaphorePermit>,
) {
    let nonce = header.ext.get(NONCE).unwrap_or_default().to_owned();
    let (node, message) = (Rc::clone(node), body.to_vec());
    spawn_local(async move {
        let report = || (node.rules.borrow()).unheard_masters(&node.groups(), REPORT_BYTES);
        let about_brokers = |peer, call| relayed::respond(&node, peer, call);
        let body = match replica(&node) {
            Ok(replica) => replica.handle(&message, report, about_brokers).await,
            Err(refusal) => return node.respond(caller, refusal),
        };
        drop((message, memory));
        let signature = peers::sign(
            Direction::Response,
            &nonce,
            &body,
            &node.shared.settings().controller,
        );
        let ext = signature
            .as_deref()
            .map(|signature| [(SIGNATURE, signature)]);
        let fields = HeaderFields {
            version: version::V5_3_3,
            opaque: caller.opaque,
            flag: FLAG_RESPONSE,
            ext: ext.as_ref().map(|ext| &ext[..]),
            ..HeaderFields::default()
        };
        match frames::encode(&fields, &body) {
            Ok(frame) => node.send(&caller, frame),
            Err(error) => node.refuse(caller, SYSTEM_ERROR, error.to_string()),
        }
    });
}

/// Runs a request of an administrator that waits for a disk. It goes on if its connection closes.
fn start_command(node: &Rc<Node>, caller: Caller, header: &Header<'_>, body: &[u8]) {
    if body.len() > node.shared.limits.small_body_bytes {
        return node.refuse(caller, SYSTEM_ERROR, remark::BODY_TOO_LARGE);
    }
    let Ok(permit) = Arc::clone(&node.commands).try_acquire_owned() else {
        return node.respond_busy(caller, "command");
    };
    let peer = header
        .ext
        .get(session::PEER_ID)
        .unwrap_or_default()
        .to_owned();
    let (node, code, body) = (Rc::clone(node), header.code, Bytes::copy_from_slice(body));
    let outcome = |result: Result<String, String>| match result {
        Ok(report) => text(report),
        Err(problem) => Response::refusal(SYSTEM_ERROR, problem),
    };
    spawn_local(async move {
        let response = match (code, replica(&node)) {
            (request::UPDATE_CONTROLLER_CONFIG, _) => update_settings(&node, body).await,
            (_, Err(refusal)) => refusal,
            (EXPORT, Ok(replica)) => outcome(match report::export_refusal(&node) {
                Some(refusal) => Err(refusal),
                None => replica.stop_for_export().await,
            }),
            (TRANSFER_LEADERSHIP, Ok(replica)) => outcome(replica.transfer_leadership(&peer).await),
            (_, Ok(replica)) => outcome(replica.drop_peer(&peer).await),
        };
        drop(permit);
        node.respond(caller, response);
    });
}

/// UPDATE_CONTROLLER_CONFIG (1009). The process has one set of settings, so the writer handles it like
/// a settings update (318).
async fn update_settings(node: &Node, body: Bytes) -> Response {
    let _guard = node.settings_lock.lock().await;
    *node.state.settings_update() = SettingsUpdate::Running;
    let mut response = submit_settings(node, body).await;
    if let SettingsUpdate::NotStored(remark) = std::mem::take(&mut *node.state.settings_update()) {
        tracing::warn!("{remark}");
        let remarks = [remark].into_iter().chain(response.remark);
        response.remark = Some(remarks.collect::<Vec<_>>().join("; "));
    }
    response
}

async fn submit_settings(node: &Node, body: Bytes) -> Response {
    let shared = &node.shared;
    let envelope = Envelope {
        origin: Origin {
            core: CONTROLLER_CORE,
            conn: u64::MAX,
            code: UPDATE_NAMESRV_CONFIG,
            opaque: 0,
            oneway: false,
        },
        command: Command::Persist(Change::Settings(body)),
    };
    let busy = || Response::refusal(SYSTEM_BUSY, remark::OVERLOAD);
    let size_bytes = envelope.command.size_bytes();
    if !shared.load.budgets.try_reserve_command(size_bytes) {
        return busy();
    }
    if shared
        .writer_inbox
        .submit(shared.clock.mono_us(), envelope)
        .is_err()
    {
        shared.load.budgets.release_command(size_bytes);
        return busy();
    }
    match poll_fn(|cx| node.state.outcomes.poll_pop(cx)).await {
        Outcome::Failed(code, reason) => Response::refusal(code, reason),
        Outcome::DoneWithRemark(remark) => Response {
            remark: Some(remark),
            ..Response::success()
        },
        _ => Response::success(),
    }
}
