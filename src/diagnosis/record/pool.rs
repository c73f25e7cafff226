//! Lets equal values share their memory. The topics of one outage have a few different incidents between them.

use std::borrow::Borrow;
use std::collections::HashSet;
use std::hash::Hash;
use std::sync::Arc;

use ahash::RandomState;

/// A pool remembers one value for each so many bytes of the record's limit.
const LIMIT_BYTES_FOR_ONE_VALUE: usize = 8192;

pub(super) struct Pool<T: ?Sized> {
    values: HashSet<Arc<T>, RandomState>,
    max_values: usize,
}

impl<T: ?Sized + Eq + Hash> Pool<T> {
    pub(super) fn new(limit_bytes: usize, hasher: RandomState) -> Self {
        Self {
            values: HashSet::with_hasher(hasher),
            max_values: limit_bytes / LIMIT_BYTES_FOR_ONE_VALUE,
        }
    }

    pub(super) fn share(&mut self, value: impl Borrow<T> + Into<Arc<T>>) -> Arc<T> {
        if let Some(known) = self.values.get(value.borrow()) {
            return Arc::clone(known);
        }
        if self.values.len() > self.max_values {
            self.clear();
        }
        let new = value.into();
        self.values.insert(Arc::clone(&new));
        new
    }

    pub(super) fn clear(&mut self) {
        self.values.clear();
    }
}
