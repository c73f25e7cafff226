//! `loadgen compare`: compares two servers, A and B, by measuring them or by reading their result files.

pub(crate) mod fail_if;
mod jvm;
pub(crate) mod limit;
mod live;
mod markdown;
mod mean;
mod open_loop;
mod paired;
mod paired_metrics;
mod processes;
pub mod ratio;
pub(crate) mod single;
pub(crate) mod stored;

use std::cell::Cell;
use std::error::Error;
use std::path::{Path, PathBuf};

use clap::Args;
use serde::{Deserialize, Serialize};
use statrs::statistics::Statistics;

use crate::compare::fail_if::{FailIf, INCONCLUSIVE, SLOWER};
use crate::compare::jvm::ColdJvms;
use crate::compare::markdown::VOID;
use crate::compare::paired_metrics::Metric;
use crate::compare::processes::Processes;
use crate::compare::ratio::{Round, Row, Word, compare, inconclusive, open_rows, overall};
use crate::console;
use crate::host;
use crate::judge::verdict::Verdict;
use crate::options::{Options, chooses_lists};
use crate::report::metric::{check_path, metrics, value};
use crate::report::page;
use crate::report::result::RunResult;
use crate::report::sections::Checked;
use crate::run::Target;
use crate::stop::Stop;
use crate::units::{SECOND, Time, parse_share};

/// The format of the file that `--json` writes. Increase its version if a field goes or changes its meaning.
const FORMAT: &str = "loadgen-comparison";
const VERSION: u32 = 1;
/// The options that name the servers A and B.
const SIDE_OPTIONS: [&str; 2] = ["--a", "--b"];
/// The exit code when a `--fail-if` condition is true.
pub(crate) const FAILED: i32 = 6;
/// How many pairs or runs a comparison repeats because the machine paused.
const MAX_REPEATS: usize = 3;
const SEPARATE_TIME_LIMIT: Time = Time(300 * SECOND);
/// Default metrics for the verdict when the servers are measured in separate runs. CPU time is the least
/// noisy metric. Latency is needed too, because a server can be slow without using the CPU.
const PRIMARY: [&str; 3] = [
    "server.cpu_per_request_us",
    "requests.route.p50_us",
    "requests.route.p99_us",
];
/// Default metrics for the verdict in closed-loop runs, which compare throughput instead of latency.
const PRIMARY_CLOSED: [&str; 2] = ["server.cpu_per_request_us", "requests.route.answered_per_s"];

pub(crate) type Outcome<T> = Result<T, Box<dyn Error>>;

#[derive(Args, Clone, Debug)]
pub(crate) struct CompareArgs {
    /// Compare result files instead of running servers. For several runs of each server, give two
    /// comma-separated lists, each in the order of the runs
    #[arg(num_args = 2, value_names = ["A.json", "B.json"])]
    pub(crate) results: Vec<String>,
    /// Server A, the baseline. Takes the same values as --server
    #[arg(long, conflicts_with = "results", requires = "b")]
    pub(crate) a: Option<String>,
    /// Server B, which is compared to A
    #[arg(long, conflicts_with = "results", requires = "a")]
    pub(crate) b: Option<String>,
    /// Minimum number of rounds. A round measures each server twice [default: 3; 5 in separate runs]
    #[arg(long, default_value_t = 5, hide_default_value = true, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) rounds: u32,
    /// Keep adding rounds to an inconclusive comparison until this time has passed [default: 3m; 5m if the
    /// servers are measured in separate runs; 0 if --rounds is given]
    #[arg(long)]
    pub(crate) time_limit: Option<Time>,
    /// Start each server only once, instead of starting a new process for each run
    #[arg(long)]
    pub(crate) keep_servers: bool,
    /// Number of unmeasured warm-up rounds. Useful for servers that keep running, as with --keep-servers.
    /// A JVM needs about 20
    #[arg(long, default_value_t = 0)]
    pub(crate) warm_rounds: u32,
    /// Maximum number of retries of a run that ends without a verdict
    #[arg(long, default_value_t = 3)]
    pub(crate) retries: u32,
    /// Process id of server A (see --pid)
    #[arg(long, requires = "a")]
    pub(crate) a_pid: Option<i32>,
    /// Process id of server B (see --pid)
    #[arg(long, requires = "b")]
    pub(crate) b_pid: Option<i32>,
    /// Metrics that decide the verdict
    ///
    /// The default is the CPU time of each kind of request, the server's sleep, and the reads during large registrations. If the servers are measured in
    /// separate runs, the default is the CPU time per request, plus the latency or throughput of route reads
    #[arg(long, value_delimiter = ',')]
    pub(crate) primary: Vec<String>,
    /// The margin, as 3% or 0.03. A pass excludes a regression of this size, and half of it can count as slower
    #[arg(long, default_value = "5%", value_parser = parse_share)]
    pub(crate) min_effect: f64,
    /// Write the results of all runs to this folder
    #[arg(long)]
    pub(crate) out: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) options: Options,
    /// What `--warmup` and `--duration` would add up to with `--keep-servers`, if that changes their defaults.
    #[arg(skip)]
    kept_pair_time: Option<Time>,
}

