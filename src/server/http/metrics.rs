//! `/metrics`: counters and table sizes in the format of Prometheus.

mod controller;
mod families;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus::core::Collector;
use prometheus::process_collector::ProcessCollector;
use prometheus::proto::{
    Bucket, Counter, Gauge, Histogram, LabelPair, Metric, MetricFamily, MetricType,
};
use prometheus::{Encoder, TextEncoder};

use crate::collect::CollectTree as _;
use crate::diagnosis::checks::table::{self as check, OF_SERVERS};
use crate::diagnosis::conflicts;
use crate::diagnosis::present::Present;
use crate::diagnosis::rules::assessment::Assessment;
use crate::diagnosis::rules::fact::{Cause, Fact};
use crate::load::budgets::BudgetUse;
use crate::load::overload::Resource;
use crate::route::command::RemovalReason;
use crate::route::liveness::Source;
use crate::route::read::overview::ClusterSize;
use crate::server::health::{readiness, usage};
use crate::server::log::removal_word;
use crate::server::process::escape::escape_label;
use crate::server::process::log_queue::LOG_QUEUE;
use crate::server::shared::counters::{
    self, CoreNumbers, LATENCY_BOUNDS_US, RequestCounts, request_counts,
};
use crate::server::shared::{Shared, SharedRef};
use crate::server::tls::validity::is_renewal_due;
use crate::session::tally::{ListKind, RegistrationResult};
use crate::wire::pace::Pace;
use families::Family;

/// Lowest bucket bound of Java's brokers.
const JAVA_FIRST_BOUND_US: u64 = 1_000;

/// The whole page.
pub(super) async fn text(shared: SharedRef, present: Present) -> Vec<u8> {
    let assessment = Assessment::of(&present).await;
    let sizes = present.snapshot.cluster_sizes(&Pace::default()).await;
    let mut page = Page::default();
    if !present.snapshot.settings.controller.is_alone {
        page.requests(&shared);
        page.broker_lists(&shared);
        page.connections(&shared);
        page.tables(&shared, &present, &sizes);
        page.outage(&present, &assessment, &sizes);
        page.changes(&shared);
        page.queues(&shared);
        page.readiness(&shared);
    }
    page.checks(&assessment);
    page.controller(&shared);
    page.protection(&shared, &present);
    page.process();
    let mut text = Vec::new();
    // Encoding fails only for a family without samples or name, and there is none.
    let _ = TextEncoder::new().encode(&page.0, &mut text);
    text
}

#[derive(Default)]
struct Page(Vec<MetricFamily>);

impl Page {
    fn requests(&mut self, shared: &Shared) {
        let cores = shared.numbers();
        let all_counts = request_counts(&cores);
        let in_unit = |first_bound_us, unit_us| {
            let metric = move |counts: &RequestCounts| {
                let labels = label_pairs(families::REQUEST_LABELS, &request_label_values(counts));
                histogram(labels, &counts.latencies, first_bound_us, unit_us)
            };
            all_counts.iter().map(metric).collect::<Vec<_>>()
        };
        self.add(
            &families::RPC_LATENCY_MILLISECONDS,
            in_unit(JAVA_FIRST_BOUND_US, 1_000.0),
        );
        self.add(&families::RPC_LATENCY_MICROSECONDS, in_unit(0, 1.0));
        let lag = histogram(Vec::new(), &shared.lag(), 0, 1e6);
        self.add(&families::EVENT_LOOP_LAG_SECONDS, [lag]);
        let received: u64 = cores.iter().map(|core| core.received_bytes.get()).sum();
        self.single(&families::RECEIVED_BYTES_TOTAL, received as f64);
        let sent: u64 = cores.iter().map(|core| core.sent_bytes.get()).sum();
        self.single(&families::SENT_BYTES_TOTAL, sent as f64);
        let registrations = RegistrationResult::ALL.iter().map(|(result, name)| {
            let of_core = |core: &&CoreNumbers| core.registrations[*result as usize].get();
            (*name, cores.iter().map(of_core).sum())
        });
        self.counter_by(&families::REGISTRATIONS_TOTAL, registrations);
    }

    fn broker_lists(&mut self, shared: &Shared) {
        let cores = shared.numbers();
        let mut by_kind = |family, count: fn(&CoreNumbers, usize) -> u64| {
            let sum = |kind| cores.iter().map(|core| count(core, kind)).sum::<u64>();
            let kinds = ListKind::NAMES.into_iter().enumerate();
            self.counter_by(family, kinds.map(|(kind, name)| (name, sum(kind))));
        };
        by_kind(&families::BROKER_LISTS_TOTAL, |core, kind| {
            core.lists[kind].get()
        });
        by_kind(&families::BROKER_LIST_BYTES_TOTAL, |core, kind| {
            core.list_bytes[kind].get()
        });
    }

