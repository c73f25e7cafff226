//! Keeps the record of [absent](super::absent) brokers and topics up to date, saves it, and feeds
//! the [route log](super::route_log). Only its own thread touches the file, so a slow disk does not
//! delay the start, and a page only by [`LOAD_TIMEOUT`].

use std::collections::BTreeSet;
use std::io;
use std::mem::take;
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::{Duration, Instant};

use tracing::warn;

use super::absent::brokers::{AbsentBroker, Departure};
use super::absent::file::{self, RecordFile};
use super::absent::topics::AbsentTopic;
use super::absent::{Absent, Forgotten};
use super::rejected::RejectedBrokers;
use super::route_log::{RouteLog, Sample};
use crate::collect::CollectTree as _;
use crate::controller::{Health, MemberReport};
use crate::route::Now;
use crate::route::command::Event;
use crate::route::read::purpose::Purpose;
use crate::route::snapshot::Snapshot;
use crate::route::table::journal::Note;
use crate::server::files::tables_path::TablesPath;
use crate::server::log::journal_queue::{self, Item};
use crate::server::process::threads;
use crate::server::shared::SharedRef;
use crate::server::shared::controller::Report;
use crate::wire::model::MASTER_ID;

/// How often the changes of the record are saved. A crash loses the changes since then.
const PERIOD: Duration = Duration::from_secs(1);
/// How much longer the changes may wait while the writer is behind, as after the loss of many brokers.
const BEHIND_DELAY: Duration = Duration::from_secs(10);
/// For this long after the start, pages wait until the record is loaded. Without it, they would say that
/// nothing is missing.
const LOAD_TIMEOUT: Duration = Duration::from_secs(2);
/// Entries that the saving thread prunes per [`PERIOD`], on average. So it prunes a large record
/// rarely. The file can lag in that, because a start prunes it too.
const PRUNED_PER_PERIOD: usize = 1000;

/// Memory of one outage that the route log follows, with a long name.
const OUTAGE_BYTES: usize = 256;

/// The writer reports the departure of a broker up to this long after the notes about its topics.
const DEPARTURE_DELAY_MS: i64 = 2000;

/// Asks the thread to save at once. It drops the sender when it has done so.
static FLUSH: OnceLock<SyncSender<SyncSender<()>>> = OnceLock::new();

pub(crate) struct Recorder {
    shared: SharedRef,
    state: Mutex<State>,
    /// Its sender is dropped when the record is loaded.
    loading: Mutex<Receiver<()>>,
    started_at: Instant,
}

struct State {
    absent: Absent,
    /// What the route log has yet to write.
    sample: Sample,
    /// The snapshot that was last searched for topics that have returned.
    searched: Weak<Snapshot>,
    /// Whether a broker has joined since that search.
    has_joins: bool,
    /// The notes about the topics of brokers that have left until this time may have been dropped.
    incomplete_until: i64,
    /// The last report of the embedded controller while it had a leader and kept up.
    controller: Option<Arc<Report>>,
}

/// The tables, and the brokers and topics that are absent from them.
pub(crate) struct Present {
    pub(crate) snapshot: Arc<Snapshot>,
    pub(crate) absent: Absent,
    pub(crate) rejected: RejectedBrokers,
    pub(crate) now: Now,
    controller: Option<Arc<Report>>,
}

impl Present {
    /// The broker as the embedded controller knows it.
    pub(crate) fn controller_member(&self, name: &str, addr: &str) -> Option<&MemberReport> {
        self.controller.as_ref()?.member_at(name, addr)
    }

    /// The broker's own id. The record has a replaced master under the id of its successor.
    pub(crate) fn id_of(&self, broker: &AbsentBroker) -> i64 {
        match self.controller_member(&broker.name, &broker.addr) {
            Some(member) if broker.id != MASTER_ID => member.id,
            _ if broker.departure == Departure::Replaced => MASTER_ID,
            _ => broker.id,
        }
    }

