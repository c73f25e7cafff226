//! Generates the load on the two compared servers. Both get the same requests, and which server goes first is
//! chosen at random each time.

use std::mem::take;

use super::cluster::Call;
use super::driver::{Driver, failure, random_order};
use super::partial_lists::{self, PartialLists};
use super::samples::{Measurement, PhaseResult, quantile, subtract_neighbour};
use crate::compare::Stop;
use crate::compare::paired_metrics::Phase;
use crate::compare::ratio::median;
use crate::host::{self, ProcessSample};
use crate::judge::Fault;
use crate::options::Options;
use crate::units::{MILLISECOND, Nanos};

/// Maximum number of requests in flight outside the measurement, while brokers register or routes are
/// checked.
const SETUP_IN_FLIGHT: usize = 256;
/// Maximum number of requests in flight in an open loop. Bounds the backlog while a server pauses.
pub(super) const MAX_IN_FLIGHT: usize = 1024;
/// Sets the open-loop request rate: the interval is this factor times the slower server's median latency.
///
/// It must exceed 1, or requests would queue at the slower server. That server would then process
/// them in batches, which would unfairly lower its CPU time per request.
const SPACING: f64 = 1.5;
/// Minimum number of route reads per closed-loop burst. Each burst goes to one server, and takes a
/// few milliseconds.
const SLICE_READS: usize = 256;
/// Time limit for sending one closed-loop burst. Only a very slow server reaches it.
const MAX_SLICE_TIME: Nanos = 200 * MILLISECOND;
/// Delay before reading a server's CPU clock, to let the server go idle. The clock is exact only while the
/// server sleeps.
pub(super) const SETTLE_TIME: Nanos = 2 * MILLISECOND;
/// How long to wait for work that a server does after acknowledging a change, such as saving its routing
/// tables.
const DEFERRED_WORK_TIME: Nanos = 30 * MILLISECOND;
/// How long to wait for a task that runs once a second and handles the brokers that have joined. Each server has
/// its own timer, so that work would otherwise fall into different phases for A and B.
const PERIODIC_WORK_TIME: Nanos = 1100 * MILLISECOND;
/// From this product of brokers and their topics on, loadgen waits for that task. A smaller cluster leaves too little
/// work to matter, and its comparison gains more from further pairs.
const MANY_TOPICS: u64 = 200_000;

/// Returns how long to wait for the work that the servers defer after new brokers have joined.
pub(super) fn time_after_joins(options: &Options) -> Nanos {
    match u64::from(options.brokers) * u64::from(options.topics) {
        MANY_TOPICS.. => PERIODIC_WORK_TIME,
        _ => DEFERRED_WORK_TIME,
    }
}

/// Registers all brokers with both servers, and waits for the work that the servers defer. The rest of the setup
/// takes place during that wait.
pub(super) fn register(driver: &mut Driver<'_>) -> Result<(), Stop> {
    let cluster = driver.cluster;
    let topology = &cluster.plan.topology;
    // The brokers of one cluster share their topics, so a server handles them faster together.
    let mut brokers = Vec::from_iter(0..topology.brokers);
    brokers.sort_by_key(|broker| topology.cluster(topology.group(*broker)));
    let (masters, slaves): (Vec<_>, Vec<_>) =
        (brokers.into_iter()).partition(|broker| topology.broker_id(*broker) == 0);
    let registration = |broker| cluster.registration(broker);
    for brokers in [masters, slaves] {
        send_all(driver, brokers.into_iter().map(registration))?;
    }
    let settled = host::now() + time_after_joins(&cluster.plan.options);
    driver.connect(topology.brokers + cluster.plan.options.clients)?;
    // A broker registers again if its group has grown since. After that, the measured registrations take the
    // server's fast path for unchanged groups.
    let has_grown = |broker: &u32| {
        topology
            .members(topology.group(*broker))
            .contains(&(broker + 1))
    };
    send_all(
        driver,
        (0..topology.brokers).filter(has_grown).map(registration),
    )?;
    // Read the routes that `Phase::Changes` will modify, so that the servers may cache them. Reading them
    // again after the phases reveals a stale cache.
    send_all(driver, cluster.reads_of_changes())?;
    driver.receive_until(settled.max(host::now() + DEFERRED_WORK_TIME))
}

/// Runs the phases of [`Phase::ALL`], and returns the measurements of servers A and B.
pub(super) fn measure(
    driver: &mut Driver<'_>,
    partial_lists: &mut PartialLists,
) -> Result<[Measurement; 2], Stop> {
    let mut measurements = <[Measurement; 2]>::default();
    for phase in Phase::ALL {
        if phase.has_partial_lists() && !partial_lists.prepare(driver)? {
            continue;
        }
        for (measurement, result) in measurements.iter_mut().zip(run_phase(driver, phase)?) {
            measurement.insert(phase, result);
        }
        partial_lists::restore(driver)?;
    }
    send_all(driver, driver.cluster.reads_of_changes())?;
    Ok(measurements)
}

fn send_all(driver: &mut Driver<'_>, calls: impl Iterator<Item = Call>) -> Result<(), Stop> {
    for call in calls {
        // Connecting only now lets the servers work on the earlier registrations meanwhile.
        driver.connect(call.peer + 1)?;
        driver.receive_while(|driver| driver.in_flight() >= SETUP_IN_FLIGHT)?;
        let frame = driver.encode(call)?;
        for side in random_order() {
            driver.send(side, &frame)?;
        }
    }
    driver.drain()?;
    driver.samples = Default::default();
    Ok(())
}

