//! Records which requests got a response, for the metrics and the log. The connection's task, which has
//! a clock and knows the peer, collects the records after each batch of requests.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use smallvec::SmallVec;

use super::client_stats::Counter;
use crate::route::Name;
use crate::route::read::demand::Demand;
use crate::route::read::recent::RecentRoutes;
use crate::route::snapshot::Snapshot;
use crate::route::snapshot::shared_routes::RouteKey;

/// Records of the connections of one core.
#[derive(Debug, Default)]
pub struct Tally {
    /// The last kind of request and response, and how often it occurred in a row. In most batches there
    /// is only one kind.
    latest: Cell<(Answered, u64)>,
    earlier: RefCell<SmallVec<(Answered, u64), 4>>,
    registrations: [Cell<u64>; RegistrationResult::ALL.len()],
    too_large: Cell<u64>,
    /// By [`ListKind`]; `None` in the many batches without a list.
    lists: RefCell<Option<[SentLists; ListKind::NAMES.len()]>>,
    /// That of the last full list. A batch is of one connection, so its lists hardly ever differ in this.
    pub(crate) full_list_cause: Cell<FullListCause>,
    audit: RefCell<Vec<Audited>>,
    /// Whether `audit` also gets the errors that only the debug log shows.
    pub(super) records_all_errors: bool,
    pub(super) counter: Counter,
    pub(crate) demand: Demand,
    pub(super) recent_routes: RecentRoutes,
    /// A buffer for the remark of "no route", so that this response needs no allocation.
    pub(super) spare_remark: RefCell<String>,
}

/// One kind of request, with the code of its response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Answered {
    pub request: i32,
    /// Code of the response; `None` for a one-way request.
    pub response: Option<i32>,
    /// The response had to wait for the writer, a job or another server.
    pub waited: bool,
}

/// The result of a registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RegistrationResult {
    /// It repeats the last one and got its response without the writer.
    Unchanged,
    /// The writer applied it.
    Applied,
    /// Another broker has the same id and a higher state version.
    Conflict,
    /// Its broker is unknown, and it has only one topic.
    SingleTopic,
    /// It would exceed a limit of the tables.
    Limit,
    /// Its body is invalid, or one of its names is missing or too long.
    Malformed,
}

impl RegistrationResult {
    /// All results with their names, in the order of their declaration.
    pub(crate) const ALL: [(Self, &'static str); 6] = [
        (Self::Unchanged, "unchanged"),
        (Self::Applied, "applied"),
        (Self::Conflict, "conflict"),
        (Self::SingleTopic, "single_topic"),
        (Self::Limit, "limit"),
        (Self::Malformed, "malformed"),
    ];
}

/// The content of a broker list (106).
#[derive(Clone, Copy, Debug)]
pub(crate) enum ListKind {
    Full,
    /// A partial list that brings its broker up to date.
    Changes,
    /// A partial list that leaves some groups for later polls.
    Incomplete,
}

impl ListKind {
    /// In the order of the declaration.
    pub(crate) const NAMES: [&str; 3] = ["full", "changes", "incomplete"];
}

/// Why a peer gets the full broker list instead of its changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum FullListCause {
    /// It is no registered Java broker, or has asked for another form of the list.
    #[default]
    OtherPeer,
    /// `namesrv.brokerLists=full`
    Setting,
    /// `namesrv.brokerLists=auto`, and the list is short.
    ShortList,
    /// Brokers with this number of `MQVersion` are not known to merge lists. The peer chooses the number.
    Release(i32),
}

#[cfg(feature = "server")]
impl FullListCause {
    /// The numbers of `MQVersion` that have a counter each: from 5.0.0-SNAPSHOT, the first that polls, to 5.9.9.
    const VERSIONS: std::ops::RangeInclusive<i32> = 412..=611;
    /// The last one stands for all other numbers.
    const FIXED: [Self; 4] = [
        Self::OtherPeer,
        Self::Setting,
        Self::ShortList,
        Self::Release(0),
    ];

    /// The causes that have a counter, in the order of [`Self::index`].
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        Self::FIXED
            .into_iter()
            .chain(Self::VERSIONS.map(Self::Release))
    }

    pub(crate) fn index(self) -> usize {
        match self {
            Self::OtherPeer => 0,
            Self::Setting => 1,
            Self::ShortList => 2,
            Self::Release(version) if Self::VERSIONS.contains(&version) => {
                Self::FIXED.len() + version.abs_diff(*Self::VERSIONS.start()) as usize
            }
            Self::Release(_) => 3,
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SentLists {
    pub(crate) count: u64,
    pub(crate) bytes: u64,
}

/// A request that has changed something, or was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AuditRecord {
    pub request: i32,
    /// The access key of its sender, where signatures are checked.
    pub account: Option<String>,
    /// The key, topic or broker in question.
    pub subject: String,
    /// Why nothing was changed; `None` when it was.
    pub refusal: Option<String>,
}

/// An [`AuditRecord`], and the action that its request asks for.
#[derive(Debug)]
pub struct Audited {
    pub(crate) record: AuditRecord,
    #[cfg_attr(
        not(feature = "server"),
        allow(dead_code, reason = "only the server reads it")
    )]
    pub(crate) action: Option<AdminAction>,
    /// Whether the request has succeeded without changing anything.
    pub(crate) is_idle: bool,
    /// Set if the access rules have rejected a request of a broker, or its registration cannot be taken.
    #[cfg_attr(
        not(feature = "server"),
        allow(dead_code, reason = "only the server reads it")
    )]
    pub(crate) denied_broker: Option<Box<(ClaimedBroker, Ground)>>,
    /// The response's code, if this record is only for the debug log.
    #[cfg_attr(
        not(feature = "server"),
        allow(dead_code, reason = "only the server reads it")
    )]
    pub(crate) unaudited_error: Option<i32>,
}

