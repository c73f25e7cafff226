//! Notes what changes in the tables, and why, because a snapshot only holds the present. The diagnosis
//! learns from these notes which brokers and topics it must examine, and the log names the changes.
//!
//! The journal is off until [`Journal::enable`]. A note costs as much as the change itself.

use std::mem::take;

use super::row::Row;
use super::state::queues::QueueIndex;
use crate::route::Name;
use crate::route::command::{Command, Event, RemovalReason};
use crate::route::read::purpose::Purpose;
use crate::route::snapshot::Snapshot;
use crate::route::topics::records::{Mask, bit_of, ids_of};
use crate::wire::model::QueueShape;

/// Topics that each list of a [`GroupChange`] names. The others are only counted.
const NAMED_TOPICS: usize = 16;
/// Memory that a note takes beside its lists and names.
const NOTE_BYTES: usize = 256;
/// Memory that a name takes beside its text, with the spare capacity of its list.
const NAME_BYTES: usize = 64;
/// Memory of one entry of [`GroupChange::edited`], with the spare capacity of that list.
const EDIT_BYTES: usize = 12;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Note {
    /// A broker has joined or left.
    Member(Event),
    /// A broker of this name has a new entry or new omissions, as after a registration.
    Heard(Name),
    Group(Box<GroupChange>),
    /// The static mapping of this topic has changed.
    Mapping(Name),
    /// The KV tables, the settings or the silent masters were replaced.
    Overlay,
    /// The server has not run for so long that it may have missed whole outages.
    Stalled {
        ms: u64,
    },
    /// A deletion (216) named this topic, which did not exist.
    AbsentDeleted(Name),
    /// An unregistration (104) named this broker, whether or not it was in the tables.
    Unregistered {
        broker_name: Name,
        addr: Name,
    },
}

/// How one command has changed the queues of a broker name.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupChange {
    pub(crate) broker_name: Name,
    pub(crate) cause: Cause,
    /// The topics whose queues have come, gone or changed, by page.
    pub(crate) edited: Vec<(u32, Mask)>,
    pub(crate) vanished: Vec<Vanished>,
    /// Further application topics that have lost their route, and whose names did not fit.
    pub(crate) unnamed: usize,
    pub(crate) added: SomeTopics,
    pub(crate) removed: SomeTopics,
    /// Topics with other permissions or numbers of queues.
    pub(crate) changed: SomeTopics,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Vanished {
    /// Another topic may have this id by now.
    pub(crate) id: u32,
    pub(crate) name: Name,
    pub(crate) loss: Loss,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    /// The last queues of the topic were removed.
    Route,
    /// Its last writable queues have left with their broker, or were dropped for lack of a master.
    Writes,
}

/// Why a command removes queues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The last broker of the name was removed.
    BrokerLeft(RemovalReason),
    Deleted,
    /// A registration did not list them (`deleteTopicWithBrokerRegistration`).
    Unlisted,
    /// They were restored or copied, and no registration repeated them, or the followed server lost them.
    #[default]
    NotRepeated,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct SomeTopics {
    pub(crate) first: Vec<ChangedTopic>,
    pub(crate) count: usize,
}

/// A topic with its queues at one broker name, before and after a change.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ChangedTopic {
    pub(crate) name: Name,
    pub(crate) old: Option<QueueShape>,
    pub(crate) new: Option<QueueShape>,
}

/// The notes since the last [`Journal::take_notes`], oldest first.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    pub(crate) list: Vec<Note>,
    pub(crate) bytes: usize,
    /// The most important kind of note that was dropped because of the limit.
    pub(crate) dropped: Option<Priority>,
}

/// As the waiting notes grow, those with a lower priority are dropped first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// No health check depends on the note. It may fill half of the limit.
    Optional = 1,
    /// It may fill the limit.
    Topics = 2,
    /// It may exceed the limit by as much again.
    Brokers = 4,
}

#[derive(Debug, Default)]
pub struct Journal {
    /// 0 turns the journal off.
    limit_bytes: usize,
    /// Memory of the notes that were taken, and still wait for their reader.
    queued_bytes: usize,
    notes: Notes,
    activity: Activity,
    /// The group that the current command is changing, and the change so far.
    change: Option<(u32, Box<GroupChange>)>,
    /// The group whose last broker the current command has removed.
    leaving: Option<(u32, RemovalReason)>,
}

