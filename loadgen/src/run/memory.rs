//! Aborts a run before loadgen is OOM-killed. Each partly read broker list occupies a receive buffer. When
//! loadgen falls far behind, thousands of these buffers pile up.

use crate::host::{self, ProcessSample};
use crate::judge::lag::LagReport;
use crate::judge::run::Run;

/// loadgen aborts if it is behind schedule and uses this share of the machine's or container's memory.
///
/// The remaining memory is headroom for the server and for loadgen's receive buffers. These can grow by
/// 1 GB/s between two memory checks.
const MAX_MEMORY_SHARE: f64 = 0.8;

/// Fails if loadgen has fallen behind and is close to running out of memory. `usable_bytes` is the memory of
/// the machine or of the container.
pub(super) fn check(run: &Run, usable_bytes: u64) -> Result<(), String> {
    if !run.lag.has_been_behind() {
        return Ok(());
    }
    let own = ProcessSample::take(host::own_pid());
    let used_bytes = own.map_or(0, |own| own.memory_bytes);
    if (used_bytes as f64) < MAX_MEMORY_SHARE * usable_bytes as f64 {
        return Ok(());
    }
    Err(format!(
        "loadgen cannot keep up, and half-read responses have filled {} of its {} MiB of memory. This \
         says nothing about the server. Add --first-lists, or {}",
        used_bytes >> 20,
        usable_bytes >> 20,
        LagReport::default().smaller_cluster(&run.plan.options)
    ))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use super::*;
    use crate::options::Options;
    use crate::plan::Plan;
    use crate::units::SECOND;

    #[test]
    fn only_loadgen_that_is_behind_and_nearly_out_of_memory_gives_up() {
        let options = Options::parse(["--brokers=40", "--clients=1"]).unwrap();
        let run = Run::new(Plan::new(options), ([127, 0, 0, 1], 1).into());
        let start = run.begin();
        assert_eq!(check(&run, 1 << 20), Ok(()));
        run.lag.note(start, start + SECOND);
        assert_eq!(check(&run, 1 << 40), Ok(()));
        let error = check(&run, 1 << 20).unwrap_err();
        assert!(error.ends_with(" --brokers 20"), "{error}");
    }
}