    /// Names a broker in a sentence.
    pub(crate) fn label(&self, broker: &AbsentBroker) -> String {
        let AbsentBroker { name, addr, .. } = broker;
        match (self.id_of(broker), broker.departure) {
            (MASTER_ID, Departure::Replaced) => format!("{name} (former master at {addr})"),
            (id, Departure::Replaced) => format!("{name} (former master, id {id} at {addr})"),
            (MASTER_ID, _) => format!("{name} (master)"),
            (id, _) => format!("{name} (slave {id} at {addr})"),
        }
    }

    /// The argument of `namesrv forget` for this broker. It takes a name only if all its brokers are gone.
    pub(super) fn forget_argument<'a>(&self, broker: &'a AbsentBroker) -> &'a str {
        match self.snapshot.group_named(&broker.name) {
            Some(_) => &broker.addr,
            None => &broker.name,
        }
    }

    /// Why the broker was removed.
    pub(crate) fn departure_phrase(&self, broker: &AbsentBroker) -> &'static str {
        self.rejected
            .departure_phrase(&broker.name, Some(&broker.addr), broker.departure)
    }

    /// Whether an application has lost this topic. Brokers create and delete all other topics themselves.
    pub(crate) fn is_lost(&self, topic: &AbsentTopic) -> bool {
        let is_cluster = |name: &str| {
            let mut brokers = self
                .absent
                .brokers
                .named(topic.broker_name().unwrap_or_default());
            self.snapshot.has_cluster(name) || brokers.any(|broker| *broker.cluster == *name)
        };
        let has_route = |name: &str| self.snapshot.topic_id(name).is_some();
        let is_topic = |name: &str| has_route(name) || self.absent.topics.get(name).is_some();
        topic.has_left_with_broker()
            && !has_route(&topic.name)
            && Purpose::of(&topic.name, |_| false, is_cluster, is_topic) == Purpose::Application
    }
}

/// Begins to save the record, before the process ends. The returned function tells whether the save
/// has finished.
pub(crate) fn flush() -> impl Fn() -> bool {
    let (waiter, done) = sync_channel(0);
    if let Some(flush) = FLUSH.get() {
        let _ = flush.try_send(waiter);
    }
    move || done.try_recv() != Err(TryRecvError::Empty)
}

impl Recorder {
    pub(crate) fn start(
        shared: &SharedRef,
        tables_path: Option<TablesPath>,
    ) -> io::Result<Arc<Self>> {
        let (loader, loading) = sync_channel(0);
        let recorder = Arc::new(Self {
            loading: Mutex::new(loading),
            started_at: Instant::now(),
            shared: Arc::clone(shared),
            state: Mutex::new(State {
                absent: Absent::new(journal_queue::limit_bytes(), shared.clock.now().wall_ms),
                sample: Sample::default(),
                searched: Weak::new(),
                has_joins: false,
                incomplete_until: i64::MIN,
                controller: None,
            }),
        });
        // A controller alone has no tables.
        let Some(tables_path) = tables_path else {
            return Ok(recorder);
        };
        let path = file::path(&tables_path.current());
        let (flush, flushes) = sync_channel(1);
        let own = Arc::clone(&recorder);
        let _ = FLUSH.set(flush.clone());
        threads::spawn("namesrv-missing", move || {
            // Without a sender, waiting for a flush would end at once.
            let _sender = flush;
            let mut route_log = RouteLog::new(journal_queue::limit_bytes() / OUTAGE_BYTES);
            let is_wanted = own.shared.published.load().settings.restores_routes;
            if is_wanted
                && path.exists()
                && let Ok(tables) = tables_path.claim()
            {
                own.load(&file::path(&tables), &mut route_log);
            }
            drop(loader);
            own.keep_saved(&path, &tables_path, &flushes, route_log);
        })?;
        Ok(recorder)
    }

