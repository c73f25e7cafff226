//! Simulates a switch many times, and injects a fault at a different step each time. A step is a clock tick,
//! a request, a KV write or a response.
//!
//! The group `heavy` tries the steps around each change, and the quick tests a sample of those. To try every step, with
//! other latencies:
//!
//! ```sh
//! SWITCH_SEED=7 cargo test --release --lib -- --ignored every_fault_at_every_step
//! ```
#![allow(clippy::unwrap_used, reason = "tests")]

mod cluster;
mod planning;
mod server;
mod world;

use std::panic::catch_unwind;
use std::time::Duration;

use self::cluster::{CLIENT_POLL, GROUPS, SERVERS, controller, host};
use self::world::World;
use super::error::Status;
use super::options::{Host, Options, Scope, Target};
use crate::route::kv::drain::{self, Drain};
use crate::route::kv::lease;

const LEASE: Duration = seconds(20);
/// Faults are injected at the steps that print a line or modify the cluster, and at this many following steps.
const NEAR_CHANGE: usize = 1;
/// Of this many such steps, the quick tests try one. It is odd, so that they try changes and the steps after them.
const QUICK_STRIDE: usize = 9;

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn plain() -> Options {
    Options {
        run: String::new(),
        scope: Scope::Groups(vec![GROUPS[0].to_owned()]),
        target: Target::Id(2),
        given_pause: None,
        is_dry_run: false,
        force: false,
        accepted_topics: Vec::new(),
        accepted_groups: Vec::new(),
        accepts_skipped_broadcasts: false,
        given_client_poll: Some(CLIENT_POLL),
        has_proxies: false,
        quiet_time: seconds(15),
        timeout: seconds(45),
        sync_timeout: seconds(60),
        lease: LEASE,
        servers: SERVERS.map(str::to_owned).into(),
        controllers: [1, 2, 3].map(controller).into(),
        settings_args: Default::default(),
    }
}

fn pausing() -> Options {
    Options {
        given_pause: Some(true),
        ..plain()
    }
}

fn away() -> Options {
    let host = Host {
        name: host(1),
        ips: Vec::new(),
    };
    Options {
        scope: Scope::AwayFrom(host),
        target: Target::AnySlave,
        ..plain()
    }
}

/// A function that injects a fault into a running switch, and checks the outcome. The switch is process 0 of
/// the `World`, and was started with the given `Options`.
type Fault = fn(&mut World, &Options);

fn started(options: &Options, seed: u64) -> World {
    let mut world = World::new(seed);
    world.start(options);
    world
}

/// Simulates a switch without faults. Returns, for each step, whether it printed or changed something.
fn steps_of(options: &Options, seed: u64) -> Vec<bool> {
    let (mut world, mut steps) = (started(options, seed), Vec::new());
    while world.is_running() {
        let lines = world.log.len();
        world.step();
        steps.push(world.log.len() > lines);
    }
    assert_switched(&world, 0);
    steps
}

fn inject(fault: Fault, options: &Options, seed: u64, step: usize) {
    let mut world = started(options, seed);
    (0..step).for_each(|_| world.step());
    world.note(&format!("FAULT after {step} steps"));
    fault(&mut world, options);
}

fn inject_near_changes(fault: Fault, stride: usize) {
    for options in [plain(), pausing()] {
        let steps = steps_of(&options, 0);
        let near = (0..steps.len())
            .filter(|step| steps[step.saturating_sub(NEAR_CHANGE)..=*step].contains(&true));
        for step in near.skip(stride / 2).step_by(stride) {
            inject(fault, &options, 0, step);
        }
    }
}

fn drains(world: &World) -> Vec<Drain> {
    let drains = world
        .cluster
        .servers
        .iter()
        .flat_map(|server| server.kv.drained_brokers());
    drains.map(|(_, drain)| drain).collect()
}

