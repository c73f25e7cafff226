//! Three controllers and a few broker groups on a simulated clock, under random faults.
//!
//! The nodes run production's [`Rules`](crate::controller::Rules). The log stands in for Raft: it
//! orders batches, and can refuse one, take it late, or lose its acknowledgement. `CONTROLLER_SEEDS`
//! sets the number of runs. A seed repeats a run exactly.

mod broker;
mod checks;
mod node;
mod world;

use checks::Totals;
use node::Plant;
use world::World;

#[test]
fn seeds_keep_every_promise_of_the_controller() {
    let seeds = std::env::var("CONTROLLER_SEEDS").map_or(12, |text| text.parse().unwrap());
    let mut totals = Totals::default();
    for seed in 0..seeds {
        let result = World::new(seed, None).run(&mut totals);
        assert_eq!(result, Ok(()), "seed {seed}");
    }
    println!("{totals:?}");
    assert!(
        totals.failovers > seeds && totals.set_changes > seeds,
        "{totals:?}"
    );
    assert!(
        totals.outdated_batches > 0 && totals.abandoned_requests > 0,
        "{totals:?}"
    );
}

#[test]
#[ignore = "manual: simulates until each planted fault is found"]
fn simulation_of_the_controller_finds_planted_faults() {
    let plants = [
        (Plant::RespondsBeforeCommit, "is not in the log"),
        (Plant::AnnouncesOldEpoch, "two masters"),
        (Plant::SkipsConfirmation, "has fallen"),
        (Plant::IgnoresBaseVersion, "lacks the master"),
        (Plant::ElectsUnclean, "outside the sync-state set"),
        (Plant::HidesDeafness, "living master"),
        (Plant::HidesSlowResponses, "living master"),
        (Plant::IgnoresCloses, "dead master"),
        (Plant::ForgetsAsFollower, "dead master"),
    ];
    let missed = plants.into_iter().filter(|(plant, violation)| {
        !(0..300).any(|seed| {
            let result = World::new(seed, Some(*plant)).run(&mut Totals::default());
            result.is_err_and(|found| found.iter().any(|text| text.contains(violation)))
        })
    });
    assert_eq!(missed.collect::<Vec<_>>(), []);
}