impl CompareArgs {
    /// Sets the defaults of `--rounds`, `--time-limit`, `--warmup` and `--duration`. They depend on whether the servers
    /// are measured together (paired) or in separate runs. `is_given` says whether the user typed an option.
    pub(crate) fn set_defaults(&mut self, is_given: impl Fn(&str) -> bool) {
        let is_paired = paired::method::check(self, is_given("scenario")).is_ok();
        if !is_given("rounds") {
            self.time_limit.get_or_insert(if is_paired {
                paired::DEFAULT_TIME_LIMIT
            } else {
                SEPARATE_TIME_LIMIT
            });
        }
        if !is_paired {
            return;
        }
        if !is_given("rounds") {
            self.rounds = paired::DEFAULT_ROUNDS;
        }
        let times = |keeps_servers| {
            let [warmup, duration] = paired::default_times(&self.options, keeps_servers);
            let given = |name, time| is_given(name).then_some(time);
            (
                given("warmup", self.options.warmup).unwrap_or(warmup),
                given("duration", self.options.duration).unwrap_or(duration),
            )
        };
        let (kept, own) = (
            times(true),
            times(self.keep_servers || self.warm_rounds > 0),
        );
        self.kept_pair_time = Some(Time(kept.0.0 + kept.1.0));
        (self.options.warmup, self.options.duration) = own;
    }

    /// The options for server A (`side` 0) or B.
    fn options_of(&self, side: usize) -> Options {
        let commands = [&self.a, &self.b];
        Options {
            server: commands[side].clone().unwrap_or_default(),
            pid: [self.a_pid, self.b_pid][side],
            compares_full_lists: !commands.into_iter().flatten().any(|it| chooses_lists(it)),
            ..self.options.clone()
        }
    }

    /// Returns the metrics that the user has named in `--primary` and `--fail-if`.
    fn named_metrics(&self) -> impl Iterator<Item = &str> {
        let checked = self.output.fail_if.iter().filter_map(FailIf::metric);
        self.primary.iter().map(String::as_str).chain(checked)
    }
}

/// Output options of a run or a comparison.
#[derive(Args, Clone, Debug)]
pub(crate) struct Output {
    /// Write the result to this file
    #[arg(long)]
    json: Option<PathBuf>,
    /// Write a page with charts to this file; for a comparison, it has the verdict, the ratios, and the
    /// first run of each server
    #[arg(long, value_parser = page::parse_path)]
    html: Option<PathBuf>,
    /// Exit with code 6 if this condition is true, such as `METRIC > NUMBER`. With `compare` or --baseline,
    /// it can also be `METRIC > 1.2x`, `slower` or `inconclusive`. Can be repeated
    #[arg(long, value_parser = FailIf::parse)]
    pub(crate) fail_if: Vec<FailIf>,
    /// Print only the result
    #[arg(long)]
    pub(crate) quiet: bool,
}

impl Output {
    /// Writes `result` to the `--json` file, and the `page` to the `--html` file, if these are given.
    ///
    /// # Errors
    /// A file could not be written.
    fn write(
        &self,
        result: &impl Serialize,
        page: impl Fn() -> Result<String, String>,
    ) -> Result<(), Box<dyn Error>> {
        // Try to write both files before returning an error, so that one failure does not lose both.
        let json = (self.json.iter()).try_for_each(|path| write_json(path, result));
        let html = self.html.iter().try_for_each(|path| write(path, &page()?));
        Ok(json.and(html)?)
    }

