//! The bodies of wide routes that a snapshot has ready, and the limits on them.
//!
//! Invariant: a body equals what joining its route from this snapshot gives. A new snapshot begins
//! without bodies, and `read::sharing` gives it those that are still right.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use bytes::Bytes;

use crate::route::JsonFormat;

/// The writer checks each body before it publishes a snapshot.
pub(in crate::route) const MAX_SHARED_ROUTES: usize = 64;
/// A body that was not read for two client poll intervals can be evicted by any other.
pub(in crate::route) const IDLE_MS: u64 = 60_000;
/// A read notes its time at most this often, because all cores share that cache line.
const READ_RESOLUTION_MS: u64 = 1000;
const FILTER_WORDS: usize = 64;

/// The senders of requests that see the same brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AudienceId {
    Raw,
    Broker,
    /// With the index of a view.
    Client(Option<u8>),
}

/// Everything that a route without a zone depends on, beside its snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RouteKey {
    pub(crate) topic: u32,
    pub(crate) audience: AudienceId,
    pub(crate) format: JsonFormat,
    pub(crate) has_order_conf: bool,
}

#[derive(Debug)]
pub(in crate::route) struct SharedRoute {
    pub(in crate::route) key: RouteKey,
    body: Bytes,
    read_ms: AtomicU64,
}

pub(in crate::route) type RouteList = Vec<Arc<SharedRoute>>;

#[derive(Debug, Default)]
pub(crate) struct SharedRoutes(OnceLock<Box<Stored>>);

#[derive(Debug)]
struct Stored {
    /// A bit for each topic that may have a body. It spares other reads the atomic instructions of
    /// `routes`.
    filter: [AtomicU64; FILTER_WORDS],
    routes: ArcSwap<RouteList>,
}

/// The copy of a snapshot may be changed, so it has no bodies.
impl Clone for SharedRoutes {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl SharedRoute {
    pub(in crate::route) fn new(key: RouteKey, body: Vec<u8>, now_ms: u64) -> Self {
        Self {
            key,
            // With `Bytes::from`, the first clone would allocate.
            body: Bytes::from_owner(body.into_boxed_slice()),
            read_ms: now_ms.into(),
        }
    }

    pub(in crate::route) fn bytes(&self) -> usize {
        self.body.len()
    }
}

impl Stored {
    #[inline]
    fn filter_bit(&self, topic: u32) -> (&AtomicU64, u64) {
        let word = (topic / u64::BITS) as usize % FILTER_WORDS;
        (&self.filter[word], 1 << (topic % u64::BITS))
    }
}

impl SharedRoutes {
    /// If this is false, [`Self::read`] finds no body of the topic.
    #[inline]
    pub(crate) fn may_have(&self, topic: u32) -> bool {
        let bit = self.0.get().map(|stored| stored.filter_bit(topic));
        bit.is_some_and(|(word, bit)| word.load(Relaxed) & bit != 0)
    }

    /// Neither locks nor allocates.
    pub(crate) fn read(&self, key: RouteKey, now_ms: u64) -> Option<Bytes> {
        let routes = self.0.get()?.routes.load();
        let route = routes.iter().find(|route| route.key == key)?;
        if now_ms >= route.read_ms.load(Relaxed) + READ_RESOLUTION_MS {
            route.read_ms.store(now_ms, Relaxed);
        }
        Some(route.body.clone())
    }

    pub(in crate::route) fn list(&self) -> RouteList {
        let routes = self.0.get().map(|stored| stored.routes.load());
        routes.map_or_default(|routes| routes.to_vec())
    }

    /// Replaces all bodies. If two cores do so at once, a body may be lost, and is built again.
    pub(in crate::route) fn store(&self, routes: RouteList) {
        let stored = self.0.get_or_init(|| {
            Box::new(Stored {
                filter: std::array::from_fn(|_| AtomicU64::new(0)),
                routes: ArcSwap::default(),
            })
        });
        for route in &routes {
            let (word, bit) = stored.filter_bit(route.key.topic);
            word.fetch_or(bit, Relaxed);
        }
        stored.routes.store(Arc::new(routes));
    }

    #[cfg(feature = "server")]
    pub(crate) fn bytes(&self) -> usize {
        total_bytes(&self.list())
    }

    /// Drops the bodies of a snapshot that was replaced, which a slow reader may keep for long.
    #[cfg(feature = "server")]
    pub(crate) fn clear(&self) {
        if self.0.get().is_some() {
            self.store(Vec::new());
        }
    }

    /// Returns the bodies that remain after evicting for a new one of `bytes`; `None` if it exists or
    /// does not fit. Idle bodies are evicted first, and then those of at most half its size, which save
    /// less.
    pub(in crate::route) fn evict_for(
        &self,
        key: RouteKey,
        bytes: usize,
        limit_bytes: usize,
        now_ms: u64,
    ) -> Option<RouteList> {
        let mut routes = self.list();
        if routes.iter().any(|route| route.key == key) {
            return None;
        }
        let is_idle = |route: &SharedRoute| now_ms > route.read_ms.load(Relaxed) + IDLE_MS;
        // Cached, because other cores change the times meanwhile.
        routes.sort_by_cached_key(|route| std::cmp::Reverse((!is_idle(route), route.bytes())));
        while routes.len() >= MAX_SHARED_ROUTES || total_bytes(&routes) + bytes > limit_bytes {
            routes.pop_if(|route| is_idle(route) || route.bytes() <= bytes / 2)?;
        }
        Some(routes)
    }
}

pub(in crate::route) fn total_bytes(routes: &RouteList) -> usize {
    routes.iter().map(|route| route.bytes()).sum()
}
