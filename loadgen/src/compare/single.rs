//! Ends a single run: checks its `--fail-if` conditions, and writes its files.

use std::error::Error;
use std::path::Path;

use serde::Serialize;

use crate::compare::ratio::{Checked, FailIf, compare, overall};
use crate::compare::{FAILED, Output, primary_of, read_result, stored};
use crate::console;
use crate::report::extended::ExtendedResult;
use crate::report::result::RunResult;

/// The result that `--baseline` names.
#[derive(Debug)]
pub struct Baseline {
    pub result: RunResult,
    has_timestamps: bool,
}

impl Baseline {
    /// # Errors
    /// The file cannot be read, or is not a result file.
    pub fn read(path: &Path) -> Result<Self, String> {
        Ok(Self {
            result: read_result(path)?,
            has_timestamps: stored::has_timestamps(path),
        })
    }
}

#[derive(Serialize)]
struct ResultFile<'a> {
    #[serde(flatten)]
    run: &'a ExtendedResult,
    checked: &'a [Checked],
}

/// Returns the exit code, which the result file has too.
///
/// # Errors
/// A file could not be written, or the run lacks the metric of a condition.
pub fn finish(
    mut run: ExtendedResult,
    baseline: Option<&Baseline>,
    output: &Output,
) -> Result<i32, Box<dyn Error>> {
    let earlier = baseline.map(|baseline| &baseline.result);
    let is_mixed = baseline.is_some_and(|baseline| !baseline.has_timestamps);
    if is_mixed {
        console::print(stored::NOT_COMPARABLE);
    }
    let outcome = check(&run, earlier, &output.fail_if, is_mixed);
    let checked = outcome.as_deref().unwrap_or_default();
    checked.iter().for_each(console::print);
    run.result.exit_code = match run.result.exit_code {
        _ if outcome.is_err() => 1,
        0 if checked.iter().any(|checked| checked.failed) => FAILED,
        of_verdict => of_verdict,
    };
    let mut runs = Vec::from_iter(earlier.map(|result| ("baseline", result)));
    runs.push(("this run", &run.result));
    output.write(&ResultFile { run: &run, checked }, &runs)?;
    outcome?;
    Ok(run.result.exit_code)
}

fn check(
    run: &ExtendedResult,
    baseline: Option<&RunResult>,
    conditions: &[FailIf],
    is_mixed: bool,
) -> Result<Vec<Checked>, String> {
    let primary = primary_of(&[], baseline.unwrap_or(&run.result));
    let rounds = [[Vec::from_iter(baseline.cloned()), vec![run.result.clone()]]];
    let mut rows = match conditions.iter().any(|fail_if| fail_if.metric().is_none()) {
        true => compare(&rounds, &primary, 0.0)?.1,
        false => Vec::new(),
    };
    if is_mixed {
        stored::withdraw_latencies(&mut rows);
    }
    let checked = conditions
        .iter()
        .map(|fail_if| match fail_if.check_alone(run) {
            Some(checked) => Ok(checked),
            None => fail_if.check(&rounds, overall(&rows), &rows),
        });
    let mut checked = checked.collect::<Result<Vec<_>, _>>()?;
    if is_mixed {
        stored::mark_conditions(conditions, &mut checked);
    }
    Ok(checked)
}