    /// Checks that the folders for `--json` and `--html` exist, so that a typo is reported before the run.
    ///
    /// # Errors
    /// The folder of a file does not exist.
    pub(crate) fn check_folders(&self) -> Result<(), String> {
        let mut paths = self.json.iter().chain(&self.html);
        let lost = paths.find(|path| !path.with_file_name(".").is_dir());
        lost.map_or(Ok(()), |path| {
            Err(format!("{}: the folder does not exist", path.display()))
        })
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Comparison {
    format: String,
    version: u32,
    finished_unix_s: u64,
    pub a: String,
    pub b: String,
    pub tool: String,
    pub options: Options,
    pub host: String,
    pub rounds: usize,
    pub verdict: Word,
    /// One row per metric. The metrics that decide the verdict come first.
    pub rows: Vec<Row>,
    pub checked: Vec<Checked>,
    /// Footnotes for the table, such as the measurement method or a warning about an old result format.
    pub notes: Vec<String>,
    #[serde(flatten)]
    processes: Processes,
    /// The number of pairs or runs that were repeated because the machine paused.
    repeats: usize,
    /// Whether only some of the runs had receive timestamps.
    #[serde(skip)]
    is_mixed: bool,
    /// What has kept the runs from a verdict, if they have none.
    #[serde(skip)]
    disturbance: Option<String>,
}

/// What all measurements of one comparison share.
struct Setup<'a> {
    args: &'a CompareArgs,
    jvms: ColdJvms<'a>,
    processes: Processes,
    /// The number of pairs or runs that were repeated because the machine paused.
    repeats: Cell<usize>,
}

impl<'a> Setup<'a> {
    fn new(args: &'a CompareArgs) -> Self {
        Self {
            args,
            jvms: ColdJvms::new(args),
            processes: Processes::default(),
            repeats: Cell::new(0),
        }
    }

    /// `rows` is `None` before the minimum number of rounds.
    fn show_progress(&self, step: &str, rows: Option<&Vec<Row>>) {
        let open = rows.map(|rows| Vec::from_iter(open_rows(rows).iter().map(|it| &*it.metric)));
        let open = match open {
            None => "all".to_owned(),
            Some(names) if names.is_empty() => "none".to_owned(),
            Some(names) => names.join(", "),
        };
        if !self.args.output.quiet {
            console::log(format!("{step}; open: {open}"));
        }
    }

    /// Notes what kind of process is about to serve as A (`side` 0) or B.
    fn inspect(&self, side: usize, target: &Target) {
        self.jvms.inspect(side, target);
        let server = &target.server;
        self.processes
            .add(side, server.engine.as_ref(), server.version.as_ref());
    }