fn run_phase(driver: &mut Driver<'_>, phase: Phase) -> Result<[PhaseResult; 2], Stop> {
    let options = &driver.cluster.plan.options;
    let [warmup, duration] =
        [options.warmup, options.duration].map(|time| time.0 * phase.percent() / 100);
    match phase {
        Phase::ClosedLoop => drop(closed_loop(driver, warmup)?),
        _ => one_at_a_time(driver, phase, warmup)?,
    }
    let [a, b] = take(&mut driver.samples).map(|samples| quantile(&samples, 0.5));
    let before = sample_processes(driver, phase)?;
    let per_second = match phase {
        Phase::ClosedLoop => closed_loop(driver, duration)?,
        _ => {
            [open_loop(
                driver,
                phase,
                duration,
                (a.max(b) as f64 * SPACING) as Nanos,
            )?; 2]
        }
    };
    let after = sample_processes(driver, phase)?;
    Ok([0, 1].map(|side| {
        let mut samples = take(&mut driver.samples[side]);
        subtract_neighbour(&mut samples);
        PhaseResult {
            samples,
            cpu: after[side].cpu.saturating_sub(before[side].cpu),
            per_second: per_second[side],
            memory_bytes: after[side].memory_bytes,
        }
    }))
}

fn sample_processes(driver: &mut Driver<'_>, phase: Phase) -> Result<[ProcessSample; 2], Stop> {
    let wait = if phase == Phase::Changes {
        DEFERRED_WORK_TIME
    } else {
        SETTLE_TIME
    };
    driver.receive_until(host::now() + wait)?;
    let sample = |side: usize| {
        ProcessSample::take(driver.servers[side].pid)
            .ok_or_else(|| failure(side, Fault::Closed, "the process has ended"))
    };
    Ok([sample(0)?, sample(1)?])
}

/// Yields 0, 1, 2, ... until `duration` has passed. Always yields at least one number.
pub(super) fn count_for(duration: Nanos) -> impl Iterator<Item = u32> {
    let end = host::now() + duration;
    (0..).take_while(move |number| *number == 0 || host::now() < end)
}

fn one_at_a_time(driver: &mut Driver<'_>, phase: Phase, duration: Nanos) -> Result<(), Stop> {
    for number in count_for(duration) {
        let frame = driver.encode(driver.cluster.next_call(phase, number))?;
        for side in random_order() {
            driver.send(side, &frame)?;
            driver.drain()?;
        }
    }
    Ok(())
}

/// Sends at a fixed interval without waiting for responses, to avoid coordinated omission. Returns the
/// request rate per server.
fn open_loop(
    driver: &mut Driver<'_>,
    phase: Phase,
    duration: Nanos,
    interval: Nanos,
) -> Result<f64, Stop> {
    let began = host::now();
    for number in count_for(duration) {
        if phase == Phase::ChangedLists {
            partial_lists::change_if_due(driver, number)?;
        }
        let call = driver.cluster.next_call(phase, number);
        // Wait while too many requests are in flight. A simulated broker also waits for its previous
        // response, because real brokers have only one request in flight.
        driver.receive_while(|driver| {
            driver.in_flight() >= MAX_IN_FLIGHT
                || phase != Phase::Reads && driver.is_waiting(call.peer)
        })?;
        let frame = driver.encode(call)?;
        for side in random_order() {
            let sent = driver.send_tracking_neighbour(side, &frame)?;
            driver.receive_until(sent + interval.min(duration / 2))?;
        }
    }
    driver.drain()?;
    Ok(driver.samples[0].len() as f64 * 1e9 / (host::now() - began) as f64)
}

/// Saturates one server at a time with a short burst of route reads, alternating between the two servers.
/// Returns each server's median throughput over its bursts.
fn closed_loop(driver: &mut Driver<'_>, duration: Nanos) -> Result<[f64; 2], Stop> {
    let mut rates = [Vec::new(), Vec::new()];
    for _ in count_for(duration) {
        for side in random_order() {
            rates[side].push(slice(driver, side)?);
        }
    }
    Ok(rates.map(median))
}

fn slice(driver: &mut Driver<'_>, side: usize) -> Result<f64, Stop> {
    let options = &driver.cluster.plan.options;
    let window = options.clients as usize * options.pipeline as usize;
    let reads = SLICE_READS.max(2 * window);
    let (began, first) = (host::now(), driver.samples[side].len());
    for number in 0..reads {
        let client = match number.checked_sub(window) {
            None => number as u32 % options.clients,
            Some(_) if host::now() > began + MAX_SLICE_TIME => break,
            Some(answered) => {
                driver.receive_while(|driver| driver.samples[side].len() <= first + answered)?;
                driver.samples[side][first + answered].peer - options.brokers
            }
        };
        let frame = driver.encode(
            driver
                .cluster
                .read(client, (first + number) as u32 / options.clients),
        )?;
        driver.send(side, &frame)?;
    }
    driver.drain()?;
    Ok((driver.samples[side].len() - first) as f64 * 1e9 / (host::now() - began) as f64)
}
