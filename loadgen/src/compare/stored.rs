//! Reads and draws stored results, and decides how far they are comparable.

use std::error::Error;
use std::path::{Path, PathBuf};

use crate::compare::fail_if::FailIf;
use crate::compare::ratio::{Round, Row, Word};
use crate::compare::{check_verdict, write};
use crate::console;
use crate::options::Options;
use crate::report::page;
use crate::report::result::RunResult;
use crate::report::sections::Checked;
use crate::report::text::verdict;
use crate::stop::Stop;

pub(crate) const NOT_COMPARABLE: &str = "The latencies are not comparable: those without the kernel's receive timestamps, as \
    from loadgen 0.7.0 or earlier, include loadgen's own delay. Measure the older result again.";

pub(super) fn is_mix<'a>(mut runs: impl Iterator<Item = &'a RunResult>) -> bool {
    let first = runs.next();
    first.is_some_and(|first| runs.any(|run| run.lacks_timestamps != first.lacks_timestamps))
}

/// Draws result files as a page. Returns the exit code.
///
/// # Errors
/// A file could not be read or written.
pub(crate) fn draw(paths: &[PathBuf], out: &Path) -> Result<i32, Box<dyn Error>> {
    let name = |path: &PathBuf| Some(path.file_stem()?.to_string_lossy().into_owned());
    let names: Vec<String> = paths.iter().filter_map(name).collect();
    let results = paths.iter().map(|path| RunResult::read(path));
    let results = results.collect::<Result<Vec<_>, _>>()?;
    let runs: Vec<_> = names.iter().map(String::as_str).zip(&results).collect();
    let note = is_mix(results.iter()).then_some(NOT_COMPARABLE);
    write(out, &page::render(&page::paragraphs(note), &runs)?)?;
    note.iter().for_each(console::log);
    let warnings = runs.iter().filter_map(|(name, run)| run.void_warning(name));
    warnings.for_each(console::log);
    console::print(out.display());
    Ok(0)
}

/// Reads two comma-separated lists of result files, which must all be comparable.
pub(super) fn read_rounds(a: &str, b: &str) -> Result<Vec<[RunResult; 2]>, Box<dyn Error>> {
    let read = |list: &str| {
        list.split(',')
            .map(Path::new)
            .map(RunResult::read)
            .collect()
    };
    let [a, b]: [Result<Vec<_>, _>; 2] = [a, b].map(read);
    let (a, b) = (a?, b?);
    if a.len() != b.len() {
        return Err("A and B need the same number of result files".into());
    }
    (a.iter().chain(&b)).try_for_each(|run| check_comparable(run, &a[0]))?;
    Ok(a.into_iter().zip(b).map(Into::into).collect())
}

pub(super) fn round(runs: &[RunResult; 2]) -> Round {
    runs.each_ref().map(|run| vec![run.clone()])
}

/// Refuses a `stored` run whose speed is meaningless, or whose load differs from that of `other`.
pub(super) fn check_comparable(stored: &RunResult, other: &RunResult) -> Result<(), Stop> {
    let (server, found) = (&stored.options.server, verdict(stored));
    check_verdict(stored, format!("stored result of {server}: {found}"))?;
    if stored.host != other.host {
        let hosts = format!("{} and {}", stored.host, other.host);
        console::log(format!(
            "the runs took place on different machines: {hosts}"
        ));
    }
    check_same_load(stored, other)
}

/// Refuses runs with different loads. It only warns if an old file may have omitted the differing options.
fn check_same_load(a: &RunResult, b: &RunResult) -> Result<(), Stop> {
    let only_in_a = options_only_in(a, b);
    let only_in_b = options_only_in(b, a);
    if only_in_a.is_empty() && only_in_b.is_empty() {
        return Ok(());
    }
    let omitted = if may_have_omitted_the_difference(a, b) {
        only_in_b
    } else if may_have_omitted_the_difference(b, a) {
        only_in_a
    } else {
        return Err(Stop::other(format!(
            "the runs had different options, so their ratio would mean nothing: [{}] and [{}]",
            command_line(&only_in_a),
            command_line(&only_in_b)
        )));
    };
    console::log(format!(
        "warning: the loads differ, unless the result of an earlier release also had [{}]",
        command_line(&omitted)
    ));
    Ok(())
}

/// Whether `old` differs from `other` only by lacking options that its release did not always store.
fn may_have_omitted_the_difference(old: &RunResult, other: &RunResult) -> bool {
    let basic = |run: &RunResult| Options {
        first_lists: false,
        overload: None,
        route_width: None,
        ..run.options.load()
    };
    let has_same_basic_options = basic(old) == basic(other);
    old.may_lack_options && has_same_basic_options && options_only_in(old, other).is_empty()
}

/// The options of the load that `run` has and `other` lacks, such as `--route-width=20.0`.
fn options_only_in(run: &RunResult, other: &RunResult) -> Vec<String> {
    let of_other = other.options.load().words();
    let mut options = run.options.load().words();
    options.retain(|option| !of_other.contains(option));
    options
}

fn command_line(options: &[String]) -> String {
    options.join(" ").replace('=', " ")
}

fn is_latency(path: &str) -> bool {
    let is_of_requests = path.starts_with("requests.") || path.starts_with("disturbance.");
    is_of_requests && path.ends_with("_us") && path != "disturbance.recovery_us"
}

/// Evaluates `--fail-if` conditions. A run that is given `alone` answers the absolute limits.
///
/// If `is_mixed`, the latencies in `rows` first lose their verdicts. "Slower" stays, so that no gate opens.
pub(super) fn check(
    conditions: &[FailIf],
    rounds: &[Round],
    rows: &mut [Row],
    is_mixed: bool,
    alone: Option<&RunResult>,
) -> Result<Vec<Checked>, String> {
    for row in rows.iter_mut() {
        if is_mixed && is_latency(&row.metric) && row.verdict != Word::Slower {
            row.withdraw_verdict();
        }
    }
    let check = |fail_if: &FailIf| {
        let absolute = alone.and_then(|run| fail_if.check_alone(run));
        let mut checked = absolute.map_or_else(|| fail_if.check(rounds, rows), Ok)?;
        if is_mixed && fail_if.is_relative() && fail_if.metric().is_none_or(is_latency) {
            checked.found += ", but the latencies are not comparable";
        }
        if rounds.len() == 1 && fail_if.is_relative() {
            checked.found += ", in one round, so noise may be the cause";
        }
        Ok(checked)
    };
    conditions.iter().map(check).collect()
}

#[cfg(test)]
mod tests;
