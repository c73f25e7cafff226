//! The bytes of the file `missing-PORT`: a line with the number of its format, and then frames.
//!
//! A frame has a length, a CRC-32, and the changes of the record in postcard's encoding. The first frame inserts the
//! whole record. [`earlier`] reads the formats 1 and 2.

mod earlier;

use std::collections::BTreeMap;
use std::io;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Record;
use super::brokers::AbsentBroker;
use super::capacity::{OTHERS_SHARE, TOPICS_SHARE};
use super::ledger::{Entry, Ledger};
use super::open::{Coverage, LeftTopics, Subject, bytes_of};
use super::past::Closed;
use crate::diagnosis::incident::{Ending, Fate, Incident, Kind};
use crate::route::Name;
use crate::route::snapshot::Snapshot;

const HEADER: &[u8] = b"namesrv missing brokers and topics, format 3\n";

/// The entries that replace those with the same key, and the keys of the removed ones.
type Changes<E, K = Name> = (Vec<E>, Vec<K>);
type BrokerKey = <AbsentBroker as Entry>::Key;

/// The parameters are references when the file is written.
#[derive(Serialize, Deserialize)]
struct Frame<B, S, L, C> {
    /// The server has run at least until then.
    time: i64,
    coverage: Coverage,
    /// The beginning and the end of the time of which the past lacks incidents.
    evicted: Option<(i64, i64)>,
    brokers: Changes<B, BrokerKey>,
    /// By [`Kind`].
    subjects: [Changes<S>; 3],
    left_topics: Changes<L>,
    closed: Vec<C>,
}

/// The content of a file.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Saved {
    pub(crate) coverage: Coverage,
    pub(crate) evicted: Option<(i64, i64)>,
    pub(crate) brokers: BTreeMap<BrokerKey, AbsentBroker>,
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
        self.past.has_unsaved() || self.numbers_of_changes().any(|it| it != Some(0))
    }

    /// The changes since the last call, or the whole file if that is wanted or if the changes are too many.
    pub(crate) fn save(&mut self, wants_all: bool) -> io::Result<Save> {
        let is_whole = wants_all || self.numbers_of_changes().any(|it| it.is_none());
        let mut bytes = Vec::new();
        if is_whole {
            // Growing in steps would touch twice the memory.
            bytes.reserve(self.bytes());
            bytes.extend(HEADER);
        }
        let (open, gap) = (&mut self.open, self.past.gap.as_ref());
        let frame = Frame {
            time: self.now,
            coverage: open.coverage,
            evicted: gap.map(|it| (it.incident.began, it.end.time)),
            brokers: open.brokers.ledger.take_changes(is_whole),
            subjects: open.subjects.each_mut().map(|it| it.take_changes(is_whole)),
            left_topics: open.left_topics.take_changes(is_whole),
            closed: self.past.take_unsaved(is_whole),
        };
        let start = bytes.len();
        bytes.extend([0; 8]);
        postcard::to_extend(&frame, &mut bytes).map_err(io::Error::other)?;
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
        if let Some((began, ended)) = saved.evicted {
            self.past.widen_gap(began, ended);
        }
        (self.past).rebuild(|newer| saved.closed.into_iter().chain(newer));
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
                    (incidents.iter()).for_each(|it| self.resume(kind, &name, it.clone()));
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
    let saved = if let Some(frames) = bytes.strip_prefix(HEADER) {
        read_frames(frames, add_frame)
    } else if let Some(frames) = bytes.strip_prefix(earlier::HEADER_2) {
        read_frames(frames, earlier::add_frame)
    } else if let Some(rest) = bytes.strip_prefix(earlier::HEADER_1) {
        checked(rest).and_then(earlier::read_format_1)
    } else {
        return Err("it is damaged, or has the format of another release");
    };
    saved.ok_or("it is damaged")
}

/// `add` gets the body of each frame, and must change nothing if it fails.
fn read_frames(all: &[u8], add: fn(&mut Saved, &[u8]) -> Option<()>) -> Option<Saved> {
    let (mut saved, mut frames) = (Saved::default(), all);
    while let Some((length, rest)) = frames.split_first_chunk()
        && let Some((frame, rest)) = rest.split_at_checked(4 + u32::from_be_bytes(*length) as usize)
        && checked(frame).is_some_and(|body| add(&mut saved, body).is_some())
    {
        frames = rest;
    }
    saved.is_cut = !frames.is_empty();
    (frames.len() < all.len()).then_some(saved)
}

fn add_frame(saved: &mut Saved, mut body: &[u8]) -> Option<()> {
    let frame: Frame<AbsentBroker, Subject, LeftTopics, Closed> = next(&mut body)?;
    (saved.time, saved.coverage, saved.evicted) = (Some(frame.time), frame.coverage, frame.evicted);
    apply(&mut saved.brokers, frame.brokers);
    for (subjects, changes) in saved.subjects.iter_mut().zip(frame.subjects) {
        apply(subjects, changes);
    }
    apply(&mut saved.left_topics, frame.left_topics);
    saved.closed.extend(frame.closed);
    Some(())
}

fn apply<E: Entry>(entries: &mut BTreeMap<E::Key, E>, (inserted, removed): Changes<E, E::Key>) {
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
