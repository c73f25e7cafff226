//! The entries of the broker list (106) in the order of their last change, as ready JSON.
//!
//! Each change gets the next number, and moves its group to the end. So the log has every group once,
//! and all changes since any number are one run of text. Only Java's brokers get this text, so it
//! exists only in their format.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::broker_list::write_entry;
use super::group::Group;
use crate::route::JsonFormat;

/// A change copies the chunk that loses the entry, and the last one. Snapshots share all others.
pub(super) const CHUNK_BYTES: usize = 16 * 1024;

#[derive(Clone, Debug, Default)]
pub(crate) struct ChangeLog {
    /// None is empty.
    chunks: Arc<Vec<Arc<Chunk>>>,
    end: u64,
    bytes: usize,
}

#[derive(Clone, Debug, Default)]
struct Chunk {
    /// By ascending number.
    entries: Vec<Entry>,
    /// `,"name":{…}` for each entry.
    text: Vec<u8>,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    number: u64,
    /// Where its text begins.
    offset: usize,
}

/// The text of adjacent entries. Each begins with a comma.
#[derive(Debug)]
pub(crate) struct Run<'a> {
    chunk: &'a Arc<Chunk>,
    bytes: Range<usize>,
}

impl ChangeLog {
    /// The number that the next change will get.
    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    /// The length of all entries.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Passes the entries with these numbers to `take`, up to the one that reaches `budget_bytes`.
    /// Returns the number at which to continue, which is `numbers.end` if no entry is left.
    pub(crate) fn read<'a>(
        &'a self,
        numbers: Range<u64>,
        mut budget_bytes: usize,
        mut take: impl FnMut(Run<'a>),
    ) -> u64 {
        if numbers.is_empty() {
            return numbers.end;
        }
        for chunk in &self.chunks[self.chunk_of(numbers.start)..] {
            let (first, end) = (chunk.index_of(numbers.start), chunk.index_of(numbers.end));
            let start = chunk.offset(first);
            let is_in_budget = |entry: &Entry| entry.offset - start < budget_bytes;
            let stop = first + chunk.entries[first..end].partition_point(is_in_budget);
            if stop > first {
                let bytes = start..chunk.offset(stop);
                budget_bytes = budget_bytes.saturating_sub(bytes.len());
                take(Run { chunk, bytes });
            }
            if let Some(next) = chunk.entries.get(stop) {
                return next.number.min(numbers.end);
            }
        }
        numbers.end
    }

    /// Replaces the entry `old` of a group, unless its text is the same. Returns the group's number.
    pub(in crate::route) fn set(&mut self, old: Option<u64>, group: &Group) -> u64 {
        let mut text = Vec::with_capacity(256);
        write_entry(group, JsonFormat::Legacy, &mut text);
        if let Some(old) = old {
            let chunk = &self.chunks[self.chunk_of(old)];
            if chunk.text[chunk.span(chunk.index_of(old))] == text {
                return old;
            }
            self.remove(old);
        }
        let chunks = Arc::make_mut(&mut self.chunks);
        let is_full = |chunk: &Arc<Chunk>| chunk.text.len() + text.len() > CHUNK_BYTES;
        if chunks.last().is_none_or(is_full) {
            chunks.push(Arc::default());
        }
        let (last, number) = (chunks.len() - 1, self.end);
        Arc::make_mut(&mut chunks[last]).append(&[Entry { number, offset: 0 }], &text);
        self.bytes += text.len();
        self.end += 1;
        number
    }

    /// `number` must be that of an entry.
    pub(in crate::route) fn remove(&mut self, number: u64) {
        let index = self.chunk_of(number);
        let chunks = Arc::make_mut(&mut self.chunks);
        self.bytes -= Arc::make_mut(&mut chunks[index]).remove(number);
        if chunks[index].entries.is_empty() {
            chunks.remove(index);
        }
        for second in [index + 1, index] {
            if let Some([a, b]) = chunks.get_mut(second.saturating_sub(1)..=second)
                && a.text.len() + b.text.len() <= CHUNK_BYTES
            {
                Arc::make_mut(a).append(&b.entries, &b.text);
                chunks.remove(second);
            }
        }
    }

    /// The last chunk that begins at or before `number`, or else the first one.
    fn chunk_of(&self, number: u64) -> usize {
        let begins_before = |chunk: &Arc<Chunk>| chunk.entries[0].number <= number;
        self.chunks.partition_point(begins_before).saturating_sub(1)
    }
}

impl Chunk {
    /// The first entry with at least this number.
    fn index_of(&self, number: u64) -> usize {
        self.entries.partition_point(|entry| entry.number < number)
    }

    fn offset(&self, index: usize) -> usize {
        let entry = self.entries.get(index);
        entry.map_or(self.text.len(), |entry| entry.offset)
    }

    fn span(&self, index: usize) -> Range<usize> {
        self.offset(index)..self.offset(index + 1)
    }

    fn append(&mut self, entries: &[Entry], text: &[u8]) {
        self.entries.reserve_exact(entries.len());
        self.entries.extend(entries.iter().map(|entry| Entry {
            number: entry.number,
            offset: self.text.len() + entry.offset,
        }));
        self.text.reserve_exact(text.len());
        self.text.extend_from_slice(text);
    }

    /// Returns the length of the removed text.
    fn remove(&mut self, number: u64) -> usize {
        let index = self.index_of(number);
        let bytes = self.text.drain(self.span(index)).len();
        self.text.shrink_to_fit();
        self.entries.remove(index);
        for entry in &mut self.entries[index..] {
            entry.offset -= bytes;
        }
        bytes
    }
}

impl Run<'_> {
    pub(crate) fn text(&self) -> &[u8] {
        &self.chunk.text[self.bytes.clone()]
    }

    /// For the first run of a list.
    pub(crate) fn skip_comma(&mut self) {
        self.bytes.start += 1;
    }

    /// The text without a copy. It keeps its chunk alive.
    pub(crate) fn share(&self) -> Bytes {
        Bytes::from_owner(SharedText(Arc::clone(self.chunk))).slice(self.bytes.clone())
    }
}

struct SharedText(Arc<Chunk>);

impl AsRef<[u8]> for SharedText {
    fn as_ref(&self) -> &[u8] {
        &self.0.text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(index: u64, cluster: &str) -> Group {
        let mut group = Group::new(&format!("broker-{index}"), cluster.into());
        group.render();
        group
    }

    #[test]
    fn a_change_copies_two_chunks_and_small_chunks_are_merged() {
        let mut log = ChangeLog::default();
        for index in 0..5000 {
            log.set(None, &group(index, "a"));
        }
        let old = log.clone();
        assert_eq!(log.set(Some(2500), &group(2500, "a")), 2500);
        assert_eq!(log.set(Some(2500), &group(2500, "b")), 5000);
        let pairs = old.chunks.iter().zip(&*log.chunks);
        assert_eq!(pairs.filter(|(a, b)| !Arc::ptr_eq(a, b)).count(), 2);
        assert!(log.chunks.len() > 20);
        for number in (0..5000).filter(|number| number % 100 != 0) {
            log.remove(number);
        }
        assert_eq!(log.chunks.len(), 1);
        assert_eq!(log.bytes(), log.chunks[0].text.len());
    }
}
