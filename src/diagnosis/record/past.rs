//! The closed incidents of the last day.

use std::collections::VecDeque;
use std::mem::take;
use std::sync::Arc;

use ahash::RandomState;
use serde::{Deserialize, Serialize};

use super::pool::Pool;
use crate::diagnosis::checks::table::Severity;
use crate::diagnosis::incident::{Cause, End, Ending, Incident, Kind, UNKNOWN};
use crate::route::Name;

/// Memory that a closed incident takes beside its texts, even if it shares nothing.
const CLOSED_BYTES: usize = 256;

const EVICTED: &str = "the record has evicted some incidents of this time to save memory";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Closed {
    pub(crate) kind: Kind,
    pub(crate) name: Name,
    pub(crate) incident: Arc<Incident>,
    pub(crate) end: Arc<End>,
}

pub(super) struct Past {
    /// In the order in which they were closed.
    all: VecDeque<Closed>,
    bytes: usize,
    /// So many of the newest are not in the file.
    unsaved: usize,
    /// An [`UNKNOWN`] incident that spans all evicted ones.
    pub(super) gap: Option<Closed>,
    /// The latest beginning of an evicted incident that `namesrv forget` had ended.
    pub(super) forgotten_until: Option<i64>,
    incidents: Pool<Incident>,
    ends: Pool<End>,
}

/// In the order of eviction.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rank {
    /// Such as a planned stop, or a drain.
    Notice,
    TopicProblem,
    /// The problems of brokers and of the server, which are the causes of the others, and the gaps.
    Cause,
}

impl Closed {
    fn bytes(&self) -> usize {
        let addr = self.incident.addr.as_deref().unwrap_or_default();
        CLOSED_BYTES + self.name.len() + addr.len() + self.incident.cause.text_bytes()
    }

    fn rank(&self) -> Rank {
        match (self.incident.severity(), self.kind) {
            _ if self.incident.code == UNKNOWN => Rank::Cause,
            (Severity::Notice, _) => Rank::Notice,
            (_, Kind::Topic) => Rank::TopicProblem,
            _ => Rank::Cause,
        }
    }
}

impl Past {
    pub(super) fn new(limit_bytes: usize, hasher: &RandomState) -> Self {
        Self {
            all: VecDeque::new(),
            bytes: 0,
            unsaved: 0,
            gap: None,
            forgotten_until: None,
            incidents: Pool::new(limit_bytes, hasher.clone()),
            ends: Pool::new(limit_bytes, hasher.clone()),
        }
    }

    /// Newest first, but after the gap.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Closed> {
        self.gap.iter().chain(self.all.iter().rev())
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn add(&mut self, kind: Kind, name: Name, incident: Incident, end: End) {
        let closed = Closed {
            kind,
            name,
            incident: self.incidents.share(incident),
            end: self.ends.share(end),
        };
        self.bytes += closed.bytes();
        self.unsaved += 1;
        self.all.push_back(closed);
    }

    /// Replaces the incidents with those that `change` makes of them. They are then all unsaved.
    pub(super) fn rebuild<I: Iterator<Item = Closed>>(
        &mut self,
        change: impl FnOnce(VecDeque<Closed>) -> I,
    ) {
        (self.bytes, self.unsaved) = (0, 0);
        for closed in change(take(&mut self.all)) {
            let incident = Arc::unwrap_or_clone(closed.incident);
            let end = Arc::unwrap_or_clone(closed.end);
            self.add(closed.kind, closed.name, incident, end);
        }
    }

    pub(super) fn has_unsaved(&self) -> bool {
        self.unsaved > 0
    }

    /// The incidents since the last call, or all of them. Oldest first.
    pub(super) fn take_unsaved(&mut self, wants_all: bool) -> Vec<&Closed> {
        let saved = self.all.len() - take(&mut self.unsaved);
        Vec::from_iter(self.all.range(if wants_all { 0 } else { saved }..))
    }

    /// Frees at least so much memory if it can. Within a [`Rank`], the oldest incidents go first.
    pub(super) fn evict(&mut self, bytes: usize) {
        let (target_bytes, mut span) = (self.bytes.saturating_sub(bytes), None::<(i64, i64)>);
        for rank in [Rank::Notice, Rank::TopicProblem, Rank::Cause] {
            self.remove_if(|closed, bytes| {
                let is_evicted = bytes > target_bytes && closed.rank() == rank;
                if is_evicted {
                    let (began, ended) = (closed.incident.began, closed.end.time);
                    let known = span.get_or_insert((began, ended));
                    *known = (known.0.min(began), known.1.max(ended));
                }
                is_evicted
            });
        }
        if let Some((began, ended)) = span {
            self.widen_gap(began, ended);
        }
    }

    pub(super) fn widen_gap(&mut self, mut began: i64, mut ended: i64) {
        if let Some(gap) = &self.gap {
            (began, ended) = (began.min(gap.incident.began), ended.max(gap.end.time));
        }
        self.gap = Some(Closed {
            kind: Kind::Server,
            name: Name::default(),
            incident: Arc::new(Incident::new(UNKNOWN, Cause::Text(EVICTED.into()), began)),
            end: Arc::new(Ending::Recovered(None).at(ended)),
        });
    }

    pub(super) fn expire_before(&mut self, time: i64) {
        self.remove_if(|closed, _| closed.end.time < time);
        if let Some(gap) = self.gap.take().filter(|it| it.end.time >= time) {
            self.widen_gap(gap.incident.began.max(time), gap.end.time);
        }
        self.incidents.clear();
        self.ends.clear();
    }

    /// `should_go` also gets the memory that is in use at that point.
    fn remove_if(&mut self, mut should_go: impl FnMut(&Closed, usize) -> bool) {
        let (first_unsaved, mut index) = (self.all.len() - self.unsaved, 0);
        self.all.retain(|closed| {
            index += 1;
            if !should_go(closed, self.bytes) {
                return true;
            }
            self.bytes -= closed.bytes();
            self.unsaved -= usize::from(index > first_unsaved);
            if closed.end.how == Ending::Forgotten {
                self.forgotten_until = self.forgotten_until.max(Some(closed.incident.began));
            }
            false
        });
        self.all.shrink_to(2 * self.all.len());
    }
}
