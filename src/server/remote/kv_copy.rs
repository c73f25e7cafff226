//! Copies the key-value changes that this server has missed from the servers of `namesrv.warmFrom`:
//! during the start, once more when it serves, and after each stall.
//!
//! A start that copies routes takes the keys from the same server. One whose own file is current asks all servers.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use tracing::warn;

use super::client::{Client, Identity, RESPONSE_LIMIT, is_own_address};
use super::kv;
use crate::route::kv::copy::{Conflict, KvCopy};
use crate::route::kv::{Kv, ORDER_TOPIC_CONFIG};
use crate::route::table::Table;
use crate::route::table::stall::STALL_MS;
use crate::route::writer::staging::stage_kv_copy;
use crate::server::files::config::{LOGGED_KEYS, excerpt, store_copy};
use crate::server::outgoing::late;
use crate::server::process::clock::Clock;
use crate::server::process::threads;
use crate::server::shared::{Shared, SharedRef};
use crate::settings::limits::Limits;
use crate::wire::pace::{Pace, run_to_end};

/// How often the thread checks for a stall, and for servers that it has yet to read.
const TICK: Duration = Duration::from_secs(1);
/// A server that cannot be read is tried again after a quarter of the time since the start or
/// stall, but at least this often.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);
/// How often a copy checks whether the writer has applied it.
const APPLIED_POLL: Duration = Duration::from_millis(5);

pub(crate) struct KvCopier {
    servers: Vec<String>,
    identity: Identity,
    clock: Clock,
    /// A hash of the last report about each server, so that it is not logged again. A thread holds
    /// the lock until its copy is applied, so the writer has at most one.
    reported: Mutex<HashMap<String, u64>>,
}

/// The attempts to read one server since the start, or since the last stall.
struct CatchUp {
    server: String,
    since: Instant,
    next_attempt: Instant,
    attempt: Option<JoinHandle<()>>,
    /// Set by an attempt that succeeds.
    is_done: Arc<AtomicBool>,
    was_rejected: Arc<AtomicBool>,
}

impl KvCopier {
    pub(crate) fn new(servers: Vec<String>, identity: Identity, clock: Clock) -> Arc<Self> {
        Arc::new(Self {
            servers,
            identity,
            clock,
            reported: Mutex::default(),
        })
    }

    /// Copies from all servers that respond within `limit`, before the writer runs.
    pub(crate) fn fill_from_all(
        self: &Arc<Self>,
        limit: Duration,
        table: &mut Table,
        limits: &Limits,
    ) {
        let complain = |server: &str, error: io::Error| {
            if !is_own_address(&error) {
                warn!(
                    "the key-value tables of {server} will be copied when it can be read: {error}"
                );
            }
        };
        let (sender, results) = channel();
        let until = Instant::now() + limit;
        let mut silent = self.servers.clone();
        for server in &self.servers {
            let (this, name, sender) = (Arc::clone(self), server.clone(), sender.clone());
            let own = Arc::clone(table.kv());
            let read = move || {
                let client = Client::connect(&name, until, &this.identity);
                let theirs =
                    client.and_then(|mut client| kv::download(&mut client, &own, this.clock));
                drop(sender.send((name, theirs)));
            };
            if let Err(error) = threads::spawn("namesrv-copy", read) {
                complain(server, error);
            }
        }
        drop(sender);
        while let Ok((server, result)) =
            results.recv_timeout(until.saturating_duration_since(Instant::now()))
        {
            silent.retain(|other| *other != server);
            match result {
                Ok(theirs) => self.apply_to_table(&server, &theirs, table, limits),
                Err(error) => complain(&server, error),
            }
        }
        silent.iter().for_each(|server| complain(server, late()));
    }

    /// Copies from one server, before the writer runs.
    pub(super) fn fill(
        &self,
        server: &str,
        client: &mut Client,
        table: &mut Table,
        limits: &Limits,
    ) -> io::Result<()> {
        let theirs = kv::download(client, table.kv(), self.clock)?;
        self.apply_to_table(server, &theirs, table, limits);
        Ok(())
    }

    fn apply_to_table(
        &self,
        server: &str,
        theirs: &kv::Download,
        table: &mut Table,
        limits: &Limits,
    ) {
        let mut reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(copy) = self.compare(server, theirs, table.kv(), &mut reported) {
            let write = run_to_end(stage_kv_copy(table, &copy, &Pace::default()));
            store_copy(&table.settings().kv_config_path, &write, limits);
            table.set_kv(Arc::clone(write.tables()));
        }
    }

    /// Copies from one server, and waits until the writer has applied the changes.
    pub(super) fn correct(
        &self,
        server: &str,
        client: &mut Client,
        shared: &Shared,
    ) -> io::Result<()> {
        let own = || Arc::clone(&shared.published.load().kv);
        let theirs = kv::download(client, &own(), self.clock)?;
        let mut reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(copy) = self.compare(server, &theirs, &own(), &mut reported) else {
            return Ok(());
        };
        let busy = || io::Error::other("the writer is too busy");
        let (copy, until) = (Arc::new(copy), Instant::now() + RESPONSE_LIMIT);
        if !shared.writer_inbox.try_send_kv_copy(Arc::clone(&copy)) {
            return Err(busy());
        }
        // The writer drops its reference when it has applied the copy.
        while Arc::strong_count(&copy) > 1 {
            if Instant::now() >= until {
                return Err(busy());
            }
            thread::sleep(APPLIED_POLL);
        }
        Ok(())
    }

