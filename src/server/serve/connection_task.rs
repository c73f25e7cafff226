//! The task of one connection: it moves bytes between the socket and a [`Connection`], and performs
//! the actions that this asks for.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};

use super::core::{Core, LimitedLine};
use super::link::{Link, Mail};
use crate::connection::{Action, Connection, EndReason, Events, Step};
use crate::route::Now;
use crate::rt::{self, Queue, Span, Stream};
use crate::server::log::events;
use crate::server::remote::upstream;
use crate::session::Env;
use crate::transport::{Failure, Opening, Transport};
use crate::wire::codes::{request, response};

pub(super) mod sending;

/// Serves a connection until it ends. Not an `async fn`, which would keep its arguments beside the
/// task that they move into.
pub(crate) fn serve(
    core: Rc<Core>,
    link: Rc<Link>,
    connection: Connection,
    stream: Stream,
) -> impl Future<Output = ()> {
    let mut task = Task {
        core,
        link,
        connection,
        transport: Transport::Opening(Opening::default()),
        open_until_ms: u64::MAX,
        client: None,
        stream,
        is_broken: false,
        is_slow_reader: false,
        now: Now::default(),
        waiting_since_us: VecDeque::new(),
    };
    task.link.address.set(task.peer().map(|peer| peer.ip()));
    async move {
        let memory = [Span::of(&task), Span::of(&*task.link)];
        task.stream.bind_to_running_task(memory);
        let reason = loop {
            match poll_fn(|cx| task.turn(cx)).await {
                Some(reason) => break reason,
                // Large frames are received one after the other. In turns, hundreds of them would use up
                // their memory while none is complete, and the requests behind them would all wait.
                None if task.queue() == Queue::Background => rt::yield_to_other_queues().await,
                None => rt::yield_if_needed().await,
            }
        };
        task.report(reason);
        task.close(reason);
    }
}

pub(super) struct Task {
    pub(super) core: Rc<Core>,
    pub(super) link: Rc<Link>,
    pub(super) connection: Connection,
    pub(super) transport: Transport,
    /// When a PROXY header or a handshake that has begun must be complete.
    pub(super) open_until_ms: u64,
    /// The client's address, if a trusted proxy has named it.
    pub(super) client: Option<SocketAddr>,
    pub(super) stream: Stream,
    /// The socket has failed.
    is_broken: bool,
    /// The unsent bytes wait for the peer to read, so they say nothing about the network.
    is_slow_reader: bool,
    /// The time at which the current turn began.
    pub(super) now: Now,
    /// Arrival times of the requests that wait for the writer, a job or another server.
    waiting_since_us: VecDeque<u64>,
}

/// Cleans up when the task ends, also after a panic.
impl Drop for Task {
    fn drop(&mut self) {
        self.release();
        self.core.count_closed_socket();
    }
}

impl Task {
    /// Ends the connection. The writer learns of that at once, even if the socket is closed later.
    fn close(mut self, reason: EndReason) {
        let core = Rc::clone(&self.core);
        let is_finished = reason == EndReason::Closed && self.connection.unhandled_bytes() == 0;
        let open = core.shared.connections.load(Ordering::Relaxed);
        if is_finished && core.closing.has_room(open, core.shared.max_connections) {
            self.release();
            core.closing.push(Box::new(self));
        }
    }

    /// Releases all that the connection holds except its socket, unless that has been done.
    fn release(&mut self) {
        let core = &self.core;
        if !core.links.borrow().contains_key(&self.link.id) {
            return;
        }
        core.jobs.forget(&self.link);
        core.end_handshake(self.link.id);
        if self.transport.is_tls() {
            core.shared.budgets.release_tls_connection();
        }
        core.release_buffered_bytes(&self.link);
        core.shared
            .backlog
            .update(self.link.bytes_under_way.get(), 0, 0);
        core.keep_frame_memory(self.link.id, 0, false);
        core.remove(self.link.id, self.connection.end_command());
    }

