//! The bytes of the file `missing-PORT`. Both formats begin with a line that has their number, and
//! use postcard's encoding.
//!
//! - Format 1 has a CRC-32 and one [`Absent`]. It is only read.
//! - Format 2 is a sequence of frames: a length, a CRC-32, and the changes of the record. The first frame inserts
//!   the whole record. A frame has up to four parts, and a release skips those that it does not know:
//!   the brokers and topics that have left, the gaps, the [`Incidents`], and the zones of those brokers.

use std::collections::BTreeMap;
use std::io;
use std::mem::take;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::brokers::AbsentBroker;
use super::ledger::{Entry, Ledger};
use super::open::{Coverage, LeftTopics, Subject, bytes_of};
use super::{Closed, OTHERS_SHARE, Record, TOPICS_SHARE};
use crate::diagnosis::incident::{Ending, Fate, Incident, Kind};
use crate::route::Name;
use crate::route::snapshot::Snapshot;

const HEADER_1: &[u8] = b"namesrv missing brokers and topics, format 1\n";
const HEADER_2: &[u8] = b"namesrv missing brokers and topics, format 2\n";

/// A topic's name, and when and how it has left.
type LeftTopic = (Name, i64, Fate);
/// A broker name, and when it took along topics whose names did not fit.
type Gap = (Name, i64);
type Absent = (Coverage, Vec<AbsentBroker>, Vec<LeftTopic>);
/// The entries that replace those with the same key, and the keys of the removed ones.
type Changes<E> = (Vec<E>, Vec<Name>);

/// The parameters are references when the file is written.
#[derive(Serialize, Deserialize)]
struct Incidents<S, L, C, I> {
    /// The server has run at least until then.
    time: i64,
    /// For each topic in the first part, its incidents.
    of_left_topics: Vec<I>,
    /// The other subjects, by [`Kind`]. A topic counts as removed in the first part if it is here.
    subjects: [Changes<S>; 3],
    left_topics: Changes<L>,
    closed: Vec<C>,
}

/// The content of a file.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Saved {
    pub(crate) coverage: Coverage,
    pub(crate) brokers: BTreeMap<(Name, Name, i64), AbsentBroker>,
    /// The topics and gaps of a file without incidents.
    pub(crate) topics: BTreeMap<Name, (i64, Fate)>,
    pub(crate) gaps: BTreeMap<Name, i64>,
    pub(crate) subjects: [BTreeMap<Name, Subject>; 3],
    pub(crate) left_topics: BTreeMap<Name, LeftTopics>,
    pub(crate) closed: Vec<Closed>,
    /// When the server last ran. `None` in a file without incidents.
    pub(crate) time: Option<i64>,
    /// Whether an incomplete or damaged frame has ended the reading early.
    pub(crate) is_cut: bool,
}

pub(crate) enum Save {
    Replace(Vec<u8>),
    Append(Vec<u8>),
}

impl Record {
    /// For each ledger. `None` if its changes are too many.
    fn numbers_of_changes(&self) -> impl Iterator<Item = Option<usize>> {
        let open = &self.open;
        let subjects = open.subjects.iter().map(Ledger::number_of_changes);
        let brokers = open.brokers.ledger.number_of_changes();
        subjects.chain([brokers, open.left_topics.number_of_changes()])
    }

    pub(crate) fn has_unsaved_changes(&self) -> bool {
        self.unsaved_closed > 0 || self.numbers_of_changes().any(|it| it != Some(0))
    }