    /// Returns the changes that `own` has missed, and logs the differences that remain.
    fn compare(
        &self,
        server: &str,
        theirs: &kv::Download,
        own: &Kv,
        reported: &mut HashMap<String, u64>,
    ) -> Option<KvCopy> {
        let now_ms = self.clock.now().wall_ms;
        let started_ms = now_ms - self.clock.up_ms() as i64;
        let (changes, conflicts) = theirs.source.compare(own, started_ms, now_ms);
        let mut hasher = DefaultHasher::new();
        (&conflicts, theirs.is_complete).hash(&mut hasher);
        if reported.insert(server.to_owned(), hasher.finish()) != Some(hasher.finish()) {
            report(server, &conflicts, theirs.is_complete);
        }
        let server = server.to_owned();
        (!changes.is_empty()).then_some(KvCopy { server, changes })
    }

    /// Starts the thread that reads each server once more, because a change may have come before the
    /// port was open, and again after each stall.
    pub(super) fn start(self: &Arc<Self>, shared: &SharedRef) -> io::Result<()> {
        let (this, shared) = (Arc::clone(self), Arc::clone(shared));
        threads::spawn("namesrv-kv", move || this.run(&shared)).map(drop)
    }

    fn run(self: &Arc<Self>, shared: &SharedRef) {
        let begin = |server: &String| CatchUp::new(server);
        let mut catch_ups: Vec<_> = self.servers.iter().map(begin).collect();
        let mut last = self.clock.now();
        while !shared.lifecycle.is_stopping() {
            thread::sleep(TICK);
            let now = self.clock.now();
            // A pause that stops a guest's clocks shows only when the wall clock is set afterwards.
            let elapsed_ms = (now.mono_ms - last.mono_ms).max(now.wall_ms.abs_diff(last.wall_ms));
            last = now;
            for catch_up in &mut catch_ups {
                if elapsed_ms >= TICK.as_millis() as u64 + STALL_MS {
                    catch_up.begin_again();
                }
                catch_up.advance(self, shared);
            }
        }
    }
}

impl CatchUp {
    fn new(server: &str) -> Self {
        Self {
            server: server.to_owned(),
            since: Instant::now(),
            next_attempt: Instant::now(),
            attempt: None,
            is_done: Arc::default(),
            was_rejected: Arc::default(),
        }
    }

    /// An attempt that is under way may have read the server too early, so it no longer counts.
    fn begin_again(&mut self) {
        *self = Self {
            attempt: self.attempt.take(),
            ..Self::new(&self.server)
        };
    }

    /// Begins an attempt if one is due. It gets a thread, so that a silent server delays no other.
    fn advance(&mut self, copier: &Arc<KvCopier>, shared: &SharedRef) {
        let now = Instant::now();
        let is_busy = self.attempt.as_ref().is_some_and(|a| !a.is_finished());
        if is_busy || self.is_done.load(Ordering::Relaxed) || now < self.next_attempt {
            return;
        }
        self.next_attempt = now + (self.since.elapsed() / 4).min(MAX_RETRY_DELAY);
        let (copier, shared) = (Arc::clone(copier), Arc::clone(shared));
        let (server, is_done) = (self.server.clone(), Arc::clone(&self.is_done));
        let was_rejected = Arc::clone(&self.was_rejected);
        let attempt = move || {
            let client = Client::connect(&server, now + RESPONSE_LIMIT, &copier.identity);
            let result =
                client.and_then(|mut client| copier.correct(&server, &mut client, &shared));
            // Other failures are not logged, because they repeat for as long as the server is down.
            if let Err(error) = &result
                && matches!(
                    error.kind(),
                    io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidData
                )
                && !was_rejected.swap(true, Ordering::Relaxed)
            {
                warn!(
                    "{server} rejects this server, so its drains and key-value tables are not copied: {error}"
                );
            }
            let has_failed = result.is_err_and(|error| !is_own_address(&error));
            is_done.store(!has_failed, Ordering::Relaxed);
        };
        self.attempt = threads::spawn("namesrv-copy", attempt).ok();
    }
}

fn report(server: &str, conflicts: &[Conflict<'_>], is_complete: bool) {
    if !is_complete {
        warn!(
            "{server} does not list all its key-value namespaces, so only {ORDER_TOPIC_CONFIG}, the \
             listed ones and those that exist here are copied; if it has others, copy its \
             kvConfig.json"
        );
    }
    for conflict in conflicts.iter().take(LOGGED_KEYS) {
        warn!(
            server,
            namespace = excerpt(conflict.namespace),
            key = excerpt(conflict.key),
            here = conflict.own.map_or("(missing)", excerpt),
            there = conflict.theirs.map_or("(missing)", excerpt),
            "key-value conflict: the key stays as it is here, because no time proves the other \
             server right; put or delete it on all servers"
        );
    }
    if let Some(more @ 1..) = conflicts.len().checked_sub(LOGGED_KEYS) {
        warn!(
            server,
            more, "more key-value conflicts; namesrv diff --all lists them"
        );
    }
}
