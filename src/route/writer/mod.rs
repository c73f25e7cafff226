//! The writer: a state machine that orders all changes of the tables. The server and the simulation
//! both run it.
//!
//! The caller passes in one event (a batch of commands, a tick, the end of a write, a step of a
//! reload), and then performs each [`Writer::next_action`] until there is none. The order of these
//! actions makes the guarantees: a change is written, then published, then acknowledged.

mod persist;
pub(crate) mod staging;

use std::mem::take;
use std::sync::{Arc, Weak};

use super::command::{Change, Command, Effects, Envelope, Origin, Outcome};
use super::kv::lease;
use super::recovery::compare::Corrections;
use super::snapshot::Snapshot;
use super::table::Table;
use super::table::journal::Notes;
use super::table::stall::STALL_MS;
use super::{Name, Now};
use crate::settings::launch::Launch;
use crate::settings::limits::TableMemory;
use crate::wire::pace::Pace;
use persist::Persist;
pub use persist::{FileWrite, Reload, StoredFile};

/// Commands after which a batch is published.
const BATCH_COMMANDS: usize = 1024;
/// Time after which a batch is published.
const BATCH_MS: u64 = 2;
/// Each snapshot copies the nodes that its batch changes, so longer batches cost less for each command.
/// Where commands queue up, a batch may take the wait of its first command, divided by this.
const WAIT_PER_BATCH: u64 = 4;
/// A longer batch releases so many brokers at once that their next requests delay route reads.
const MAX_BATCH_MS: u64 = 48;
/// The limit while no response waits for the batch, as when many connections have closed.
const MAX_UNAWAITED_BATCH_MS: u64 = 200;

pub struct Writer {
    table: Table,
    persist: Persist,
    batch: Option<Batch>,
    responses: Vec<(Origin, Outcome)>,
    effects: Option<Effects>,
    /// The time of the last [`Writer::note_running`].
    running_at_ms: Option<u64>,
    /// The last snapshot, whose shared routes the next one inherits.
    published: Weak<Snapshot>,
}

/// Commands that are applied, but not published.
struct Batch {
    commands: usize,
    began_ms: u64,
}

/// How close the process is to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Serving,
    /// The server closes all connections itself. That must not remove brokers from the routes that
    /// other cores still send.
    Stopping,
}

pub enum Action {
    /// Make this snapshot visible to all cores.
    Publish(Arc<Snapshot>),
    Answer(Vec<(Origin, Outcome)>),
    Perform(Effects),
    /// Begin a write, and pass its result to [`Writer::written`].
    Write(FileWrite),
    /// Read the settings from their files, and pass [`Reload::Read`] to [`Writer::reload`]. Until
    /// then the published settings and their file do not change.
    ReadSettings,
}

impl Writer {
    pub fn new(table: Table, launch: Launch) -> Self {
        Self {
            table,
            persist: Persist::new(launch),
            batch: None,
            responses: Vec::new(),
            effects: None,
            running_at_ms: None,
            published: Weak::new(),
        }
    }

    /// Whether the current batch takes another command, if its first command was queued for `waited_ms`.
    pub fn has_room(&self, now_ms: u64, waited_ms: u64) -> bool {
        let max_ms = match self.responses.is_empty() {
            true => MAX_UNAWAITED_BATCH_MS,
            false => MAX_BATCH_MS,
        };
        let limit_ms = (waited_ms / WAIT_PER_BATCH).clamp(BATCH_MS, max_ms);
        let has_room =
            |batch: &Batch| batch.commands < BATCH_COMMANDS && now_ms < batch.began_ms + limit_ms;
        self.batch.as_ref().is_none_or(has_room)
    }

    /// Whether the current batch should wait for more commands, if registrations have been queued for the
    /// parsers for `backlog_ms`. Without a backlog it never waits.
    #[cfg(feature = "server")]
    pub(crate) fn should_await_more(&self, now_ms: u64, backlog_ms: u64) -> bool {
        backlog_ms / WAIT_PER_BATCH > BATCH_MS && self.has_room(now_ms, backlog_ms)
    }