    fn connections(&mut self, shared: &Shared) {
        let counters = &shared.counters;
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed) as f64;
        self.single(
            &families::CONNECTIONS,
            shared.load.connections.load(Ordering::Relaxed) as f64,
        );
        self.single(
            &families::CONNECTIONS_LIMIT,
            shared.connection_limit() as f64,
        );
        self.single(
            &families::CONNECTIONS_ACCEPTED_TOTAL,
            load(&counters.accepted),
        );
        self.single(
            &families::CONNECTIONS_MOVED_TOTAL,
            load(&counters.handed_over),
        );
        self.counter_by(&families::CONNECTIONS_CLOSED_TOTAL, counters.closed.all());
    }

    fn checks(&mut self, assessment: &Assessment<'_>) {
        let samples = OF_SERVERS.iter().map(|check| {
            let has_failed = assessment.failing(check).next().is_some();
            ([check.code, check.severity.into()], f64::from(has_failed))
        });
        self.numbers(&families::HEALTH_CHECK, samples);
    }

    fn tables(&mut self, shared: &Shared, present: &Present, sizes: &BTreeMap<&str, ClusterSize>) {
        let snapshot = &present.snapshot;
        let mut by_cluster = |family, number: fn(&ClusterSize) -> usize| {
            let sizes = sizes.iter();
            self.gauge_by(
                family,
                sizes.map(|(name, size)| (*name, number(size) as f64)),
            );
        };
        by_cluster(&families::BROKERS, |size| size.brokers);
        by_cluster(&families::BROKER_GROUPS, |size| size.groups);
        by_cluster(&families::TOPICS, |size| size.topics);
        let (topics, ..) = snapshot.counts();
        self.single(&families::ROUTED_TOPICS, topics as f64);
        let now_ms = shared.clock.mono_ms();
        if let Some(seen_ms) = snapshot.oldest_heartbeat_ms() {
            let age_seconds = now_ms.saturating_sub(seen_ms) as f64 / 1000.0;
            self.single(&families::OLDEST_HEARTBEAT_AGE_SECONDS, age_seconds);
        }
        let drained = snapshot.kv.drained_brokers().count();
        self.single(&families::DRAINED_BROKER_GROUPS, drained as f64);
        let mut peers = conflicts::name_peers(&present.conflicts);
        // Brokers on one host may differ only in their connections.
        peers.sort_unstable();
        peers.dedup();
        let samples = peers.into_iter().map(|pair| (pair, 1.0));
        self.numbers(&families::BROKER_CONFLICT, samples);
        let expired = snapshot.kv.expired_leases().len();
        self.single(&families::EXPIRED_SWITCH_LEASES, expired as f64);
        let silent = snapshot.silent_masters().len();
        self.single(&families::SILENT_MASTERS, silent as f64);
        let unwatched = shared.probes.findings.load().unwatched.len();
        self.single(&families::UNWATCHED_MASTERS, unwatched as f64);
        let unconfirmed = Source::ALL.iter().zip(snapshot.unconfirmed_by_source());
        let unconfirmed = unconfirmed.map(|(source, count)| (source.name(), count as f64));
        self.gauge_by(&families::UNCONFIRMED_BROKERS, unconfirmed);
        let is_saved = shared.saving.problem(now_ms).is_none();
        self.single(&families::TABLES_SAVED, f64::from(is_saved));
        let age_seconds = shared.saving.age_ms(now_ms) as f64 / 1000.0;
        self.single(&families::SAVED_TABLES_AGE_SECONDS, age_seconds);
        self.single(&families::KV_ENTRIES, snapshot.kv.len() as f64);
    }

    /// Counts the subjects of the failed checks.
    fn outage(
        &mut self,
        present: &Present,
        assessment: &Assessment<'_>,
        sizes: &BTreeMap<&str, ClusterSize>,
    ) {
        let mut masterless: BTreeMap<_, _> = sizes.keys().map(|it| (*it, 0.0)).collect_tree();
        for fact in &assessment.facts {
            if let Cause::OnlySlaves { cluster } = fact.cause {
                *masterless.entry(cluster).or_default() += 1.0;
            }
        }
        self.gauge_by(&families::BROKER_GROUPS_WITHOUT_MASTER, masterless);
        let mut absent = BTreeMap::<&str, f64>::new();
        let stopped = assessment.absent(check::BROKER_STOPPED);
        let undrained = stopped.filter(|it| present.snapshot.kv.drain_of(&it.name).is_none());
        for broker in assessment.absent(check::BROKER_MISSING).chain(undrained) {
            *absent.entry(&broker.cluster).or_default() += 1.0;
        }
        self.gauge_by(&families::ABSENT_BROKERS, absent);
        let brokers = |check| assessment.failing(check).filter_map(Fact::addr).count();
        let topics = |check| assessment.topics(check).len();
        for (family, count) in [
            (&families::MISSING_BROKERS, brokers(check::BROKER_MISSING)),
            (&families::LATE_BROKERS, brokers(check::BROKER_LATE)),
            (&families::LOST_TOPICS, topics(check::TOPIC_LOST)),
            (
                &families::UNWRITABLE_TOPICS,
                topics(check::TOPIC_UNWRITABLE),
            ),
        ] {
            self.single(family, count as f64);
        }
    }

    fn protection(&mut self, shared: &Shared, present: &Present) {
        self.single(&families::REJECTED_BROKERS, present.rejected.count() as f64);
        let status = shared.certificates.load();
        self.single(
            &families::CERTIFICATE_RELOAD_PROBLEMS,
            status.problems.len() as f64,
        );
        let (mut samples, mut due) = (Vec::new(), Vec::new());
        for file in &status.files {
            for (position, certificate) in (1_usize..).zip(&file.certificates) {
                let labels =
                    [file.setting, &position.to_string(), &certificate.subject].map(str::to_owned);
                due.push((labels.clone(), is_renewal_due(file, certificate).into()));
                samples.push((labels, (certificate.not_after_ms / 1000) as f64));
            }
        }
        self.numbers(&families::CERTIFICATE_EXPIRY, samples);
        self.numbers(&families::CERTIFICATE_RENEWAL_DUE, due);
    }

    fn changes(&mut self, shared: &Shared) {
        let counters = &shared.counters;
        // If a series began with its first event, Prometheus would not see that as an increase.
        for reason in [
            RemovalReason::ConnectionClosed,
            RemovalReason::Expired { silent_ms: 0 },
        ] {
            counters.brokers_removed.add_many(removal_word(reason), 0);
        }
        self.counter_by(
            &families::BROKERS_REMOVED_TOTAL,
            counters.brokers_removed.all(),
        );
        let latencies = counters::Histogram::sum([&*counters.publications].into_iter());
        self.add(
            &families::PUBLICATION_SECONDS,
            [histogram(Vec::new(), &latencies, 0, 1e6)],
        );
        self.counter_by(&families::FILE_WRITES_TOTAL, counters.file_writes.all());
        self.single(
            &families::UPSTREAM_QUERIES_TOTAL,
            counters.upstream_queries.load(Ordering::Relaxed) as f64,
        );
        self.counter_by(&families::REFUSED_TOTAL, counters.refused.all());
        let is_short = |resource| {
            shared
                .load
                .overload
                .is_short_of(resource, shared.clock.mono_ms())
        };
        self.gauge_by(
            &families::SHEDDING_LOAD,
            Resource::ALL.map(|resource| (resource.name(), f64::from(is_short(resource)))),
        );
    }

    fn queues(&mut self, shared: &Shared) {
        let budget = |bytes: BudgetUse| (bytes.used as f64, bytes.total as f64);
        let kept = shared.load.buffered_bytes() as f64;
        let budgets = [
            (
                "large_frames",
                budget(shared.load.budgets.large_frame_bytes()),
            ),
            ("changes", budget(shared.load.budgets.command_bytes())),
            ("kept", (kept, shared.limits.kept_total_bytes as f64)),
        ];
        let tables = usage::memory(shared).map(|of| ("tables", (of.used as f64, of.limit as f64)));
        let process =
            usage::process(shared).map(|of| ("process", (of.used as f64, of.limit as f64)));
        let budgets = || budgets.into_iter().chain(tables).chain(process);
        self.gauge_by(
            &families::TABLES_USAGE_RATIO,
            usage::all(shared).map(|usage| (usage.limit_name, usage.share())),
        );
        let limits = usage::all(shared).chain(usage::process(shared));
        let limits = limits.chain([usage::connections(shared)]);
        self.gauge_by(
            &families::LIMIT_NEAR,
            limits.map(|usage| (usage.limit_name, usage.is_near().into())),
        );
        self.gauge_by(
            &families::MEMORY_USED_BYTES,
            budgets().map(|(name, (used, _))| (name, used)),
        );
        self.gauge_by(
            &families::MEMORY_LIMIT_BYTES,
            budgets().map(|(name, (_, total))| (name, total)),
        );
        self.single(
            &families::SHARED_ROUTES_BYTES,
            shared.published.load().shared_routes.bytes() as f64,
        );
        self.single(
            &families::WRITER_QUEUE_LENGTH,
            shared.writer_inbox.waiting_commands() as f64,
        );
        self.single(
            &families::WRITER_QUEUE_LIMIT,
            shared.writer_inbox.command_capacity() as f64,
        );
    }

    fn readiness(&mut self, shared: &Shared) {
        let is_ready = readiness::not_ready(shared).is_none();
        self.single(&families::UP, f64::from(u8::from(is_ready)));
    }

    fn process(&mut self) {
        self.single(
            &families::LOG_LINES_DROPPED_TOTAL,
            LOG_QUEUE.dropped_lines() as f64,
        );
        let versions = [env!("CARGO_PKG_VERSION"), "5.3.3"];
        self.numbers(&families::BUILD_INFO, [(versions, 1.0)]);
        self.0.extend(ProcessCollector::for_self().collect());
    }

    /// Adds a counter or gauge without labels.
    fn single(&mut self, family: &Family, value: f64) {
        self.numbers(family, [([""; 0], value)]);
    }

    /// Adds a counter with one sample for each value of its only label.
    fn counter_by(
        &mut self,
        family: &Family,
        samples: impl IntoIterator<Item = (impl AsRef<str>, u64)>,
    ) {
        let sample = |(label, count)| ([label], count as f64);
        self.numbers(family, samples.into_iter().map(sample));
    }

    /// Adds a gauge with one sample for each value of its only label.
    fn gauge_by<'a>(&mut self, family: &Family, samples: impl IntoIterator<Item = (&'a str, f64)>) {
        let sample = |(label, value)| ([label], value);
        self.numbers(family, samples.into_iter().map(sample));
    }

    /// Adds a counter or gauge. Each sample has a value for each of the family's labels.
    fn numbers<const N: usize>(
        &mut self,
        family: &Family,
        samples: impl IntoIterator<Item = ([impl AsRef<str>; N], f64)>,
    ) {
        let metrics = samples.into_iter().map(|(labels, value)| {
            let mut metric = Metric::from_label(label_pairs(family.labels, &labels));
            if family.kind == MetricType::COUNTER {
                let mut counter = Counter::default();
                counter.set_value(value);
                metric.set_counter(counter);
            } else {
                let mut gauge = Gauge::default();
                gauge.set_value(value);
                metric.set_gauge(gauge);
            }
            metric
        });
        self.add(family, metrics);
    }

    fn add(&mut self, family: &Family, samples: impl IntoIterator<Item = Metric>) {
        let samples: Vec<_> = samples.into_iter().collect();
        if samples.is_empty() {
            return;
        }
        let mut filled = MetricFamily::default();
        filled.set_name(family.name.to_owned());
        filled.set_help(family.help.to_owned());
        filled.set_field_type(family.kind);
        filled.set_metric(samples);
        self.0.push(filled);
    }
}

