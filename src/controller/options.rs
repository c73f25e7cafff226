//! The settings and limits of the rules.

#[derive(Clone, Debug)]
pub(crate) struct Options {
    /// `enableElectUncleanMaster`: a broker outside the sync-state set may become master.
    pub elect_unclean_master: bool,
    /// `notifyBrokerRoleChanged`: brokers get a notice (1008) after an election.
    pub notify_brokers: bool,
    pub limits: Limits,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            elect_unclean_master: false,
            notify_brokers: true,
            limits: Limits::default(),
        }
    }
}

/// Resource limits of the rules. A request that reaches a limit first cleans dead ids. An imported state may exceed
/// the limits, and keeps working.
#[derive(Clone, Debug)]
pub(crate) struct Limits {
    pub groups: usize,
    /// Removed groups whose next id and epoch are kept. The oldest is forgotten first.
    pub removed_groups: usize,
    /// Members of all groups.
    pub members: usize,
    /// Members of one group, and brokers of one name that send heartbeats without being members.
    pub members_of_group: usize,
    /// From this size of the state on, no member is added and no address grows. Controllers send
    /// each other the whole state in one frame.
    pub state_bytes: usize,
    /// Length of a name, an address or a check code.
    pub name_bytes: usize,
    /// With this many brokers on record, only members are added. Dead members do not count.
    pub heartbeat_senders: usize,
    /// Connections on record for one broker. A further one replaces the least recently used.
    pub connections_of_broker: usize,
    /// A longer `heartbeatTimeoutMills` counts as this one.
    pub heartbeat_timeout_ms: u64,
    /// Elections that the controller starts in one batch. The others follow in the next.
    pub elections_in_batch: usize,
    /// Once a batch has this many events, further requests for a change get `SYSTEM_BUSY`. A batch also
    /// travels in one frame.
    pub events_in_batch: usize,
    /// Once the responses of one decision have this size, further requests for the details of groups
    /// (1006) get `SYSTEM_BUSY`.
    pub response_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            groups: 20_000,
            removed_groups: 4096,
            members: 50_000,
            members_of_group: 64,
            state_bytes: 12 << 20,
            name_bytes: 255,
            heartbeat_senders: 60_000,
            connections_of_broker: 4,
            heartbeat_timeout_ms: 3_600_000,
            elections_in_batch: 1024,
            events_in_batch: 8192,
            response_bytes: 16 << 20,
        }
    }
}

impl Limits {
    /// Holds may take an eighth more than `state_bytes`, so that a full state still stores them.
    pub(super) fn has_capacity_for_hold(&self, state_bytes: usize) -> bool {
        state_bytes < self.state_bytes.saturating_add(self.state_bytes / 8)
    }
}
