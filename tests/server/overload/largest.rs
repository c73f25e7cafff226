//! Measures the burst that `docs/reference/overload.md` names as too large for a limit under cgroup v2.

use std::panic::{AssertUnwindSafe, catch_unwind};

use testkit::harness::measured;

use super::crowd::Limited;
use super::memory::register_at_once;

#[test]
#[ignore = "manual: has the kernel kill servers, in `tests/debian-kernel --memory`; set FILTER=overload::largest"]
fn a_burst_that_kills_fits_into_twice_the_limit() {
    let survives = |mib, brokers| {
        let mut server = Limited::start(mib, 1, "auto");
        let burst = || register_at_once(&mut server, brokers, 1);
        let has_survived = catch_unwind(AssertUnwindSafe(burst)).is_ok();
        assert!(
            has_survived || server.was_oom_killed(),
            "the burst has failed without an OOM kill"
        );
        measured(&format!("{mib} MiB, {brokers} brokers: {has_survived}"));
        has_survived
    };
    let deadly = (300..=900)
        .step_by(100)
        .find(|brokers| !survives(64, *brokers));
    assert!(
        deadly.is_none_or(|brokers| brokers > 500),
        "the manual says that 64 MiB survive 500 brokers"
    );
    assert!(deadly.is_none_or(|brokers| survives(128, brokers)));
}
