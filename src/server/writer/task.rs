//! The writer's task: passes events to the state machine in `route::writer`, and performs its
//! actions. It runs in the urgent queue, on a core of its own if there are enough.

use std::future::poll_fn;
use std::mem::{replace, take};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use super::retired::RetiredSnapshots;
use crate::load::budgets::CommandCost;
use crate::load::overload::Resource;
use crate::route::Now;
use crate::route::command::{Command, Effects, Outcome};
use crate::route::liveness::connections::core_of;
use crate::route::snapshot::Snapshot;
use crate::route::table::stall::STALL_MS;
use crate::route::writer::{Action, Phase, Writer};
use crate::rt;
use crate::server::brokers::thread::Notifier;
use crate::server::files::config::{Files, Written};
use crate::server::log::{debug, events, journal_queue, table_changed};
use crate::server::process::progress::BEAT;
use crate::server::process::slices::in_slices;
use crate::server::shared::controller::CONTROLLER_CORE;
use crate::server::shared::writer_inbox::{Message, Submitted};
use crate::server::shared::{AddressedOutcome, CoreShared, SharedRef};
use crate::settings::limits::TableMemory;
use crate::wire::codes::response;
use crate::wire::pace::Pace;

/// While there are brokers, the writer wakes this often, so that it knows when a stall began.
const STALL_RESOLUTION: Duration = Duration::from_millis(500);
/// Pause between two checks of the queue while a batch waits for the parsers.
const BACKLOG_POLL: Duration = Duration::from_millis(1);
/// Responses or log events that are passed on without yielding. A large batch has a thousand of each.
const OUTPUTS_PER_SLICE: usize = 32;

pub(crate) struct WriterTask {
    pub(crate) shared: SharedRef,
    pub(crate) writer: Writer,
    pub(crate) notifier: Notifier,
    pub(crate) files: Files,
    /// Time between two checks for expired brokers (`scanNotActiveBrokerInterval`).
    pub(crate) tick_ms: u64,
    pub(crate) retired: RetiredSnapshots,
    /// When each command of the unpublished batch was submitted.
    pub(crate) submitted_us: Vec<u64>,
    /// The time since the last reading of the clock in which the writer has worked or waited for readers.
    pub(crate) busy_ms: u64,
}

impl WriterTask {
    /// Runs for ever.
    pub(crate) async fn run(self) {
        let shared = Arc::clone(&self.shared);
        shared.writer_beat.of(self.work()).await;
    }

    async fn work(mut self) {
        // At once, as in Java: restored brokers may have expired.
        let mut next_tick = self.shared.clock.mono_ms();
        let (mut followed_report_ms, mut followed_limit) = (0, self.shared.first_limit_bytes);
        loop {
            let idle_ms = self.idle_ms(next_tick);
            let woken = self.wait(idle_ms).await;
            let (now, has_stalled) = self.read_clock(idle_ms);
            self.writer.set_queued_notes(journal_queue::queued_bytes());
            self.follow_memory_limit(&mut followed_limit).await;
            if let Woken::Message(Message::Command((at_us, _))) = &woken
                && now.mono_ms > at_us / 1000 + STALL_MS
            {
                self.shared
                    .load
                    .overload
                    .note_behind(Resource::Cpu, now.mono_ms);
            }
            self.note_listening(now);
            if now.mono_ms >= next_tick {
                self.tick(now).await;
                next_tick = self.shared.clock.mono_ms() + self.tick_ms;
            } else if has_stalled {
                self.act().await;
            }
            match woken {
                Woken::Message(Message::KvCopy(copy)) => {
                    self.writer.copy_kv(copy);
                    self.act().await;
                }
                Woken::Message(Message::Corrections(corrections)) => {
                    let (now, pace) = (self.read_clock(0).0, Pace::default());
                    in_slices(self.writer.correct(corrections, now, self.phase(), &pace)).await;
                    self.act().await;
                }
                Woken::Message(Message::SilentMasters(masters)) => {
                    self.writer.set_silent_masters(masters);
                    self.act().await;
                }
                Woken::Message(Message::Command(first)) => self.batch(first).await,
                Woken::Written((file, result)) => {
                    let result = result.as_ref().copied().map_err(String::as_str);
                    let changes = self.writer.written(file, result);
                    self.shared.pending_restart.note_update(&changes);
                    self.act().await;
                    self.announce_settings(&changes);
                }
                Woken::Message(Message::Reload(step)) => {
                    let changes = self.writer.reload(step);
                    self.act().await;
                    self.announce_settings(&changes);
                }
                Woken::Time => {}
            }
            self.follow_controller(&mut followed_report_ms).await;
            let work = self.retired.free(&mut self.writer, &self.shared);
            self.busy_ms += busy_ms(|| self.shared.clock.mono_ms(), work).await;
            // While other cores keep the inbox filled, nothing above waits.
            rt::yield_if_needed().await;
        }
    }

    fn announce_settings(&self, changes: &[(String, String)]) {
        events::settings_changed(changes);
        if !changes.is_empty() {
            self.shared.probes.settings_changed.notify_one();
        }
    }

