//! The scenario `overload`: measures the CPU time that the server needs to send broker lists, and
//! then limits the server to a fraction of that CPU time.
//!
//! `plan/deaths.rs` decides which masters die meanwhile, and `drive/timeouts.rs` handles request timeouts.
//! The server may refuse every list, so loadgen watches the brokers in the route of `TBW102`, once a second.

pub(crate) mod thresholds;
mod throttle;

use std::thread;
use std::time::Duration;

pub(crate) use self::throttle::Started;
use self::throttle::throttle;
use crate::host;
use crate::judge::run::Run;
use crate::judge::samples::RECOVERY_TIME;
use crate::options::{LoseHow, Options};
use crate::report::sections::ThrottledCpu;
use crate::units::{Nanos, SECOND, Time, round};

const POLL: Duration = Duration::from_millis(20);
/// Minimum broker list traffic for a valid CPU cost estimate, as a fraction of full traffic. Full traffic
/// means that every poll gets a complete broker list.
const MIN_SENT_SHARE: f64 = 0.25;

/// Rejects options that the scenario `overload` does not support.
pub(crate) fn check(options: &Options) -> Result<(), String> {
    let unsupported = [
        ("--replicas=1", options.replicas.min(options.brokers) < 2),
        ("--restart", !options.restart.is_empty()),
        ("--cold-start", options.cold_start),
        ("--closed", options.closed),
        ("--churn", options.churn > 0.0),
        ("--return-after", options.return_after.0 > 0),
        ("--lose-every", options.lose_every.0 > 0),
        ("--lose-how", options.lose_how != LoseHow::Close),
        ("--lose-spread=0", options.lose_spread.0 == 0),
        ("--cluster-poll=0", options.cluster_poll.0 == 0),
        ("--register=0", options.register.0 == 0),
        ("--clients=0", options.clients == 0),
        ("--watch=0", options.watch.0 == 0),
    ];
    if let Some((option, _)) = unsupported.iter().find(|(_, is_given)| *is_given) {
        return Err(format!("overload does not work with {option}"));
    }
    let needed = Time(options.first_loss() + options.lose_spread.0 + RECOVERY_TIME + SECOND);
    if options.duration.0 < needed.0 {
        return Err(format!(
            "the run ends before the server must have recovered: use at least --duration={needed}"
        ));
    }
    Ok(())
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Nanos,
    cpu: Nanos,
    list_bytes: u64,
}

impl Sample {
    /// Samples the server's CPU time and the broker list traffic. First sleeps until `offset`, measured from
    /// the start of the warm-up. Returns `None` if the run is cut short or the server has exited.
    fn take_at(run: &Run, pid: i32, offset: Nanos) -> Option<Self> {
        while run
            .started_at()
            .is_none_or(|start| host::now() < start + offset)
        {
            if run.is_cut_short() {
                return None;
            }
            thread::sleep(POLL);
        }
        Some(Self {
            at: host::now(),
            cpu: host::process_cpu(pid)?,
            list_bytes: run.tally.list_bytes_so_far.get(),
        })
    }

    fn cpu_share_until(self, end: Self) -> f64 {
        end.cpu.saturating_sub(self.cpu) as f64 / (end.at - self.at) as f64
    }
}

/// Extrapolates how much CPU the server would need for broker lists if every poll got a full list.
/// `others_share` is the CPU usage of all other work. Returns `None` if the samples show too little activity.
fn lists_share(
    [from, until]: [Sample; 2],
    others_share: f64,
    full_bytes_per_ns: f64,
) -> Option<f64> {
    let full_bytes = full_bytes_per_ns * (until.at - from.at) as f64;
    let sent_share = (until.list_bytes - from.list_bytes) as f64 / full_bytes;
    let share = from.cpu_share_until(until) - others_share;
    (sent_share >= MIN_SENT_SHARE && share > 0.0).then(|| share / sent_share)
}

/// Measures the CPU time that the server needs for broker lists, and then throttles the server for
/// the overload phase. With an overload factor of 3, the server gets a third of the measured CPU
/// time. Returns `None` if the measurement fails.
pub(crate) fn throttle_server(run: &Run, server: Started) -> Option<ThrottledCpu> {
    // Move to the server's CPUs. On loadgen's CPUs, the load threads would delay this thread.
    let _ = host::pin(&host::cpus_of(server.pid));
    let (options, phases) = (&run.plan.options, run.phases);
    let sample = |offset| Sample::take_at(run, server.pid, offset);
    let settled = sample(run.plan.lists_from() / 4)?;
    let first_poll = sample(run.plan.lists_from())?;
    let warm = sample(phases.measure_from)?;
    let last = sample(phases.disturbed_from)?;

    let others_share = settled.cpu_share_until(first_poll);
    let round_bytes = run.tally.longest_list_bytes.get() * u64::from(options.brokers);
    let full_bytes_per_ns = round_bytes as f64 / options.cluster_poll.0 as f64;
    // Measure the CPU cost of full broker lists after the warm-up, if possible. Otherwise use the samples
    // from the warm-up. The fallback is for servers that send each broker one full list, and then only
    // deltas.
    let mut spans = [[warm, last], [first_poll, warm]].into_iter();
    let lists_share = spans.find_map(|span| lists_share(span, others_share, full_bytes_per_ns))?;
    let factor = run.plan.options.overload_factor();

    let until = run.started_at()? + phases.disturbed_until;
    let should_continue = || host::now() < until && !run.is_cut_short();
    let total =
        throttle(server, lists_share / factor, should_continue).filter(|total| total.wall > 0)?;
    let share = |time: Nanos| time as f64 / total.wall as f64;
    Some(ThrottledCpu {
        reached_multiple: round(lists_share / share(total.granted)),
        lists_share: round(lists_share),
        others_share: round(others_share),
        granted_share: round(share(total.granted)),
        used_share: round(share(total.used)),
        longest_pause_ms: round(total.longest_pause as f64 / 1e6),
    })
}

#[cfg(test)]
mod tests;