    /// Includes every change whose request has got its response.
    pub(crate) fn present(&self) -> Present {
        self.wait_for_load();
        let (mut state, now) = (self.lock(), self.shared.clock.now());
        self.collect(&mut state, now.wall_ms);
        let snapshot = self.prune(&mut state, now.wall_ms);
        Present {
            rejected: RejectedBrokers::find(&self.shared, &snapshot, &state.absent),
            snapshot,
            absent: state.absent.clone(),
            controller: state.controller.clone(),
            now,
        }
    }

    /// Ends the record of the brokers whose names or addresses are in `lines`, and of their topics.
    pub(crate) fn forget(&self, lines: &str) -> Forgotten {
        let brokers: BTreeSet<_> = lines.lines().collect_tree();
        self.wait_for_load();
        let mut state = self.lock();
        self.collect(&mut state, self.shared.clock.now().wall_ms);
        let is_meant =
            |it: &AbsentBroker| brokers.contains(&*it.name) || brokers.contains(&*it.addr);
        state
            .absent
            .forget(&brokers, is_meant, &self.shared.published.load())
    }

    /// Forgets the brokers whose ids were cleaned at the embedded controller.
    fn forget_cleaned(&self, state: &mut State) {
        let report = self
            .shared
            .controller
            .as_ref()
            .map(|it| it.report.load_full());
        let Some(report) = report.filter(|it| it.node.is_current()) else {
            return;
        };
        let previous = state.controller.replace(Arc::clone(&report));
        let is_cleaned = |AbsentBroker { name, addr, .. }: &AbsentBroker| {
            let was_member = previous
                .as_ref()
                .is_some_and(|it| it.member_at(name, addr).is_some());
            // This server may have been down during the cleaning. But the controller also remembers groups
            // that no longer use it, so only a living member shows that it knows the group's brokers.
            let group = report.group(name).filter(|group| group.master.is_some());
            let is_in_use = group
                .is_some_and(|group| group.members.iter().any(|it| it.health == Health::Alive));
            report.member_at(name, addr).is_none() && (was_member || is_in_use)
        };
        state
            .absent
            .forget(&BTreeSet::new(), is_cleaned, &self.shared.published.load());
    }

