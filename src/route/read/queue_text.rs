//! Writes the usual elements of `queueDatas`. Their parts are so short that calls of `memcpy` and checks
//! of a `Vec` would cost more than the copies. So the parts are copied as arrays into a block.

use crate::route::snapshot::route_names::{HEAD_BYTES, RouteNames};
use crate::route::topics::entry::QueueEntry;

/// The text of a shape is at least `FRONT_BYTES` long. A usual one is covered by these two parts.
const FRONT_BYTES: usize = 64;
const BACK_BYTES: usize = 16;
const LINE_BYTES: usize = HEAD_BYTES + FRONT_BYTES + BACK_BYTES;

pub(super) struct Block(Box<[u8; 16 * LINE_BYTES]>);

impl Block {
    pub(super) fn new() -> Self {
        Self(Box::new([0; _]))
    }

    /// Appends the first entries to `out`, as long as they have the same shape, whose text is `tail`, and
    /// are usual. Skips those that are not shown. Returns the other entries, which may be all.
    #[inline(never)]
    pub(super) fn write_run<'a>(
        &mut self,
        mut entries: &'a [QueueEntry],
        tail: &[u8],
        names: &RouteNames,
        is_usual: impl Fn(QueueEntry) -> bool,
        is_shown: impl Fn(QueueEntry) -> bool,
        out: &mut Vec<u8>,
    ) -> &'a [QueueEntry] {
        let (Some(first), Some(&front), Some(&back), ..=BACK_BYTES) = (
            entries.first(),
            tail.first_chunk::<FRONT_BYTES>(),
            tail.last_chunk::<BACK_BYTES>(),
            tail.len().wrapping_sub(FRONT_BYTES),
        ) else {
            return entries;
        };
        let (block, name_of, shape) = (&mut *self.0, names.by_group(), first.shape);
        let mut len = 0;
        while let [entry, rest @ ..] = entries
            && entry.shape == shape
            && len <= block.len() - LINE_BYTES
            && let Some((head, head_len)) = name_of(entry.group).padded_head()
            && is_usual(*entry)
        {
            entries = rest;
            if !is_shown(*entry) {
                continue;
            }
            let line = &mut block[len..][..LINE_BYTES];
            line[..HEAD_BYTES].copy_from_slice(head);
            let after_head = &mut line[head_len..][..FRONT_BYTES + BACK_BYTES];
            after_head[..FRONT_BYTES].copy_from_slice(&front);
            after_head[tail.len() - BACK_BYTES..tail.len()].copy_from_slice(&back);
            len += head_len + tail.len();
        }
        out.extend_from_slice(&block[..len]);
        entries
    }
}
