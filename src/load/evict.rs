//! Makes room at the limit of connections: idle clients give way first, then the newest ones, and brokers
//! never. Connections are spread over the cores, so each core judges by its own.

use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;

use super::tuning::{CONNECTIONS_PER_CHOSEN, IDLE_MS, NEWEST_CONNECTIONS};
use super::{Meter, Meters};

#[derive(Debug, Default)]
pub(super) struct Evictions {
    /// Connections, each with the time of its last request. The longest idle one is last.
    chosen: Vec<(u64, u64)>,
    /// The address of the chosen ones, if it has more than half of the connections that carry no broker.
    hoarder: Option<IpAddr>,
    /// After a search that has found nothing, the next one waits.
    next_search_ms: u64,
    /// The last connections that were opened, the newest last.
    newest: VecDeque<u64>,
}

impl Evictions {
    pub(super) fn note_opened(&mut self, id: u64) {
        if self.newest.len() == NEWEST_CONNECTIONS {
            self.newest.pop_front();
        }
        self.newest.push_back(id);
    }

    /// The longest idle connection, of the hoarding address if there is one.
    pub(super) fn idle<'a, T: AsRef<Meter>>(
        &mut self,
        meters: &'a Meters<T>,
        now_ms: u64,
    ) -> Option<&'a Meter> {
        let (since_ms, meter) = self.quietest(meters, now_ms)?;
        (now_ms >= since_ms + IDLE_MS).then_some(meter)
    }

    /// A busy client that gives way to `newcomer`, who may be a broker. An address that hoards connections may
    /// leak them faster than they become idle, so it gives way to all others, and nobody gives way to it.
    pub(super) fn busy<'a, T: AsRef<Meter>>(
        &mut self,
        meters: &'a Meters<T>,
        newcomer: Option<IpAddr>,
        now_ms: u64,
    ) -> Option<&'a Meter> {
        let (_, quietest) = self.quietest(meters, now_ms)?;
        if self.hoarder.is_some() {
            return (self.hoarder != newcomer).then_some(quietest);
        }
        // The oldest of them has had the most time to show that it is a broker.
        let newest = self.newest.iter().filter_map(|id| meters.get(id));
        let mut newest = newest.map(|meter| (**meter).as_ref());
        Some(
            newest
                .find(|meter| meter.is_evictable())
                .unwrap_or(quietest),
        )
    }

    fn quietest<'a, T: AsRef<Meter>>(
        &mut self,
        meters: &'a Meters<T>,
        now_ms: u64,
    ) -> Option<(u64, &'a Meter)> {
        let unchanged = |&(since_ms, id): &(u64, u64)| {
            let meter = (**meters.get(&id)?).as_ref();
            (meter.evictable_since_ms.get() == Some(since_ms)).then_some((since_ms, meter))
        };
        while self
            .chosen
            .pop_if(|last| unchanged(last).is_none())
            .is_some()
        {}
        if self.chosen.is_empty() && now_ms >= self.next_search_ms {
            self.search(meters);
            if self.chosen.is_empty() {
                self.next_search_ms = now_ms + IDLE_MS / 100;
            }
        }
        self.chosen.last().and_then(unchanged)
    }

    fn search<T: AsRef<Meter>>(&mut self, meters: &Meters<T>) {
        let evictable = meters.values().filter_map(|meter| {
            let meter = (**meter).as_ref();
            let since_ms = meter.evictable_since_ms.get()?;
            Some((meter.address.get(), (since_ms, meter.id)))
        });
        let mut counts = HashMap::<Option<IpAddr>, usize>::new();
        for (address, _) in evictable.clone() {
            *counts.entry(address).or_default() += 1;
        }
        let half = counts.values().sum::<usize>() / 2;
        self.hoarder = counts
            .into_iter()
            .find(|(_, count)| *count > half)
            .and_then(|most| most.0);
        let is_candidate = |address| self.hoarder.is_none() || address == self.hoarder;
        let candidates = evictable.filter(|(address, _)| is_candidate(*address));
        self.chosen = candidates.map(|(_, connection)| connection).collect();
        let count = meters.len().div_ceil(CONNECTIONS_PER_CHOSEN);
        if count < self.chosen.len() {
            self.chosen.select_nth_unstable(count);
            self.chosen.truncate(count);
        }
        self.chosen.sort_unstable_by(|a, b| b.cmp(a));
    }
}
