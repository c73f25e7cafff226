//! Queue entries of a page of topics, sorted by broker name. A list never changes; an edit
//! returns a new one.
//!
//! Topics with adjacent ids were created together and mostly lie on the same brokers. So 16 of them
//! share one list, in which a record stands for all their entries with the same broker and queues.
//!
//! A short list is copied by each edit. A long one is a piece table: an edit copies only the
//! pieces, which refer to runs of an older list. When the pieces number about the square root of
//! the length, they are joined into a new list.

use std::slice;

use smallvec::SmallVec;
use triomphe::ThinArc;

/// Some topics of a page, one bit for each.
pub(in crate::route) type Mask = u16;

pub(in crate::route) const PAGE_TOPICS: u32 = Mask::BITS;

/// A list up to this length has no pieces.
const SHORT: usize = 128;
/// Reading a list of this length in order takes about as long as a binary search in cold memory.
const PREFETCHED: usize = 3 * SHORT;
const CACHE_LINE: usize = 64;

pub(in crate::route) fn page_of(topic: u32) -> u32 {
    topic / PAGE_TOPICS
}

pub(in crate::route) fn bit_of(topic: u32) -> Mask {
    1 << (topic % PAGE_TOPICS)
}

/// The ids of some topics of a page, ascending.
pub(in crate::route) fn ids_of(page: u32, mut topics: Mask) -> impl Iterator<Item = u32> + Clone {
    std::iter::from_fn(move || {
        let lowest = (topics != 0).then(|| topics.trailing_zeros())?;
        topics &= topics - 1;
        Some(page * PAGE_TOPICS + lowest)
    })
}

/// These topics have queues of this shape at this group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(C, packed(2))]
pub(in crate::route) struct Record {
    pub(in crate::route) topics: Mask,
    pub(in crate::route) group: u32,
    pub(in crate::route) shape: u32,
}

#[derive(Clone, Debug)]
pub(in crate::route) enum Records {
    Flat(Flat),
    Pieces(ThinArc<Flat, Piece>),
}

type Flat = ThinArc<(), Record>;

/// The record `first`, followed by `start..end` of the older list. That list may have records of
/// groups that no longer exist, but no piece refers to those.
#[derive(Clone, Copy, Debug)]
pub(in crate::route) struct Piece {
    first: Record,
    start: u32,
    end: u32,
}

/// The place behind `offset` records of a piece. A flat list counts as one piece.
#[derive(Clone, Copy, Debug, Default)]
struct Position {
    piece: usize,
    offset: usize,
}

/// The records of one group, and where they are or would be inserted.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) records: SmallVec<[Record; 4]>,
    from: Position,
    to: Position,
}

impl Piece {
    /// The piece of `start..end` of the older list, unless that is empty.
    fn of(base: &[Record], start: u32, end: u32) -> Option<Self> {
        (start < end).then(|| Self {
            first: base[start as usize],
            start: start + 1,
            end,
        })
    }

    fn rest<'a>(&self, base: &'a [Record]) -> &'a [Record] {
        &base[self.start as usize..self.end as usize]
    }
}

impl Records {
    pub(super) fn new(records: &[Record]) -> Self {
        Self::Flat(Flat::from_header_and_slice((), records))
    }

    pub(in crate::route) fn len(&self) -> usize {
        match self {
            Self::Flat(flat) => flat.slice.len(),
            Self::Pieces(all) => len_of(&all.slice),
        }
    }

    /// Whether another snapshot has this list too.
    pub(super) fn is_shared(&self) -> bool {
        match self {
            Self::Flat(flat) => ThinArc::strong_count(flat) > 1,
            Self::Pieces(all) => ThinArc::strong_count(all) > 1,
        }
    }