/// The current command, as far as it explains a change of topics.
#[derive(Debug, Default, PartialEq, Eq)]
enum Activity {
    #[default]
    Other,
    Deleting,
    /// A registration for a known group.
    Registering(u32),
    /// A request that sets the queues or permissions of any groups.
    Editing,
}

impl SomeTopics {
    /// `describe` is called only for the first topics.
    fn add(&mut self, page: u32, topics: Mask, describe: impl FnMut(u32) -> Option<ChangedTopic>) {
        let named = ids_of(page, topics).take(NAMED_TOPICS - self.first.len());
        self.first.extend(named.filter_map(describe));
        self.count += topics.count_ones() as usize;
    }
}

impl Journal {
    /// Notes beyond `limit_bytes` are dropped, by their [`Priority`].
    pub fn enable(&mut self, limit_bytes: usize) {
        self.limit_bytes = limit_bytes;
    }

    /// Drops the notes, as their reader would.
    pub fn clear(&mut self) {
        self.notes = Notes::default();
    }

    pub(crate) fn take_notes(&mut self) -> Notes {
        self.queued_bytes += self.notes.bytes;
        take(&mut self.notes)
    }

    /// Tells the journal how much memory the taken notes still use.
    pub(crate) fn set_queued(&mut self, bytes: usize) {
        self.queued_bytes = bytes;
    }

    fn reserve(&mut self, bytes: usize, priority: Priority) -> bool {
        let limit_bytes = (self.limit_bytes / 2).saturating_mul(priority as usize);
        let fits = self.queued_bytes + self.notes.bytes + bytes <= limit_bytes;
        match fits {
            true => self.notes.bytes += bytes,
            false => self.notes.dropped = self.notes.dropped.max(Some(priority)),
        }
        fits
    }

    fn push(&mut self, text_bytes: usize, priority: Priority, note: impl FnOnce() -> Note) {
        if self.limit_bytes > 0 && self.reserve(NOTE_BYTES + text_bytes, priority) {
            self.notes.list.push(note());
        }
    }

    pub(super) fn note_member(&mut self, event: &Event) {
        if let Event::BrokerJoined(broker) | Event::BrokerLeft(broker, _) = event {
            let bytes = broker.cluster.len() + broker.broker_name.len() + broker.addr.len();
            self.push(bytes, Priority::Brokers, || Note::Member(event.clone()));
        }
    }

    pub(super) fn note_heard(&mut self, group: u32, snapshot: &Snapshot) {
        if let Some(group) = snapshot.group(group)
            && !matches!(self.notes.list.last(), Some(Note::Heard(last)) if *last == group.name)
        {
            self.push(0, Priority::Topics, || Note::Heard(group.name.clone()));
        }
    }

    pub(super) fn note_mapping(&mut self, topic: &Name) {
        self.push(0, Priority::Topics, || Note::Mapping(topic.clone()));
    }

    pub(super) fn note_overlay(&mut self) {
        self.push(0, Priority::Optional, || Note::Overlay);
    }

    pub(super) fn note_stall(&mut self, ms: u64) {
        self.push(0, Priority::Brokers, || Note::Stalled { ms });
    }

    pub(super) fn last_broker_left(&mut self, group: u32, reason: RemovalReason) {
        self.end_change();
        self.leaving = Some((group, reason));
    }

    pub(super) fn end_command(&mut self) {
        (self.leaving, self.activity) = (None, Activity::Other);
        self.end_change();
    }

    fn end_change(&mut self) {
        let change = self.change.take().map(|(_, change)| Note::Group(change));
        self.notes.list.extend(change);
    }

