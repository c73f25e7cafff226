//! Makes room when all descriptors are in use, so that a client that leaks connections cannot lock
//! brokers out. Connections are spread over the cores, so each core judges by its own.

use std::collections::HashMap;
use std::net::IpAddr;
use std::rc::Rc;

use ahash::RandomState;

use super::link::{Link, Mail};
use crate::connection::EndReason;

/// A connection without a request for this long is idle.
const IDLE_MS: u64 = 1000;
/// A search visits all connections of the core. So it chooses up to one in this many.
const CONNECTIONS_PER_CHOSEN: usize = 64;
/// Pause after a search that has found nothing.
const SEARCH_PAUSE_MS: u64 = 100;

#[derive(Default)]
pub(super) struct Evictions {
    /// The next one is last.
    chosen: Vec<u64>,
    next_search_ms: u64,
}

impl Evictions {
    /// Closes the longest idle connection of the address that has the most. Returns false if there is
    /// none.
    pub(super) fn evict(
        &mut self,
        links: &HashMap<u64, Rc<Link>, RandomState>,
        now_ms: u64,
    ) -> bool {
        loop {
            while let Some(conn) = self.chosen.pop() {
                if let Some(link) = links.get(&conn).filter(|link| is_idle(link, now_ms)) {
                    link.evictable_since_ms.set(None);
                    link.send(Mail::Close(EndReason::Idle));
                    return true;
                }
            }
            if now_ms < self.next_search_ms {
                return false;
            }
            self.chosen = choose(links.values().map(|link| &**link), now_ms);
            if self.chosen.is_empty() {
                self.next_search_ms = now_ms + SEARCH_PAUSE_MS;
            }
        }
    }
}

fn is_idle(link: &Link, now_ms: u64) -> bool {
    let since_ms = link.evictable_since_ms.get();
    since_ms.is_some_and(|since_ms| since_ms + IDLE_MS <= now_ms)
}

/// Idle connections of the address with the most connections that carry no broker.
fn choose<'a>(links: impl ExactSizeIterator<Item = &'a Link> + Clone, now_ms: u64) -> Vec<u64> {
    let most = links.len().div_ceil(CONNECTIONS_PER_CHOSEN);
    let mut counts = HashMap::<Option<IpAddr>, usize>::new();
    for link in links
        .clone()
        .filter(|link| link.evictable_since_ms.get().is_some())
    {
        *counts.entry(link.address.get()).or_default() += 1;
    }
    let highest = counts.values().copied().max();
    let has_most = |link: &&Link| counts.get(&link.address.get()).copied() == highest;
    let idle = links.filter(|link| is_idle(link, now_ms)).filter(has_most);
    let mut idle: Vec<_> = idle
        .map(|link| (link.evictable_since_ms.get(), link.id))
        .collect();
    idle.sort_unstable();
    idle.into_iter()
        .take(most)
        .rev()
        .map(|(_, conn)| conn)
        .collect()
}