    fn wait_for_load(&self) {
        let loading = self.loading.lock().unwrap_or_else(PoisonError::into_inner);
        let _ = loading.recv_timeout(LOAD_TIMEOUT.saturating_sub(self.started_at.elapsed()));
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes the topics that have returned, and old entries. This may read the whole record.
    /// Returns the snapshot that it has searched.
    fn prune(&self, state: &mut State, now_ms: i64) -> Arc<Snapshot> {
        // Loaded after the notes, so that it is at least as new as they are.
        let snapshot = self.shared.published.load_full();
        if state.searched.as_ptr() != Arc::as_ptr(&snapshot) {
            state.absent.forget_returned_topics(&snapshot);
            (state.searched, state.has_joins) = (Arc::downgrade(&snapshot), false);
        }
        state.absent.expire(now_ms);
        snapshot
    }

    /// Whether a further wait could lose changes.
    fn must_collect(&self) -> bool {
        let shared = &self.shared;
        shared.lifecycle.is_stopping()
            || journal_queue::is_half_full()
            || shared.membership.len() > shared.membership_limit() / 2
    }

    /// Empties the queues into the record.
    fn collect(&self, state: &mut State, now_ms: i64) {
        // Taken first, so that the removal of a broker is known before its unregistration.
        let items: Vec<_> = journal_queue::take().collect();
        let membership = &self.shared.membership;
        let events = Vec::from_iter((0..membership.len()).map_while(|_| membership.pop()));
        if journal_queue::take_loss() {
            state.absent.notes_were_dropped(now_ms);
            state.sample.is_incomplete = true;
            state.incomplete_until = now_ms + DEPARTURE_DELAY_MS;
        }
        let snapshot = self.shared.published.load_full();
        let has_dropped_events = events.len() >= self.shared.membership_limit();
        for (time, event) in events {
            match &event {
                Event::BrokerLeft(broker, _)
                    if time <= state.incomplete_until
                        && snapshot.group_named(&broker.broker_name).is_none() =>
                {
                    state.absent.add_gap(time, &broker.broker_name);
                }
                Event::BrokerJoined(_) => state.has_joins = true,
                _ => {}
            }
            state.sample.add_event(time, &event);
            state.absent.brokers.follow(time, event);
        }
        if has_dropped_events {
            state.absent.events_were_dropped(now_ms, &snapshot);
        }
        if !items.is_empty() {
            // Topics that have returned must not keep new ones out.
            if state.has_joins && state.absent.topics.is_nearly_full() {
                self.prune(state, now_ms);
            }
            state.searched = Weak::new();
        }
        for (time, item) in items {
            match item {
                Item::Notes(notes) => state.follow(time, notes),
                Item::Deleter { topic, sender } => state.absent.attribute_deletion(&topic, &sender),
            }
        }
        self.forget_cleaned(state);
    }

    fn load(&self, path: &Path, route_log: &mut RouteLog) {
        match file::read(path, file_limit_bytes()) {
            Ok(None) => {}
            Ok(Some(decoded)) => {
                if decoded.is_cut {
                    let file = path.display();
                    warn!(
                        "the end of {file} is incomplete or damaged, so its last changes are lost"
                    );
                }
                for topic in decoded.content.lost_topics() {
                    route_log.resume_outage(&topic.name, topic.time);
                }
                let mut state = self.lock();
                let snapshot = self.shared.published.load_full();
                state.absent.add_content(decoded.content, &snapshot);
            }
            Err(reason) => warn!(
                "{} is not used, so the status page lacks what was missing before the start: {reason}",
                path.display()
            ),
        }
    }

    /// Runs for ever.
    fn keep_saved(
        &self,
        path: &Path,
        tables_path: &TablesPath,
        flushes: &Receiver<SyncSender<()>>,
        mut route_log: RouteLog,
    ) {
        let mut file = RecordFile::new(path.to_owned(), file_limit_bytes());
        let (mut has_failed, mut periods_since_prune) = (false, 0);
        loop {
            let waiter = flushes.recv_timeout(PERIOD);
            let inbox = &self.shared.writer_inbox;
            inbox.wait_while_behind(BEHIND_DELAY, || self.must_collect());
            let (mut state, now_ms) = (self.lock(), self.shared.clock.now().wall_ms);
            self.collect(&mut state, now_ms);
            periods_since_prune += 1;
            if waiter.is_ok() || periods_since_prune * PRUNED_PER_PERIOD >= state.absent.len() {
                self.prune(&mut state, now_ms);
                periods_since_prune = 0;
            }
            let (changes, absent) = (state.absent.take_changes(), state.absent.clone());
            let mut sample = take(&mut state.sample);
            sample.is_last = waiter.is_ok();
            drop(state);
            route_log.write(sample, &self.shared.published.load_full(), now_ms);
            let result = file.save(&absent, changes.as_ref(), || {
                Ok(file::path(&tables_path.claim()?))
            });
            if !has_failed && let Err(error) = &result {
                let file = file.path().display();
                warn!(
                    "{file} cannot be written, so a restart will forget what is missing: {error}"
                );
            }
            has_failed = result.is_err();
            drop(waiter);
        }
    }
}

/// An entry takes less space in the file than it counts for in its list, and there are three lists.
fn file_limit_bytes() -> usize {
    3 * journal_queue::limit_bytes()
}

impl State {
    /// Applies the notes of one batch of commands.
    fn follow(&mut self, time: i64, notes: Vec<Note>) {
        for note in notes {
            match &note {
                Note::Vanished(topic, _, cause) => {
                    self.absent
                        .vanished(time, topic.clone(), cause.clone().into());
                }
                Note::AbsentDeleted(topic) => self.absent.deleted_again(time, topic.clone()),
                Note::Unregistered { broker_name, addr } => {
                    self.absent.brokers.unregistered(time, broker_name, addr);
                }
                Note::Changed(_) => {}
            }
            self.sample.add_note(time, note);
        }
    }
}
