//! Makes room when all descriptors are in use, so that a client that leaks connections cannot lock
//! brokers out. Connections are spread over the cores, so each core judges by its own.

use std::collections::HashMap;
use std::net::IpAddr;
use std::rc::Rc;

use ahash::RandomState;

use super::link::{Link, Mail};
use super::tuning::{CONNECTIONS_PER_CHOSEN, CONNECTIONS_PER_PAUSE_MS, IDLE_MS};
use crate::connection::EndReason;

#[derive(Default)]
pub(super) struct Evictions {
    /// Connections, each with the time of its last request. The longest idle one is last.
    chosen: Vec<(u64, u64)>,
    /// Whether their address had more than half of the connections that carry no broker.
    is_hoarding: bool,
    next_search_ms: u64,
}

impl Evictions {
    /// Closes the longest idle connection of the address that has the most, for a new one from
    /// `newcomer`. Returns false if there is none. An address that hoards connections also gives up
    /// young ones to other addresses, because it may leak faster than they become idle.
    pub(super) fn evict(
        &mut self,
        links: &HashMap<u64, Rc<Link>, RandomState>,
        newcomer: Option<IpAddr>,
        now_ms: u64,
    ) -> bool {
        let unchanged = |&(since_ms, conn): &(u64, u64)| {
            let link = links.get(&conn)?;
            (link.evictable_since_ms.get() == Some(since_ms)).then_some((since_ms, link))
        };
        while self
            .chosen
            .pop_if(|last| unchanged(last).is_none())
            .is_some()
        {}
        if self.chosen.is_empty() && now_ms >= self.next_search_ms {
            self.search(links);
            self.next_search_ms = now_ms + (links.len() / CONNECTIONS_PER_PAUSE_MS) as u64;
        }
        let Some((since_ms, link)) = self.chosen.last().and_then(unchanged) else {
            return false;
        };
        let must_yield = self.is_hoarding && link.address.get() != newcomer;
        if now_ms < since_ms + IDLE_MS && !must_yield {
            return false;
        }
        link.evictable_since_ms.set(None);
        link.send(Mail::Close(EndReason::Idle));
        true
    }

    fn search(&mut self, links: &HashMap<u64, Rc<Link>, RandomState>) {
        let evictable = links.values().filter_map(|link| {
            Some((
                link.address.get(),
                (link.evictable_since_ms.get()?, link.id),
            ))
        });
        let mut counts = HashMap::<Option<IpAddr>, usize>::new();
        evictable
            .clone()
            .for_each(|(address, _)| *counts.entry(address).or_default() += 1);
        let highest = counts.values().copied().max().unwrap_or(0);
        self.is_hoarding = highest > 1 && 2 * highest > counts.values().sum();
        let most = evictable.filter(|(address, _)| counts[address] == highest);
        self.chosen = most.map(|(_, connection)| connection).collect();
        let count = links.len().div_ceil(CONNECTIONS_PER_CHOSEN);
        if count < self.chosen.len() {
            self.chosen.select_nth_unstable(count);
            self.chosen.truncate(count);
        }
        self.chosen.sort_unstable_by(|a, b| b.cmp(a));
    }
}
