//! The latencies, CPU time and memory measured for one of the two compared server processes.

use std::collections::BTreeMap;

use statrs::statistics::{Data, OrderStatistics};

use crate::compare::paired_metrics::{Phase, Statistic};
use crate::judge::merged::ListKind;
use crate::units::Nanos;

/// The timing of one request and its response.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sample {
    pub(super) peer: u32,
    pub(super) latency: Nanos,
    /// CPU time used by the other server while this request was in flight. The two servers share their CPUs.
    pub(super) neighbour_cpu: Nanos,
    /// Whether verification was skipped because an identical response body had already been verified.
    pub(super) is_cached: bool,
    pub(super) list: ListKind,
}

#[derive(Clone, Debug, Default)]
pub(super) struct PhaseResult {
    pub(super) samples: Vec<Sample>,
    /// CPU time of the server process over the whole phase, including the time when it had no
    /// requests.
    pub(super) cpu: Nanos,
    pub(super) per_second: f64,
    pub(super) memory_bytes: u64,
}

pub(super) type Measurement = BTreeMap<Phase, PhaseResult>;

impl PhaseResult {
    pub(super) fn value(&self, statistic: Statistic) -> f64 {
        match statistic {
            Statistic::Cpu => self.cpu as f64 / 1e3 / self.samples.len() as f64,
            Statistic::P50 => quantile(&self.samples, 0.5) as f64 / 1e3,
            Statistic::P90 => quantile(&self.samples, 0.9) as f64 / 1e3,
            Statistic::P99 => quantile(&self.samples, 0.99) as f64 / 1e3,
            Statistic::Throughput => self.per_second,
            Statistic::Memory => self.memory_bytes as f64,
        }
    }
}

pub(super) fn quantile(samples: &[Sample], share: f64) -> Nanos {
    let latencies: Vec<f64> = samples.iter().map(|sample| sample.latency as f64).collect();
    Data::new(latencies).quantile(share) as Nanos
}

/// Corrects latencies for CPU contention between the two compared servers. Subtracts the other server's CPU
/// time from each latency. Never lowers a latency below the median, because coarse CPU clocks can overstate
/// that time.
pub(super) fn subtract_neighbour(samples: &mut [Sample]) {
    let median = quantile(samples, 0.5);
    for sample in samples {
        sample.latency -= sample
            .neighbour_cpu
            .min(sample.latency.saturating_sub(median));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_wait_behind_the_other_server_is_subtracted() {
        let mut samples = [
            (40, 30),
            (50, 0),
            (50, 0),
            (50, 0),
            (900, 0),
            (900, 600),
            (900, 4000),
        ]
        .map(|(latency, neighbour_cpu)| Sample {
            latency,
            neighbour_cpu,
            ..Sample::default()
        });
        subtract_neighbour(&mut samples);
        assert_eq!(
            samples.map(|sample| sample.latency),
            [40, 50, 50, 50, 900, 300, 50]
        );
    }
}
