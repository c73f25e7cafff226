//! Runs real brokers through random operations. After each, `namesrv status --probe` must exit with 1
//! if a real producer's send fails, and with 0 after the manual's remedy or a harmless change.
//!
//! `HEALTH_SEEDS=4,5,6` chooses other seeds. `HEALTH_STEPS=fail_over,empty_disk` replaces the
//! random choice of operations.

mod cluster;
mod firewall;
mod operations;
mod verdict;

use std::env;

use super::with_release;
use crate::interop::peers::V5_3_3;
use cluster::Cluster;
use operations::{ALL, Operation};
use testkit::process::say;
use testkit::rng::Rng;

const STEPS: usize = 8;
const SEEDS_PER_DECK: usize = 3;

#[test]
#[ignore = "manual: needs root, a JDK, Maven and jq, and takes an hour; HEALTH_SEEDS=4,5,6 or HEALTH_STEPS=fail_over chooses the steps"]
fn status_agrees_with_real_producers() {
    let seeds = env::var("HEALTH_SEEDS").unwrap_or_else(|_| "1,2,3".to_owned());
    with_release(V5_3_3, |peers, directory| {
        // One cluster at a time: nine brokers starve each other on two CPUs.
        for seed in seeds.split(',') {
            let seed: usize = seed.parse().unwrap();
            let (steps, home) = (steps_of(seed), directory.join(format!("seed-{seed}")));
            let mut cluster = Cluster::start(peers, &home, Rng::new(seed as u64, 0));
            cluster.expect_recovery();
            for (name, operation) in steps {
                say(&format!("   seed {seed}: {name}"));
                operation(&mut cluster);
            }
            say(&format!("   seed {seed} has passed"));
        }
    });
}

/// The seeds 1 to 3 share a shuffled deck that has every operation. So do 4 to 6, and so on.
fn steps_of(seed: usize) -> Vec<Operation> {
    if let Ok(names) = env::var("HEALTH_STEPS") {
        let find = |name| *ALL.iter().find(|(known, _)| *known == name).expect(name);
        return names.split(',').map(find).collect();
    }
    const { assert!(ALL.len() <= STEPS * SEEDS_PER_DECK) };
    let mut rng = Rng::new(seed.div_ceil(SEEDS_PER_DECK) as u64, 1);
    let mut deck = ALL.to_vec();
    deck.resize_with(STEPS * SEEDS_PER_DECK, || {
        ALL[rng.below(ALL.len() as u64) as usize]
    });
    deck.sort_by_cached_key(|_| rng.next_u64());
    deck[seed % SEEDS_PER_DECK * STEPS..][..STEPS].to_vec()
}
