//! The order of the broker names in a route. The Go client up to 2.1.2 hashes its keys over the order
//! of `queueDatas`, and EMQX's Erlang client over that of `brokerDatas`.
//!
//! Java lists both from hash tables, bucket by bucket (`RouteInfoManager.pickupTopicRouteData`). Its
//! tables never shrink, and a bucket keeps the order of registration. Here only the present names count,
//! so that all servers agree: their number gives the size of the table, and a bucket is ordered by name.
//!
//! The size differs between topics that share a list of entries, so the tables cannot store this order.
//! They store entries by name, and a read deals them into the buckets without comparing any.
//!
//! Names compare as text, so `broker-11` comes before `broker-8` in their bucket.

use std::mem;

use crate::route::snapshot::Snapshot;
use crate::route::topics::entry::QueueEntry;
use crate::settings::keys::queue_order::QueueOrder;

/// The smallest table of a `HashMap`.
const MIN_BUCKETS: usize = 16;
/// Initial capacity. It grows for a wider route, and never shrinks.
const RESERVED_ENTRIES: usize = 256;
const NO_ENTRY: QueueEntry = QueueEntry { group: 0, shape: 0 };

/// The entries of one route.
pub(super) struct Buckets {
    order: QueueOrder,
    len: usize,
    /// Begins with the entries, each with the hash of its broker name.
    by_name: Vec<(QueueEntry, u32)>,
    /// Begins with the entries in the order of `bucket_count` buckets, unless that is 0.
    dealt: Vec<QueueEntry>,
    bucket_count: usize,
    /// By bucket. All are 0 between two calls.
    sizes: Vec<u32>,
    /// By bucket: the index in `dealt` for its next entry.
    next_indices: Vec<u32>,
}

impl Buckets {
    pub(super) fn new() -> Self {
        Self {
            order: QueueOrder::default(),
            len: 0,
            by_name: vec![(NO_ENTRY, 0); RESERVED_ENTRIES],
            dealt: vec![NO_ENTRY; RESERVED_ENTRIES],
            bucket_count: 0,
            sizes: vec![0; 2 * RESERVED_ENTRIES],
            next_indices: vec![0; 2 * RESERVED_ENTRIES],
        }
    }

    /// Takes the entries of another route, which are by ascending broker name.
    #[inline(never)]
    pub(super) fn fill(
        &mut self,
        snapshot: &Snapshot,
        entries: &(impl Iterator<Item = QueueEntry> + Clone),
    ) {
        (self.order, self.bucket_count) = (snapshot.settings.queue_order, 0);
        let name_of = snapshot.route_names.by_group();
        let (capacity, mut slots) = (self.by_name.len(), self.by_name.iter_mut());
        let missing = (entries.clone()).fold(0, |missing, entry| match slots.next() {
            Some(slot) => {
                *slot = (entry, name_of(entry.group).hash);
                missing
            }
            None => missing + 1,
        });
        self.len = capacity - slots.len() + missing;
        if missing > 0 {
            self.by_name
                .resize(self.len.next_power_of_two(), (NO_ENTRY, 0));
            self.fill(snapshot, entries);
        }
    }

    /// Java's map doubles its table when it gets more than three quarters full.
    #[inline]
    pub(super) fn in_order_of_queues(&mut self) -> &[QueueEntry] {
        self.in_table_of_at_least((4 * self.len).div_ceil(3))
    }

    /// Java copies the names into a `HashSet`. Up to JDK 17, its table is twice as large as the map's if
    /// that is exactly three quarters full: with 12, 24 or 48 names, and so on.
    #[inline]
    pub(super) fn in_order_of_brokers(&mut self) -> &[QueueEntry] {
        self.in_table_of_at_least(4 * self.len / 3 + 1)
    }

    #[inline]
    fn in_table_of_at_least(&mut self, buckets: usize) -> &[QueueEntry] {
        let bucket_count = match self.order {
            QueueOrder::Java if self.len > 1 => buckets.max(MIN_BUCKETS).next_power_of_two(),
            _ => 1,
        };
        if bucket_count != self.bucket_count {
            self.deal(bucket_count);
        }
        &self.dealt[..self.len]
    }

    #[cold]
    fn grow(&mut self, bucket_count: usize) {
        let entries = self.len.max(self.dealt.len());
        self.dealt.resize(entries, NO_ENTRY);
        let buckets = bucket_count.max(self.sizes.len());
        self.sizes.resize(buckets, 0);
        self.next_indices.resize(buckets, 0);
    }

    #[inline(never)]
    fn deal(&mut self, bucket_count: usize) {
        if self.dealt.len() < self.len || self.sizes.len() < bucket_count {
            self.grow(bucket_count);
        }
        self.bucket_count = bucket_count;
        let (mask, by_name) = (bucket_count - 1, &self.by_name[..self.len]);
        let sizes = &mut self.sizes[..=mask];
        for (_, hash) in by_name {
            sizes[*hash as usize & mask] += 1;
        }
        // In steps of a fixed length, which the compiler unrolls.
        let (sizes, _) = self.sizes[..bucket_count.max(MIN_BUCKETS)].as_chunks_mut::<MIN_BUCKETS>();
        let (next_indices, _) = self.next_indices.as_chunks_mut::<MIN_BUCKETS>();
        let mut start = 0;
        for (next_indices, sizes) in next_indices.iter_mut().zip(sizes) {
            for (next_index, size) in next_indices.iter_mut().zip(&*sizes) {
                *next_index = start;
                start += size;
            }
            *sizes = [0; MIN_BUCKETS];
        }
        let next_indices = &mut self.next_indices[..=mask];
        let dealt = self.dealt.as_mut_slice();
        for &(entry, hash) in by_name {
            let next_index = &mut next_indices[hash as usize & mask];
            dealt[mem::replace(next_index, *next_index + 1) as usize] = entry;
        }
    }
}