    /// Adds a command to the current batch.
    pub async fn apply(&mut self, envelope: Envelope, now: Now, phase: Phase, pace: &Pace) {
        self.batch
            .get_or_insert(Batch {
                commands: 0,
                began_ms: now.mono_ms,
            })
            .commands += 1;
        let origin = envelope.origin;
        let outcome = match envelope.command {
            Command::Persist(change) => {
                if let Change::Kv(change) = &change
                    && change.namespace == lease::NAMESPACE
                {
                    self.table.expire_leases(now);
                    self.table.leases.extend(change, now);
                }
                let time = self.table.time_of_request(now);
                self.persist.push(origin, change, time, &self.table.limits)
            }
            Command::Gone { .. } if phase == Phase::Stopping => None,
            _ => {
                let is_request = !matches!(envelope.command, Command::Gone { .. });
                let effects = self.effects.get_or_insert_default();
                let outcome = self.table.stage(now, envelope, effects, pace).await;
                is_request.then_some(outcome)
            }
        };
        self.responses
            .extend(outcome.map(|outcome| (origin, outcome)));
    }

    /// Removes expired brokers: see [`Table::tick`].
    pub async fn tick(&mut self, now: Now, late_ms: u64, phase: Phase, pace: &Pace) {
        if phase == Phase::Serving {
            let effects = self.effects.get_or_insert_default();
            self.table.tick(now, late_ms, effects, pace).await;
        }
    }

    /// A core has stalled for `late_ms`: see [`Table::note_stall`].
    pub fn core_stalled(&mut self, now: Now, late_ms: u64) {
        self.table
            .note_stall(now, late_ms, self.effects.get_or_insert_default());
    }

    /// At `behind_ms`, heartbeats or registrations had been waiting for this server for a second.
    #[cfg(feature = "server")]
    pub(crate) fn note_behind(&mut self, behind_ms: u64) {
        self.table.note_behind(behind_ms);
    }

    /// See [`Table::listens_until_ms`].
    #[cfg(feature = "server")]
    pub(crate) fn listens_until_ms(&self, now_ms: u64, earlier_ms: u64) -> u64 {
        self.table.listens_until_ms(now_ms, earlier_ms)
    }

    /// Notices a stall wherever it began, if the caller passes each reading of its clock here before it
    /// uses that time. `idle_ms` is the longest that it meant to sleep since the last reading. Returns
    /// whether there was a stall.
    pub fn note_running(&mut self, now: Now, idle_ms: u64) -> bool {
        let last_ms = self.running_at_ms.replace(now.mono_ms);
        let gap_ms = last_ms.map_or(0, |last_ms| now.mono_ms.saturating_sub(last_ms));
        let has_stalled = gap_ms > idle_ms + STALL_MS;
        if has_stalled {
            self.table
                .pause_deadlines(now, gap_ms, self.effects.get_or_insert_default());
        }
        has_stalled
    }

    /// Makes unconfirmed entries follow another NameServer.
    pub async fn correct(&mut self, corrections: Corrections, now: Now, phase: Phase, pace: &Pace) {
        if phase == Phase::Serving {
            let effects = self.effects.get_or_insert_default();
            self.table.correct(corrections, now, effects, pace).await;
        }
    }

    /// Makes unconfirmed entries follow the embedded controller.
    #[cfg(feature = "server")]
    pub(crate) async fn follow_elections(
        &mut self,
        groups: &[crate::controller::GroupReport],
        pace: &Pace,
    ) {
        let effects = self.effects.get_or_insert_default();
        self.table.follow_elections(groups, effects, pace).await;
    }

    /// See [`Table::set_silent_masters`].
    pub(crate) fn set_silent_masters(&mut self, masters: Vec<(Name, Name)>) {
        self.table.set_silent_masters(masters);
    }

