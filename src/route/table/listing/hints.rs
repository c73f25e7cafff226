//! Remembers the last list of topics, to find the ids and the pages of the next one without a search.
//!
//! A broker lists its topics in the order of Java's hash map. That order is unrelated to the ids, but nearly the
//! same in each registration of a cluster. So most ids can be guessed from the previous topic.

use std::hint::black_box;

use smallvec::SmallVec;

use super::{ENTRIES_PER_STEP, MISSING, Run};
use crate::route::snapshot::Snapshot;
use crate::route::table::STEP_UNITS;
use crate::route::topics::records::{PAGE_TOPICS, bit_of, page_of};
use crate::wire::model::QueueShape;

/// After this many wrong guesses in a row, names are looked up until a guess would have been right.
const MAX_WRONG_GUESSES: usize = 3;
/// [`Pace`](crate::wire::pace::Pace) units for comparing a name with a stored one.
const COMPARED_UNITS: usize = 12;

/// Each value is checked before it is used, so none is ever cleared.
#[derive(Debug, Default)]
pub(in crate::route::table) struct Hints {
    /// By topic id: the topic that followed it in the last list.
    successors: Vec<u32>,
    /// By page: the index of its latest run.
    pub(super) latest_runs: Vec<u32>,
}

/// The state of a walk through the names of one list.
#[derive(Default)]
pub(super) struct Walk {
    previous: u32,
    wrong_guesses: usize,
    /// The work that has not been reported yet.
    pub(super) units: usize,
}

impl Hints {
    pub(in crate::route::table) fn add_topic(&mut self, id: u32) {
        let pages = page_of(id) as usize + 1;
        if self.latest_runs.len() < pages {
            self.latest_runs.resize(pages, 0);
            self.successors.resize(pages * PAGE_TOPICS as usize, 0);
        }
    }

    pub(super) fn set_successor(&mut self, previous: u32, id: u32) {
        self.successors[previous as usize] = id;
    }

    /// Appends the ids of the next names of a list, or [`MISSING`].
    pub(super) fn find_all<'a>(
        &mut self,
        names: impl ExactSizeIterator<Item = &'a str> + Clone,
        walk: &mut Walk,
        tables: &Snapshot,
        ids: &mut Vec<u32>,
    ) {
        if walk.wrong_guesses < MAX_WRONG_GUESSES {
            self.prefetch(names.len(), walk, tables);
            let found = names.map(|name| self.find(name, None, walk, tables));
            ids.extend(found.map(|id| id.unwrap_or(MISSING)));
        } else {
            let hashes = SmallVec::<_, ENTRIES_PER_STEP>::from_iter(
                names.clone().map(|name| tables.hash(name)),
            );
            let candidates = tables.topics.names.candidates::<ENTRIES_PER_STEP>(&hashes);
            let found = names
                .zip(candidates)
                .map(|(name, id)| self.find(name, Some(id), walk, tables));
            ids.extend(found.map(|id| id.unwrap_or(MISSING)));
        }
    }

    /// Brings the stored names of the next guesses into the CPU's cache. They are spread over all pages, and in this
    /// short loop the CPU waits for many of them at once.
    fn prefetch(&self, guesses: usize, walk: &Walk, tables: &Snapshot) {
        let (mut id, mut bytes) = (walk.previous, 0);
        for _ in 0..guesses {
            id = self.successor(id);
            bytes ^= tables.topics.names.touch(id);
        }
        black_box(bytes);
    }

    #[inline]
    fn successor(&self, id: u32) -> u32 {
        self.successors.get(id as usize).map_or(0, |next| *next)
    }

    /// The id of the next topic of a list, if the tables have it.
    #[inline]
    fn find(
        &mut self,
        name: &str,
        candidate: Option<u32>,
        walk: &mut Walk,
        tables: &Snapshot,
    ) -> Option<u32> {
        let guess = self.successor(walk.previous);
        let should_compare = walk.wrong_guesses < MAX_WRONG_GUESSES;
        let id = if should_compare && tables.topics.names.is_named(guess, name) {
            walk.units += COMPARED_UNITS;
            guess
        } else {
            walk.units += STEP_UNITS / 2;
            let candidate = candidate.filter(|id| tables.topics.names.is_named(*id, name));
            let id = candidate.or_else(|| tables.topic_id(name))?;
            self.set_successor(walk.previous, id);
            id
        };
        walk.wrong_guesses = if id == guess {
            0
        } else {
            walk.wrong_guesses + 1
        };
        walk.previous = id;
        Some(id)
    }

    #[inline]
    pub(super) fn add_to_runs(&mut self, runs: &mut Vec<Run>, id: u32, queues: QueueShape) {
        let (page, topics) = (page_of(id), bit_of(id));
        let latest = &mut self.latest_runs[page as usize];
        match runs.get_mut(*latest as usize) {
            Some(run) if run.page == page && run.queues == queues => run.topics |= topics,
            _ => {
                *latest = runs.len() as u32;
                runs.push(Run {
                    page,
                    topics,
                    queues,
                });
            }
        }
    }
}
