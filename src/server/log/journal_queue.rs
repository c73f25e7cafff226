//! Carries the notes of the writer, and the senders of deletions, to the [recorder](crate::server::health::recorder).
//! Adding never blocks: an item beyond the limit is dropped, and the loss is recorded.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use chrono::Utc;
use crossbeam::queue::SegQueue;

use super::phrases;
use crate::route::table::Table;
use crate::route::table::journal::{Note, Notes};

/// Most memory of the waiting items, and of each of the two lists of absent brokers and topics.
const LIMIT_BYTES: usize = 16 << 20;
/// If the memory of the tables has a limit, each of the three gets at most this fraction of it.
const SHARE_OF_TABLES: usize = 16;

static INBOX: Inbox = Inbox::new();

pub(crate) enum Item {
    Notes(Vec<Note>),
    /// The audit record of a deletion (216). It follows the notes of that request.
    Deleter {
        subject: String,
        sender: String,
    },
}

struct Inbox {
    /// With the time in milliseconds since 1970, and the memory.
    items: SegQueue<(i64, Item, usize)>,
    bytes: AtomicUsize,
    /// 0 if nobody takes the items.
    limit_bytes: AtomicUsize,
    has_dropped: AtomicBool,
}

/// Turns on the journal of `table`, if the server has an HTTP interface that shows it.
pub(crate) fn open(table: &mut Table) {
    let snapshot = table.snapshot();
    if snapshot.settings.has_http() {
        let tables_bytes = snapshot.size.limit_bytes.unwrap_or(usize::MAX);
        let limit_bytes = LIMIT_BYTES.min(tables_bytes / SHARE_OF_TABLES);
        INBOX.limit_bytes.store(limit_bytes, Ordering::Relaxed);
        table.journal.turn_on(limit_bytes);
    }
}

pub(crate) fn limit_bytes() -> usize {
    INBOX.limit_bytes.load(Ordering::Relaxed)
}

pub(crate) fn add_notes(notes: Notes) {
    if notes.is_incomplete {
        INBOX.has_dropped.store(true, Ordering::Relaxed);
    }
    if !notes.list.is_empty() {
        INBOX.add(Item::Notes(notes.list), notes.bytes);
    }
}

pub(super) fn add_deleter(subject: &str, peer: &str, account: Option<&str>) {
    let (subject, sender) = (subject.to_owned(), phrases::sender(peer, account));
    let bytes = size_of::<Item>() + subject.len() + sender.len();
    INBOX.add(Item::Deleter { subject, sender }, bytes);
}

/// The items that wait now, oldest first, with their times.
pub(crate) fn take() -> impl Iterator<Item = (i64, Item)> {
    (0..INBOX.items.len()).map_while(|_| INBOX.pop())
}

/// Whether anything was dropped since the last call.
pub(crate) fn take_loss() -> bool {
    INBOX.has_dropped.swap(false, Ordering::Relaxed)
}

impl Inbox {
    const fn new() -> Self {
        Self {
            items: SegQueue::new(),
            bytes: AtomicUsize::new(0),
            limit_bytes: AtomicUsize::new(0),
            has_dropped: AtomicBool::new(false),
        }
    }

    fn add(&self, item: Item, bytes: usize) {
        let before = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        if before + bytes <= self.limit_bytes.load(Ordering::Relaxed) {
            return self
                .items
                .push((Utc::now().timestamp_millis(), item, bytes));
        }
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.has_dropped.store(true, Ordering::Relaxed);
    }

    fn pop(&self) -> Option<(i64, Item)> {
        let (time, item, bytes) = self.items.pop()?;
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        Some((time, item))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_beyond_the_limit_are_dropped_until_others_are_taken() {
        let inbox = Inbox::new();
        inbox.limit_bytes.store(100, Ordering::Relaxed);
        let add = || inbox.add(Item::Notes(Vec::new()), 50);
        let state = || (inbox.items.len(), inbox.has_dropped.load(Ordering::Relaxed));
        add();
        add();
        assert_eq!(state(), (2, false));
        add();
        assert_eq!(state(), (2, true));
        inbox.pop();
        add();
        assert_eq!(state(), (2, true));
    }
}