fn assert_switched(world: &World, process: usize) {
    assert_eq!(world.processes[process].status, Some(Status::Success));
    assert_eq!(world.cluster.groups[GROUPS[0]].elections.len(), 1);
    assert_eq!(drains(world), []);
}

/// Asserts that consumers can see all groups again within `LEASE`, and that a rerun completes the switch.
fn assert_recovers(world: &mut World, options: &Options) {
    world.run_to_end();
    if drains(world).contains(&Drain::Hidden) {
        world.run_for(LEASE + seconds(1));
    }
    assert!(
        !drains(world).contains(&Drain::Hidden),
        "a hide has outlasted its lease"
    );
    let again = world.start(options);
    world.run_to_end();
    assert_switched(world, again);
}

/// Defines a quick and a heavy test for each fault, and the list `FAULTS`.
macro_rules! faults {
    ($($name:ident: $fault:expr,)*) => {
        const FAULTS: &[(&str, Fault)] = &[$((stringify!($fault), $fault)),*];
        $(
            #[test]
            fn $name() {
                inject_near_changes($fault, QUICK_STRIDE);
            }

            mod $name {
                use super::*;

                #[test]
                #[ignore = "heavy: more steps"]
                fn near_each_change() {
                    inject_near_changes($fault, 1);
                }
            }
        )*
    };
}

faults! {
    killed_switch_is_completed_after_its_lease: kill,
    killed_switch_is_completed_at_once: kill_and_repeat,
    interrupted_switch_can_be_repeated: interrupt,
    short_pause_only_delays_a_switch: pause_briefly,
    pause_beyond_the_lease_is_safe: pause_beyond_lease,
    second_command_is_safe: second_command,
    second_command_is_safe_when_the_first_resumes: second_command_in_pause,
    mistyped_command_changes_nothing: mistyped_command,
    server_may_restart: restart::<2>,
    server_may_be_down_beyond_the_lease: restart::<25>,
    operators_drain_stays: operator_drains,
    undrain_during_a_pause_is_noticed: operator_undrains_and_drains,
}

fn kill(world: &mut World, options: &Options) {
    world.kill(0);
    assert_recovers(world, options);
}

fn kill_and_repeat(world: &mut World, options: &Options) {
    world.kill(0);
    let again = world.start(options);
    world.run_to_end();
    assert_switched(world, again);
}

fn interrupt(world: &mut World, options: &Options) {
    world.interrupt(0);
    assert_recovers(world, options);
}

fn pause_briefly(world: &mut World, _: &Options) {
    world.suspend(0, seconds(11));
    world.run_to_end();
    assert_switched(world, 0);
}

fn pause_beyond_lease(world: &mut World, options: &Options) {
    world.suspend(0, LEASE + seconds(5));
    assert_recovers(world, options);
}

fn second_command(world: &mut World, options: &Options) {
    world.start(options);
    assert_recovers(world, options);
}

/// Suspends the first switch command, and lets a second one take over the drained group. The second command
/// targets the current master, so it skips the election. It therefore puts the group back in service as early
/// as possible.
fn second_command_in_pause(world: &mut World, options: &Options) {
    world.suspend(0, seconds(2));
    let master = world.cluster.groups[GROUPS[0]].master();
    world.start(&Options {
        target: Target::Id(master),
        ..plain()
    });
    world.run_to_end();
    let again = world.start(options);
    world.run_to_end();
    assert_eq!(world.processes[again].status, Some(Status::Success));
    assert_eq!(drains(world), []);
}

fn mistyped_command(world: &mut World, _: &Options) {
    let second = world.start(&Options {
        target: Target::Id(9),
        ..plain()
    });
    world.run_to_end();
    assert_eq!(world.processes[second].writes, 0);
    assert_switched(world, 0);
}

fn restart<const DOWN_SECONDS: u64>(world: &mut World, options: &Options) {
    world.restart_server(1, seconds(DOWN_SECONDS));
    assert_recovers(world, options);
}

fn operator_drains(world: &mut World, options: &Options) {
    world.suspend(0, seconds(5));
    world.set_operator_drain(Some(world.cluster.needed_drain(options, world.now)));
    world.run_to_end();
}