    /// Queues key-value changes from another NameServer. The writer drops `copy` when it has applied
    /// them.
    #[cfg(feature = "server")]
    pub(crate) fn copy_kv(&mut self, copy: Arc<super::kv::copy::KvCopy>) {
        self.persist.push_copy(copy);
    }

    /// Applies the changes of a write, or refuses them with the reason why it failed. Returns the
    /// settings that have changed.
    pub fn written(&mut self, file: StoredFile, result: Result<(), &str>) -> Vec<(String, String)> {
        self.persist
            .written(file, result, &mut self.table, &mut self.responses)
    }

    /// Takes a step of a reload. Returns the settings that have changed.
    pub fn reload(&mut self, step: Reload) -> Vec<(String, String)> {
        self.persist.reload(step, &mut self.table)
    }

    /// See [`Table::limit_memory`].
    pub(crate) fn limit_memory(&mut self, memory: Option<TableMemory>) {
        self.table.limit_memory(memory);
    }

    /// See [`Table::follow_free_memory`].
    pub(crate) fn follow_free_memory(&mut self, free_bytes: usize) {
        self.table.follow_free_memory(free_bytes);
    }

    /// See [`Table::count_old_snapshots`].
    pub(crate) fn count_old_snapshots(&mut self, old: &[Arc<Snapshot>]) -> usize {
        self.table.count_old_snapshots(old.iter().map(|old| &**old))
    }

    pub(crate) fn has_brokers(&self) -> bool {
        self.table.has_brokers()
    }

    /// The notes of the journal since the last call, and the serial of the snapshot that they lead to. Call this
    /// after [`Self::next_action`].
    pub(crate) fn take_notes(&mut self) -> (Notes, u64) {
        (self.table.journal.take_notes(), self.table.serial())
    }

    /// See [`Journal::set_queued`](super::table::journal::Journal::set_queued).
    pub(crate) fn set_queued_notes(&mut self, bytes: usize) {
        self.table.journal.set_queued(bytes);
    }

    /// Ends the current batch, and returns what the caller must do next.
    pub async fn next_action(&mut self, pace: &Pace) -> Option<Action> {
        self.batch = None;
        self.table.commit(pace).await;
        if let Some(snapshot) = self.table.publish() {
            let snapshot = Arc::new(snapshot);
            if let Some(old) = self.published.upgrade() {
                snapshot.inherit_routes(&old, pace).await;
            }
            self.published = Arc::downgrade(&snapshot);
            return Some(Action::Publish(snapshot));
        }
        if let Some(responses) = self.take_responses() {
            return Some(responses);
        }
        if let Some(effects) = self.effects.take() {
            return Some(Action::Perform(effects));
        }
        // Before the next write, because requests could otherwise delay a reload for ever.
        if self.persist.begin_read() {
            return Some(Action::ReadSettings);
        }
        let write = self
            .persist
            .begin_write(&self.table, &mut self.responses, pace);
        write
            .await
            .map(Action::Write)
            .or_else(|| self.take_responses())
    }

    fn take_responses(&mut self) -> Option<Action> {
        (!self.responses.is_empty()).then(|| Action::Answer(take(&mut self.responses)))
    }
}

#[cfg(all(test, feature = "server"))]
mod tests {
    use super::*;
    use crate::route::table::testing::table_with;
    use crate::settings::limits::Limits;

    #[test]
    fn a_batch_waits_only_while_the_parsers_are_behind() {
        let mut writer = Writer::new(table_with(&Limits::default()), Default::default());
        writer.batch = Some(Batch {
            commands: 1,
            began_ms: 0,
        });
        assert!(!writer.should_await_more(0, 0));
        assert!(writer.should_await_more(9, 40) && !writer.should_await_more(10, 40));
        assert!(!writer.should_await_more(MAX_UNAWAITED_BATCH_MS, 60_000));
    }
}