    /// Does what is possible now. Returns `Ready(None)` if there may be more to do, and `Pending`
    /// if all events that can wake the task are registered.
    fn turn(&mut self, cx: &mut Context<'_>) -> Poll<Option<EndReason>> {
        self.link.register(cx.waker());
        ready!(self.stream.poll_sent(cx));
        let began_us = self.core.shared.clock.mono_us();
        self.now = self.core.now_at(began_us);
        self.connection.lend(self.core.spare.take());
        let queue = self.queue();
        let turn = match self.work(cx) {
            Poll::Ready(Err(_)) => {
                self.is_broken = true;
                Poll::Ready(None)
            }
            Poll::Ready(Ok(ended)) => Poll::Ready(ended),
            Poll::Pending => Poll::Pending,
        };
        self.core.spare.set(self.connection.reclaim());
        if turn.is_pending() {
            self.stream.pause(cx);
            if self.connection.waiting_requests() == 0 {
                self.stream.check_for_reset();
            }
        }
        if self.queue() != queue {
            rt::move_to(self.queue());
        }
        self.account();
        self.count_responses(began_us);
        turn
    }

    /// Receiving a large frame is background work, like parsing it.
    fn queue(&self) -> Queue {
        match self.connection.is_receiving_frame() {
            true => Queue::Background,
            false => Queue::Default,
        }
    }

    /// Counts the responses of this turn, which began at `began_us`.
    fn count_responses(&mut self, began_us: u64) {
        let (tally, numbers) = (&self.core.tally, &self.core.own_shared().numbers);
        let waiting = &mut self.waiting_since_us;
        let responses = tally.take_answered();
        if !responses.is_empty() {
            let now_us = self.core.shared.clock.mono_us();
            for (kind, count) in responses {
                if kind.response == Some(response::SYSTEM_BUSY)
                    && kind.request == request::GET_BROKER_CLUSTER_INFO
                {
                    self.core.shared.counters.refused.add_many("poll", count);
                }
                if !kind.waited {
                    numbers.add_answered(kind, count, now_us - began_us);
                    continue;
                }
                // Results usually come in the order of their requests.
                for _ in 0..count {
                    let since_us = waiting.pop_front().unwrap_or(began_us);
                    numbers.add_answered(kind, 1, now_us - since_us);
                }
            }
            self.record_tally();
        }
        let waiting_requests = self.connection.waiting_requests();
        self.waiting_since_us.resize(waiting_requests, began_us);
    }

    fn record_tally(&self) {
        let (tally, numbers) = (&self.core.tally, &self.core.own_shared().numbers);
        for (count, more) in numbers.registrations.iter().zip(tally.take_registrations()) {
            if more > 0 {
                count.add(more);
            }
        }
        let too_large = tally.take_too_large();
        if too_large > 0 {
            let refused = &self.core.shared.counters.refused;
            refused.add_many("too_large_answer", too_large);
        }
        for audited in tally.take_audited() {
            if audited.record.refusal.is_none()
                || self.core.may_log(LimitedLine::Refusal, self.now.mono_ms)
            {
                events::audited(self.peer(), audited);
            } else {
                self.core.shared.counters.refused.add("log_line");
            }
        }
    }