fn label_pairs(names: &[&str], values: &[impl AsRef<str>]) -> Vec<LabelPair> {
    let pairs = names.iter().zip(values).map(|(name, value)| {
        let mut pair = LabelPair::default();
        pair.set_name((*name).to_owned());
        pair.set_value(escape_label(value.as_ref()));
        pair
    });
    pairs.collect()
}

/// The values of [`families::REQUEST_LABELS`].
fn request_label_values(counts: &RequestCounts) -> [String; 6] {
    let name = |name: Option<&str>| name.map(str::to_lowercase);
    let result = match counts.response {
        Some(_) => "success",
        None => "oneway",
    };
    [
        "nameserver".to_owned(),
        "remoting".to_owned(),
        name(counts.request).unwrap_or_else(|| "unknown".to_owned()),
        name(counts.response).unwrap_or_default(),
        "false".to_owned(),
        result.to_owned(),
    ]
}

/// A histogram with the buckets from `first_bound_us` on. `unit_us` is the unit of its values in
/// microseconds.
fn histogram(
    labels: Vec<LabelPair>,
    latencies: &counters::Histogram,
    first_bound_us: u64,
    unit_us: f64,
) -> Metric {
    let mut histogram = Histogram::default();
    let mut count = 0;
    let mut buckets = Vec::new();
    for (bound_us, in_bucket) in LATENCY_BOUNDS_US.iter().zip(latencies.buckets) {
        count += in_bucket;
        if *bound_us >= first_bound_us {
            let mut bucket = Bucket::default();
            bucket.set_upper_bound(*bound_us as f64 / unit_us);
            bucket.set_cumulative_count(count);
            buckets.push(bucket);
        }
    }
    histogram.set_bucket(buckets);
    histogram.set_sample_count(latencies.count());
    histogram.set_sample_sum(latencies.sum_us as f64 / unit_us);
    let mut metric = Metric::from_label(labels);
    metric.set_histogram(histogram);
    metric
}
