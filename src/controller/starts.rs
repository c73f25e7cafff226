//! The members of a sync-state set that have asked to register, and whose logs are unknown until their first heartbeat.
//!
//! A broker that has moved is refused while its old address may still live, and asks again every five seconds. An
//! election waits for it too. A copy of a store is refused in the same way, but its original goes on sending heartbeats.

use super::clock::{CONNECT_MS, Clock};
use super::event::BrokerId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Registered,
    Refused,
    /// The broker was refused while its id still sent punctual heartbeats. If it has moved, it asks again before those
    /// time out. So no election waits for it yet.
    Contested,
    /// The id has sent a heartbeat since a refusal, so the refused broker is a copy. No election waits for it.
    Copy,
}

#[derive(Clone, Copy, Debug)]
struct Start {
    id: BrokerId,
    asked_at: u64,
    progress: Progress,
}

impl Start {
    fn is_recent(&self, clock: &Clock) -> bool {
        clock.is_within(CONNECT_MS, Some(self.asked_at))
    }
}

/// At most one entry for each id.
#[derive(Clone, Debug, Default)]
pub(super) struct Starts(Vec<Start>);

impl Starts {
    pub(super) const NONE: Self = Self(Vec::new());

    pub(super) fn note_request(&mut self, id: BrokerId, progress: Progress, clock: &Clock) {
        let before = self.0.extract_if(.., |start| start.id == id).last();
        let progress = match before.map(|start| start.progress) {
            Some(Progress::Copy) if progress != Progress::Registered => Progress::Copy,
            _ => progress,
        };
        self.0.push(Start {
            id,
            asked_at: clock.now,
            progress,
        });
    }

    pub(super) fn note_heartbeat(&mut self, id: BrokerId) {
        (self.0).retain(|start| start.id != id || start.progress != Progress::Registered);
        if let Some(start) = self.0.iter_mut().find(|start| start.id == id) {
            start.progress = Progress::Copy;
        }
    }

    /// Whether an election must wait for the first heartbeat of this broker.
    pub(super) fn is_awaited(&self, id: BrokerId, clock: &Clock) -> bool {
        let mut recent = self.0.iter().filter(|start| start.is_recent(clock));
        recent.any(|start| {
            start.id == id && matches!(start.progress, Progress::Registered | Progress::Refused)
        })
    }

    pub(super) fn expire(&mut self, clock: &Clock) {
        self.0.retain(|start| start.is_recent(clock));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
