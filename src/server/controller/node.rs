//! The state that the tasks of the controller's thread share.

use std::cell::{OnceCell, RefCell};
use std::hash::{BuildHasher as _, RandomState};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use tokio::sync::{Mutex, Notify, Semaphore};

use super::limits::{self, Budgets, COMMANDS, SMALL_FRAME_BYTES};
use super::notices::Notifier;
use super::outbox::Caller;
use super::peers::PeerAddresses;
use super::queue::Queue;
use super::replica::{RelayedFrame, Replica, State, Status};
use super::tls_mismatch::RejectedPeer;
use crate::connection::EndReason;
use crate::controller::{Context, Driver, Groups, Options, RelayLimits, Response, Rules};
use crate::server::log::events;
use crate::server::log::line_limit::LineLimit;
use crate::server::shared::SharedRef;
use crate::server::shared::controller::ControllerRef;
use crate::session::CloseReason;
use crate::session::controller::request_name;
use crate::settings::limits::MAX_FRAME_BYTES;
use crate::wire::codes::{remark, response};
use crate::wire::frame::FrameError;
use crate::wire::reply::Output;

pub(super) struct Node {
    pub(super) shared: SharedRef,
    pub(super) state: ControllerRef,
    pub(super) peers: Arc<PeerAddresses>,
    pub(super) rejected_peer: RejectedPeer,
    /// Set once the controller listens on its port.
    pub(super) replica: OnceCell<Replica>,
    /// Set together with `replica`.
    pub(super) notifier: OnceCell<Notifier>,
    /// Why the last attempt to open the port has failed.
    pub(super) start_problem: RefCell<Option<String>>,
    pub(super) rules: RefCell<Rules>,
    pub(super) queue: RefCell<Queue>,
    pub(super) driver: RefCell<Driver<RelayedFrame, Caller>>,
    /// Wakes the task that polls the driver.
    pub(super) has_calls: Notify,
    /// Wakes the task that decides.
    pub(super) has_work: Notify,
    pub(super) commands: Arc<Semaphore>,
    /// Settings updates run one at a time, because the writer's outcomes do not name their request.
    pub(super) settings_lock: Mutex<()>,
    /// Slots for the sockets whose buffers may grow under a memory limit.
    pub(super) peer_sockets: Arc<Semaphore>,
    buffered: Arc<Semaphore>,
    peer_buffered: Arc<Semaphore>,
    refusal_lines: LineLimit,
    close_lines: LineLimit,
}

impl Node {
    pub(super) fn new(shared: SharedRef, state: ControllerRef) -> Self {
        let budgets = Budgets::within(shared.first_limit_bytes);
        let mut rules = Rules::new(options(&shared), shared.clock.mono_ms());
        let ids = state.members.all.iter().map(|peer| &*peer.id);
        let driver = Driver::new(
            &mut rules,
            RandomState::new().hash_one(()),
            ids.filter(|id| *id != state.members.own.id),
            RelayLimits {
                queue_bytes: budgets.relay_queue_bytes,
                frame_bytes: SMALL_FRAME_BYTES,
            },
        );
        Self {
            peers: PeerAddresses::start(&state.members),
            rejected_peer: RejectedPeer::default(),
            replica: OnceCell::new(),
            notifier: OnceCell::new(),
            start_problem: RefCell::default(),
            rules: RefCell::new(rules),
            queue: RefCell::new(Queue::new(
                shared.settings().controller.queue_capacity as usize,
                budgets.queued_bytes,
            )),
            driver: RefCell::new(driver),
            has_calls: Notify::new(),
            has_work: Notify::new(),
            commands: Arc::new(Semaphore::new(COMMANDS)),
            settings_lock: Mutex::new(()),
            peer_sockets: Arc::new(Semaphore::new(limits::peer_sockets(&shared))),
            buffered: Arc::new(Semaphore::new(budgets.buffered_bytes)),
            peer_buffered: Arc::new(Semaphore::new(budgets.peer_buffered_bytes)),
            refusal_lines: LineLimit::default(),
            close_lines: LineLimit::default(),
            shared,
            state,
        }
    }

