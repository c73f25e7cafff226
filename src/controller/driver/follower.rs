//! A follower's side of the relay for heartbeats and closes, and its reply to the leader's inquiry.
//!
//! Heartbeats and closes travel in one batch at a time, which keeps their order.

use std::collections::BTreeSet;
use std::mem::take;

use super::queue::RelayQueue;
use super::{Arrival, Context, RelayLimits};
use crate::controller::connection::{Connection, RelayId};
use crate::controller::inquiry::{Observation, Offsets, Query, Reply};
use crate::controller::relay::{Digest, Receipt, RelayBatch, RelayEvent, bucket_of};
use crate::controller::request::{Heartbeat, Request};
use crate::controller::rules::{Rules, SCAN_MS};
use crate::controller::watch::Sender;

/// A follower gives its own address for this long after the leader has last missed a broker. That outlasts a
/// change of the leader.
const REDIRECT_MS: u64 = 10_000;

/// It forwards requests for longer, because a broker asks for the leader only every 10 seconds.
const FORWARDING_PERIOD_MS: u64 = 30_000;

/// Heartbeats gather for this long between two batches.
const BATCH_PAUSE_MS: u64 = 20;

/// When the next batch leaves.
#[derive(Clone, Copy)]
struct Schedule {
    with_events_ms: u64,
    /// An empty batch fetches the leader's digest.
    without_events_ms: u64,
}

pub(super) struct Follower<F> {
    run: RelayId,
    events: RelayQueue<RelayEvent<F>>,
    /// `None` while a batch is in flight.
    schedule: Option<Schedule>,
    sent_batches: u64,
    /// The buckets in which the leader's digest differs from this node's.
    differences: BTreeSet<u8>,
    /// When the leader last confirmed that it needs a heartbeat from this node, on the clock of the rules.
    needed_at: Option<u64>,
    dropped_events: u64,
}

impl<F> Follower<F> {
    pub(super) fn new(run: RelayId, limits: RelayLimits) -> Self {
        Self {
            run,
            events: RelayQueue::new(limits),
            schedule: Some(Schedule {
                with_events_ms: 0,
                without_events_ms: 0,
            }),
            sent_batches: 0,
            differences: BTreeSet::new(),
            needed_at: None,
            dropped_events: 0,
        }
    }

    /// Queues a recorded heartbeat if the leader may miss its sender.
    pub(super) fn pass_on_heartbeat(
        &mut self,
        cx: &mut Context<'_>,
        beat: &Heartbeat<'_>,
        arrival: Arrival<impl FnOnce() -> F>,
    ) {
        let may_be_missed = !self.differences.is_empty()
            && self.differences.contains(&bucket_of(beat.group, beat.id));
        // After a pause of this node, the heartbeat may have waited in its socket while its sender died.
        if may_be_missed
            && cx.rules.clock.is_hearing()
            && let Some(sender) = cx.rules.liveness.sender_mut(beat)
        {
            sender.contact.relayed_at = Some(cx.rules.clock.now);
            let event = || RelayEvent::Heartbeat(arrival.connection, (arrival.copy_frame)());
            self.queue(cx, arrival.frame_bytes, event);
        }
    }

    /// Records a close, and queues it if the leader has had the connection's heartbeats from this node. A close
    /// that this node may have caused is no death, and is not passed on. That includes each close while it hears nobody.
    pub(super) fn close(&mut self, cx: &mut Context<'_>, connection: Connection) {
        cx.rules.advance(cx.now_ms);
        let Rules {
            clock, liveness, ..
        } = cx.rules;
        let was_relayed = |it: &Sender| clock.is_within(it.timeout_ms, it.contact.relayed_at);
        let has_relayed = liveness.senders_on(connection).any(was_relayed);
        if liveness.close(connection, clock) && has_relayed && clock.is_hearing() {
            self.queue(cx, 0, || RelayEvent::Closed(connection));
        }
    }

    fn queue(
        &mut self,
        cx: &Context<'_>,
        frame_bytes: usize,
        event: impl FnOnce() -> RelayEvent<F>,
    ) {
        if !self.events.push(frame_bytes, cx.now_ms, event) {
            self.dropped_events += 1;
        }
    }

    pub(super) fn take_dropped_events(&mut self) -> u64 {
        take(&mut self.dropped_events)
    }

    pub(super) fn next_poll_ms(&self) -> Option<u64> {
        self.schedule.map(|schedule| match self.events.is_empty() {
            true => schedule.without_events_ms,
            false => schedule.with_events_ms,
        })
    }

