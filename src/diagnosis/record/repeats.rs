//! Counts the incidents of each subject, so that a flapping one floods neither the log nor the record.
//!
//! After ten within an hour, further incidents get no line, and only a [`FLAPPING`] incident counts them. One that lasts
//! a minute gets its lines all the same.

use std::collections::HashMap;
use std::mem::replace;

use ahash::RandomState;

use super::Record;
use super::clock::Step;
use crate::diagnosis::incident::{Cause, End, Ending, FLAPPING, Incident, Kind, TOPIC_ABSENT};
use crate::route::Name;

const WINDOW_MS: i64 = 3600 * 1000;
/// After this many outages within [`WINDOW_MS`], further ones are only counted.
const MAX_OUTAGES: u8 = 10;
/// The same for changes of the cause, because an outage that never ends can flap too.
const MAX_CHANGES: u8 = 3 * MAX_OUTAGES;
/// An incident that lasts this long is never only counted.
const LONG_MS: i64 = 60_000;
/// An entry in a half-full table. So the table has a slot for each subject that fits into the record.
const ENTRY_BYTES: usize = 24;

const REPEATED: &str = "there were ten within an hour";

/// By a hash of the subject.
pub(super) struct Repeats {
    windows: HashMap<u32, Window, RandomState>,
    max_windows: usize,
}

#[derive(Default)]
struct Window {
    /// Seconds since 1970.
    began_s: u32,
    outages: u8,
    changes: u8,
    /// Whether the log has said that further incidents are only counted.
    is_announced: bool,
}

impl Window {
    fn began(&self) -> i64 {
        i64::from(self.began_s) * 1000
    }

    fn begin(&mut self, time: i64) {
        self.began_s = (time / 1000) as u32;
    }
}

impl Repeats {
    pub(super) fn new(limit_bytes: usize, hasher: RandomState) -> Self {
        Self {
            windows: HashMap::with_hasher(hasher),
            max_windows: limit_bytes / ENTRY_BYTES,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.windows.len() * ENTRY_BYTES
    }

    /// All outages of a topic count together, and each other check on its own.
    fn key(&self, kind: Kind, name: &str, incident: &Incident) -> u32 {
        let code = (!incident.is_outage()).then_some(&incident.code);
        let subject = (kind, name, &incident.addr, code);
        self.windows.hasher().hash_one(subject) as u32
    }

    /// Counts a closed incident.
    pub(super) fn add(&mut self, kind: Kind, name: &str, incident: &Incident, end: &End) {
        // Subjects that have failed once must not keep a flapping one out.
        if self.windows.len() >= self.max_windows {
            self.windows.retain(|_, window| window.is_announced);
            if self.windows.len() > self.max_windows / 2 {
                self.windows.clear();
            }
        }
        let key = self.key(kind, name, incident);
        let window = self.windows.entry(key).or_insert_with(|| {
            let mut window = Window::default();
            window.begin(end.time);
            window
        });
        let count = match end.how {
            Ending::Superseded => &mut window.changes,
            _ => &mut window.outages,
        };
        *count = count.saturating_add(1);
    }

    /// The subject's window, if it is full.
    fn full(&mut self, kind: Kind, name: &str, new: &Incident) -> Option<&mut Window> {
        let key = (!self.windows.is_empty()).then(|| self.key(kind, name, new))?;
        let window = self.windows.get_mut(&key);
        window.filter(|it| it.outages >= MAX_OUTAGES || it.changes >= MAX_CHANGES)
    }

    pub(super) fn follow_step(&mut self, step: Step) {
        (self.windows.values_mut()).for_each(|it| it.begin(it.began() + step.ms));
    }
}

fn is_counted(incident: &Incident) -> bool {
    !incident.is_logged && incident.code != TOPIC_ABSENT
}

/// Whether an incident that was only counted has lasted long enough for its lines, or ends an outage that has.
pub(super) fn ends_long_outage(incident: &Incident, end: &End) -> bool {
    let began = incident
        .outage_began
        .filter(|_| end.how != Ending::Superseded);
    is_counted(incident) && end.time - began.unwrap_or(incident.began) >= LONG_MS
}

impl Record {
    /// Counts a new incident if its subject is flapping, and returns whether it is. `follows_line` tells that the log
    /// has an outage of the subject open.
    pub(super) fn count_repeat(
        &mut self,
        (kind, name): (Kind, &Name),
        incident: &Incident,
        follows_line: bool,
    ) -> bool {
        let Some(window) = self.repeats.full(kind, name, incident) else {
            return false;
        };
        let is_flapping = |it: &Incident| it.code == FLAPPING && it.addr == incident.addr;
        let mut open = self.open.incidents(kind, name).iter();
        let known = open.find(|it| is_flapping(it));
        let mut flapping = known.cloned().unwrap_or_else(|| Incident {
            addr: incident.addr.clone(),
            ..Incident::new(FLAPPING, Cause::Text(REPEATED.into()), incident.began)
        });
        flapping.count += usize::from(incident.outage_began.is_none_or(|it| it == incident.began));
        window.begin(flapping.began);
        if !replace(&mut window.is_announced, true) || follows_line {
            let line = Incident {
                began: incident.began,
                count: 0,
                ..flapping.clone()
            };
            self.lines.add(kind, name, &line, None);
        }
        self.take(kind, name, is_flapping);
        self.put(kind, name, flapping);
        true
    }

    /// Called for each incident that the record takes.
    pub(super) fn await_if_counted(&mut self, incident: &Incident) {
        if is_counted(incident) {
            let due = incident.began + LONG_MS;
            self.counted_due = Some(self.counted_due.map_or(due, |it| it.min(due)));
        }
    }

    /// Logs the incidents that were only counted, and have lasted a minute by now.
    pub(super) fn log_long_outages(&mut self, now: i64) {
        if self.counted_due.take_if(|it| *it <= now).is_none() {
            return;
        }
        for kind in [Kind::Server, Kind::BrokerName, Kind::Topic] {
            let subjects = self.open.of_kind(kind);
            let counted = subjects.sorted(|it| it.incidents.iter().any(is_counted));
            for subject in Vec::from_iter(counted.into_iter().cloned()) {
                let (name, is_long) = (&subject.name, |it: &Incident| it.began + LONG_MS <= now);
                while let Some(mut long) = self.take(kind, name, |it| is_counted(it) && is_long(it))
                {
                    long.is_logged = true;
                    self.lines.add(kind, name, &long, None);
                    self.put(kind, name, long);
                }
                let short = subject.incidents.iter().filter(|it| !is_long(it));
                short.for_each(|it| self.await_if_counted(it));
            }
        }
    }

    /// Ends the windows that have lasted an hour.
    pub(super) fn expire_repeats(&mut self, now: i64) {
        let windows = &mut self.repeats.windows;
        windows.retain(|_, window| now < window.began() + WINDOW_MS);
        windows.shrink_to(2 * windows.len());
        for kind in [Kind::Server, Kind::BrokerName, Kind::Topic] {
            let is_over = |it: &Incident| it.code == FLAPPING && it.began + WINDOW_MS <= now;
            self.close_all(kind, is_over, &Ending::Recovered(None).at(now));
        }
    }
}
