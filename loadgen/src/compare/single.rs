//! A single run: takes its options from `--baseline`, checks its `--fail-if` conditions, and writes its files.

use std::error::Error;

use crate::compare::fail_if::FailIf;
use crate::compare::ratio::compare;
use crate::compare::{FAILED, Output, declare_void, primary_of, stored};
use crate::options::Options;
use crate::report::page;
use crate::report::result::RunResult;
use crate::report::sections::Checked;
use crate::stop::Stop;
use crate::{console, host};

/// Gives the coming run the latency thresholds of `baseline`, and prints the command of that run.
///
/// # Errors
/// That run would not be comparable with the baseline.
pub(crate) fn prepare(baseline: &RunResult, options: &mut Options) -> Result<(), Stop> {
    options.has_given_slow |= baseline.limits.is_some_and(|of| of.route == of.background);
    let had_one_limit = baseline.limits.is_none() && !baseline.is_paired();
    if had_one_limit && !options.has_given_slow {
        console::print(
            "The baseline is from a release before 0.4.0, which had one limit for all requests. Its \
             verdict and answers.slow_share are not comparable.",
        );
    }
    let coming = RunResult {
        options: options.clone(),
        host: host::description(),
        ..RunResult::default()
    };
    stored::check_comparable(baseline, &coming)?;
    let command = options.command();
    console::print(format!("With the options of the baseline: {command}"));
    if let Some(engine) = &baseline.engine {
        console::print(format!("The server of the baseline ran on {engine}."));
    }
    if let Some(caveat) = baseline.caveat() {
        console::print(format!("The baseline is {caveat}."));
    }
    Ok(())
}

/// Returns the exit code, which the result file has too.
///
/// # Errors
/// A file could not be written, or the run lacks the metric of a condition.
pub(crate) fn finish(
    mut run: RunResult,
    baseline: Option<&RunResult>,
    output: &Output,
) -> Result<i32, Box<dyn Error>> {
    let is_mixed = stored::is_mix(baseline.into_iter().chain([&run]));
    let note = is_mixed.then_some(stored::NOT_COMPARABLE);
    note.iter().for_each(console::print);
    let of_baseline = baseline.and_then(|baseline| baseline.void_warning("the baseline"));
    let warnings = Vec::from_iter(run.void_warning("this run").into_iter().chain(of_baseline));
    for warning in &warnings {
        console::print(console::wrap(warning, 4).trim_end());
    }
    let outcome = check(&run, baseline, &output.fail_if, is_mixed);
    run.checked = outcome.clone().unwrap_or_default();
    if !warnings.is_empty() {
        run.checked.iter_mut().for_each(declare_void);
    }
    run.checked.iter().for_each(console::print);
    run.exit_code = match run.exit_code {
        _ if outcome.is_err() => 1,
        0 if run.checked.iter().any(|checked| checked.failed) => FAILED,
        of_verdict => of_verdict,
    };
    let lead = page::paragraphs(outcome.as_ref().err()) + &page::paragraphs(note);
    let mut runs = vec![("this run", &run)];
    runs.extend(baseline.map(|baseline| ("baseline", baseline)));
    output.write(&run, || page::render(&lead, &runs))?;
    outcome?;
    Ok(run.exit_code)
}

fn check(
    run: &RunResult,
    baseline: Option<&RunResult>,
    conditions: &[FailIf],
    is_mixed: bool,
) -> Result<Vec<Checked>, String> {
    let primary = primary_of(&[], baseline.unwrap_or(run));
    let earlier = Vec::from_iter(baseline.cloned());
    let rounds = [[earlier, vec![run.clone()]]];
    let mut rows = match conditions.iter().any(|fail_if| fail_if.metric().is_none()) {
        true => compare(&rounds, None, &primary, 0.0)?,
        false => Vec::new(),
    };
    let mut all = stored::check(conditions, &rounds, &mut rows, is_mixed, Some(run))?;
    // One run can never exclude a regression, so here `slower` is only a limit.
    all.iter_mut()
        .for_each(|checked| checked.is_undecided = false);
    Ok(all)
}
