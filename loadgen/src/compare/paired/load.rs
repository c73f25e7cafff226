//! Generates the load on the two compared servers. Both get the same requests, and which server goes first is
//! chosen at random each time.

use std::mem::take;

use super::cluster::Call;
use super::driver::{Driver, failure, random_order};
use super::meter::Budget;
use super::method::MAX_PAIR_TIME;
use super::partial_lists::{self, PartialLists};
use super::samples::{Measurement, PhaseResult};
use crate::compare::Stop;
use crate::compare::paired_metrics::Phase;
use crate::host::ProcessSample;
use crate::judge::Fault;
use crate::units::Nanos;

/// Maximum number of requests in flight outside the measurement, while brokers register or routes are
/// checked.
const SETUP_IN_FLIGHT: usize = 256;

/// Registers all brokers with both servers, and connects the clients.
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
    send_all(driver, cluster.reads_of_changes())
}

/// Runs the phases of [`Phase::ALL`].
pub(super) fn measure(
    driver: &mut Driver<'_>,
    partial_lists: &mut PartialLists,
) -> Result<Measurement, Stop> {
    let mut measurement = Measurement::default();
    for phase in Phase::ALL {
        if phase.has_partial_lists() && !partial_lists.prepare(driver, phase)? {
            continue;
        }
        let results = run_phase(driver, phase, |driver, number| step(driver, phase, number))?;
        measurement.0.insert(phase, results);
        partial_lists::restore(driver)?;
    }
    send_all(driver, driver.cluster.reads_of_changes())?;
    Ok(measurement)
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

/// Repeats `step` for the phase's share of `--warmup`, and then of `--duration`, but at least once for each. A step
/// gets its number, and returns the time for which both servers have worked or slept.
pub(super) fn run_phase<E: From<Stop>>(
    driver: &mut Driver<'_>,
    phase: Phase,
    mut step: impl FnMut(&mut Driver<'_>, u32) -> Result<Nanos, E>,
) -> Result<[PhaseResult; 2], E> {
    let options = &driver.cluster.plan.options;
    let (mut number, whole) = (0, options.warmup.0 + options.duration.0);
    let mut repeat_for = |driver: &mut Driver<'_>, time: Nanos| {
        let work = time * phase.percent() / 100;
        let time_limit = MAX_PAIR_TIME.0 as f64 * work as f64 / whole as f64;
        let mut budget = Budget::new(work, time_limit as Nanos);
        (driver.samples, driver.costs) = Default::default();
        loop {
            number += 1;
            if !budget.spend(step(driver, number - 1)?) {
                return Ok::<_, E>(sample_processes(driver)?);
            }
        }
    };
    let before = repeat_for(driver, options.warmup.0)?;
    let after = repeat_for(driver, options.duration.0)?;
    Ok([0, 1].map(|side| PhaseResult {
        samples: take(&mut driver.samples[side]),
        costs: take(&mut driver.costs[side]),
        cpu: after[side].cpu.saturating_sub(before[side].cpu),
        memory_bytes: after[side].memory_bytes,
    }))
}

fn sample_processes(driver: &Driver<'_>) -> Result<[ProcessSample; 2], Stop> {
    let sample = |side: usize| {
        ProcessSample::take(driver.servers[side].pid)
            .ok_or_else(|| failure(side, Fault::Closed, "the process has ended"))
    };
    Ok([sample(0)?, sample(1)?])
}

/// Sends the same request, or the same burst, to one server after the other.
fn step(driver: &mut Driver<'_>, phase: Phase, number: u32) -> Result<Nanos, Stop> {
    if phase == Phase::ChangedLists {
        partial_lists::change_if_due(driver, number)?;
    }
    let options = &driver.cluster.plan.options;
    let count = match phase {
        Phase::Bursts => options.clients * options.pipeline,
        _ => 1,
    };
    let frames = (0..count).map(|index| {
        let number = number.wrapping_mul(count).wrapping_add(index);
        driver.encode(driver.cluster.next_call(phase, number))
    });
    let frames = frames.collect::<Result<Vec<_>, _>>()?;
    let sides = random_order().into_iter();
    sides.map(|side| driver.measure(side, &frames)).sum()
}
