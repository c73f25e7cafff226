//! The rules of the controller's checks of broker names.

use std::mem::discriminant;

use serde::{Deserialize, Serialize};

use super::report::NodeReport;
use crate::controller::{GroupReport, Trouble, Wait};
use crate::diagnosis::checks::table::{self as check, Check};

/// The health of a group, from the worst to the best.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, strum::IntoStaticStr,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub(crate) enum GroupHealth {
    /// Brokers report an epoch that the state does not have, so the controller decides nothing.
    UnknownEpoch,
    /// The group has no master, or a silent one.
    NoMaster,
    /// The master is alive, but none of its slaves could take over.
    NoFailover,
    /// The master is the only member, which may be intended.
    NoSlave,
    Ok,
}

impl GroupHealth {
    pub(crate) const ALL: [Self; 5] = [
        Self::UnknownEpoch,
        Self::NoMaster,
        Self::NoFailover,
        Self::NoSlave,
        Self::Ok,
    ];

    pub(crate) fn of(group: &GroupReport) -> Self {
        match &group.trouble {
            None => Self::Ok,
            Some(trouble) if trouble.is_held() => Self::UnknownEpoch,
            Some(Trouble::NoSlave) => Self::NoSlave,
            Some(Trouble::NoSlaveInSync | Trouble::NoLivingSlaveInSync) => Self::NoFailover,
            Some(_) => Self::NoMaster,
        }
    }
}

/// Why a broker name fails a check of the controller.
#[derive(Clone, Copy)]
pub(crate) enum GroupCause<'a> {
    /// Only other controllers hear its master.
    Unheard,
    /// Only this controller, which leads, hears its master.
    HeardOnlyHere,
    UnknownEpoch(&'a GroupReport),
    NoMaster(&'a GroupReport),
    NoFailover,
    Wait(&'a Wait),
    /// A broker has an id that is not its own.
    ForeignId(&'a GroupReport),
}

impl GroupCause<'_> {
    pub(crate) fn check(self) -> &'static Check {
        match self {
            Self::Unheard | Self::HeardOnlyHere | Self::Wait(Wait::LogGrows { .. }) => {
                check::MASTER_UNHEARD
            }
            Self::UnknownEpoch(_) => check::CONTROLLER_STORE_OUTDATED,
            Self::NoFailover | Self::Wait(Wait::SlaveLags { .. } | Wait::SlaveHasShrunk { .. }) => {
                check::NO_FAILOVER
            }
            Self::NoMaster(_) | Self::Wait(_) => check::NO_ELECTED_MASTER,
            Self::ForeignId(_) => check::BROKER_CONFLICT,
        }
    }

    /// Whether one finding describes both.
    pub(crate) fn is_like(self, other: Self) -> bool {
        match (self, other) {
            (Self::Wait(a), Self::Wait(b)) => discriminant(a) == discriminant(b),
            _ => discriminant(&self) == discriminant(&other),
        }
    }
}

/// The broker names that fail a check. Those with like causes are adjacent.
pub(crate) fn failing<'a>(
    node: &'a NodeReport,
    groups: &'a [GroupReport],
) -> Vec<(&'a str, GroupCause<'a>)> {
    let unheard = node.unheard_masters.keys();
    let mut all = Vec::from_iter(unheard.map(|name| (&**name, GroupCause::Unheard)));
    let only_here = node.masters_only_here.iter();
    all.extend(only_here.map(|name| (&**name, GroupCause::HeardOnlyHere)));
    // The groups that it spares have causes of their own, with better advice.
    let mut troubled = Vec::from_iter(groups.iter().filter(|it| !node.spares(&it.name)));
    troubled.sort_by_key(|it| GroupHealth::of(it));
    all.extend(troubled.into_iter().filter_map(|group| {
        let cause = match GroupHealth::of(group) {
            GroupHealth::UnknownEpoch => GroupCause::UnknownEpoch(group),
            GroupHealth::NoMaster => GroupCause::NoMaster(group),
            GroupHealth::NoFailover => GroupCause::NoFailover,
            GroupHealth::NoSlave | GroupHealth::Ok => return None,
        };
        Some((&*group.name, cause))
    }));
    let mut waits = Vec::from_iter(&node.waits);
    waits.retain(|(name, _)| node.peer_that_hears(name).is_none());
    waits.sort_by_key(|(_, wait)| **wait);
    all.extend(
        waits
            .into_iter()
            .map(|(name, wait)| (&**name, GroupCause::Wait(wait))),
    );
    let with_foreign_id = groups.iter().filter(|it| it.id_conflict.is_some());
    all.extend(with_foreign_id.map(|group| (&*group.name, GroupCause::ForeignId(group))));
    all
}