    /// Whether both are the same allocation.
    pub(super) fn ptr_eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Flat(one), Self::Flat(other)) => one.as_ptr() == other.as_ptr(),
            (Self::Pieces(one), Self::Pieces(other)) => one.as_ptr() == other.as_ptr(),
            _ => false,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.stored_len() == 0
    }

    /// The number of records or pieces. Reading it loads the first bytes of the list.
    #[inline]
    pub(super) fn stored_len(&self) -> usize {
        match self {
            Self::Flat(flat) => flat.slice.len(),
            Self::Pieces(all) => all.slice.len(),
        }
    }

    /// Reads each cache line that a search may need, unless the list is long. The result has no
    /// meaning.
    pub(super) fn prefetch(&self) -> Mask {
        let (records, pieces): (&[Record], &[Piece]) = match self {
            Self::Flat(flat) => (&flat.slice, &[]),
            Self::Pieces(all) => (&all.header.header.slice, &all.slice),
        };
        let records = if records.len() <= PREFETCHED {
            records
        } else {
            &[]
        };
        let records = records.iter().step_by(CACHE_LINE / size_of::<Record>());
        let pieces = pieces.iter().step_by(CACHE_LINE / size_of::<Piece>());
        let all = records.chain(pieces.map(|piece| &piece.first));
        all.fold(0, |all, record| all ^ record.topics)
    }

    #[inline]
    pub(in crate::route) fn iter(&self) -> Iter<'_> {
        let (run, base, pieces): (&[Record], &[Record], &[Piece]) = match self {
            Self::Flat(flat) => (&flat.slice, &[], &[]),
            Self::Pieces(all) => (&[], &all.header.header.slice, &all.slice),
        };
        Iter {
            run: run.iter(),
            base,
            pieces: pieces.iter(),
        }
    }

    /// The records of `group`. `is_before` says whether another group sorts before it.
    pub(super) fn find(&self, group: u32, is_before: impl Fn(u32) -> bool) -> Found {
        let is_before = |record: &Record| is_before(record.group);
        let mut rest = self.iter();
        let mut from = Position::default();
        let pieces = rest.pieces.as_slice();
        if let Some(piece) = pieces
            .partition_point(|piece| is_before(&piece.first))
            .checked_sub(1)
        {
            from = Position { piece, offset: 1 };
            rest.run = pieces[piece].rest(rest.base).iter();
            rest.pieces = pieces[piece + 1..].iter();
        }
        let skipped = rest.run.as_slice().partition_point(is_before);
        from.offset += skipped;
        rest.run = rest.run.as_slice()[skipped..].iter();
        let (mut records, mut to) = (SmallVec::new(), from);
        loop {
            let begins_piece = rest.run.len() == 0;
            let Some(record) = rest.next().filter(|record| { record.group } == group) else {
                return Found { records, from, to };
            };
            records.push(record);
            if begins_piece {
                to.piece = pieces.len() - rest.pieces.len() - 1;
                to.offset = 0;
            }
            to.offset += 1;
        }
    }

    /// The list with `new` instead of the records that were found.
    pub(super) fn edited(&self, found: &Found, new: &[Record]) -> Self {
        let Found { from, to, .. } = *found;
        let whole;
        let (base, pieces) = match self {
            Self::Flat(flat) if flat.slice.len() <= SHORT => {
                let mut records = SmallVec::<[Record; 2 * SHORT]>::new();
                records.extend_from_slice(&flat.slice[..from.offset]);
                records.extend_from_slice(new);
                records.extend_from_slice(&flat.slice[to.offset..]);
                return Self::new(&records);
            }
            Self::Flat(flat) => {
                whole = Piece::of(&flat.slice, 0, flat.slice.len() as u32);
                (flat, whole.as_slice())
            }
            Self::Pieces(all) => (&all.header.header, &all.slice),
        };
        let mut edited = SmallVec::<[Piece; 128]>::from_slice(&pieces[..from.piece]);
        if let Some(kept) = (from.offset as u32).checked_sub(1) {
            let head = pieces[from.piece];
            let end = head.start + kept;
            edited.push(Piece { end, ..head });
        }
        let (start, end) = (0, 0);
        edited.extend(new.iter().map(|&first| Piece { first, start, end }));
        let tail = pieces[to.piece];
        if let Some(skipped) = (to.offset as u32).checked_sub(1) {
            let (start, end) = (tail.start + skipped, tail.end);
            match edited.last_mut().filter(|_| !new.is_empty()) {
                Some(last) => (last.start, last.end) = (start, end),
                None => edited.extend(Piece::of(&base.slice, start, end)),
            }
        } else {
            edited.push(tail);
        }
        edited.extend_from_slice(&pieces[to.piece + 1..]);
        Self::of_pieces(base, &edited)
    }

    /// Joins the pieces if they are too many, or keep too much of `base` in memory.
    fn of_pieces(base: &Flat, pieces: &[Piece]) -> Self {
        let len = len_of(pieces);
        if pieces.len() <= len.isqrt() && base.slice.len() <= len + len / 4 {
            return Self::Pieces(ThinArc::from_header_and_slice(base.clone(), pieces));
        }
        let mut records = Vec::with_capacity(len);
        for piece in pieces {
            records.push(piece.first);
            records.extend_from_slice(piece.rest(&base.slice));
        }
        Self::new(&records)
    }
}

fn len_of(pieces: &[Piece]) -> usize {
    let rests: u32 = pieces.iter().map(|piece| piece.end - piece.start).sum();
    pieces.len() + rests as usize
}