    /// Gives the driver an input, and wakes the tasks that get work from it.
    pub(super) fn drive<T>(
        &self,
        input: impl FnOnce(&mut Driver<RelayedFrame, Caller>, &mut Context<'_>) -> T,
    ) -> T {
        let (mut driver, mut rules) = (self.driver.borrow_mut(), self.rules.borrow_mut());
        let (groups, now_ms, planned_ms) = (&self.groups(), self.now_ms(), driver.next_poll_ms());
        let result = input(
            &mut driver,
            &mut Context {
                rules: &mut rules,
                groups,
                now_ms,
            },
        );
        if driver.next_poll_ms() < planned_ms {
            self.has_calls.notify_one();
        }
        if rules.has_due_elections(groups, now_ms) {
            self.has_work.notify_one();
        }
        result
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.shared.clock.mono_ms()
    }

    /// The last state that this node has applied.
    pub(super) fn groups(&self) -> Groups {
        self.replica.get().map_or_default(Replica::groups)
    }

    pub(super) fn status(&self) -> Status {
        if let Some(replica) = self.replica.get() {
            return replica.status().borrow().clone();
        }
        let (state, advice) = match self.start_problem.borrow().clone() {
            Some(problem) => (State::Failed, problem),
            None => (State::Waiting, "The controller is starting.".to_owned()),
        };
        Status {
            state,
            advice: Some(advice),
            ..Status::default()
        }
    }

    pub(super) fn is_leader(&self) -> bool {
        let replica = self.replica.get();
        replica.is_some_and(|replica| replica.status().borrow().is_leader)
    }

    pub(super) fn is_peer(&self, address: IpAddr) -> bool {
        self.peers
            .admits(address, &self.shared.settings().controller)
    }

    /// The memory for large frames from and to this address.
    pub(super) fn budget_of(&self, address: IpAddr) -> &Arc<Semaphore> {
        match self.is_peer(address) {
            true => &self.peer_buffered,
            false => &self.buffered,
        }
    }

    pub(super) fn respond(&self, mut caller: Caller, mut response: Response) {
        self.audit(&mut caller, &response);
        if response.code != response::SUCCESS {
            let (peer, code) = (caller.outbox.client, response.code);
            tracing::debug!(%peer, code, why = response.remark, "the controller has refused a request");
        }
        if !caller.is_oneway {
            response.ext.sort_unstable();
            let mut out = Output::default();
            let serialize = self.shared.published.load().settings.serialize_type;
            // On failure, `write` has already put an error response into `out`.
            let _ = response.write(&mut out, serialize, caller.opaque);
            self.send(&caller, out.buf);
        }
    }

    pub(super) fn send(&self, caller: &Caller, frame: Vec<u8>) {
        let outbox = &caller.outbox;
        outbox.push(frame, || self.budget_of(outbox.client.ip()));
    }

    pub(super) fn refuse(&self, caller: Caller, code: i32, remark: impl Into<String>) {
        self.respond(caller, Response::refusal(code, remark));
    }

    /// Responds with `SYSTEM_BUSY`, because the limit with this name is reached.
    pub(super) fn respond_busy(&self, caller: Caller, limit: &'static str) {
        self.state.refused.add(limit);
        self.refuse(caller, response::SYSTEM_BUSY, remark::OVERLOAD);
    }

    fn audit(&self, caller: &mut Caller, response: &Response) {
        let Some(mut audited) = caller.audit.take() else {
            return;
        };
        if response.code != response::SUCCESS {
            let code = || format!("code {}", response.code);
            audited.record.refusal = Some(response.remark.clone().unwrap_or_else(code));
        }
        let text_bytes = audited.record.text_bytes();
        if !audited.has_changed()
            && !(self.refusal_lines).admits(text_bytes, self.now_ms(), &self.shared.limits)
        {
            return;
        }
        let name = request_name(audited.record.request);
        events::audited_as(name, Some(caller.outbox.client), *audited);
    }

    pub(super) fn log_end(
        &self,
        connection: u64,
        client: SocketAddr,
        reason: EndReason,
        tls_error: Option<&rustls::Error>,
    ) {
        let is_by_peer = matches!(reason, EndReason::Closed | EndReason::Broken);
        if is_by_peer
            || !self
                .close_lines
                .admits(0, self.now_ms(), &self.shared.limits)
        {
            return;
        }
        match reason {
            // The usual text names a setting that does not apply here. Larger sizes are other protocols.
            EndReason::Malformed(CloseReason::Frame(FrameError::TooLong(bytes)))
                if bytes <= MAX_FRAME_BYTES as u64 =>
            {
                let why = format!("frame of {bytes} bytes exceeds the limit of the controller");
                tracing::info!(
                    conn = connection,
                    peer = client.to_string(),
                    why,
                    "connection closed"
                );
            }
            _ => events::connection_ended(connection, Some(client), reason, tls_error),
        }
    }
}

pub(super) fn options(shared: &SharedRef) -> Options {
    let controller = &shared.settings().controller;
    Options {
        elect_unclean_master: controller.may_elect_unclean_master,
        notify_brokers: controller.should_notify_of_roles,
        limits: limits::of_rules(shared),
    }
}