    /// The changes since the last call, or the whole file if that is wanted or if the changes are too many.
    pub(crate) fn save(&mut self, wants_all: bool, time: i64) -> io::Result<Save> {
        let is_whole = wants_all || self.numbers_of_changes().any(|it| it.is_none());
        let max_file_bytes = self.bytes();
        let open = &mut self.open;
        let (brokers, removed_brokers) = open.brokers.ledger.take_changes(is_whole);
        let [server, names, mut topics] =
            open.subjects.each_mut().map(|it| it.take_changes(is_whole));
        // In the order of the hash table, each pass over the topics would miss the CPU's cache for each of them.
        topics.0.sort_by_cached_key(|it| it.incidents.as_ptr());
        let (mut left, mut of_left_topics, mut routed) = (Vec::new(), Vec::new(), Vec::new());
        for topic in topics.0 {
            if let Some(absent) = topic.as_absent() {
                left.push((absent.name, absent.time, absent.fate));
                of_left_topics.push(&topic.incidents[..]);
            } else {
                routed.push(topic);
            }
        }
        let returned = routed.iter().filter(|_| !is_whole).map(|it| &it.name);
        let returned = Vec::from_iter(returned.chain(&topics.1).cloned());
        let gaps = names
            .0
            .iter()
            .filter_map(|it| Some((&it.name, it.gap()?.fate()?.1)));
        let gaps = Vec::from_iter(gaps);
        let no_gaps = names.0.iter().filter(|it| !is_whole && it.gap().is_none());
        let no_gaps = Vec::from_iter(no_gaps.map(|it| &it.name).chain(&names.1).cloned());
        let unsaved = take(&mut self.unsaved_closed).max(usize::from(is_whole) * self.closed.len());
        let closed = self
            .closed
            .range(self.closed.len().saturating_sub(unsaved)..);
        let incidents = Incidents {
            time,
            of_left_topics,
            subjects: [server, names, (routed, Vec::new())],
            left_topics: open.left_topics.take_changes(is_whole),
            closed: Vec::from_iter(closed),
        };
        let mut bytes = Vec::new();
        if is_whole {
            // Growing in steps would touch twice the memory.
            bytes.reserve(max_file_bytes);
            bytes.extend(HEADER_2);
        }
        let start = bytes.len();
        bytes.extend([0; 8]);
        let zones = Vec::from_iter(brokers.iter().map(|it| &it.zone));
        let first = (open.coverage, brokers, left, removed_brokers, returned);
        postcard::to_extend(&(first, (gaps, no_gaps), incidents, zones), &mut bytes)
            .map_err(io::Error::other)?;
        let (prefix, body) = bytes[start..].split_at_mut(8);
        let length = u32::try_from(body.len()).map_err(io::Error::other)?;
        prefix.copy_from_slice(
            [length, crc32fast::hash(body)]
                .map(u32::to_be_bytes)
                .as_flattened(),
        );
        Ok(match is_whole {
            true => Save::Replace(bytes),
            false => Save::Append(bytes),
        })
    }

    /// Adds what the last process has recorded, except what this one knows better.
    pub(crate) fn restore(&mut self, saved: Saved, snapshot: &Snapshot) {
        let coverage = &mut self.open.coverage;
        coverage.began = coverage.began.min(saved.coverage.began);
        coverage.brokers_dropped = coverage.brokers_dropped.max(saved.coverage.brokers_dropped);
        coverage.topics_dropped = coverage.topics_dropped.max(saved.coverage.topics_dropped);
        let (newer, _) = (take(&mut self.closed), take(&mut self.closed_bytes));
        (saved.closed.into_iter().chain(newer)).for_each(|closed| self.add_closed(closed));
        for (key, broker) in saved.brokers {
            if !self.fits(broker.bytes(), OTHERS_SHARE) {
                self.open.coverage.brokers_dropped = Some(broker.time);
            } else if !broker.is_back(snapshot) && self.open.brokers.ledger.find(&key).is_none() {
                self.open.brokers.ledger.insert(broker);
            }
        }
        let kinds = [Kind::Server, Kind::BrokerName, Kind::Topic];
        for (kind, subjects) in kinds.into_iter().zip(saved.subjects) {
            for Subject { name, incidents } in subjects.into_values() {
                if kind == Kind::Server || self.open.incidents(kind, &name).is_empty() {
                    incidents
                        .into_iter()
                        .for_each(|it| self.resume(kind, &name, it));
                }
            }
        }
        (saved.left_topics.into_values()).for_each(|left| self.add_left_topics(left));
        self.keep_limit();
    }

    /// Brokers may have left after the last topic was taken, so the share of the topics does not count them here.
    fn fits_again(&self, kind: Kind, name: &str, incident: &Incident) -> bool {
        let bytes = name.len() + bytes_of(incident);
        incident.is_logged
            && self.fits(bytes, OTHERS_SHARE)
            && self.open.of_kind(kind).bytes() + bytes <= self.share(TOPICS_SHARE)
    }

