//! The items of a frame. Stored files contain them, so none may change. During a rolling upgrade, a new variant would also
//! keep a server of the last release from copying the tables of this one.

use serde::{Deserialize, Serialize};

use crate::route::liveness::readiness::Readiness;
use crate::route::recovery::saved::SavedGroup;
use crate::route::topics::records::Mask;
use crate::wire::model::QueueShape;
use crate::wire::register::TopicQueueMappingInfo;

pub(super) const MAGIC: &[u8] = b"namesrv tables 2\n";
/// The length and the checksum of a frame, both little-endian.
pub(super) const FRAME_HEAD_BYTES: usize = 8;
/// The modification time of a file that is up to date is at most this old.
pub(crate) const RENEW_MS: u64 = 1000;
/// How often the times of all heartbeats are saved. After a crash, a broker may look that much older.
pub(super) const CLOCKS_PERIOD_MS: u64 = 30_000;

/// Each item replaces the earlier one with its key, and `None` removes it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Item<'a> {
    /// The first item of each frame.
    Time(Time),
    Group(u32, #[serde(borrow)] Option<GroupItem<'a>>),
    /// Group and broker id of a member.
    Clock(u32, i64, Clock),
    Cluster {
        cluster: &'a str,
        broker_name: &'a str,
        is_listed: bool,
    },
    Shape(u32, Option<QueueShape>),
    Topic(u32, Option<&'a str>),
    /// Adds those of these entries that are missing, and removes the others.
    Toggle(Toggle),
    /// The value is the broker name that registered the mapping, and the mapping.
    Mapping {
        topic: &'a str,
        bname: &'a str,
        value: Option<(&'a str, TopicQueueMappingInfo)>,
    },
    /// The grace periods of a group: each deadline with its topics, by page.
    GracePeriods(u32, Vec<GracePeriodItem>),
}

pub(super) type GracePeriodItem = (u64, Vec<(u32, Mask)>);

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Time {
    pub(super) mono_ms: u64,
    pub(super) wall_ms: i64,
    pub(super) readiness: Readiness,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct GroupItem<'a> {
    #[serde(borrow)]
    pub(super) group: SavedGroup<'a>,
    /// One for each member.
    pub(super) brokers: Vec<BrokerItem>,
}

/// The value of `unconfirmed_since_ms` in this format, which needs no such time. With another value, releases up
/// to 0.13.0 may keep a group read-only after its broker has registered.
pub(super) const UNUSED_TIME: Option<i64> = Some(0);

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct BrokerItem {
    /// State version, timestamp and counter.
    pub(super) data_version: Option<[i64; 3]>,
    pub(super) is_registered: bool,
    pub(super) clock: Clock,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Clock {
    pub(super) heard_ms: Option<u64>,
    /// The start of the broker's grace period, if it is in one.
    pub(super) grace_since_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Toggle {
    pub(super) page: u32,
    pub(super) group: u32,
    pub(super) shape: u32,
    pub(super) topics: Mask,
}
