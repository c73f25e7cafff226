//! Decides when a long response may begin.
//!
//! A list gets its turn when the core has nothing more important to do, the network has no backlog, and its
//! memory is reserved. It is refused when it has waited too long, whatever it has waited for. As in CoDel, a
//! burst may wait for long, but a standing queue is kept short. Until refusals begin, broker lists also get a
//! share of a busy core, in rounds.
//!
//! A route waits only for memory, and for as long as its client does: a starting consumer gives up after
//! code 2.

use std::cell::Cell;

use super::overload::Resource;
use super::tuning::{CHECKS_PER_TURN, SHEDDING_PATIENCE_MS, STARVED_MS, TURN_PATIENCE_MS};
use super::{Admission, Reservation};
use crate::route::table::stall::CLOSING_STALL_MS;

/// Each class has a queue of its own, so that none blocks another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Class {
    /// A route for which there was no memory.
    Route,
    /// A broker list (106).
    BrokerList,
    /// A list that a job makes.
    Job,
}

/// A long response at the front of its queue.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct WantedTurn {
    pub class: Class,
    pub since_ms: u64,
    /// The memory of the response, without its shared parts.
    pub own_bytes: usize,
}

impl WantedTurn {
    pub fn new(class: Class, since_ms: u64, own_bytes: usize) -> Self {
        Self {
            class,
            since_ms,
            own_bytes,
        }
    }
}

/// The work that needs the CPU more urgently than a list.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Rivals {
    pub has_handshakes: bool,
    pub has_tasks: bool,
}

impl Rivals {
    fn are_waiting(self) -> bool {
        self.has_handshakes || self.has_tasks
    }
}

#[derive(Debug)]
#[non_exhaustive]
pub enum Decision {
    Grant(Reservation),
    Refuse,
    /// Ask again after so many milliseconds.
    Sleep(u64),
    /// Ask again in a millisecond. First run the connections whose sockets are due for a check, because
    /// their peers may have acknowledged the bytes that they still count.
    AwaitMemory,
    /// Ask again after the next check of the sockets.
    Yield,
}

/// The recent history of one queue of lists.
#[derive(Debug, Default)]
pub(super) struct Gate {
    refused_ms: Cell<Option<u64>>,
    /// The last resource other than the CPU for which the queue has waited, and when.
    blocked: Cell<Option<(Resource, u64)>>,
    /// How often the gate has given way to other work since the last turn.
    busy_checks: Cell<usize>,
    /// Whether the list at the front has waited for a pause of all cores.
    has_paused: Cell<bool>,
    next_round_us: Cell<u64>,
}

impl Gate {
    fn is_shedding(&self, now_ms: u64) -> bool {
        let is_recent = |refused_ms: u64| now_ms < refused_ms + TURN_PATIENCE_MS;
        self.refused_ms.get().is_some_and(is_recent)
    }

    fn is_late(&self, since_ms: u64, now_ms: u64) -> bool {
        let patience_ms = match self.is_shedding(now_ms) {
            true => SHEDDING_PATIENCE_MS,
            false => TURN_PATIENCE_MS,
        };
        now_ms >= since_ms + patience_ms
    }

    /// Records a refusal, and returns the resource whose shortage caused it.
    fn note_refusal(&self, now_ms: u64) -> Resource {
        self.refused_ms.set(Some(now_ms));
        match self.blocked.get() {
            Some((resource, at_ms)) if now_ms < at_ms + TURN_PATIENCE_MS => resource,
            _ => Resource::Cpu,
        }
    }
}

impl Admission {
    /// Decides about the response at the front of its queue.
    pub fn poll_turn(&self, wanted: WantedTurn, rivals: Rivals, now_us: u64) -> Decision {
        let (load, now_ms) = (&self.load, now_us / 1000);
        let gate = match wanted.class {
            Class::Route => return self.poll_route(wanted, now_ms),
            Class::BrokerList => &self.broker_lists,
            Class::Job => &self.jobs,
        };
        if gate.is_late(wanted.since_ms, now_ms) {
            load.overload.note_shed(gate.note_refusal(now_ms), now_ms);
            return Decision::Refuse;
        }
        let is_round = wanted.class == Class::BrokerList && self.is_round_due(rivals, now_us);
        let is_shedding = gate.is_shedding(now_ms);
        let paused_ms = load.overload.turns_paused_ms(now_ms);
        // A lone request pauses only once. Otherwise a busy host would get it refused.
        if paused_ms > 0 && (!gate.has_paused.replace(true) || is_shedding) {
            return Decision::Sleep(paused_ms);
        }
        let most_checks = CHECKS_PER_TURN.pow(1 + u32::from(is_shedding));
        if rivals.are_waiting() && gate.busy_checks.get() < most_checks && !is_round {
            gate.busy_checks.update(|checks| checks + 1);
            return match rivals.has_handshakes {
                // Reads wait behind handshakes, whose thread runs only while the core sleeps.
                true => Decision::Sleep(1),
                false => Decision::Yield,
            };
        }
        if load.backlog.is_long() {
            gate.blocked.set(Some((Resource::Network, now_ms)));
            return Decision::Sleep(1);
        }
        let Some(memory) = load.reserve_response(wanted.own_bytes, now_ms) else {
            gate.blocked.set(Some((Resource::Memory, now_ms)));
            return Decision::AwaitMemory;
        };
        gate.busy_checks.set(0);
        gate.has_paused.set(false);
        Decision::Grant(memory)
    }

    fn poll_route(&self, wanted: WantedTurn, now_ms: u64) -> Decision {
        match self.load.reserve_response(wanted.own_bytes, now_ms) {
            Some(memory) => Decision::Grant(memory),
            None if now_ms < wanted.since_ms + CLOSING_STALL_MS => Decision::AwaitMemory,
            None => {
                self.load.overload.note_shed(Resource::Memory, now_ms);
                Decision::Refuse
            }
        }
    }

    /// Whether broker lists go ahead of the waiting rivals now.
    pub(crate) fn is_round_due(&self, rivals: Rivals, now_us: u64) -> bool {
        let gate = &self.broker_lists;
        rivals.are_waiting()
            && now_us >= gate.next_round_us.get()
            && !gate.is_shedding(now_us / 1000)
    }

    /// Leaves other work as much time as the round has taken.
    pub(crate) fn end_round(&self, began_us: u64, now_us: u64) {
        let pause_us = (now_us - began_us).min(SHEDDING_PATIENCE_MS * 1000);
        self.broker_lists.next_round_us.set(now_us + pause_us);
    }

    /// A check of the sockets is due within a millisecond of a yield. If it comes much later, the kernel has
    /// taken the CPU away. Cores may share that CPU or its quota, so a list on any of them would delay the
    /// reads of this one.
    pub(crate) fn note_yield(&self, began_ms: u64, now_ms: u64) {
        if now_ms >= began_ms + STARVED_MS {
            let pause_ms = (2 * (now_ms - began_ms)).min(SHEDDING_PATIENCE_MS);
            self.load.overload.pause_turns(now_ms + pause_ms);
        }
    }
}

#[cfg(test)]
mod tests;