    fn resume(&mut self, kind: Kind, name: &Name, incident: Incident) {
        if kind == Kind::Server {
            let end = Ending::Unseen.at(self.unseen_since.unwrap_or(incident.began));
            self.finish(kind, name, incident, end);
        } else if self.fits_again(kind, name, &incident)
            || self.make_headroom(kind, name, &incident)
        {
            if incident.is_logged {
                self.lines.add(kind, name, &incident, None);
            }
            self.put(kind, name, incident);
        } else if let Some((_, time)) = incident.fate() {
            self.note_dropped_topic(time);
        }
    }
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Saved, &'static str> {
    let mut saved = Saved::default();
    let is_usable = if let Some(mut frames) = bytes.strip_prefix(HEADER_2) {
        let all_bytes = frames.len();
        while saved.add_frame(&mut frames).is_some() {}
        saved.is_cut = !frames.is_empty();
        frames.len() < all_bytes
    } else if let Some(rest) = bytes.strip_prefix(HEADER_1) {
        let absent = checked(rest).and_then(|mut body| next(&mut body));
        absent.map(|absent| saved.add_absent(absent)).is_some()
    } else {
        return Err("it is damaged, or has the format of another release");
    };
    is_usable.then_some(saved).ok_or("it is damaged")
}

impl Saved {
    fn add_absent(&mut self, (coverage, brokers, topics): Absent) {
        self.coverage = coverage;
        (self.brokers).extend(brokers.into_iter().map(|it| (it.key(), it)));
        (self.topics).extend(
            topics
                .into_iter()
                .map(|(name, time, fate)| (name, (time, fate))),
        );
    }

    /// Applies the first of `frames`, and removes it. Changes nothing if that frame is unusable.
    fn add_frame(&mut self, frames: &mut &[u8]) -> Option<()> {
        let (length, rest) = frames.split_first_chunk()?;
        let (frame, rest) = rest.split_at_checked(4 + u32::from_be_bytes(*length) as usize)?;
        let body = &mut checked(frame)?;
        let (mut absent, removed_brokers, returned): (Absent, Vec<_>, Vec<Name>) = next(body)?;
        let (gaps, no_gaps): Changes<Gap> = optional(body)?.unwrap_or_default();
        let incidents: Option<Incidents<Subject, LeftTopics, Closed, Vec<Incident>>> =
            optional(body)?;
        let zones: Vec<Option<Name>> = optional(body)?.unwrap_or_default();
        *frames = rest;
        for (broker, zone) in absent.1.iter_mut().zip(zones) {
            broker.zone = zone;
        }
        removed_brokers
            .iter()
            .for_each(|key: &(Name, Name, i64)| drop(self.brokers.remove(key)));
        if let Some(incidents) = incidents {
            let left = take(&mut absent.2)
                .into_iter()
                .zip(incidents.of_left_topics);
            let left = left.map(|((name, ..), incidents)| Subject { name, incidents });
            apply(
                &mut self.subjects[Kind::Topic as usize],
                (left.collect(), returned),
            );
            for (subjects, changes) in self.subjects.iter_mut().zip(incidents.subjects) {
                apply(subjects, changes);
            }
            apply(&mut self.left_topics, incidents.left_topics);
            self.closed.extend(incidents.closed);
            self.time = Some(incidents.time);
        } else {
            returned
                .iter()
                .for_each(|name| drop(self.topics.remove(name)));
            no_gaps.iter().for_each(|name| _ = self.gaps.remove(name));
            self.gaps.extend(gaps);
        }
        self.add_absent(absent);
        Some(())
    }
}

fn apply<E: Entry<Key = Name>>(entries: &mut BTreeMap<Name, E>, (inserted, removed): Changes<E>) {
    removed.iter().for_each(|key| drop(entries.remove(key)));
    entries.extend(inserted.into_iter().map(|entry| (entry.key(), entry)));
}

/// The bytes after a CRC-32, if it is theirs.
fn checked(bytes: &[u8]) -> Option<&[u8]> {
    let (checksum, body) = bytes.split_first_chunk()?;
    (u32::from_be_bytes(*checksum) == crc32fast::hash(body)).then_some(body)
}

fn next<T: DeserializeOwned>(bytes: &mut &[u8]) -> Option<T> {
    let value;
    (value, *bytes) = postcard::take_from_bytes(bytes).ok()?;
    Some(value)
}

/// The outer `None` means damage.
fn optional<T: DeserializeOwned>(bytes: &mut &[u8]) -> Option<Option<T>> {
    match bytes.is_empty() {
        true => Some(None),
        false => next(bytes).map(Some),
    }
}