fn operator_undrains_and_drains(world: &mut World, options: &Options) {
    world.suspend(0, seconds(8));
    world.set_operator_drain(None);
    world.run_for(seconds(4));
    world.set_operator_drain(Some(world.cluster.needed_drain(options, world.now)));
    world.run_to_end();
}

#[test]
#[ignore = "manual: takes minutes; SWITCH_SEED=7 chooses another seed"]
fn every_fault_at_every_step() {
    let seed = std::env::var("SWITCH_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut failures = Vec::new();
    for (kind, options) in [("plain", plain()), ("pausing", pausing()), ("away", away())] {
        let steps = steps_of(&options, seed).len();
        for (name, fault) in FAULTS {
            let fails =
                |step: &usize| catch_unwind(|| inject(*fault, &options, seed, *step)).is_err();
            let failed = Vec::from_iter((0..steps).filter(fails));
            if !failed.is_empty() {
                failures.push(format!("{kind}: {name} fails at the steps {failed:?}"));
            }
        }
        println!("{kind}: {} faults at each of {steps} steps", FAULTS.len());
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Returns options whose client poll interval (60 s) is longer than `--timeout` (45 s).
fn slow_polls() -> Options {
    Options {
        given_client_poll: Some(seconds(60)),
        ..plain()
    }
}

#[test]
fn wait_for_clients_that_restarts_late_may_finish() {
    // A switch waits twice for clients to refresh their routes: before and after the election. Suspend it
    // near the end of the first wait (cases 1 and 2) or of the second wait (case 3).
    for (options, paused_at) in [(pausing(), 36), (slow_polls(), 60), (slow_polls(), 130)] {
        let mut world = started(&options, 1);
        world.run_for(seconds(paused_at));
        pause_briefly(&mut world, &options);
    }
}

#[test]
fn wait_of_a_takeover_that_restarts_late_may_finish() {
    let mut world = started(&slow_polls(), 0);
    world.run_for(seconds(80));
    world.kill(0);
    let again = world.start(&slow_polls());
    world.run_for(seconds(60));
    world.suspend(again, seconds(11));
    world.run_to_end();
    assert_switched(&world, again);
}

#[test]
fn wait_for_clients_that_keeps_restarting_times_out() {
    let mut world = started(&plain(), 0);
    for _ in 0..9 {
        world.run_for(seconds(8));
        world.suspend(0, seconds(3));
    }
    assert_eq!(world.processes[0].status, Some(Status::NotSwitched));
    assert_eq!(drains(&world), []);
}

#[test]
fn server_that_stays_down_does_not_extend_the_wait_for_clients() {
    let options = plain();
    let mut world = started(&options, 0);
    world.run_for(seconds(5));
    world.restart_server(1, seconds(500));
    world.run_for(options.client_leave_time(Drain::ReadOnly) + options.timeout);
    assert_eq!(world.cluster.servers[0].kv.drain_of(GROUPS[0]), None);
}

#[test]
fn restarted_wait_does_not_extend_the_longest_hide() {
    let options = Options {
        lease: seconds(60),
        ..pausing()
    };
    let mut world = started(&options, 0);
    world.cluster.retries_until = seconds(225);
    world.cluster.slave_lags_until = Duration::MAX;
    world.run_for(seconds(36));
    world.suspend(0, seconds(40));
    world.run_to_end();
    assert!(world.now.abs_diff(options.max_hidden_time()) < seconds(3));
    assert_eq!(world.processes[0].status, Some(Status::NotSwitched));
    assert_eq!(drains(&world), []);
}

#[test]
fn election_that_is_refused_for_a_lag_is_repeated_until_the_timeout() {
    let run = |lag_until| {
        let mut world = started(&plain(), 0);
        world.cluster.slave_lags_until = seconds(20);
        world.cluster.controller_sees_lag_until = lag_until;
        world.run_to_end();
        world
    };
    assert_switched(&run(seconds(23)), 0);
    let world = run(Duration::MAX);
    assert_eq!(world.processes[0].status, Some(Status::NotSwitched));
    assert_eq!(drains(&world), []);
}

fn kill_switch_of_host(stride: usize) {
    let changes = steps_of(&away(), 0)
        .into_iter()
        .enumerate()
        .filter(|(_, changes)| *changes);
    for (step, _) in changes.skip(stride / 2).step_by(stride) {
        inject(kill_and_repeat, &away(), 0, step);
    }
}

#[test]
fn killed_switch_of_a_host_is_completed() {
    kill_switch_of_host(QUICK_STRIDE);
}

#[test]
#[ignore = "heavy: more steps"]
fn switch_of_a_host_is_completed_after_a_kill_at_each_change() {
    kill_switch_of_host(1);
}

#[test]
fn hide_ends_before_transactions_are_discarded_even_if_every_wait_is_long() {
    let mut world = started(
        &Options {
            lease: seconds(60),
            ..pausing()
        },
        0,
    );
    world.cluster.retries_until = seconds(150);
    world.cluster.slave_lags_until = seconds(190);
    world.cluster.registration_delays[1] = seconds(200);
    world.run_for(seconds(300));
    assert_eq!(world.processes[0].status, Some(Status::DrainLeft));
    assert_eq!(drains(&world), [Drain::ReadOnly]);
}

#[test]
fn leadership_that_returns_to_the_host_is_transferred_again() {
    let mut world = started(&away(), 0);
    world.run_for(seconds(20));
    assert_eq!(std::mem::replace(&mut world.cluster.leader, 1), 2);
    world.run_to_end();
    assert_switched(&world, 0);
    assert_eq!(world.cluster.leader, 2);
}

#[test]
fn next_batch_is_refused_while_a_second_command_holds_the_previous_one() {
    let mut world = started(&away(), 1);
    world.run_for(seconds(22));
    second_command(&mut world, &away());
    assert_eq!(world.processes[0].status, Some(Status::NotSwitched));
    assert_eq!(world.processes[1].status, Some(Status::Success));
}

/// Races two switch commands. The second takes over a group while the first changes that group to `next`
/// (`None` means back in service). The change takes two KV writes: the new mode and the `Owner` record. The
/// test makes both writes itself, to vary their timing.
fn race_with_takeover(options: &Options, next: Option<Drain>) {
    for delays in (0..10).flat_map(|first| [[first, 0], [first, 10]]) {
        let mut world = started(options, 0);
        world.run_for(seconds(5));
        world.kill(0);
        let owner = world.cluster.servers[0].drains().owners[GROUPS[0]].clone();
        let record = next.map(|drain| owner.without_lease(drain).text());
        world.start(options);
        while !world.log.last().unwrap().contains("ending the drain") {
            world.step();
        }
        let writes = [
            (drain::NAMESPACE, next.map(Drain::value)),
            (lease::NAMESPACE, record.as_deref()),
        ];
        for (steps, (namespace, value)) in delays.into_iter().zip(writes) {
            (0..steps).for_each(|_| world.step());
            world.now += Duration::from_millis(1);
            assert!(world.cluster.servers[0].write(world.now, namespace, GROUPS[0], value));
        }
        assert_recovers(&mut world, options);
    }
}

#[test]
fn takeover_that_races_with_an_undrain_leaves_no_drain() {
    race_with_takeover(&plain(), None);
}

#[test]
fn takeover_that_races_with_the_end_of_a_hide_leaves_no_drain() {
    race_with_takeover(&pausing(), Some(Drain::ReadOnly));
}

#[test]
fn recovery_command_restores_each_servers_own_state() {
    let servers = [("a:1", false), ("b:1", true), ("c:1", false)];
    assert_eq!(
        super::holds::undrain_command(&plain(), "g", &servers),
        "namesrv undrain g a:1 c:1; namesrv drain g b:1"
    );
}
