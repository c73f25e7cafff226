//! Carries the notes of the writer, and the senders of deletions, to the
//! [recorder](crate::server::health::recorder). Adding never blocks. The writer's journal keeps the limit.

use std::sync::atomic::{AtomicUsize, Ordering};

use chrono::Utc;
use crossbeam::queue::SegQueue;

use crate::diagnosis::monitor::Item;
use crate::route::Name;
use crate::route::table::Table;
use crate::route::table::journal::{Notes, Priority};
use crate::rt;

/// The limit of the waiting notes.
const MAX_BYTES: usize = 16 << 20;
/// If the memory of the tables has a limit, the notes get at most this fraction of it.
const SHARE_OF_TABLES: usize = 16;

static ITEMS: SegQueue<Queued> = SegQueue::new();
static BYTES: AtomicUsize = AtomicUsize::new(0);
static LIMIT_BYTES: AtomicUsize = AtomicUsize::new(MAX_BYTES);

struct Queued {
    /// By the monotonic clock, because the wall clock may be set while the item waits.
    added_us: u64,
    item: Item,
    bytes: usize,
    /// That of the first snapshot with these changes.
    serial: u64,
}

#[derive(Default)]
pub(crate) struct Reader {
    /// Taken from the queue, but ahead of its snapshot.
    next: Option<Queued>,
}

/// Turns on the journal of `table`.
pub(crate) fn open(table: &mut Table) {
    let tables_bytes = table.snapshot().size.limit_bytes.unwrap_or(usize::MAX);
    let limit_bytes = MAX_BYTES.min(tables_bytes / SHARE_OF_TABLES);
    LIMIT_BYTES.store(limit_bytes, Ordering::Relaxed);
    table.journal.enable(limit_bytes);
}

pub(crate) fn limit_bytes() -> usize {
    LIMIT_BYTES.load(Ordering::Relaxed)
}

pub(crate) fn queued_bytes() -> usize {
    BYTES.load(Ordering::Relaxed)
}

/// Must precede the publication of the snapshot with this serial.
pub(crate) fn add_notes((notes, serial): (Notes, u64)) {
    if !notes.list.is_empty() || notes.dropped >= Some(Priority::Topics) {
        add(notes.bytes, Item::Notes(notes), serial);
    }
}

pub(super) fn add_deleter(topic: Name, sender: String) {
    let bytes = size_of::<Queued>() + topic.len() + sender.len();
    if queued_bytes() + bytes <= limit_bytes() / 2 {
        add(bytes, Item::Deleter { topic, sender }, 0);
    }
}

fn add(bytes: usize, item: Item, serial: u64) {
    BYTES.fetch_add(bytes, Ordering::Relaxed);
    ITEMS.push(Queued {
        added_us: rt::boot_time_us(),
        item,
        bytes,
        serial,
    });
}

impl Reader {
    /// The items whose changes the snapshot with this serial has, oldest first, with their times.
    pub(crate) fn take_until(&mut self, serial: u64) -> Vec<(i64, Item)> {
        let boot_time_us = Utc::now().timestamp_micros() - rt::boot_time_us() as i64;
        let mut items = Vec::new();
        for _ in 0..=ITEMS.len() {
            self.next = self.next.take().or_else(|| ITEMS.pop());
            let Some(queued) = self.next.take_if(|it| it.serial <= serial) else {
                break;
            };
            BYTES.fetch_sub(queued.bytes, Ordering::Relaxed);
            items.push(((boot_time_us + queued.added_us as i64) / 1000, queued.item));
        }
        items
    }
}
