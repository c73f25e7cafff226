//! Tells the two ways apart in which stored results have measured their latencies.
//!
//! Up to 0.7.0, a latency included loadgen's own delay. Such a baseline would hide a regression.

use std::path::Path;

use namesrv::settings::text::decode_strictly;
use serde_json::Value;

use crate::compare::ratio::{Checked, FailIf, Row, Word};
use crate::host::read_text;
use crate::report::metric::resolve;

pub const NOT_COMPARABLE: &str = "The latencies are not comparable: those without the kernel's receive timestamps, as \
    from loadgen 0.7.0 or earlier, include loadgen's own delay. Measure the older result again.";

/// Whether the result file at `path` is from a run that used receive timestamps.
pub fn has_timestamps(path: impl AsRef<Path>) -> bool {
    let text = read_text(path.as_ref(), decode_strictly).unwrap_or_default();
    let file: Value = serde_json::from_str(&text).unwrap_or_default();
    file["lag"]["unstamped_share"].is_number()
}

/// Whether some of these result files have timestamps, and others have none.
pub fn are_mixed(paths: &[impl AsRef<Path>]) -> bool {
    paths.iter().any(has_timestamps) && !paths.iter().all(has_timestamps)
}

fn is_latency(metric: &str) -> bool {
    let path = resolve(metric);
    let is_of_requests = path.starts_with("requests.") || path.starts_with("disturbance.");
    is_of_requests && path.ends_with("_us") && path != "disturbance.recovery_us"
}

/// Withdraws the verdicts on latencies that are not comparable. "Slower" stays, so that no gate opens.
pub(super) fn withdraw_latencies(rows: &mut [Row]) {
    for row in rows {
        if is_latency(&row.metric) && row.verdict != Word::Slower {
            row.withdraw_verdict();
        }
    }
}

/// Marks the outcome of each condition that rests on a ratio of such latencies.
pub(super) fn mark_conditions(conditions: &[FailIf], outcomes: &mut [Checked]) {
    for (fail_if, checked) in conditions.iter().zip(outcomes) {
        if fail_if.is_relative() && fail_if.metric().is_none_or(is_latency) {
            checked.found += ", but the latencies are not comparable";
        }
    }
}