    async fn follow_memory_limit(&mut self, followed_bytes: &mut Option<usize>) {
        let limit_bytes = self.shared.load.limit_bytes();
        if replace(followed_bytes, limit_bytes) != limit_bytes {
            self.writer
                .limit_memory(limit_bytes.map(TableMemory::within));
        }
        (self.writer).follow_free_memory(self.shared.load.headroom_for_tables());
        self.act().await;
    }

    /// Compares the tables with the report of the embedded controller, once for each report.
    async fn follow_controller(&mut self, followed_ms: &mut u64) {
        let Some(report) = self
            .shared
            .controller
            .as_ref()
            .map(|state| state.report.load_full())
        else {
            return;
        };
        // The state of a node that is cut off or catching up may be older than the tables.
        let is_current = report.node.leader.is_some() && report.node.is_voting;
        if is_current && replace(followed_ms, report.made_ms) != report.made_ms {
            let (clock, pace) = (self.shared.clock, Pace::default());
            let work = self.writer.follow_elections(&report.groups, &pace);
            self.busy_ms += busy_ms(|| clock.mono_ms(), in_slices(work)).await;
            self.act().await;
        }
    }

    /// How long the writer may sleep.
    fn idle_ms(&self, next_tick: u64) -> u64 {
        let longest = if self.writer.has_brokers() {
            STALL_RESOLUTION
        } else {
            BEAT
        };
        next_tick
            .saturating_sub(self.shared.clock.mono_ms())
            .min(longest.as_millis() as u64)
    }

    async fn wait(&self, idle_ms: u64) -> Woken {
        let mut timer = pin!(rt::sleep(Duration::from_millis(idle_ms)));
        let (inbox, written) = (&self.shared.writer_inbox, &self.files.written);
        poll_fn(|cx| {
            if let Poll::Ready(written) = written.poll_pop(cx) {
                return Poll::Ready(Woken::Written(written));
            }
            if let Poll::Ready(message) = inbox.poll_message(cx) {
                return Poll::Ready(Woken::Message(message));
            }
            timer.as_mut().poll(cx).map(|()| Woken::Time)
        })
        .await
    }

    async fn batch(&mut self, first: Submitted) {
        let (clock, pace) = (self.shared.clock, Pace::default());
        let waited_ms = clock.mono_us().saturating_sub(first.0) / 1000;
        let mut next = Some(first);
        while let Some((at_us, envelope)) = next.take() {
            debug::applying(&envelope);
            let command = &envelope.command;
            // Changes that must first be written to a file are published later, so they are not
            // timed here.
            self.submitted_us
                .extend((!matches!(command, Command::Persist(_))).then_some(at_us));
            // The end of a connection must never be refused, so it has reserved nothing.
            let cost =
                (!matches!(command, Command::Gone { .. })).then(|| CommandCost::of(&envelope));
            let (now, _) = self.read_clock(0);
            let work = self.writer.apply(envelope, now, self.phase(), &pace);
            self.busy_ms += busy_ms(|| clock.mono_ms(), in_slices(work)).await;
            if let Some(cost) = cost {
                self.shared.load.budgets.release(cost);
            }
            next = self.next_of_batch(waited_ms).await;
        }
        self.act().await;
    }

    /// The next command for a batch whose first one has waited for `waited_ms`.
    async fn next_of_batch(&self, waited_ms: u64) -> Option<Submitted> {
        loop {
            let backlog_ms = self.shared.writer_inbox.parser_backlog_ms();
            let now_ms = self.shared.clock.mono_ms();
            if !self.writer.has_room(now_ms, waited_ms.max(backlog_ms)) {
                return None;
            }
            let next = self.shared.writer_inbox.pop_command();
            if next.is_some() || !self.writer.should_await_more(now_ms, backlog_ms) {
                return next;
            }
            rt::sleep(BACKLOG_POLL).await;
        }
    }

    /// Tells the tables whether heartbeats may be waiting, and the health checks how long a silence counts.
    fn note_listening(&mut self, now: Now) {
        // A core that does not run cannot report that it is behind.
        let is_stalled = |core: &CoreShared| core.stalled_ms(now.mono_ms) > STALL_MS;
        let overload = &self.shared.load.overload;
        let is_behind = self.shared.cores.iter().any(is_stalled)
            || overload.accept_grace_until_ms(now.mono_ms).is_some();
        self.writer.note_behind(match is_behind {
            true => now.mono_ms,
            false => overload.last_behind_ms(),
        });
        let until_ms = &self.shared.counters.listens_until_ms;
        let next_ms = (self.writer).listens_until_ms(now.mono_ms, until_ms.load(Ordering::Relaxed));
        until_ms.store(next_ms, Ordering::Release);
    }

    async fn tick(&mut self, now: Now) {
        let (clock, pace) = (self.shared.clock, Pace::default());
        let work = self.writer.tick(now, 0, self.phase(), &pace);
        self.busy_ms += busy_ms(|| clock.mono_ms(), in_slices(work)).await;
        self.act().await;
    }

