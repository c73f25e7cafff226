//! Counters. Each serving core has its own, on cache lines that no other core writes. Readers add
//! them up.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::session::tally::{Answered, FullListCause, ListKind, RegistrationResult, Tally};
use crate::wire::codes::{request, response};

/// Upper bounds of the buckets in which latencies are counted. From one millisecond on they are
/// those of the metrics of Java's brokers.
pub(crate) const LATENCY_BOUNDS_US: [u64; 16] = [
    5, 10, 20, 50, 100, 200, 500, 1_000, 3_000, 5_000, 7_000, 10_000, 100_000, 1_000_000,
    2_000_000, 3_000_000,
];
/// One more, for everything slower.
pub(crate) const BUCKETS: usize = LATENCY_BOUNDS_US.len() + 1;
/// One more, for unknown codes.
const REQUESTS: usize = request::ALL.len() + 1;
/// One more, for one-way requests, which have no response.
const RESPONSES: usize = response::ALL.len() + 1;

/// A counter that only one thread changes.
#[derive(Debug, Default)]
pub(crate) struct Count(AtomicU64);

impl Count {
    pub(crate) fn add(&self, more: u64) {
        // A load and a store suffice, because no other thread writes.
        self.0.store(self.get() + more, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The counters of one serving core.
#[derive(Debug)]
pub(crate) struct CoreNumbers {
    pub(crate) received_bytes: Count,
    pub(crate) sent_bytes: Count,
    /// By [`RegistrationResult`].
    pub(crate) registrations: [Count; RegistrationResult::ALL.len()],
    /// Broker lists by [`ListKind`].
    pub(crate) lists: [Count; ListKind::NAMES.len()],
    pub(crate) list_bytes: [Count; ListKind::NAMES.len()],
    /// By [`FullListCause::index`].
    pub(crate) full_list_bytes: Box<[Count]>,
    /// How late the probes of the event loop ran.
    pub(crate) lag: Latencies,
    /// By request and response; see [`index`].
    latencies: Box<[Latencies]>,
}

/// Latencies of one kind of work, done by one thread.
#[derive(Debug, Default)]
pub(crate) struct Latencies {
    buckets: [Count; BUCKETS],
    sum_us: Count,
}

impl Latencies {
    /// Adds `count` samples of `latency_us`.
    pub(crate) fn add(&self, latency_us: u64, count: u64) {
        let bucket = LATENCY_BOUNDS_US.partition_point(|bound| *bound < latency_us);
        self.buckets[bucket].add(count);
        self.sum_us.add(count * latency_us);
    }
}

/// Latencies of several threads, added up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Histogram {
    /// As many as there are [`LATENCY_BOUNDS_US`], and one more.
    pub(crate) buckets: [u64; BUCKETS],
    pub(crate) sum_us: u64,
}

impl Histogram {
    pub(crate) fn sum<'a>(latencies: impl Iterator<Item = &'a Latencies>) -> Self {
        let mut histogram = Self::default();
        for latencies in latencies {
            for (sum, bucket) in histogram.buckets.iter_mut().zip(&latencies.buckets) {
                *sum += bucket.get();
            }
            histogram.sum_us += latencies.sum_us.get();
        }
        histogram
    }

    pub(crate) fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    /// The number of samples above `bound_us`, which must be one of [`LATENCY_BOUNDS_US`].
    pub(crate) fn count_above(&self, bound_us: u64) -> u64 {
        let first = LATENCY_BOUNDS_US.partition_point(|bound| *bound <= bound_us);
        self.buckets[first..].iter().sum()
    }
}

/// Requests with the same code and the same result, added up over all cores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RequestCounts {
    /// Name of the request's code; `None` when RocketMQ has no such request to a NameServer.
    pub(crate) request: Option<&'static str>,
    /// Name of the response's code; `None` for one-way requests.
    pub(crate) response: Option<&'static str>,
    pub(crate) latencies: Histogram,
}

impl Default for CoreNumbers {
    fn default() -> Self {
        Self {
            received_bytes: Count::default(),
            sent_bytes: Count::default(),
            registrations: Default::default(),
            lists: Default::default(),
            list_bytes: Default::default(),
            full_list_bytes: FullListCause::all().map(|_| Count::default()).collect(),
            lag: Latencies::default(),
            latencies: std::iter::repeat_with(Latencies::default)
                .take(REQUESTS * RESPONSES)
                .collect(),
        }
    }
}

impl CoreNumbers {
    /// Moves the broker lists of `tally` to these counters.
    #[inline]
    pub(crate) fn collect_lists(&self, tally: &Tally) {
        let Some(lists) = tally.take_lists() else {
            return;
        };
        for (kind, sent) in lists.iter().enumerate() {
            self.lists[kind].add(sent.count);
            self.list_bytes[kind].add(sent.bytes);
        }
        let full_bytes = lists[ListKind::Full as usize].bytes;
        self.full_list_bytes[tally.full_list_cause.get().index()].add(full_bytes);
    }

