//! Memory that is set aside before a long response is made or a registration is parsed.

use std::sync::Arc;

use super::memory::Need;
use super::tuning::SOCKET_BYTES;
use super::{Load, Pressure};
use crate::session::jobs::{DigestKeys, Done, Job};
use crate::settings::limits::Limits;
use crate::settings::limits::memory::PARSED_TOPIC_BYTES;
use crate::wire::pace::Pace;
use crate::wire::register::{BodyError, OVER_LIMIT_PREFIX};

/// The memory returns when this is dropped. Keep it until its result has been counted.
#[derive(Debug)]
pub struct Reservation {
    load: Arc<Load>,
    bytes: usize,
    release: fn(&Load, usize),
}

impl Drop for Reservation {
    fn drop(&mut self) {
        (self.release)(&self.load, self.bytes);
    }
}

/// The permission to parse one registration.
#[derive(Debug)]
pub struct ParserPermit {
    memory: Reservation,
    /// The parser stops before its result outgrows this.
    room_bytes: usize,
}

impl Load {
    /// Reserves memory for a response that needs `own_bytes` beside its shared parts.
    pub(super) fn reserve_response(
        self: &Arc<Self>,
        own_bytes: usize,
        now_ms: u64,
    ) -> Option<Reservation> {
        let (need, bytes) = match own_bytes > SOCKET_BYTES {
            true => (Need::OwnResponse, own_bytes),
            false => (Need::SharedResponse, SOCKET_BYTES),
        };
        // Counted first, so that two cores cannot both take the last room.
        self.update_buffered(0, bytes);
        let reservation = Reservation {
            load: Arc::clone(self),
            bytes,
            release: |load, bytes| load.update_buffered(bytes, 0),
        };
        // One response may pass its mark. Otherwise a very long one would never get its turn, and none while the
        // allocator keeps what a burst has freed.
        let may_pass = self.was_below(need, bytes) || self.passing_bytes() <= bytes;
        if may_pass && self.room(Need::Broker) > 0 {
            return Some(reservation);
        }
        self.note_wanted(now_ms);
        None
    }

    /// Reserves memory for a registration that takes about `bytes` when it is parsed. Returns `None` if
    /// the writer must first apply others.
    pub fn permit_parser(self: &Arc<Self>, bytes: usize) -> Option<ParserPermit> {
        if bytes > self.room(Need::Broker) && self.budgets.has_registrations() {
            return None;
        }
        let room_bytes = self.room_for_one();
        let bytes = bytes.min(room_bytes);
        self.budgets.try_reserve_registration(bytes).then(|| {
            let memory = Reservation {
                load: Arc::clone(self),
                bytes,
                release: |load, bytes| load.budgets.release_registration(bytes),
            };
            ParserPermit { memory, room_bytes }
        })
    }

    /// What [`Self::permit_parser`] needs for a job, or `None` if the job parses nothing. The size of
    /// a compressed registration is worth finding out only under a limit.
    pub async fn parsed_bytes(&self, job: &Job, pace: &Pace) -> Option<usize> {
        let limits = self.limits(Pressure::None);
        job.parsed_bytes(limits, self.limit_bytes().map(|_| pace))
            .await
    }

    /// The remark for a request that the memory limit has no room for.
    pub fn refusal(&self) -> String {
        let mib = self.limit_bytes().unwrap_or(0) >> 20;
        format!(
            "the request does not fit into the NameServer's memory limit of {mib} MiB; raise that \
             limit, or set enableSplitRegistration=true on the broker"
        )
    }
}

impl ParserPermit {
    /// Runs the job within the permitted memory.
    pub async fn run(
        self,
        job: Job,
        keys: &DigestKeys,
        wall_ms: i64,
        pace: &Pace,
    ) -> (Done, Reservation) {
        let load = &self.memory.load;
        let usual = load.limits(Pressure::None);
        let topics = self.room_bytes / PARSED_TOPIC_BYTES;
        let inflated_bytes = self.room_bytes / 2;
        let limits = Limits {
            topics_in_registration: usual.topics_in_registration.min(topics),
            inflated_bytes: usual.inflated_bytes.min(inflated_bytes),
            ..*usual
        };
        let mut done = job.run(keys, &limits, wall_ms, pace).await;
        let for_memory = [
            BodyError::TooManyEntries(topics),
            BodyError::InflatedTooLarge(inflated_bytes),
        ];
        if let Done::Parsed(_, Err(remark)) = &mut done
            && for_memory.iter().any(|error| error.to_string() == *remark)
        {
            *remark = [OVER_LIMIT_PREFIX, &load.refusal()].concat();
        }
        (done, self.memory)
    }
}
