//! What the controller's thread shares with the others: its report, its counters, and the writer's
//! outcomes.

use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use arc_swap::ArcSwap;

use super::Shared;
use super::counters::NamedCounters;
use super::mailbox::Mailbox;
use super::peer_samples::PeerSamples;
use crate::controller::GroupReport;
use crate::diagnosis::controller::Summary;
use crate::diagnosis::controller::report::{NodeReport, NodeState, Report};
use crate::route::command::Outcome;
use crate::settings::controller::{ControllerSettings, Members};
use crate::settings::keys::{self, Effect, Key};
use crate::settings::limits::memory::controller_connections;

/// `Origin::core` of a command from the controller.
pub(crate) const CONTROLLER_CORE: usize = usize::MAX;

/// A report is made each second. An older one than this shows that its thread is stuck.
const STUCK_MS: u64 = 10_000;

/// More than the members of all groups.
pub(crate) const MAX_CONNECTIONS: usize = 65_536;
/// Open connections that carry notices. A broker that does not accept blocks one for
/// `connectTimeoutMillis`.
pub(crate) const MAX_NOTICE_CONNECTIONS: usize = 1024;

pub(crate) type ControllerRef = Arc<ControllerShared>;

pub(crate) struct ControllerShared {
    pub(crate) members: Members,
    pub(crate) descriptors: Descriptors,
    pub(crate) report: ArcSwap<Report>,
    /// The controller has one command at a time in the writer's queue.
    pub(crate) outcomes: Mailbox<Outcome>,
    pub(crate) connections: AtomicUsize,
    pub(crate) requests: NamedCounters,
    pub(crate) refused: NamedCounters,
    pub(crate) elections: NamedCounters,
    pub(crate) peer_samples: PeerSamples,
    settings_update: Mutex<SettingsUpdate>,
}

/// The progress of the one settings update (1009) that the controller has passed to the writer.
#[derive(Default, PartialEq, Eq)]
pub(crate) enum SettingsUpdate {
    #[default]
    None,
    Running,
    /// With the remark for its sender.
    NotStored(String),
}

impl ControllerShared {
    /// `None` if the settings ask for no controller.
    pub(crate) fn new(
        options: &ControllerSettings,
        descriptors: Descriptors,
        now_ms: u64,
    ) -> Option<ControllerRef> {
        let members = options.members().ok();
        let members = members.filter(|_| options.is_enabled())?;
        let report = Report {
            made_ms: now_ms,
            node: NodeReport::starting(&members),
            groups: Vec::new(),
        };
        Some(Arc::new(Self {
            members,
            descriptors,
            report: ArcSwap::from_pointee(report),
            outcomes: Mailbox::new(1),
            connections: AtomicUsize::new(0),
            requests: NamedCounters::default(),
            refused: NamedCounters::default(),
            elections: NamedCounters::default(),
            peer_samples: PeerSamples::default(),
            settings_update: Mutex::default(),
        }))
    }

    pub(crate) fn settings_update(&self) -> MutexGuard<'_, SettingsUpdate> {
        self.settings_update
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether these changes take effect although the file at `path` is read-only. An operator needs
    /// the controller's switches in an emergency, when there is no time to roll out a new file.
    pub(crate) fn accepts_unstored(&self, changes: &[(String, String)], path: &str) -> bool {
        let is_switch = |key: &Key| key.is_of_controller() && key.effect == Effect::AtOnce;
        let mut update = self.settings_update();
        let accepts = *update == SettingsUpdate::Running
            && changes
                .iter()
                .all(|(name, _)| keys::find(name).is_some_and(is_switch));
        if accepts {
            *update = SettingsUpdate::NotStored(format!(
                "the change is in effect, but is not stored, because {path} cannot be written; the \
                 next start or SIGHUP undoes it"
            ));
        }
        accepts
    }
}

/// The controller's share of the descriptors for connections.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Descriptors {
    pub(crate) connections: usize,
    pub(crate) notices: usize,
}

impl Descriptors {
    /// Each broker connects to both ports, so the controller gets up to half of `available`.
    pub(crate) fn share_of(
        available: usize,
        options: &ControllerSettings,
        limit_bytes: Option<usize>,
    ) -> Self {
        let share = match (options.is_enabled(), options.is_alone) {
            (false, _) => 0,
            (true, false) => available / 2,
            (true, true) => available,
        };
        let in_memory = limit_bytes.map_or(usize::MAX, |bytes| {
            controller_connections(bytes, options.is_alone)
        });
        let notices = (share.min(in_memory) / 8).min(MAX_NOTICE_CONNECTIONS);
        Self {
            connections: (share - notices).min(in_memory).min(MAX_CONNECTIONS),
            notices,
        }
    }

    pub(crate) fn total(self) -> usize {
        self.connections + self.notices
    }
}

impl Shared {
    /// `None` if this process has no controller.
    pub(crate) fn controller_summary(&self) -> Option<(Summary, Arc<Report>)> {
        let report = self.controller.as_ref()?.report.load_full();
        let mut node = report.node.clone();
        if self.clock.mono_ms().saturating_sub(report.made_ms) > STUCK_MS {
            let advice = "The controller's thread is stuck. Restart this server.";
            (node.state, node.advice) = (NodeState::Failed, Some(advice.to_owned()));
            (node.leader, node.is_leader, node.is_voting) = (None, false, false);
        }
        Some((self.summarize(node, &report.groups), report))
    }

    pub(crate) fn summarize(&self, mut node: NodeReport, groups: &[GroupReport]) -> Summary {
        if let Some(state) = &self.controller {
            node.rejected_peers = state
                .peer_samples
                .rejections(&self.settings().controller, self.clock.mono_ms());
        }
        Summary::new(node, groups)
    }
}