    /// Counts `count` requests that took `latency_us` each.
    #[inline]
    pub(crate) fn add_answered(&self, kind: Answered, count: u64, latency_us: u64) {
        self.latencies[index(kind)].add(latency_us, count);
    }
}

/// Counters of rare events, each with a name from a small fixed set. All threads share them.
#[derive(Debug, Default)]
pub(crate) struct NamedCounters([(OnceLock<&'static str>, AtomicU64); WORDS]);

/// More than any of these sets has.
const WORDS: usize = 16;

impl NamedCounters {
    pub(crate) fn add(&self, word: &'static str) {
        self.add_many(word, 1);
    }

    pub(crate) fn add_many(&self, word: &'static str, more: u64) {
        let mut places = self.0.iter();
        let position = places.find(|(known, _)| *known.get_or_init(|| word) == word);
        if let Some((_, count)) = position {
            count.fetch_add(more, Ordering::Relaxed);
        }
    }

    /// All names with their counts, in the order in which they first occurred.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let get = |(word, count): &(OnceLock<&'static str>, AtomicU64)| {
            Some((*word.get()?, count.load(Ordering::Relaxed)))
        };
        self.0.iter().filter_map(get)
    }

    #[cfg(test)]
    pub(crate) fn get(&self, word: &str) -> u64 {
        self.all()
            .find(|(known, _)| *known == word)
            .map_or(0, |(_, count)| count)
    }
}

/// Adds up the requests of `cores` by request code and response code. Combinations that never
/// occurred are left out.
pub(crate) fn request_counts(cores: &[&CoreNumbers]) -> Vec<RequestCounts> {
    let name = |list: &[(i32, &'static str)], at: usize| list.get(at).map(|(_, name)| *name);
    (0..REQUESTS * RESPONSES)
        .map(|at| RequestCounts {
            request: name(request::ALL, at / RESPONSES),
            response: name(response::ALL, at % RESPONSES),
            latencies: Histogram::sum(cores.iter().map(|core| &core.latencies[at])),
        })
        .filter(|counts| counts.latencies.count() > 0)
        .collect()
}

fn index(kind: Answered) -> usize {
    let position = |list: &[(i32, &str)], code: i32| {
        list.binary_search_by_key(&code, |(code, _)| *code)
            .unwrap_or(list.len())
    };
    let response = kind
        .response
        .map_or(response::ALL.len(), |code| position(response::ALL, code));
    position(request::ALL, kind.request) * RESPONSES + response
}

/// The load of the last minutes.
#[derive(Default, serde::Serialize)]
pub(crate) struct RecentLoad {
    /// Requests that were refused for overload.
    pub(crate) busy: u64,
    #[serde(skip)]
    pub(crate) full_lists: FullListTraffic,
    /// The share of late probes in the last two minutes. `None` unless the lag has lasted or recurred.
    #[serde(skip)]
    pub(crate) lasting_late_share: Option<f64>,
}

/// The full broker lists of the last minute.
#[derive(Default)]
pub(crate) struct FullListTraffic {
    pub(crate) mbit_per_second: u64,
    /// Only the causes that have occurred.
    pub(crate) bytes: Vec<(FullListCause, u64)>,
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUTE: Answered = Answered {
        request: request::GET_ROUTEINFO_BY_TOPIC,
        response: Some(response::SUCCESS),
        waited: false,
    };

    #[test]
    fn cores_are_added_up_by_request_and_response() {
        let cores = [CoreNumbers::default(), CoreNumbers::default()];
        cores[0].add_answered(ROUTE, 3, 5);
        cores[1].add_answered(ROUTE, 1, 6);
        let one_way = Answered {
            request: 12345,
            response: None,
            waited: false,
        };
        cores[1].add_answered(one_way, 2, 9_000_000);
        let found = request_counts(&cores.each_ref());
        assert_eq!(found.len(), 2);
        assert_eq!(found[0].request, Some("GET_ROUTEINFO_BY_TOPIC"));
        assert_eq!(found[0].response, Some("SUCCESS"));
        assert_eq!(found[0].latencies.buckets[..3], [3, 1, 0]);
        assert_eq!(found[0].latencies.sum_us, 21);
        assert_eq!((found[1].request, found[1].response), (None, None));
        assert_eq!(found[1].latencies.buckets[BUCKETS - 1], 2);
    }

    #[test]
    fn words_are_counted_apart() {
        let counts = NamedCounters::default();
        for word in ["idle", "malformed", "idle"] {
            counts.add(word);
        }
        assert!(counts.all().eq([("idle", 2), ("malformed", 1)]));
    }

    #[test]
    fn codes_are_sorted() {
        assert!(request::ALL.is_sorted() && response::ALL.is_sorted());
    }
}
