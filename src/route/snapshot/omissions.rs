//! The topics that a group has in the routes, but that one of its brokers does not register. Routes keep a
//! topic that the master no longer lists, and ignore the lists of slaves. Omissions never change a route.
//!
//! A registration may be complete, incremental, or one part of a split registration, and does not say which.
//! So an omitted topic is only **suspected** at first. The broker **lacks** it after a delay, and after one
//! of these proofs that it has sent all its topics:
//!
//! - It repeats a registration. Increments and parts differ from their predecessors.
//! - It has listed its own topic [`PROVING_ROUNDS`] times. Exactly one part of each round has that topic.

use crate::route::Name;
use crate::route::topics::records::Mask;
use crate::route::topics::set::TopicSet;

/// Two whole rounds lie between three such registrations, so one lost part proves nothing.
const PROVING_ROUNDS: u8 = 3;
/// Further omissions join the newest suspicion, and restart its delay.
const MAX_SUSPICIONS: usize = 4;
/// A B-tree entry in a half-full node, and its copy in an old snapshot.
pub(in crate::route) const PAGE_BYTES: usize = 32;

/// Whether omissions of this topic are recorded. No check needs the topics of consumer groups, and they would
/// fill the record: a broker deletes a topic's pop retry topics with it, but their routes stay.
pub(in crate::route) fn is_recorded(topic: &str) -> bool {
    !topic.starts_with("%RETRY%") && !topic.starts_with("%DLQ%")
}

/// The omissions of one broker. Each topic is in at most one set.
#[derive(Clone, Debug, Default)]
pub(in crate::route) struct Omissions {
    pub(in crate::route) addr: Name,
    /// The digest of the last registration, which shows whether the next one repeats it.
    pub(in crate::route) last_digest: u64,
    /// Whether the last registration listed the topic that is named after the broker.
    pub(in crate::route) has_listed_own_topic: bool,
    /// Whether the memory limit has ended the last search, so that the broker may omit further topics.
    pub(in crate::route) is_incomplete: bool,
    lacking: TopicSet,
    /// When the newest suspicion in `lacking` arose.
    lacking_since_ms: u64,
    /// Oldest first. None is empty.
    suspicions: Vec<Suspicion>,
}

#[derive(Clone, Debug)]
struct Suspicion {
    topics: TopicSet,
    since_ms: u64,
    rounds: u8,
    last_round_ms: u64,
}

/// Decides when a suspicion is proven.
#[derive(Clone, Copy)]
pub(in crate::route) struct Evidence {
    /// How long the broker may omit a topic for a harmless reason.
    pub(in crate::route) delay_ms: u64,
    /// When the broker last repeated a registration.
    pub(in crate::route) repeated_ms: u64,
}

impl Suspicion {
    fn is_proven(&self, evidence: Evidence) -> bool {
        let due_ms = self.since_ms + evidence.delay_ms;
        evidence.repeated_ms >= due_ms
            || self.rounds >= PROVING_ROUNDS && self.last_round_ms >= due_ms
    }
}

impl Omissions {
    pub(in crate::route) fn new(addr: Name) -> Self {
        Self {
            addr,
            ..Self::default()
        }
    }

    pub(in crate::route) fn has_suspicions(&self) -> bool {
        !self.suspicions.is_empty()
    }

    /// Zero if nothing is omitted.
    pub(in crate::route) fn bytes(&self) -> usize {
        self.sets().map(TopicSet::page_count).sum::<usize>() * PAGE_BYTES
    }

    /// The omitted topics of a page, proven or not.
    pub(in crate::route) fn of_page(&self, page: u32) -> Mask {
        self.sets().fold(0, |all, set| all | set.of_page(page))
    }

    pub(in crate::route) fn lacking(&self, evidence: Evidence) -> impl Iterator<Item = &TopicSet> {
        let proven = self
            .suspicions
            .iter()
            .filter(move |it| it.is_proven(evidence));
        proven.map(|it| &it.topics).chain([&self.lacking])
    }

    /// Since when the broker has omitted the topics that it was last proven to lack.
    pub(in crate::route) fn lacking_since_ms(&self, evidence: Evidence) -> u64 {
        let newest = self.suspicions.iter().rfind(|it| it.is_proven(evidence));
        newest
            .map_or(0, |it| it.since_ms)
            .max(self.lacking_since_ms)
    }

    pub(in crate::route) fn awaits_proof(&self, evidence: Evidence) -> bool {
        self.suspicions.iter().any(|it| !it.is_proven(evidence))
    }

    pub(in crate::route) fn remove(&mut self, page: u32, topics: Mask) {
        self.lacking.remove(page, topics);
        self.suspicions.retain_mut(|suspicion| {
            suspicion.topics.remove(page, topics);
            !suspicion.topics.is_empty()
        });
    }

    /// Moves the topics of proven suspicions to those that the broker lacks.
    pub(in crate::route) fn settle(&mut self, evidence: Evidence) {
        for proven in self.suspicions.extract_if(.., |it| it.is_proven(evidence)) {
            self.lacking.absorb(proven.topics);
            self.lacking_since_ms = proven.since_ms;
        }
    }

    pub(in crate::route) fn suspect(&mut self, mut topics: TopicSet, now_ms: u64) {
        if topics.is_empty() {
            return;
        }
        let is_full = self.suspicions.len() == MAX_SUSPICIONS;
        if let Some(newest) = self.suspicions.pop_if(|_| is_full) {
            topics.absorb(newest.topics);
        }
        self.suspicions.push(Suspicion {
            topics,
            since_ms: now_ms,
            rounds: 0,
            last_round_ms: now_ms,
        });
    }

    /// Called for each registration that lists the broker's own topic.
    pub(in crate::route) fn count_round(&mut self, now_ms: u64) {
        for suspicion in &mut self.suspicions {
            suspicion.rounds = suspicion.rounds.saturating_add(1);
            suspicion.last_round_ms = now_ms;
        }
    }

    pub(in crate::route) fn sets(&self) -> impl Iterator<Item = &TopicSet> {
        let suspected = self.suspicions.iter().map(|suspicion| &suspicion.topics);
        suspected.chain([&self.lacking])
    }
}