    /// Counts a pair or a run that a pause of the machine has spoiled. Fails if there were too many.
    fn count_repeat(&self) -> Result<(), Stop> {
        let (spoiled, verdict) = (self.repeats.get() + 1, Verdict::Unclear);
        if spoiled > MAX_REPEATS {
            let why = format!(
                "{}: the machine paused during {spoiled} measurements. Repeat the comparison on a quieter machine",
                verdict.text()
            );
            return Err(Stop::new(verdict.exit_code(), why));
        }
        self.repeats.set(spoiled);
        if !self.args.output.quiet {
            console::log("the machine paused, so loadgen repeats this measurement");
        }
        Ok(())
    }
}

#[derive(Default)]
struct Runs {
    rounds: Vec<Round>,
    /// Results of the open-loop runs that are added to reveal server pauses. Empty if none were added.
    open_rounds: Vec<Round>,
}

impl Runs {
    fn compare(&self, primary: &[String], margin: f64) -> Result<Vec<Row>, String> {
        let added = open_loop::row(&self.open_rounds, margin);
        compare(&self.rounds, added, primary, margin)
    }
}

/// Runs `loadgen compare`, and returns the exit code. `has_scenario` is true if the user passed `--scenario`.
/// In that case, the two servers are always measured in separate runs.
///
/// # Errors
/// The comparison failed, or its output could not be written.
pub(crate) fn run_compare(args: &CompareArgs, has_scenario: bool) -> Result<i32, Box<dyn Error>> {
    for name in args
        .primary
        .iter()
        .filter(|name| Metric::find(name).is_none())
    {
        check_path(name).map_err(Stop::usage)?;
    }
    let (a, b) = match (&args.results[..], &args.a, &args.b) {
        ([a, b], ..) => (a, b),
        (_, Some(a), Some(b)) => {
            args.out.iter().try_for_each(std::fs::create_dir_all)?;
            args.output.check_folders()?;
            (a, b)
        }
        _ => return Err("give two result files, or --a and --b".into()),
    };
    let setup = &Setup::new(args);
    let separately = |why: &str| compare_separate_runs(setup, has_scenario, why);
    let found = match paired::method::check(args, has_scenario) {
        Ok(()) => match paired::compare(setup) {
            Err(error) if error.is::<paired::HiddenProcess>() => separately(&error.to_string()),
            result => result,
        },
        Err(why) => separately(&why),
    }?;
    let [first_a, first_b] = &found.runs[0];
    let mut sides = found
        .runs
        .iter()
        .flat_map(|round| round.iter().zip(["A", "B"]));
    let void = (setup.jvms.note()).or_else(|| sides.find_map(|(run, name)| run.void_warning(name)));
    let old = [("A", first_a), ("B", first_b)].into_iter();
    let old = old.filter_map(|(name, run)| Some(format!("{name} is {}", run.caveat()?)));
    let mut notes: Vec<String> = old.chain(found.notes).collect();
    notes.extend(setup.processes.notes());
    let repeats = setup.repeats.get();
    notes.extend((repeats > 0).then(|| {
        format!("Measurements that were repeated because the machine paused: {repeats}.")
    }));
    let bounds = inconclusive(&found.rows).filter(|_| void.is_none());
    let disturbance = bounds.as_ref().map(|_| disturbance(&found.runs));
    notes.extend(bounds.map(|bounds| format!("Inconclusive: {bounds}.")));
    notes.extend(disturbance.clone());
    let mut comparison = Comparison {
        format: FORMAT.to_owned(),
        version: VERSION,
        finished_unix_s: host::unix_seconds(),
        notes,
        a: a.clone(),
        b: b.clone(),
        tool: first_a.tool.clone(),
        options: first_a.options.clone(),
        host: first_a.host.clone(),
        rounds: found.rows[0].rounds.len(),
        verdict: overall(&found.rows),
        rows: found.rows,
        checked: found.checked,
        processes: setup.processes.clone(),
        repeats,
        is_mixed: stored::is_mix(found.runs.iter().flatten()),
        disturbance,
    };
    if let Some(why) = void {
        comparison.declare_void(&why);
    }
    let text = comparison.text();
    console::print(text.markdown().trim_end());
    let runs = [("A, first run", first_a), ("B, first run", first_b)];
    (args.output).write(&comparison, || page::render(&page::lead(&text), &runs))?;
    let any = |test: fn(&Checked) -> bool| comparison.checked.iter().any(test);
    Ok(match (any(|it| it.failed), any(|it| it.is_undecided)) {
        (true, _) => FAILED,
        (false, true) => Verdict::Unclear.exit_code(),
        (false, false) => 0,
    })
}

/// Says how much CPU time these runs have lost.
fn disturbance(runs: &[[RunResult; 2]]) -> String {
    let machines = runs.iter().flatten().map(|run| &run.machine);
    let others: Option<Vec<_>> = machines.clone().map(|it| it.other_programs_share).collect();
    let (host, others) = (
        machines.map(|it| it.stolen_share).mean(),
        others.map(Statistics::mean),
    );
    let others = others.map_or_default(|it| format!(", and other programs {:.0} %", it * 100.0));
    format!(
        "The host took {:.0} % of the CPU time{others}.",
        host * 100.0
    )
}

/// The result of a comparison, whether the two servers were measured together or in separate runs.
struct Evaluation {
    /// One run of A and of B from each pair or round.
    runs: Vec<[RunResult; 2]>,
    rows: Vec<Row>,
    checked: Vec<Checked>,
    notes: Vec<String>,
}

fn compare_separate_runs(
    setup: &Setup<'_>,
    has_scenario: bool,
    why_unpaired: &str,
) -> Result<Evaluation, Box<dyn Error>> {
    let args = setup.args;
    for name in args.named_metrics() {
        check_path(name).map_err(|unknown| match Metric::find(name) {
            Some(_) => format!("`{name}` needs a paired measurement, but {why_unpaired}"),
            None => unknown,
        })?;
    }
    let adds_open_loop = !has_scenario && args.options.closed && args.primary.is_empty();
    let mut notes = Vec::new();
    let (rounds, runs): (Vec<_>, _) = if let [a, b] = &args.results[..] {
        let stored = stored::read_rounds(a, b)?;
        for (side, run) in stored.iter().flat_map(|round| round.iter().enumerate()) {
            setup
                .processes
                .add(side, run.engine.as_ref(), run.server_version.as_ref());
        }
        let runs = Runs {
            rounds: stored.iter().map(stored::round).collect(),
            ..Runs::default()
        };
        (stored, runs)
    } else {
        let runs = live::runs(setup, adds_open_loop)?;
        notes.extend(open_loop::note(&runs.open_rounds, args.min_effect));
        notes.push(format!(
            "The servers were not paired, because {why_unpaired}."
        ));
        let first = |[a, b]: &Round| [a, b].map(|runs| runs[0].clone());
        (runs.rounds.iter().map(first).collect(), runs)
    };
    let primary = primary_of(&args.primary, &runs.rounds[0][0][0]);
    let mut rows = runs.compare(&primary, args.min_effect)?;
    let is_mixed = stored::is_mix(rounds.iter().flatten());
    let conditions = &args.output.fail_if;
    let checked = stored::check(conditions, &runs.rounds, &mut rows, is_mixed, None)?;
    notes.extend(is_mixed.then(|| stored::NOT_COMPARABLE.to_owned()));
    Ok(Evaluation {
        checked,
        notes,
        runs: rounds,
        rows,
    })
}

/// Returns the metrics that decide which server is faster. `given` is the user's choice (`--primary`). If it
/// is empty, returns the defaults for an open-loop or closed-loop run.
pub(crate) fn primary(given: &[String], options: &Options) -> Vec<String> {
    let default = match options.closed {
        true => &PRIMARY_CLOSED[..],
        false => &PRIMARY,
    };
    match given {
        [] => default.iter().map(ToString::to_string).collect(),
        _ => given.to_vec(),
    }
}

/// Returns the metrics that decide whether a run is faster or slower than the `stored` result.
///
/// The user's choice (`given`) takes precedence over the default metrics. If `stored` contains no default
/// metric, the default is every metric that it does contain.
pub(crate) fn primary_of(given: &[String], stored: &RunResult) -> Vec<String> {
    let usual = primary(given, &stored.options);
    let has = |path: &str| value(stored, path).is_some_and(|value| value > 0.0);
    if !given.is_empty() || usual.iter().any(|path| has(path)) {
        return usual;
    }
    metrics()
        .filter(|path| has(path))
        .map(str::to_owned)
        .collect()
}

/// Writes `text` to the file at `path`.
///
/// # Errors
/// The file could not be written. The error names the file.
pub(crate) fn write(path: &Path, text: &str) -> Result<(), String> {
    console::ignore_closed_pipe(std::fs::write(path, text))
        .map_err(|error| format!("{}: {error}", path.display()))
}

pub(crate) fn write_json(path: &Path, value: &impl Serialize) -> Result<(), String> {
    let text = serde_json::to_string_pretty(value).map_err(|error| error.to_string())?;
    write(path, &text)
}

/// Rejects a run whose speed is meaningless: one with wrong responses, a saturated server or no
/// verdict.
pub(crate) fn check_verdict(result: &RunResult, why: String) -> Result<(), Stop> {
    let exit_code = result.exit_code;
    let is_valid = matches!(result.verdict, Verdict::Ok | Verdict::Slow);
    is_valid.ok_or_else(|| Stop::new(exit_code, why))
}

impl Comparison {
    /// Withdraws all verdicts. A `--fail-if` condition that has failed stays failed, so that a void result opens
    /// no gate.
    fn declare_void(&mut self, why: &str) {
        self.notes.insert(0, format!("{VOID}{why}"));
        self.verdict = Word::CannotTell;
        self.rows.iter_mut().for_each(Row::withdraw_verdict);
        for checked in &mut self.checked {
            checked.is_undecided = checked.fail_if.trim() == SLOWER && !checked.failed;
            declare_void(checked);
        }
    }
}

/// Marks a condition whose figures are void. Such figures are inconclusive.
fn declare_void(checked: &mut Checked) {
    checked.failed |= checked.fail_if.trim() == INCONCLUSIVE;
    checked.found += ", but the result is void";
}
