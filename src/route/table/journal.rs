//! Records what happens to topics, and why, because the tables only hold the present. The status
//! page explains from these notes why a topic has no route.
//!
//! The journal is off until [`Journal::enable`]. A note costs as much as the change itself.

use std::mem::take;

use super::row::Row;
use super::state::queues::QueueIndex;
use crate::route::Name;
use crate::route::command::{Command, RemovalReason};
use crate::route::snapshot::Snapshot;
use crate::route::topics::records::{Mask, bit_of, ids_of};

/// Topics that each list of a [`TopicChange`] names. The others are only counted.
const NAMED_TOPICS: usize = 5;
/// Memory that a note takes beside its names.
const NOTE_BYTES: usize = 128;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Note {
    /// The last queues of a topic were removed, or its last writable ones have left with their broker.
    Vanished(Name, Cause),
    /// A deletion (216) named this topic, which did not exist.
    AbsentDeleted(Name),
    /// An unregistration (104) named this broker, whether or not it was in the tables.
    Unregistered {
        broker_name: Name,
        addr: Name,
    },
    Changed(Box<TopicChange>),
}

/// Why a topic has vanished. The names are broker names.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The last broker of this name was removed.
    BrokerLeft(Name, RemovalReason),
    Deleted,
    /// A registration did not list it (`deleteTopicWithBrokerRegistration`).
    Unlisted(Name),
    /// It was restored or copied, and no registration repeated it, or the followed server lost it.
    NotRepeated(Name),
}

/// How one registration has changed the topics of a known broker name.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct TopicChange {
    pub(crate) broker_name: Name,
    pub(crate) added: SomeTopics,
    pub(crate) removed: SomeTopics,
    /// Topics with other permissions or numbers of queues.
    pub(crate) changed: SomeTopics,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct SomeTopics {
    pub(crate) first: Vec<Name>,
    pub(crate) count: usize,
}

/// The notes since the last [`Journal::take_notes`], oldest first.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    pub(crate) list: Vec<Note>,
    pub(crate) bytes: usize,
    /// Whether notes were dropped because of the limit.
    pub(crate) is_incomplete: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Journal {
    /// Maximum memory of `notes`. 0 turns the journal off.
    limit_bytes: usize,
    notes: Notes,
    activity: Activity,
    /// The group whose last broker the current command has removed.
    leaving: Option<(u32, RemovalReason)>,
}

/// The current command, as far as it explains a change of topics.
#[derive(Debug, Default)]
enum Activity {
    #[default]
    Other,
    Deleting,
    /// A registration for a known group, and what it has changed so far.
    Registering(u32, TopicChange),
}

impl Note {
    fn bytes(&self) -> usize {
        let name_bytes = match self {
            Self::Vanished(topic, _) | Self::AbsentDeleted(topic) => topic.len(),
            Self::Unregistered { broker_name, addr } => broker_name.len() + addr.len(),
            Self::Changed(change) => {
                let names = change.lists().into_iter().flat_map(|list| &list.first);
                names.map(|name| name.len() + NOTE_BYTES).sum()
            }
        };
        NOTE_BYTES + name_bytes
    }
}

impl TopicChange {
    fn lists(&self) -> [&SomeTopics; 3] {
        [&self.added, &self.removed, &self.changed]
    }
}

impl SomeTopics {
    /// `name` is called only if the topic is among the first.
    pub(crate) fn add(&mut self, name: impl FnOnce() -> Option<Name>) {
        if self.first.len() < NAMED_TOPICS {
            self.first.extend(name());
        }
        self.count += 1;
    }
}

impl Journal {
    fn push(&mut self, note: Note) {
        let bytes = self.notes.bytes + note.bytes();
        if bytes > self.limit_bytes {
            self.notes.is_incomplete = true;
            return;
        }
        self.notes.bytes = bytes;
        self.notes.list.push(note);
    }

    pub(super) fn last_broker_left(&mut self, group: u32, reason: RemovalReason) {
        self.leaving = Some((group, reason));
    }

    pub(super) fn end_command(&mut self) {
        self.leaving = None;
        if let Activity::Registering(_, change) = take(&mut self.activity)
            && change.lists().iter().any(|list| list.count > 0)
        {
            self.push(Note::Changed(Box::new(change)));
        }
    }

