//! Turns the exchanges of one pair into its figures.

use std::collections::BTreeMap;

use statrs::statistics::{Data, OrderStatistics};

use super::meter::{Cost, cap_for};
use crate::compare::paired_metrics::{Phase, Statistic};
use crate::compare::ratio::median;
use crate::judge::merged::ListKind;
use crate::units::{MILLISECOND, Nanos};

/// The cap for a read during a large registration. It is far above one slice of that work.
const MAX_CAUSED_LATENCY: Nanos = 5 * MILLISECOND;

/// One response.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sample {
    /// On the wall clock, so it includes the pauses of the host.
    pub(super) latency: Nanos,
    pub(super) body_bytes: usize,
    /// Whether verification was skipped because an identical response body had already been verified.
    pub(super) is_cached: bool,
    pub(super) list: ListKind,
}

#[derive(Clone, Debug, Default)]
pub(super) struct PhaseResult {
    pub(super) samples: Vec<Sample>,
    pub(super) costs: Vec<Cost>,
    /// All CPU time of the server during the phase, without a cap.
    pub(super) cpu: Nanos,
    pub(super) memory_bytes: u64,
}

/// The results of A and B in each phase.
#[derive(Default)]
pub(super) struct Measurement(pub(super) BTreeMap<Phase, [PhaseResult; 2]>);

impl Measurement {
    /// The figure of A and of B. `None` if the phase was left out.
    pub(super) fn values(&self, phase: Phase, statistic: Statistic) -> Option<[f64; 2]> {
        let results = self.0.get(&phase)?;
        Some([0, 1].map(|side| {
            let result = &results[side];
            let mean = |sum: f64| sum / result.samples.len() as f64;
            match statistic {
                Statistic::Cpu => mean(capped_cpu(results, side) / 1e3),
                Statistic::CausedLatency => mean(result.caused_latency() / 1e3),
                Statistic::Size => mean(result.samples.iter().map(|it| it.body_bytes as f64).sum()),
                Statistic::P50 => result.latency_us(0.5),
                Statistic::P90 => result.latency_us(0.9),
                Statistic::P99 => result.latency_us(0.99),
                Statistic::Throughput => result.per_second(),
                Statistic::Memory => result.memory_bytes as f64,
                Statistic::Sleep => self.sleep_factor(side),
                Statistic::TotalCpu => self.0.values().map(|it| it[side].cpu as f64 / 1e6).sum(),
            }
        }))
    }

    /// The factor by which the server's sleep lengthens its requests. The reads during large registrations have a
    /// figure of their own.
    fn sleep_factor(&self, side: usize) -> f64 {
        let phases = Phase::ALL.iter().filter_map(|phase| self.0.get(phase));
        let costs = phases.clone().flat_map(|results| &results[side].costs);
        let asleep: Nanos = costs.map(|cost| cost.asleep).sum();
        let cpu: f64 = phases.map(|results| capped_cpu(results, side)).sum();
        1.0 + asleep as f64 / cpu.max(1.0)
    }
}

/// Both servers have the cap of the slower one, so that no usual request reaches it.
fn capped_cpu(results: &[PhaseResult; 2], side: usize) -> f64 {
    let cpu = |side: usize| results[side].costs.iter().map(|cost| cost.cpu);
    let [a, b] = [0, 1].map(|side| median(cpu(side).map(|it| it as f64).collect()));
    let cap = cap_for(a.max(b) as Nanos);
    cpu(side).map(|it| it.min(cap)).sum::<Nanos>() as f64
}

impl PhaseResult {
    /// The server goes on with its registration after the response, so its CPU time can exceed the latency.
    fn caused_latency(&self) -> f64 {
        let caused = |cost: &Cost| (cost.cpu + cost.asleep).min(cost.elapsed);
        let capped = self
            .costs
            .iter()
            .map(|it| caused(it).min(MAX_CAUSED_LATENCY));
        capped.sum::<Nanos>() as f64
    }

    fn latency_us(&self, quantile: f64) -> f64 {
        let latencies = self.samples.iter().map(|it| it.latency as f64 / 1e3);
        Data::new(Vec::from_iter(latencies)).quantile(quantile)
    }

    /// The throughput in the median exchange.
    pub(super) fn per_second(&self) -> f64 {
        let elapsed = median(self.costs.iter().map(|it| it.elapsed as f64).collect());
        self.samples.len() as f64 / self.costs.len() as f64 * 1e9 / elapsed.max(1.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each server has 1,000 exchanges of 20 us. `change` edits those of B by their number.
    fn figure(phase: Phase, statistic: Statistic, change: impl Fn(usize, &mut Cost)) -> f64 {
        let usual = Cost {
            cpu: 20_000,
            asleep: 0,
            elapsed: 30_000,
        };
        let mut results = [(); 2].map(|()| PhaseResult {
            samples: vec![Sample::default(); 1000],
            costs: vec![usual; 1000],
            ..PhaseResult::default()
        });
        let costs = results[1].costs.iter_mut().enumerate();
        costs.for_each(|(number, cost)| change(number, cost));
        let values = Measurement([(phase, results)].into()).values(phase, statistic);
        let [a, b] = values.expect("the phase was measured");
        (b / a * 1000.0).round() / 1000.0
    }

    #[test]
    fn a_pause_of_the_host_hardly_moves_a_figure() {
        let charged = |number, cost: &mut Cost| {
            if number == 7 {
                (cost.cpu, cost.elapsed) = (100 * MILLISECOND, 100 * MILLISECOND);
            }
        };
        let waited = |_, cost: &mut Cost| cost.elapsed = 100 * MILLISECOND;
        assert_eq!(figure(Phase::Reads, Statistic::Cpu, charged), 1.012);
        let during = Phase::DuringRegistration;
        assert_eq!(figure(during, Statistic::CausedLatency, waited), 1.0);
    }

    #[test]
    fn a_slow_server_a_slow_tail_and_sleep_show() {
        let hundredfold = |_, cost: &mut Cost| cost.cpu *= 100;
        assert_eq!(figure(Phase::Reads, Statistic::Cpu, hundredfold), 100.0);
        let spins = |number, cost: &mut Cost| cost.cpu += MILLISECOND * u64::from(number < 20);
        assert_eq!(figure(Phase::Reads, Statistic::Cpu, spins), 1.23);
        let sleeps = |number, cost: &mut Cost| cost.asleep = MILLISECOND * u64::from(number < 20);
        assert_eq!(figure(Phase::Reads, Statistic::Sleep, sleeps), 2.0);
    }
}
