//! A simulated NameServer without routes. It runs the production `Writer` to store and expire KV entries.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ahash::RandomState;

use crate::cli::drain::owner::Drains;
use crate::route::Now;
use crate::route::command::{Change, Command, Envelope, KvChange, Origin, Outcome};
use crate::route::kv::{Kv, drain, lease};
use crate::route::table::Table;
use crate::route::writer::{Action, Phase, Writer};
use crate::settings::limits::Limits;
use crate::wire::pace::{Pace, run_to_end};

pub(super) struct Server {
    /// `None` while the server is down.
    writer: Option<Writer>,
    pub(super) kv: Arc<Kv>,
    /// Cached list of drained broker groups, parsed from `kv`. The list is read far more often than
    /// it changes.
    drains: OnceCell<Drains>,
    /// Offset of this server's wall clock from the simulated time, to model clock skew between hosts.
    wall_offset_ms: i64,
}

impl Server {
    pub(super) fn new(wall_offset_ms: i64) -> Self {
        let mut server = Self {
            writer: None,
            kv: Arc::default(),
            drains: OnceCell::new(),
            wall_offset_ms,
        };
        server.start(Duration::ZERO);
        server
    }

    pub(super) fn is_up(&self) -> bool {
        self.writer.is_some()
    }

    pub(super) fn crash(&mut self) {
        self.writer = None;
    }

    /// Starts or restarts the server. Only the stored KV entries and their modification times survive a
    /// restart.
    pub(super) fn start(&mut self, now: Duration) {
        let (file, limits) = (
            run_to_end(self.kv.file_text(&Pace::default())),
            Limits::default(),
        );
        self.kv = Arc::new(
            Kv::from_file(&file, &limits)
                .unwrap()
                .with_times(self.kv.times().clone()),
        );
        self.drains.take();
        let hasher = RandomState::with_seeds(1, 2, 3, 4);
        self.writer = Some(Writer::new(
            Table::new(hasher, Arc::default(), Arc::clone(&self.kv), &limits),
            Default::default(),
        ));
        self.tick(now);
    }

    fn clock(&self, now: Duration) -> Now {
        let mono_ms = now.as_millis() as u64;
        Now {
            mono_ms,
            wall_ms: self.wall_offset_ms + mono_ms as i64,
        }
    }

    pub(super) fn tick(&mut self, now: Duration) {
        let now = self.clock(now);
        if let Some(writer) = &mut self.writer {
            run_to_end(writer.tick(now, 0, Phase::Serving, &Pace::default()));
            self.flush();
        }
    }

    /// Sets a KV entry, or deletes it if `value` is `None`. Returns whether the server has stored the change.
    pub(super) fn write(
        &mut self,
        now: Duration,
        namespace: &str,
        key: &str,
        value: Option<&str>,
    ) -> bool {
        let change = KvChange {
            namespace: namespace.to_owned(),
            key: key.to_owned(),
            value: value.map(str::to_owned),
        };
        let envelope = Envelope {
            origin: Origin {
                core: 0,
                conn: 0,
                code: 0,
                opaque: 0,
                oneway: false,
            },
            command: Command::Persist(Change::Kv(change)),
        };
        let now = self.clock(now);
        let Some(writer) = &mut self.writer else {
            return false;
        };
        run_to_end(writer.apply(envelope, now, Phase::Serving, &Pace::default()));
        matches!(self.flush(), Some(Outcome::Done | Outcome::Unchanged))
    }

    fn flush(&mut self) -> Option<Outcome> {
        let (writer, mut outcome) = (self.writer.as_mut()?, None);
        while let Some(action) = run_to_end(writer.next_action(&Pace::default())) {
            match action {
                Action::Publish(snapshot) => {
                    self.kv = Arc::clone(&snapshot.kv);
                    self.drains.take();
                }
                Action::Answer(mut responses) => outcome = responses.pop().map(|(_, it)| it),
                Action::Write(write) => drop(writer.written(write.file(), Ok(()))),
                Action::Perform(_) | Action::ReadSettings => {}
            }
        }
        outcome
    }

    fn table<T>(&self, namespace: &str, parse: impl Fn(&str) -> T) -> BTreeMap<String, T> {
        let entries = self.kv.entries().filter(|(name, ..)| *name == namespace);
        entries
            .map(|(_, key, value)| (key.to_owned(), parse(value)))
            .collect()
    }

    pub(super) fn drains(&self) -> Drains {
        self.drains.get_or_init(|| self.parse_drains()).clone()
    }

    fn parse_drains(&self) -> Drains {
        Drains::new(
            self.table(drain::NAMESPACE, str::to_owned),
            self.table(lease::NAMESPACE, |text| serde_json::from_str(text).unwrap()),
            self.kv.times(),
            self.kv
                .expired_leases()
                .iter()
                .map(ToString::to_string)
                .collect(),
        )
    }
}
