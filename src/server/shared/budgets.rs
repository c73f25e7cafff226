//! The limits that all cores draw on together: TLS connections, handshakes, and the memory of large
//! frames and of commands.

use crate::connection::memory::Budget;
use crate::settings::limits::Limits;

#[derive(Debug)]
pub(crate) struct Budgets {
    tls_connections: Budget,
    handshakes: Budget,
    large_frames: Budget,
    /// Memory of the commands that wait for the writer.
    commands: Budget,
}

/// How much of a budget is in use.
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
    pub(crate) fn new(limits: &Limits, max_connections: usize) -> Self {
        let tls_connections = limits.tls_connections.min(max_connections);
        Self {
            tls_connections: Budget::new(tls_connections),
            handshakes: Budget::new(limits.handshakes.min(tls_connections / 2)),
            large_frames: Budget::new(limits.large_frames_total_bytes),
            commands: Budget::new(limits.commands_total_bytes),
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
        self.commands.take(size_bytes)
    }

    pub(crate) fn release_command(&self, size_bytes: usize) {
        self.commands.give(size_bytes);
    }

    /// The budget that each core's [`FrameMemory`](crate::connection::memory::FrameMemory) divides
    /// among its connections.
    pub(crate) fn large_frames(&self) -> &Budget {
        &self.large_frames
    }

    pub(crate) fn large_frame_bytes(&self) -> BudgetUse {
        BudgetUse::of(&self.large_frames)
    }

    pub(crate) fn command_bytes(&self) -> BudgetUse {
        BudgetUse::of(&self.commands)
    }
}
