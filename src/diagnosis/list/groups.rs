//! Joins the episodes that have begun together.

use super::episodes::{Episode, Family};
use super::{Class, TOGETHER_MS};
use crate::diagnosis::incident::Kind;

/// Planned stops or drains are one rolling operation while each follows the last within this time.
const ROLLING_MS: i64 = 10 * 60_000;

/// The episodes of one row, by their beginnings. It has at least one.
#[derive(Clone, Copy)]
pub(super) struct Group<'a>(pub(super) &'a [Episode<'a>]);

pub(super) fn class_of(episode: &Episode<'_>) -> Class {
    match episode.is_problem {
        _ if episode.is_planned() => Class::Planned,
        true => Class::Problem,
        false => Class::Notice,
    }
}

pub(super) fn groups<'a>(episodes: &'a mut [Episode<'a>]) -> Vec<Group<'a>> {
    episodes.sort_unstable_by_key(|it| (class_of(it), it.family, it.began));
    let kinds = episodes.chunk_by(|a, b| (class_of(a), a.family) == (class_of(b), b.family));
    let mut groups = Vec::new();
    for kind in kinds {
        match kind[0].is_planned() {
            true => groups.extend(kind.chunk_by(|a, b| b.began - a.began <= ROLLING_MS)),
            false => groups.extend(bursts(kind)),
        }
    }
    groups.into_iter().map(Group).collect()
}

/// Joins the closest neighbors first, as long as a burst has begun within [`TOGETHER_MS`]. So a broker that flaps all
/// night neither joins all failures into one, nor cuts that of a rack in two.
fn bursts<'a>(episodes: &'a [Episode<'a>]) -> impl Iterator<Item = &'a [Episode<'a>]> {
    let mut borders = Vec::from_iter(1..episodes.len());
    borders.sort_by_key(|next| episodes[*next].began - episodes[next - 1].began);
    // The first and the last episode of each burst have each other's index.
    let mut other_end = Vec::from_iter(0..episodes.len());
    for next in borders {
        let (first, last) = (other_end[next - 1], other_end[next]);
        if episodes[last].began - episodes[first].began <= TOGETHER_MS {
            (other_end[first], other_end[last]) = (last, first);
        }
    }
    let mut next = 0;
    std::iter::from_fn(move || {
        let burst = &episodes[next..=*other_end.get(next)?];
        next += burst.len();
        Some(burst)
    })
}

impl<'a> Group<'a> {
    pub(super) fn first(self) -> &'a Episode<'a> {
        &self.0[0]
    }

    pub(super) fn settled(self) -> i64 {
        self.0.iter().map(|it| it.settled).fold(i64::MIN, i64::max)
    }

    /// The first part of its id.
    pub(super) fn label(self) -> String {
        match self.first().family {
            Family::Failure => "failure".to_owned(),
            Family::Stop => "stop".to_owned(),
            Family::Drain => "drain".to_owned(),
            Family::Check(Kind::Server, code) => format!("server.{code}"),
            Family::Check(_, code) => format!("brokers.{code}"),
            Family::Topics(code) => format!("topics.{code}"),
        }
    }

    /// The names, addresses and codes by which a search finds it.
    pub(super) fn words(self) -> impl Iterator<Item = &'a str> {
        self.0.iter().flat_map(|it| {
            let topics = it.topics.iter().map(|(topic, _)| *topic);
            let own = [it.broker_name].into_iter().chain(it.addr);
            own.chain(it.codes.iter().copied()).chain(topics)
        })
    }
}