    /// Returns the next batch if it is due.
    pub(super) fn begin_batch(
        &mut self,
        cx: &mut Context<'_>,
        has_leader: bool,
    ) -> Option<RelayBatch<F>> {
        self.next_poll_ms().filter(|due_ms| *due_ms <= cx.now_ms)?;
        if !has_leader {
            // The events stay queued. A lost close would keep a dead master alive for its timeout.
            self.finish_batch(cx, None);
            self.schedule = self.schedule.map(|it| Schedule {
                with_events_ms: it.without_events_ms,
                ..it
            });
            return None;
        }
        self.schedule = None;
        self.sent_batches += 1;
        Some(RelayBatch {
            relay: self.run,
            number: self.sent_batches,
            reserved: true,
            events: self.events.take_batch(cx.now_ms, RelayEvent::is_close).0,
        })
    }

    /// Without a receipt, this node relays no heartbeats until it gets the next one.
    pub(super) fn finish_batch(&mut self, cx: &mut Context<'_>, receipt: Option<&Receipt>) {
        let with_events_ms = cx.now_ms + BATCH_PAUSE_MS;
        self.schedule = Some(Schedule {
            with_events_ms,
            without_events_ms: with_events_ms + SCAN_MS,
        });
        let Some(receipt) = receipt else {
            return self.differences.clear();
        };
        self.differences = cx.rules.digest.differences(&receipt.digest);
        note_masters_of_leader(cx, &receipt.digest);
        let Rules {
            clock, liveness, ..
        } = cx.rules;
        for connection in &receipt.missed {
            self.needed_at = Some(clock.now);
            let names: Vec<_> = liveness.names_on(*connection).cloned().collect();
            for name in names {
                let senders = liveness
                    .watch_mut(&name)
                    .into_iter()
                    .flat_map(|watch| &mut watch.senders);
                for sender in senders.filter(|sender| sender.uses(*connection)) {
                    sender.contact.missed_by_leader_at = Some(clock.now);
                }
            }
        }
    }

    /// While this follower relays for anyone, it forwards the requests of all brokers. A request can have a connection
    /// of its own, and a starting broker in a BrokerContainer gets this node's address before its first heartbeat.
    pub(super) fn should_forward(&self, rules: &Rules, request: &Request) -> bool {
        request.is_from_broker() && rules.clock.is_within(FORWARDING_PERIOD_MS, self.needed_at)
    }
}

pub(super) fn stands_in_for_leader(rules: &Rules, connection: Connection) -> bool {
    let mut senders = rules.liveness.senders_on(connection);
    senders.any(|it| {
        rules
            .clock
            .is_within(REDIRECT_MS, it.contact.missed_by_leader_at)
    })
}

/// Notes the masters that this follower misses and the leader may hear. A master that has just been killed is
/// not among them, although the leader's digest may still have it.
fn note_masters_of_leader(cx: &mut Context<'_>, of_leader: &Digest) {
    let Rules {
        clock,
        liveness,
        digest,
        ..
    } = cx.rules;
    let heard = liveness.inquiry.groups.iter().filter_map(|name| {
        let group = cx.groups.get(name)?;
        let master = group.master?;
        let sender = liveness.watch(name).sender(group, master);
        let is_missed = sender.is_none_or(|it| !it.has_fresh_direct_heartbeat(clock));
        (is_missed && of_leader.may_have_more_than(digest, name, master))
            .then(|| (name.clone(), master))
    });
    for (name, master) in Vec::from_iter(heard) {
        liveness
            .inquiry
            .note_heard_by_leader(name, master, clock.now);
    }
}

pub(super) fn reply(cx: &mut Context<'_>, query: &Query) -> Reply {
    cx.rules.advance(cx.now_ms);
    let Rules {
        clock, liveness, ..
    } = &*cx.rules;
    let observations = query.subjects.iter().map(|subject| {
        let (watch, cluster) = (liveness.watch(&subject.name), &subject.cluster);
        let members = subject.sync_state_set.iter().copied();
        let master = watch.sender_in(cluster, subject.master);
        Observation {
            heard: members
                .filter(|id| watch.can_vouch_for(cluster, *id, clock))
                .collect(),
            has_master_closed: master
                .is_some_and(|it| it.has_closed_here() && it.has_fresh_direct_heartbeat(clock)),
        }
    });
    let histories = query.subjects.iter().map(|subject| {
        let watch = liveness.watch(&subject.name);
        let slaves = (subject.sync_state_set.iter()).filter(|id| **id != subject.master);
        let shortest = slaves
            .map(|id| watch.sender_in(&subject.cluster, *id))
            .map(|slave| slave.map_or(i64::MIN, |it| it.max_offset))
            .min()?;
        watch.history.as_ref()?.above(shortest)
    });
    Reply {
        observations: observations.collect(),
        offsets: Some(Offsets {
            now: clock.now,
            histories: histories.collect(),
        }),
    }
}