#[derive(Clone, Debug, Default)]
pub(in crate::route) struct Iter<'a> {
    run: slice::Iter<'a, Record>,
    base: &'a [Record],
    pieces: slice::Iter<'a, Piece>,
}

impl Iter<'_> {
    pub(in crate::route) fn remaining(&self) -> usize {
        self.run.len() + len_of(self.pieces.as_slice())
    }

    /// Advances both to the first records in which they differ.
    pub(in crate::route) fn skip_equal(&mut self, other: &mut Self) {
        loop {
            let (own, others) = (self.run.as_slice(), other.run.as_slice());
            let equal = match own.as_ptr() == others.as_ptr() {
                true => own.len().min(others.len()),
                false => own.iter().zip(others).take_while(|(a, b)| a == b).count(),
            };
            (self.run, other.run) = (own[equal..].iter(), others[equal..].iter());
            if self.peek().is_none() || self.peek() != other.peek() {
                return;
            }
            self.next();
            other.next();
        }
    }

    pub(in crate::route) fn peek(&self) -> Option<Record> {
        let next_piece = || Some(self.pieces.as_slice().first()?.first);
        self.run.as_slice().first().copied().or_else(next_piece)
    }

    /// The next record that has one of these topics.
    #[inline]
    pub(super) fn next_with(&mut self, topics: Mask) -> Option<Record> {
        loop {
            if let Some(record) = self.run.find(|record| record.topics & topics != 0) {
                return Some(*record);
            }
            let piece = self.pieces.next()?;
            self.run = piece.rest(self.base).iter();
            if piece.first.topics & topics != 0 {
                return Some(piece.first);
            }
        }
    }
}

impl Iterator for Iter<'_> {
    type Item = Record;

    #[inline]
    fn next(&mut self) -> Option<Record> {
        self.next_with(Mask::MAX)
    }

    /// One loop over slices, so that `step` is inlined once.
    #[inline]
    fn fold<B, F: FnMut(B, Record) -> B>(mut self, mut state: B, mut step: F) -> B {
        let (mut run, mut next_run) = (self.run.as_slice(), None);
        loop {
            for record in run {
                state = step(state, *record);
            }
            if let Some(rest) = next_run.take() {
                run = rest;
            } else if let Some(piece) = self.pieces.next() {
                (run, next_run) = (slice::from_ref(&piece.first), Some(piece.rest(self.base)));
            } else {
                return state;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn of_group(group: u32, count: u32) -> Vec<Record> {
        let record = |shape: u32| Record {
            topics: bit_of(shape),
            group,
            shape,
        };
        (0..count).map(record).collect()
    }

    fn listed(model: &BTreeMap<u32, u32>) -> Vec<Record> {
        let records = model.iter().map(|(group, count)| of_group(*group, *count));
        records.flatten().collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn edits_give_what_a_sorted_map_gives(
            start in 0..300_u32,
            edits in prop::collection::vec((prop_oneof![0..9_u32, 0..620_u32], 0..4_u32), 1..200),
        ) {
            let mut model: BTreeMap<u32, u32> = (0..start).map(|n| (2 * n + 3, 1 + n % 2)).collect();
            let mut records = Records::new(&listed(&model));
            for (group, count) in edits {
                let found = records.find(group, |other| {
                    // The number of a removed group may belong to another name by now.
                    assert!(model[&other] > 0);
                    other < group
                });
                let old = model.insert(group, count).unwrap_or(0);
                prop_assert_eq!(&found.records[..], of_group(group, old));
                let before = records.clone();
                records = records.edited(&found, &of_group(group, count));
                let expected = listed(&model);
                let (mut old, mut new) = (before.iter(), records.iter());
                let equal = before.iter().zip(&expected).take_while(|(a, b)| a == *b).count();
                old.skip_equal(&mut new);
                prop_assert!(old.eq(before.iter().skip(equal)));
                prop_assert!(new.eq(expected[equal..].iter().copied()));
                prop_assert_eq!(records.len(), expected.len());
                prop_assert!(records.iter().eq(expected.iter().copied()));
                let mut folded = Vec::new();
                records.iter().for_each(|record| folded.push(record));
                prop_assert_eq!(folded, expected);
            }
        }
    }

    #[test]
    fn a_shrinking_list_lets_go_of_its_base() {
        let mut records = Records::new(&listed(&(0..3000).map(|group| (group, 1)).collect()));
        for group in 0..3000 {
            records = records.edited(&records.find(group, |other| other < group), &[]);
            assert!(records.iter().base.len() <= 2 * records.len());
        }
        assert_eq!(records.len(), 0);
    }
}