    /// Notes beyond `limit_bytes` are dropped until they are taken.
    pub(crate) fn enable(&mut self, limit_bytes: usize) {
        self.limit_bytes = limit_bytes;
    }

    pub(crate) fn take_notes(&mut self) -> Notes {
        take(&mut self.notes)
    }

    /// Called before a command is applied.
    pub(super) fn note_command(&mut self, command: &Command, snapshot: &Snapshot) {
        if self.limit_bytes == 0 {
            return;
        }
        match command {
            Command::Register(registration) => {
                // The topics of a new broker name are no change: the log says that it has joined.
                if let Some(id) = snapshot.group_id(&registration.identity.broker_name)
                    && let Some(group) = snapshot.group(id)
                {
                    let change = TopicChange {
                        broker_name: group.name.clone(),
                        ..TopicChange::default()
                    };
                    self.activity = Activity::Registering(id, change);
                }
            }
            Command::DeleteTopic { topic, .. } => match snapshot.topic_id(topic) {
                Some(_) => self.activity = Activity::Deleting,
                None => self.push(Note::AbsentDeleted(Name::from(&**topic))),
            },
            Command::Unregister(who) => {
                if let (Some(name), Some(addr)) = (&who.broker_name, &who.broker_addr) {
                    self.push(Note::Unregistered {
                        broker_name: Name::from(&**name),
                        addr: Name::from(&**addr),
                    });
                }
            }
            _ => {}
        }
    }

    /// Called before the queues of a group in one page change from `old` to `new`.
    pub(super) fn note_row(
        &mut self,
        group: u32,
        page: u32,
        old: &Row,
        new: &Row,
        snapshot: &Snapshot,
        queues: &QueueIndex,
    ) {
        if self.limit_bytes == 0 {
            return;
        }
        let name_of = |id| snapshot.topics.names.name(id).map(Name::from);
        let (had, has) = (old.topics(), new.topics());
        if let Activity::Registering(own, change) = &mut self.activity
            && *own == group
        {
            for (list, topics) in [
                (&mut change.added, has & !had),
                (&mut change.removed, had & !has),
                (&mut change.changed, had & has & !same_queues(old, new)),
            ] {
                ids_of(page, topics).for_each(|id| list.add(|| name_of(id)));
            }
        }
        let is_leaving = self.leaving.is_some_and(|(left, _)| left == group);
        let writable = if is_leaving { old.writable() } else { 0 };
        let is_last = |id: &u32| {
            let entries = queues.entries_of(*id);
            entries.all == 1 || entries.writable == 1 && writable & bit_of(*id) != 0
        };
        for id in ids_of(page, had & !has).filter(is_last) {
            let (Some(topic), Some(found)) = (name_of(id), snapshot.group(group)) else {
                continue;
            };
            let broker_name = found.name.clone();
            let cause = match (self.leaving, &self.activity) {
                (Some((left, reason)), _) if left == group => {
                    Cause::BrokerLeft(broker_name, reason)
                }
                (_, Activity::Deleting) => Cause::Deleted,
                (_, Activity::Registering(..)) => Cause::Unlisted(broker_name),
                (_, Activity::Other) => Cause::NotRepeated(broker_name),
            };
            self.push(Note::Vanished(topic, cause));
        }
    }
}

/// The topics that have the same queues in both rows.
fn same_queues(old: &Row, new: &Row) -> Mask {
    let pairs = old.0.iter().flat_map(|a| new.0.iter().map(move |b| (a, b)));
    let same = pairs.filter(|(a, b)| a.0 == b.0);
    same.fold(0, |all, (a, b)| all | a.1 & b.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_beyond_the_limit_are_dropped_and_that_is_recorded() {
        let mut journal = Journal {
            limit_bytes: 2 * (NOTE_BYTES + 1),
            ..Journal::default()
        };
        let mut push = || {
            journal.push(Note::AbsentDeleted("t".into()));
            (journal.notes.list.len(), journal.notes.is_incomplete)
        };
        assert_eq!(
            [push(), push(), push()],
            [(1, false), (2, false), (2, true)]
        );
    }
}