    fn work(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Option<EndReason>>> {
        for mail in self.link.take_mail() {
            self.handle_mail(mail);
        }
        if self.is_broken {
            // The task goes on until the outcomes of its requests have come, so that the log can
            // report them.
            return match self.connection.has_outstanding() {
                true => Poll::Pending,
                false => Poll::Ready(Ok(Some(EndReason::Broken))),
            };
        }
        if self.queue_batch() {
            return self.end_turn(cx);
        }
        self.flush(cx)?;
        if self.now.mono_ms >= self.open_until_ms {
            let reason = EndReason::Transport(Failure::TooSlow);
            return Poll::Ready(Ok(Some(reason)));
        }
        let limits = &self.core.shared.limits;
        match self.connection.next_step(self.now.mono_ms, limits) {
            Step::Proceed => {
                self.handle(&[]);
                Poll::Ready(Ok(None))
            }
            // The log reports the outcomes of changes, also if the peer sends invalid records.
            Step::End(EndReason::Transport(_)) if self.connection.has_outstanding() => {
                Poll::Pending
            }
            Step::End(reason) => {
                if reason == EndReason::Closed {
                    // The peer may be gone already.
                    let _ = self.finish_tls(cx);
                }
                Poll::Ready(Ok(Some(reason)))
            }
            Step::FinishSending => {
                // If the socket is full, the rest is sent later, while received bytes are
                // discarded.
                if self.finish_tls(cx)? {
                    // This fails if the peer has already closed the connection. The next receive
                    // reports that.
                    let _ = self.stream.shutdown_send();
                }
                Poll::Ready(Ok(None))
            }
            Step::Wait(events) => self.wait(events, cx),
        }
    }

    fn wait(
        &mut self,
        events: Events,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<Option<EndReason>>> {
        if events.is_none() {
            return Poll::Ready(Ok(Some(EndReason::Stuck)));
        }
        if let Some(bytes) = events.memory {
            let granted = self.core.ask_frame_memory(self.link.id, bytes);
            if granted > 0 {
                self.grant(granted);
                return Poll::Ready(Ok(None));
            }
        }
        if events.bytes && !matches!(self.transport, Transport::TlsBusy { .. }) {
            ready!(self.receive(cx))?;
            if !self.queue_batch() {
                self.flush(cx)?;
            }
            return self.end_turn(cx);
        }
        Poll::Pending
    }

    fn grant(&mut self, bytes: usize) {
        self.connection.grant(bytes);
        let Some(frame) = self.connection.large_frame() else {
            return;
        };
        let total_bytes = frame.total_bytes();
        if self.core.may_reserve_whole_frame(self.link.id, total_bytes) {
            frame.reserve_all();
        }
        rt::map_pages(frame.untouched_room());
    }

    /// Ends a turn that has offered its responses to the socket. Usually the next turn would only
    /// find that no request has come, so this waits at once.
    fn end_turn(&self, cx: &Context<'_>) -> Poll<io::Result<Option<EndReason>>> {
        if self.connection.is_caught_up() && !self.link.has_mail() {
            ready!(self.stream.poll_input(cx));
        }
        Poll::Ready(Ok(None))
    }

    /// Receives once, and handles all requests that are complete.
    fn receive(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let is_plain = matches!(self.transport, Transport::Plain);
        let received = if let Some(room) = self.connection.room().filter(|_| is_plain) {
            let received = ready!(self.stream.poll_recv(cx, room))?;
            let action = self.call(|connection, env| connection.filled(received, env));
            self.perform(action);
            received
        } else if let Some(mut buffer) = self.stream.take_buffer() {
            self.handle_received(&mut buffer);
            buffer.len()
        } else {
            let core = Rc::clone(&self.core);
            let mut buffer = core.receive_buffer.borrow_mut();
            let received = ready!(self.stream.poll_recv(cx, &mut buffer))?;
            self.handle_received(&mut buffer[..received]);
            received
        };
        self.core
            .own_shared()
            .numbers
            .received_bytes
            .add(received as u64);
        if received == 0 {
            self.connection.peer_finished();
        }
        Poll::Ready(Ok(()))
    }

    fn handle_received(&mut self, received: &mut [u8]) {
        match self.transport {
            Transport::Plain => self.handle(received),
            _ => self.receive_wrapped(received),
        }
    }

    /// Handles the requests in `received` and those that had to wait.
    pub(super) fn handle(&mut self, mut received: &[u8]) {
        while let Some(action) = self.call(|connection, env| connection.handle(&mut received, env))
        {
            self.perform(Some(action));
        }
    }

    fn handle_mail(&mut self, mail: Mail) {
        match mail {
            Mail::CommandDone((origin, outcome)) => {
                self.call(|connection, env| connection.command_done(origin, outcome, env));
            }
            Mail::UpstreamReplied(reply) => {
                self.call(|connection, env| connection.upstream_replied(reply, env));
            }
            Mail::JobDone(done) => {
                let action = self.call(|connection, env| connection.job_done(done, env));
                self.perform(action);
            }
            Mail::SendFellShort(short) => self.take_back(*short),
            Mail::PollTurn => self.respond_to_poll(),
            Mail::HandshakeStepDone(step) => self.finish_handshake_step(*step),
            Mail::Granted(bytes) => self.grant(bytes),
            Mail::BrokerExpired => self.connection.broker_expired(),
            Mail::Stop => self.connection.stop(),
            Mail::Close(reason) => self.connection.close(reason),
        }
    }

    /// Other lists may have caused a backlog since the poll got its turn. It then waits for another.
    fn respond_to_poll(&mut self) {
        let (backlog, now_ms) = (&self.core.shared.backlog, self.now.mono_ms);
        if let Some(received_ms) = self.connection.poll_received_ms()
            && !backlog.delays(received_ms, now_ms)
        {
            backlog.end_wait(received_ms, now_ms);
            self.link.poll_ticket.set(None);
            let action = self.call(Connection::answer_poll);
            self.perform(action);
        }
    }

    fn perform(&mut self, action: Option<Action>) {
        let core = &self.core;
        match action {
            None => {}
            Some(Action::Run(job)) => core.jobs.push(Rc::clone(&self.link), job),
            Some(Action::UpstreamQuery(query)) => {
                upstream::ask(&core.shared, core.upstream.as_ref(), query)
            }
            Some(Action::Submit(envelope)) => {
                if let Err(envelope) = core.submit(envelope) {
                    core.shared.counters.refused.add("change");
                    self.call(|connection, env| connection.command_refused(envelope.origin, env));
                }
            }
        }
    }

    /// Calls `call` with the newest snapshot.
    fn call<T>(&mut self, call: impl FnOnce(&mut Connection, &Env<'_>) -> T) -> T {
        let shared = &self.core.shared;
        self.core.with_snapshot(|snapshot| {
            let env = Env {
                snapshot,
                limits: &shared.limits,
                keys: &shared.keys,
                now: self.now,
                leaving: shared.lifecycle.has_announced_stop(),
                refuses_polls: shared.backlog.is_long(),
                cluster_test: self.core.upstream.is_some(),
                skips_unchanged: true,
                tally: Some(&self.core.tally),
            };
            call(&mut self.connection, &env)
        })
    }

    /// Updates the deadline, the memory and the poll of the connection until its next turn.
    fn account(&self) {
        let (core, link, connection) = (&self.core, &self.link, &self.connection);
        let mut deadline_ms = connection.deadline_ms(self.now.mono_ms);
        if link.bytes_under_way.get() > 0 {
            // No event tells that the peer's window has closed.
            deadline_ms = deadline_ms.min(self.now.mono_ms + 1);
        }
        core.deadlines
            .set(link, deadline_ms.min(self.open_until_ms));
        if let Some(received_ms) = connection.poll_received_ms() {
            core.jobs.push_poll(Rc::clone(link), received_ms);
        }
        link.evictable_since_ms.set(connection.evictable_since_ms());
        let granted = connection.granted_bytes();
        core.keep_frame_memory(link.id, granted, connection.is_receiving_frame());
        let wrapped_bytes = self.transport.kept_bytes() + self.stream.buffered_bytes();
        core.count_buffered_bytes(link, connection, wrapped_bytes, self.now.mono_ms);
    }

    fn report(&self, reason: EndReason) {
        let word = match reason {
            EndReason::Closed => "closed_by_peer",
            EndReason::Broken => "broken",
            EndReason::Malformed(_) => "malformed",
            EndReason::Transport(_) => "tls_or_proxy",
            EndReason::Idle => "idle",
            EndReason::StalledFrame => "stalled_frame",
            EndReason::Expired => "broker_expired",
            EndReason::Memory => "memory",
            EndReason::Stuck => "stuck",
            EndReason::Stopping => "stopping",
        };
        self.core.shared.counters.closed.add(word);
        // Peers must not push all other lines out of the log.
        let is_limited = matches!(
            reason,
            EndReason::Malformed(_)
                | EndReason::Transport(_)
                | EndReason::Idle
                | EndReason::StalledFrame
                | EndReason::Memory
        );
        if is_limited && !self.core.may_log(LimitedLine::Connection, self.now.mono_ms) {
            return self.core.shared.counters.refused.add("log_line");
        }
        let tls_error = match &self.transport {
            Transport::Tls(tls) => tls.error(),
            _ => None,
        };
        events::connection_ended(self.link.id, self.peer(), reason, tls_error);
    }
}
