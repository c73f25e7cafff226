//! The replicas that a master needs before it confirms a send (`CommitLog.asyncPutMessage`). Every number of
//! replicas includes the master.

use serde::Deserialize;

use crate::cli::drain::metadata::BrokerSettings;
use crate::wire::codes::version::V5_0_0;

/// A master's response to `GET_BROKER_HA_STATUS`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct HaStatus {
    /// In controller mode, this counts the sync-state set, whose members need not be connected.
    in_sync_slave_nums: usize,
    #[serde(default)]
    ha_connection_info: Vec<HaConnection>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct HaConnection {
    in_sync: bool,
}

/// The replicas that count for a demand.
#[derive(Clone, Copy)]
enum Counted {
    /// Registered and not stalled. A master of 4.x does not show its slaves.
    Copying,
    Connected,
    InSync,
    /// In sync, and registered too.
    Registered,
    /// Connected and in the sync-state set. The demand is the size of that set.
    WholeSet,
}

pub(super) struct Demand {
    setting: &'static str,
    replicas: usize,
    counted: Counted,
}

impl Demand {
    fn new(setting: &'static str, replicas: usize, counted: Counted) -> Self {
        Self {
            setting,
            replicas,
            counted,
        }
    }

    fn from_setting(settings: &BrokerSettings, key: &'static str, counted: Counted) -> Self {
        Self::new(key, settings.value(key).parse().unwrap_or(1), counted)
    }

    pub(super) fn needs_ha_status(&self) -> bool {
        !matches!(self.counted, Counted::Copying)
    }

    /// Describes what the master lacks. Returns `None` if the demand is met, or if that is unknown.
    pub(super) fn check(&self, copying: usize, status: Option<&HaStatus>) -> Option<String> {
        let in_sync = status.map(|it| it.in_sync_slave_nums.saturating_add(1));
        let slaves = status.map(|it| it.ha_connection_info.iter());
        let (present, needed) = match self.counted {
            Counted::Copying => (copying, self.replicas),
            Counted::Connected => (1 + slaves?.len(), self.replicas),
            Counted::InSync => (in_sync?, self.replicas),
            Counted::Registered => (in_sync?.min(copying), self.replicas),
            Counted::WholeSet => (1 + slaves?.filter(|it| it.in_sync).count(), in_sync?),
        };
        let setting = self.setting;
        (present < needed).then(|| {
            format!(
                "has {present} of the {needed} replicas that its {setting} demands, counting itself"
            )
        })
    }
}

/// The demands that only slaves can meet. `version` is the broker's release, or 0 if that is unknown.
pub(super) fn demands(settings: &BrokerSettings, version: i32) -> Vec<Demand> {
    // A DLedger leader steps down without a majority, which the NameServers report.
    if settings.value("brokerRole") != "SYNC_MASTER" || settings.is_on("enableDLegerCommitLog") {
        return Vec::new();
    }
    let demand = |key, counted| Demand::from_setting(settings, key, counted);
    // The keys do not show the release, because a broker also lists the unknown keys of its file.
    let mut demands = if (1..V5_0_0).contains(&version) {
        vec![Demand::new("brokerRole", 2, Counted::Copying)]
    } else if settings.is_on("duplicationEnable") {
        Vec::new()
    } else if settings.is_on("enableControllerMode") {
        controlled_demands(settings).into()
    } else if settings.is_on("enableSlaveActingMaster") {
        // Only in this mode does a master lower its demand.
        match settings.is_on("enableAutoInSyncReplicas") {
            true => vec![demand("minInSyncReplicas", Counted::Registered)],
            false => vec![demand("inSyncReplicas", Counted::Registered)],
        }
    } else {
        vec![demand("inSyncReplicas", Counted::InSync)]
    };
    demands.retain(|it| it.replicas > 1 || matches!(it.counted, Counted::WholeSet));
    demands
}

fn controlled_demands(settings: &BrokerSettings) -> [Demand; 2] {
    let to_store = Demand::from_setting(settings, "minInSyncReplicas", Counted::InSync);
    let to_confirm = match settings.is_on("allAckInSyncStateSet") {
        true => Demand::new("allAckInSyncStateSet", 1, Counted::WholeSet),
        false => Demand::from_setting(settings, "inSyncReplicas", Counted::Connected),
    };
    [to_store, to_confirm]
}

/// The replicas that a broker in controller mode needs once it is the master.
pub(crate) fn needed_after_election(settings: &BrokerSettings) -> usize {
    let [to_store, to_confirm] = controlled_demands(settings);
    to_store.replicas.max(to_confirm.replicas)
}
