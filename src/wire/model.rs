//! Values that the wire, the tables and the responses share.

use serde::{Deserialize, Serialize};

/// `MixAll.MASTER_ID`: the broker with this id is the master of its group.
pub const MASTER_ID: i64 = 0;
/// `PermName.PERM_READ`.
pub const PERM_READ: i32 = 4;
/// `PermName.PERM_WRITE`.
pub const PERM_WRITE: i32 = 2;

/// `TopicSysFlag.FLAG_UNIT`
pub const TOPIC_SYS_FLAG_UNIT: i32 = 1;
/// `TopicSysFlag.FLAG_UNIT_SUB`
pub const TOPIC_SYS_FLAG_UNIT_SUB: i32 = 2;

/// Version of a broker's topic table (`DataVersion`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataVersion {
    /// State machine version of the broker's store; 0 for brokers before 5.0. If two brokers claim
    /// the same id, only this number decides.
    pub state_version: i64,
    /// Milliseconds since 1970.
    pub timestamp: i64,
    pub counter: i64,
}

/// The queues of one topic at one broker group (`QueueData` without its name).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct QueueShape {
    pub read_queues: i32,
    pub write_queues: i32,
    /// Bits of `PermName`.
    pub perm: i32,
    /// Bits of `TopicSysFlag`: 1 unit, 2 unit subscription.
    pub topic_sys_flag: i32,
}

impl QueueShape {
    pub(crate) fn is_writable(self) -> bool {
        self.perm & PERM_WRITE != 0 && self.write_queues > 0
    }
}
