//! Measures the burst that `docs/reference/overload.md` names as too large for a limit under cgroup v2.

use std::panic::catch_unwind;

use testkit::harness::measured;

use super::crowd::Limited;
use super::memory::register_at_once;

#[test]
#[ignore = "manual: has the kernel kill servers, in `tests/debian-kernel --memory`"]
fn a_burst_that_kills_fits_into_twice_the_limit() {
    let survives = |mib, brokers| {
        let burst = || register_at_once(&mut Limited::start(mib, 1, "auto"), brokers, 1);
        let has_survived = catch_unwind(burst).is_ok();
        measured(&format!("{mib} MiB, {brokers} brokers: {has_survived}"));
        has_survived
    };
    let deadly = (300..=900)
        .step_by(100)
        .find(|brokers| !survives(64, *brokers));
    assert!(deadly.is_none_or(|brokers| survives(128, brokers)));
}