    /// Called before a command is applied.
    pub(super) fn note_command(&mut self, command: &Command, snapshot: &Snapshot) {
        if self.limit_bytes == 0 {
            return;
        }
        match command {
            Command::Register(registration) => {
                // The topics of a new broker name are no change: the log says that it has joined.
                if let Some(id) = snapshot.group_id(&registration.identity.broker_name) {
                    self.activity = Activity::Registering(id);
                }
            }
            Command::RegisterTopic { .. } | Command::SetWritePerm { .. } => {
                self.activity = Activity::Editing;
            }
            Command::DeleteTopic { topic, .. } => match snapshot.topic_id(topic) {
                Some(_) => self.activity = Activity::Deleting,
                None => self.push(topic.len(), Priority::Optional, || {
                    Note::AbsentDeleted(Name::from(&**topic))
                }),
            },
            Command::Unregister(who) => {
                if let (Some(name), Some(addr)) = (&who.broker_name, &who.broker_addr) {
                    self.push(name.len() + addr.len(), Priority::Optional, || {
                        Note::Unregistered {
                            broker_name: Name::from(&**name),
                            addr: Name::from(&**addr),
                        }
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
        let Some(mut change) = self.take_change(group, snapshot) else {
            return;
        };
        let (had, has) = (old.topics(), new.topics());
        let edited = (had | has) & !same_queues(old, new);
        if self.reserve(EDIT_BYTES, Priority::Topics) {
            change.edited.push((page, edited));
        }
        if self.activity == Activity::Registering(group) || self.activity == Activity::Editing {
            let mut describe = |id| {
                let name = snapshot.topic_name(id)?;
                let fits = self.reserve(2 * NAME_BYTES + name.len(), Priority::Optional);
                fits.then(|| ChangedTopic {
                    name: name.into(),
                    old: old.queues_of(bit_of(id)),
                    new: new.queues_of(bit_of(id)),
                })
            };
            change.added.add(page, has & !had, &mut describe);
            change.removed.add(page, had & !has, &mut describe);
            change.changed.add(page, had & has & edited, &mut describe);
        }
        let is_leaving = match change.cause {
            Cause::BrokerLeft(_) => true,
            Cause::NotRepeated => snapshot.group(group).is_some_and(|it| !it.has_master()),
            Cause::Deleted | Cause::Unlisted => false,
        };
        let writable = if is_leaving { old.writable() } else { 0 };
        for id in ids_of(page, had & !has) {
            let entries = queues.entries_of(id);
            if entries.all == 1 {
                self.add_vanished(&mut change, id, Loss::Route, snapshot);
            } else if entries.writable == 1 && writable & bit_of(id) != 0 {
                self.add_vanished(&mut change, id, Loss::Writes, snapshot);
            }
        }
        self.change = Some((group, change));
    }

    fn add_vanished(&mut self, change: &mut GroupChange, id: u32, loss: Loss, snapshot: &Snapshot) {
        let name = snapshot.topic_name(id).unwrap_or_default();
        let is_application = Purpose::by_name(name) == Purpose::Application;
        let priority = match is_application {
            true => Priority::Topics,
            false => Priority::Optional,
        };
        if self.reserve(NAME_BYTES + name.len(), priority) {
            let name = name.into();
            change.vanished.push(Vanished { id, name, loss });
        } else {
            // The reader does not learn that this id is free.
            self.notes.dropped = self.notes.dropped.max(Some(Priority::Topics));
            change.unnamed += usize::from(is_application && loss == Loss::Route);
        }
    }

    /// The change of this group by the current command. `None` if it does not fit.
    fn take_change(&mut self, group: u32, snapshot: &Snapshot) -> Option<Box<GroupChange>> {
        if let Some((_, change)) = self.change.take_if(|(own, _)| *own == group) {
            return Some(change);
        }
        self.end_change();
        let (cause, priority) = match (self.leaving, &self.activity) {
            (Some((left, reason)), _) if left == group => {
                (Cause::BrokerLeft(reason), Priority::Brokers)
            }
            (_, Activity::Deleting) => (Cause::Deleted, Priority::Topics),
            (_, Activity::Registering(_)) => (Cause::Unlisted, Priority::Topics),
            (_, Activity::Editing | Activity::Other) => (Cause::NotRepeated, Priority::Topics),
        };
        let broker_name = &snapshot.group(group)?.name;
        self.reserve(NOTE_BYTES, priority).then(|| {
            Box::new(GroupChange {
                broker_name: broker_name.clone(),
                cause,
                ..GroupChange::default()
            })
        })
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
    fn notes_beyond_the_limit_are_dropped_by_priority_until_others_are_read() {
        let mut journal = Journal::default();
        journal.enable(2 * NOTE_BYTES);
        let fill = |journal: &mut Journal, priority| {
            (0..5).for_each(|_| journal.push(0, priority, || Note::Overlay));
            let notes = journal.take_notes();
            assert_eq!(notes.dropped, Some(priority));
            notes.list.len()
        };
        let priorities = [Priority::Optional, Priority::Topics, Priority::Brokers];
        assert_eq!(priorities.map(|it| fill(&mut journal, it)), [1, 1, 2]);
        journal.set_queued(0);
        assert_eq!(fill(&mut journal, Priority::Topics), 2);
    }
}
