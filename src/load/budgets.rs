//! Process-wide budgets for TLS connections, handshakes, large frames and queued commands.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::Load;
use super::tuning::{Ratio, UNTRACKED_BYTES};
use super::watermarks::Watermark;
use crate::connection::memory::Budget;
use crate::route::command::{Command, Envelope};
use crate::settings::limits::Limits;

/// Fixed overhead added to the size of each command in the writer's queue. It covers name strings,
/// the log record and the result.
const COMMAND_BYTES: usize = 512;
/// Fraction of the writer queue's memory that is reserved for broker registrations.
const REGISTRATION_SHARE: Ratio = Ratio(3, 4);
/// Maximum number of concurrent handshakes, as a share of the TLS connection limit.
const HANDSHAKE_SHARE: Ratio = Ratio(1, 2);

#[derive(Debug)]
pub(crate) struct Budgets {
    tls_connections: Budget,
    handshakes: Budget,
    /// Memory for receiving large frames. Each core's [`FrameMemory`](crate::connection::memory::FrameMemory)
    /// draws on this budget for its connections.
    pub(super) frames: Budget,
    /// Memory budget for the commands in the writer's queue. Registrations have a separate budget.
    commands: Budget,
    /// Memory used by registrations, from the start of parsing until the writer has applied them.
    registration_bytes: AtomicUsize,
    registrations_total_bytes: usize,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct CommandCost {
    is_registration: bool,
    size_bytes: usize,
}

impl CommandCost {
    pub(crate) fn of(envelope: &Envelope) -> Self {
        Self {
            is_registration: matches!(envelope.command, Command::Register(_)),
            size_bytes: envelope.command.size_bytes(),
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct BudgetUse {
    pub(crate) used: usize,
    pub(crate) total: usize,
}

impl BudgetUse {
    fn of(budget: &Budget) -> Self {
        Self {
            used: budget.used(),
            total: budget.total(),
        }
    }
}

/// Each `try_reserve_*` returns false, and reserves nothing, if the limit is reached.
impl Budgets {
    pub(super) fn new(limits: &Limits, max_connections: usize) -> Self {
        let tls_connections = limits.tls_connections.min(max_connections);
        let registrations_total_bytes = REGISTRATION_SHARE.of(limits.commands_total_bytes);
        Self {
            tls_connections: Budget::new(tls_connections),
            handshakes: Budget::new(limits.handshakes.min(HANDSHAKE_SHARE.of(tls_connections))),
            frames: Budget::new(limits.large_frames_total_bytes),
            commands: Budget::new(limits.commands_total_bytes - registrations_total_bytes),
            registration_bytes: AtomicUsize::new(0),
            registrations_total_bytes,
        }
    }

    pub(crate) fn try_reserve_tls_connection(&self) -> bool {
        self.tls_connections.take(1)
    }

    pub(crate) fn release_tls_connection(&self) {
        self.tls_connections.give(1);
    }

    pub(crate) fn try_reserve_handshake(&self) -> bool {
        self.handshakes.take(1)
    }

    pub(crate) fn release_handshake(&self) {
        self.handshakes.give(1);
    }

    pub(crate) fn try_reserve_command(&self, size_bytes: usize) -> bool {
        self.commands.take(COMMAND_BYTES + size_bytes)
    }

    pub(crate) fn release_command(&self, size_bytes: usize) {
        self.commands.give(COMMAND_BYTES + size_bytes);
    }

    /// Reserves memory for a registration. Succeeds if any budget is left, even less than
    /// `size_bytes`. Otherwise a stream of small registrations could starve a large one.
    pub(crate) fn try_reserve_registration(&self, size_bytes: usize) -> bool {
        let total = self.registrations_total_bytes;
        let add = |used: usize| (used < total).then_some(used + COMMAND_BYTES + size_bytes);
        self.registration_bytes
            .try_update(Relaxed, Relaxed, add)
            .is_ok()
    }

    pub(crate) fn release_registration(&self, size_bytes: usize) {
        self.registration_bytes
            .fetch_sub(COMMAND_BYTES + size_bytes, Relaxed);
    }

    pub(crate) fn release(&self, cost: CommandCost) {
        match cost.is_registration {
            true => self.release_registration(cost.size_bytes),
            false => self.release_command(cost.size_bytes),
        }
    }

    pub(super) fn has_registrations(&self) -> bool {
        self.registration_bytes.load(Relaxed) > 0
    }

    pub(super) fn tls_connections(&self) -> usize {
        self.tls_connections.used()
    }

    pub(crate) fn large_frame_bytes(&self) -> BudgetUse {
        BudgetUse::of(&self.frames)
    }

    pub(crate) fn command_bytes(&self) -> BudgetUse {
        BudgetUse {
            used: self.commands.used() + self.registration_bytes.load(Relaxed),
            total: self.commands.total() + self.registrations_total_bytes,
        }
    }
}

impl Load {
    /// Reserves memory for a command in the writer's queue. Returns false if there is not enough memory.
    ///
    /// Always succeeds for a registration, which has already passed admission control before parsing.
    pub(crate) fn try_reserve(&self, cost: CommandCost) -> bool {
        let (budgets, bytes) = (&self.budgets, cost.size_bytes);
        if !cost.is_registration {
            let fits = bytes <= UNTRACKED_BYTES || bytes <= self.headroom(Watermark::Broker);
            return fits && budgets.try_reserve_command(bytes);
        }
        let counted = &budgets.registration_bytes;
        counted.fetch_add(COMMAND_BYTES + bytes, Relaxed);
        true
    }
}