    /// The time for the next event, and whether the writer or a core has stalled before it. `idle_ms` is
    /// the longest that the writer meant to sleep since the last call.
    fn read_clock(&mut self, idle_ms: u64) -> (Now, bool) {
        let core_stall = self.shared.writer_inbox.take_core_stall();
        let now = self.shared.clock.now();
        let has_stalled = self
            .writer
            .note_running(now, idle_ms + take(&mut self.busy_ms));
        if let Some(late_ms) = core_stall {
            self.writer.core_stalled(now, late_ms);
        }
        (now, has_stalled || core_stall.is_some())
    }

    fn phase(&self) -> Phase {
        if self.shared.lifecycle.is_stopping() {
            Phase::Stopping
        } else {
            Phase::Serving
        }
    }

    /// Performs all actions that are due.
    async fn act(&mut self) {
        let clock = self.shared.clock;
        self.busy_ms += busy_ms(|| clock.mono_ms(), self.perform_actions()).await;
    }

    async fn perform_actions(&mut self) {
        let (pace, before) = (Pace::default(), self.shared.published.load_full());
        while let Some(action) = in_slices(self.writer.next_action(&pace)).await {
            journal_queue::add_notes(self.writer.take_notes());
            match action {
                Action::Publish(new) => {
                    for broker in new
                        .kv
                        .expired_leases()
                        .difference(self.shared.published.load().kv.expired_leases())
                    {
                        tracing::warn!(
                            ?broker,
                            "the lease of a switch has expired: the group is now read-only"
                        );
                    }
                    debug::published(&new);
                    self.shared.load.note_tables(new.size.bytes);
                    self.retired.add(self.shared.published.swap(new));
                    self.shared.saving.wake();
                }
                Action::Answer(responses) => {
                    self.time_publication();
                    self.respond(responses, &before).await;
                }
                Action::Perform(effects) => self.perform(effects).await,
                Action::Write(write) => self.files.write(write),
                Action::ReadSettings => self.shared.writer_inbox.permit_settings_read(),
            }
        }
        self.time_publication();
    }

    fn time_publication(&mut self) {
        let now_us = self.shared.clock.mono_us();
        for at_us in self.submitted_us.drain(..) {
            let publications = &self.shared.counters.publications;
            publications.add(now_us.saturating_sub(at_us), 1);
        }
    }

    /// Sends the outcomes to their cores. `before` is the snapshot that preceded their commands.
    async fn respond(&self, responses: Vec<AddressedOutcome>, before: &Snapshot) {
        for (index, (origin, outcome)) in responses.into_iter().enumerate() {
            yield_between_slices(index).await;
            match &outcome {
                Outcome::Failed(response::SYSTEM_BUSY, _) => {
                    self.shared.counters.refused.add("change")
                }
                Outcome::Registered(broker) => events::confirmed(before, &broker.accepted),
                Outcome::DoneWithRemark(remark) => events::settings_remark(remark),
                _ => {}
            }
            if let Some(controller) = &self.shared.controller
                && origin.core == CONTROLLER_CORE
            {
                let _ = controller.outcomes.push(outcome);
                continue;
            }
            let core = &self.shared.cores[origin.core];
            core.outcomes.push((origin, outcome));
            core.waker.wake();
        }
    }

    async fn perform(&mut self, effects: Effects) {
        for (index, event) in effects.events.into_iter().enumerate() {
            yield_between_slices(index).await;
            table_changed(&self.shared, &event);
        }
        for conn in effects.close {
            let core = &self.shared.cores[core_of(conn, self.shared.cores.len())];
            core.closing.push(conn);
            core.waker.wake();
        }
        self.notifier.send(effects.notices);
    }
}

async fn yield_between_slices(index: usize) {
    if index > 0 && index.is_multiple_of(OUTPUTS_PER_SLICE) {
        rt::yield_to_io().await;
    }
}

/// Runs `work`, and returns the time that it took, without stalls. With little CPU time, one command can
/// take seconds. If that passed for a stall, an overload would move all deadlines again and again.
async fn busy_ms(clock_ms: impl Fn() -> u64, work: impl Future<Output = ()>) -> u64 {
    let (mut work, mut last_ms, mut total_ms) = (pin!(work), clock_ms(), 0);
    poll_fn(|cx| {
        let (polled, now_ms) = (work.as_mut().poll(cx), clock_ms());
        let step_ms = now_ms - replace(&mut last_ms, now_ms);
        total_ms += if step_ms > STALL_MS { 0 } else { step_ms };
        polled.map(|()| total_ms)
    })
    .await
}

enum Woken {
    Message(Message),
    Written(Written),
    /// Time for the tick, or for a beat.
    Time,
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::wire::pace::{SLICE_UNITS, run_to_end};

    #[test]
    fn slow_slices_are_work_and_a_long_gap_is_not() {
        let (now_ms, pace) = (Cell::new(0), Pace::default());
        let work = async {
            for step_ms in [900, 900, 5000, 900] {
                now_ms.update(|ms| ms + step_ms);
                pace.step(2 * SLICE_UNITS).await;
            }
        };
        assert_eq!(run_to_end(busy_ms(|| now_ms.get(), work)), 2700);
    }
}
