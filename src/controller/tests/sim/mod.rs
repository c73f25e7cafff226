//! One, three or five controllers and a few broker groups on a simulated clock, under random faults.
//!
//! The nodes run production's [`Rules`](crate::controller::Rules), with the inquiry, the relay and the choice
//! of a successor.
//! The log stands in for Raft: it orders batches, and can refuse one, take it late, or lose its
//! acknowledgement. `CONTROLLER_SEEDS` sets the number of runs. A seed repeats a run exactly.

mod broker;
mod calls;
mod checks;
mod node;
mod operator;
mod partitions;
mod plants;
mod polls;
mod reminders;
mod successors;
mod world;

use checks::Totals;
use world::{Faults, World};

fn run_seeds(faults: Faults) -> Totals {
    let seeds = std::env::var("CONTROLLER_SEEDS").map_or(12, |text| text.parse().unwrap());
    let mut totals = Totals::default();
    for seed in 0..seeds {
        let result = World::new(seed, faults, None).run(&mut totals);
        assert_eq!(result, Ok(()), "seed {seed}");
    }
    println!("{totals:?}");
    assert!(
        totals.failovers > seeds && totals.set_changes > seeds,
        "{totals:?}"
    );
    totals
}

#[test]
fn seeds_keep_every_promise_of_the_controller() {
    let totals = run_seeds(Faults::Controllers);
    assert!(
        totals.outdated_batches > 0 && totals.abandoned_requests > 0,
        "{totals:?}"
    );
}

#[test]
fn seeds_resolve_every_partial_partition() {
    let totals = run_seeds(Faults::Links);
    assert!(
        totals.forwarded_requests > 0 && totals.demotions > 0 && totals.contested_elections > 0,
        "{totals:?}"
    );
}

#[test]
fn seeds_keep_the_leader_whichever_brokers_die() {
    let totals = run_seeds(Faults::OnlyBrokers);
    assert_eq!(totals.forwarded_requests, 0);
}

#[test]
fn seeds_outlast_new_disks_addresses_and_groups() {
    let totals = run_seeds(Faults::Operator);
    assert!(
        totals.cleaned_ids > 0 && totals.removed_groups > 0,
        "{totals:?}"
    );
}
