//! A single run: takes its options from `--baseline`, checks its `--fail-if` conditions, and writes its files.

use std::error::Error;
use std::path::Path;

use crate::compare::ratio::{Checked, FailIf, compare};
use crate::compare::{FAILED, Output, Stop, primary_of, stored};
use crate::options::{ExtraOptions, Options};
use crate::report::extended::ExtendedResult;
use crate::report::page;
use crate::report::record::Record;
use crate::report::result::RunResult;
use crate::{console, host};

/// The result that `--baseline` names.
pub type Baseline = ExtendedResult;

#[doc(hidden)]
impl Baseline {
    /// # Errors
    /// The file cannot be read, or is not a result file.
    pub fn read(path: &Path) -> Result<Self, String> {
        Record::read(path).map(Self::new)
    }

    /// Completes `extra` from this baseline, and prints the command of the coming run.
    ///
    /// # Errors
    /// That run would not be comparable with this baseline.
    pub fn prepare(&self, options: &Options, extra: &mut ExtraOptions) -> Result<(), Stop> {
        let baseline = Record::from(self.clone());
        if let Some(note) = baseline.supply(extra) {
            console::print(note);
        }
        let planned = RunResult {
            options: options.clone(),
            host: host::description(),
            ..RunResult::default()
        };
        let coming = Record::new(planned, extra);
        stored::check_comparable(&baseline, &coming)?;
        let command = coming.command();
        console::print(format!("With the options of the baseline: {command}"));
        if let Some(engine) = &baseline.engine {
            console::print(format!("The server of the baseline ran on {engine}."));
        }
        if let Some(caveat) = self.result.caveat() {
            console::print(format!("The baseline is {caveat}."));
        }
        Ok(())
    }
}

/// Returns the exit code, which the result file has too.
///
/// # Errors
/// A file could not be written, or the run lacks the metric of a condition.
pub fn finish(
    run: ExtendedResult,
    baseline: Option<&Baseline>,
    output: &Output,
) -> Result<i32, Box<dyn Error>> {
    let mut run = Record::from(run);
    let baseline = baseline.cloned().map(Record::from);
    let is_mixed = stored::is_mix(baseline.iter().chain([&run]));
    let note = is_mixed.then_some(stored::NOT_COMPARABLE);
    note.iter().for_each(console::print);
    let outcome = check(&run, baseline.as_ref(), &output.fail_if, is_mixed);
    run.checked = outcome.clone().unwrap_or_default();
    run.checked.iter().for_each(console::print);
    run.result.exit_code = match run.result.exit_code {
        _ if outcome.is_err() => 1,
        0 if run.checked.iter().any(|checked| checked.failed) => FAILED,
        of_verdict => of_verdict,
    };
    let lead = page::paragraphs(outcome.as_ref().err()) + &page::paragraphs(note);
    let mut runs = vec![("this run", &run)];
    runs.extend(baseline.as_ref().map(|baseline| ("baseline", baseline)));
    output.write_both(&run, || page::render(&lead, &runs))?;
    outcome?;
    Ok(run.result.exit_code)
}

fn check(
    run: &Record,
    baseline: Option<&Record>,
    conditions: &[FailIf],
    is_mixed: bool,
) -> Result<Vec<Checked>, String> {
    let primary = primary_of(&[], &baseline.unwrap_or(run).result);
    let earlier = Vec::from_iter(baseline.map(|baseline| baseline.result.clone()));
    let rounds = [[earlier, vec![run.result.clone()]]];
    let mut rows = match conditions.iter().any(|fail_if| fail_if.metric().is_none()) {
        true => compare(&rounds, &primary, 0.0)?.1,
        false => Vec::new(),
    };
    stored::check(conditions, &rounds, &mut rows, is_mixed, Some(run))
}