impl AuditRecord {
    pub(crate) fn text_bytes(&self) -> usize {
        let optional = [&self.account, &self.refusal].into_iter().flatten();
        self.subject.len() + optional.map(String::len).sum::<usize>()
    }
}

impl Audited {
    pub(crate) fn has_changed(&self) -> bool {
        self.record.refusal.is_none() && !self.is_idle
    }
}

/// Why a broker is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ground {
    Access,
    /// The size or content of its registration. Its other requests may succeed.
    Registration,
}

/// A broker as its own request describes it. Nothing of this is verified.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClaimedBroker {
    pub(crate) name: String,
    /// Most requests to the controller have no address.
    pub(crate) addr: Option<String>,
}

/// A change whose sender `/why` names. Unlike [`AuditRecord::subject`], it has the whole name of
/// the topic or broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AdminAction {
    DeleteTopic(Name),
    WipeWritePerm(Name),
    AddWritePerm(Name),
    Drain(Name),
    Hide(Name),
    Undrain(Name),
}

impl Tally {
    #[cfg(feature = "server")]
    pub(crate) fn new(counter: Counter, records_all_errors: bool) -> Self {
        Self {
            counter,
            records_all_errors,
            ..Self::default()
        }
    }

    /// For tests: every route counts as wide, and is due for sharing after its first read.
    #[doc(hidden)]
    pub fn sharing_every_route() -> Self {
        Self {
            demand: Demand::new(1, 1),
            ..Self::default()
        }
    }

    /// Builds the body of one wide route that this core has joined often. Returns whether a body was
    /// added, or `None` if no route is due.
    #[doc(hidden)]
    pub fn share_route(&self, snapshot: &Snapshot, now_ms: u64) -> Option<bool> {
        Some(snapshot.share_route(self.demand.take_due()?, now_ms))
    }

    /// Appends the body of a route that has no shared one. A narrow route that is read often is copied
    /// instead of joined, and a wide one counts towards being shared.
    #[inline]
    pub(super) fn write_route(
        &self,
        snapshot: &Arc<Snapshot>,
        key: RouteKey,
        out: &mut Vec<u8>,
        join: impl FnOnce(&mut Vec<u8>),
    ) {
        self.recent_routes.write(snapshot, key, out, |out| {
            let start = out.len();
            join(out);
            let is_wide = self.demand.is_wide(out.len() - start);
            if is_wide {
                self.demand.count(key, out.len() - start);
            }
            !is_wide
        });
    }

    #[inline]
    pub(super) fn add_response(&self, response: Answered) {
        let (latest, count) = self.latest.get();
        if latest == response {
            self.latest.set((latest, count + 1));
            return;
        }
        self.latest.set((response, 1));
        if count > 0 {
            self.earlier.borrow_mut().push((latest, count));
        }
    }

    pub(super) fn add_registration(&self, result: RegistrationResult) {
        let count = &self.registrations[result as usize];
        count.set(count.get() + 1);
    }

    pub(super) fn add_list(&self, kind: ListKind, bytes: usize) {
        let mut lists = self.lists.borrow_mut();
        let sent = &mut lists.get_or_insert_default()[kind as usize];
        sent.count += 1;
        sent.bytes += bytes as u64;
    }

    pub(super) fn add_too_large(&self) {
        self.too_large.set(self.too_large.get() + 1);
    }

    pub(super) fn add_audit(&self, audited: Audited) {
        self.audit.borrow_mut().push(audited);
    }

    /// The requests that got a response since the last call, in their order.
    pub fn take_answered(&self) -> SmallVec<(Answered, u64), 4> {
        let mut responses = self.earlier.take();
        responses.extend(Some(self.latest.take()).filter(|(_, count)| *count > 0));
        responses
    }

    /// How many registrations had each result since the last call.
    pub(crate) fn take_registrations(&self) -> [u64; RegistrationResult::ALL.len()] {
        std::array::from_fn(|result| self.registrations[result].take())
    }

    /// The broker lists of each kind since the last call, if there were any.
    #[cfg(feature = "server")]
    pub(crate) fn take_lists(&self) -> Option<[SentLists; ListKind::NAMES.len()]> {
        self.lists.take()
    }

    /// How many responses were too large since the last call.
    #[cfg(feature = "server")]
    pub(crate) fn take_too_large(&self) -> u64 {
        self.too_large.take()
    }

    /// The records for the log since the last call, oldest first.
    pub fn take_audited(&self) -> Vec<Audited> {
        self.audit.take()
    }
}
