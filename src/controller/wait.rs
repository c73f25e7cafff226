//! The waits that keep messages from being lost, in words for the operator.

use std::fmt;

use super::event::BrokerId;

/// Why the controller holds no election for a group, or could not replace its master.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wait {
    /// The master is silent, but this slave still copies from it.
    LogGrows {
        slave: BrokerId,
    },
    /// The master is silent, and no slave could take over.
    NoSuccessor,
    /// Only other controllers hear this member of the sync-state set, so the length of its log is unknown.
    MemberAtPeer {
        member: BrokerId,
    },
    /// This member may have the longest log, and its heartbeat is due.
    MemberOverdue {
        member: BrokerId,
    },
    /// The only candidate is too far behind.
    SlaveLags {
        slave: BrokerId,
        lag_ms: u64,
    },
    /// This member has lost the end of its log, and `longer` has reported more.
    LogHasShrunk {
        member: BrokerId,
        longer: BrokerId,
    },
    /// The same for the only slave of a living master.
    SlaveHasShrunk {
        slave: BrokerId,
    },
    /// The elected master reaches only a follower, still reports an earlier epoch, and writes nothing.
    MasterLacksRole {
        master: BrokerId,
    },
    MasterAtPeer,
    MasterAtEarlierLeader,
    MasterStarts,
    Replies,
    OwnReception,
    FinalOffsets,
    Held,
    Paused,
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const UNCLEAN: &str = "enableElectUncleanMaster=true lets another broker take over, which loses the \
            messages that this broker lacks.";
        match self {
            Self::LogGrows { slave } => write!(
                f,
                "The master sends no heartbeats to this controller, but the log of broker {slave} still grows, \
                 so the master runs and keeps its role. Repair its network to the controllers, or stop it. \
                 `mqadmin electMaster` moves the role at once, which can lose messages."
            ),
            Self::NoSuccessor => write!(
                f,
                "The master is silent, and keeps its role because no slave is both alive and in sync. Start the \
                 master or a slave of the sync-state set, or repair their network. {UNCLEAN}"
            ),
            Self::MemberAtPeer { member } => write!(
                f,
                "The election waits for broker {member}, which may have the longest log, and which only other \
                 controllers hear. Repair its network to the leader, and let every controller connect to the \
                 leader. To go on without its messages, stop it, or name another slave with `mqadmin electMaster`."
            ),
            Self::MemberOverdue { member } => write!(
                f,
                "The election waits for broker {member}, which may have the longest log. The wait ends with its \
                 next heartbeat, or with its timeout."
            ),
            Self::SlaveLags { slave, lag_ms } => write!(
                f,
                "Broker {slave} is in the sync-state set, but lags by at least {} s, so it cannot take over. Keep \
                 the master running or start it again, and check the network between both. {UNCLEAN}",
                lag_ms / 1000
            ),
            Self::MasterLacksRole { master } => write!(
                f,
                "Broker {master} is elected, but shows no sign that it has taken its role, and does not reach the \
                 leader. Repair its network to the leader, or restart the leader so that another node leads."
            ),
            Self::LogHasShrunk { member, longer } => write!(
                f,
                "Broker {member} has lost the end of its log, as after a power loss, and broker {longer} has \
                 reported more. So broker {member} cannot become the master before it has caught up. Start \
                 broker {longer} if it is down. If it is gone for good, `mqadmin cleanBrokerMetadata -b {longer} \
                 -a CONTROLLER -c CLUSTER -bn BROKER` ends the wait, and gives up the messages that only broker {longer} has."
            ),
            Self::SlaveHasShrunk { slave } => write!(
                f,
                "Broker {slave} has lost the end of its log, as after a power loss, so it cannot take over before it \
                 has caught up. Keep the master running, and check the network between both."
            ),
            Self::MasterAtPeer => f.write_str("Another controller hears the master."),
            Self::MasterAtEarlierLeader => {
                f.write_str("The previous leader has just heard the master.")
            }
            Self::MasterStarts => f.write_str("The master has just asked to register."),
            Self::Replies => {
                f.write_str("Other controllers have yet to say whether they hear the master.")
            }
            Self::OwnReception => f.write_str("This controller may have missed heartbeats."),
            Self::FinalOffsets => f.write_str("The slaves have yet to send their final offsets."),
            Self::Held => f.write_str("The group is held."),
            Self::Paused => f.write_str("Elections are paused."),
        }
    }
}
