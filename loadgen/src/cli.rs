//! The command line of the load generator.

use std::error::Error;
use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::compare::fail_if::FailIf;
use crate::compare::{CompareArgs, Output, run_compare, single, stored};
use crate::console;
use crate::drive::jvm;
use crate::drive::server::default_target;
use crate::find_max::{FindMaxArgs, find_max};
use crate::interrupt;
use crate::like::{Like, memory_advice, server_to_start};
use crate::options::{Options, expand_scenario};
use crate::report::metric::METRICS;
use crate::report::page::parse_path;
use crate::report::result::RunResult;
use crate::report::text::summary;
use crate::run::{Progress, Target};
use crate::stop::Stop;

/// The options that `-h` shows.
const COMMON_OPTIONS: [&str; 12] = [
    "scenario", "server", "like", "brokers", "topics", "clients", "duration", "tls", "json",
    "html", "baseline", "fail_if",
];

/// From this share on, a `--min-effect` without a percent sign is probably meant as a percentage.
const SUSPICIOUS_MIN_EFFECT: f64 = 0.5;

/// Simulates thousands of RocketMQ brokers and clients against a NameServer, verifies its
/// responses, and measures its speed
#[derive(Parser)]
#[command(
    version,
    args_conflicts_with_subcommands = true,
    args_override_self = true
)]
#[command(after_help = "--help lists all options, scenarios, metrics and exit codes.")]
#[command(after_long_help = help())]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    /// Result file of an earlier run. Ratios in --fail-if are relative to it, and its options become the
    /// defaults
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// Simulate a cluster of the same shape as the one registered at this NameServer
    ///
    /// loadgen only reads from this NameServer, to derive options such as --brokers and --topics. The load
    /// goes to another server, which loadgen starts itself. Explicit options override the derived ones. If
    /// you give several addresses, separated by ; or , loadgen uses the first one that it can read
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["baseline", "pid"])]
    like: Option<String>,
    /// Write the latencies of each second to this file, as an interval log of HdrHistogram
    #[arg(long)]
    hlog: Option<PathBuf>,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    options: Options,
}

#[derive(Subcommand)]
enum Command {
    /// Draw results as one HTML page with charts, side by side
    Report {
        /// Result files written by --json. Each run is labelled with its file name
        #[arg(required = true)]
        results: Vec<PathBuf>,
        /// HTML file to write
        #[arg(long, default_value = "loadgen.html", value_parser = parse_path)]
        out: PathBuf,
    },
    /// Compare two servers, or stored results, and say which one is faster
    ///
    /// Two local servers are measured as a pair: both share a CPU with loadgen, and get each route
    /// read, broker list read and registration in turn. --fail-if slower exits with 3 if it has no verdict.
    ///
    /// With a remote server, --scenario or --rate, the servers are measured in separate runs.
    Compare(Box<CompareArgs>),
    /// Find the highest rate of route reads at which a server meets a latency objective
    ///
    /// Each rate is tested in a short run.
    FindMax(Box<FindMaxArgs>),
}

fn help() -> String {
    let metrics = METRICS.replace('\n', "\n  ");
    format!(
        "\
Metrics are numbers of the result file by their path in its JSON, in the unit that the name ends with.
Often used:
  {metrics}

Verdicts and exit codes:
  0  OK                the responses were correct and fast
  1                    the run could not take place, or a real broker joined
  2                    wrong options
  3  NO VERDICT        a threshold is inconclusive, usually because of stalls of the machine or loadgen's
                       own lag; the result names a command that helps. Or SIGINT or SIGTERM has ended a
                       single run, whose result is then partial
  4  WRONG ANSWERS     the server showed something other than what the brokers registered, or went away
  5  SLOW SERVER       more than 1 in 200 requests of one kind were slow (see --slow), a mass start
                       took longer than --visible-within, or a herd longer than its limit (--poll-sync)
     SATURATED SERVER  more than 1 in 1,000 requests of one kind were refused or timed out, or one got no
                       response
  6                    a --fail-if holds, or find-max found no rate

Examples:
  loadgen --brokers 5000 --html run.html
  loadgen --scenario zone-loss --brokers 1000
  loadgen --like namesrv.example.com:9876 --clients 8000
  loadgen --brokers 1000 --json base.json
  loadgen --brokers 1000 --baseline base.json --fail-if 'requests.route.p99_us > 1.5x'
  loadgen compare --a ./old/namesrv --b ./new/namesrv --fail-if slower
  loadgen find-max --brokers 100 --slo 'requests.route.p99_us < 2ms'

A result, explained:
  request (code)     sent  per second     p50     p99
  route read (105)  19987         333  105 us  512 us
      Half of the reads took 105 us or less, and 99 % took 512 us or less.
  threshold                          found  excluded  counted  limit  result
  route read slower than 10ms  43 of 19987        31       12     99  passed
      43 reads were slow, 31 of them only because the machine stalled or loadgen lagged. The other 12
      count, and 99 are allowed. The worst threshold decides the verdict."
    )
}

/// Executes the command line of this process, and returns the exit code.
pub fn run() -> i32 {
    execute().unwrap_or_else(|error| {
        console::log(format!("loadgen: {error}"));
        let stop = error.downcast_ref::<Stop>();
        stop.map_or(1, |stop| stop.exit_code)
    })
}

fn execute() -> Result<i32, Box<dyn Error>> {
    let command = Cli::command().mut_args(|arg| {
        let is_common = COMMON_OPTIONS.contains(&arg.get_id().as_str());
        arg.hide_short_help(!is_common)
    });
    let command = command.mut_subcommands(show_own_defaults);
    let matches = command.get_matches_from(expand_scenario(std::env::args()));
    let cli = Cli::from_arg_matches(&matches)?;
    // Parse again without expanding the scenario, to see which options the user has typed.
    let typed = Cli::command().ignore_errors(true).get_matches();
    let typed = typed
        .subcommand()
        .map_or(&typed, |(_, of_command)| of_command);
    let is_given = |id: &str| has_option(typed, id);
    match cli.command {
        Some(Command::Report { results, out }) => stored::draw(&results, &out),
        Some(Command::Compare(mut args)) => {
            warn_of_missing_percent_sign(typed, args.min_effect);
            args.set_defaults(is_given);
            args.options.has_given_slow = is_given("slow");
            run_compare(&args, is_given("scenario"))
        }
        Some(Command::FindMax(mut args)) => {
            choose_server(&mut args.options, is_given("server"))?;
            args.options.has_given_slow = is_given("slow");
            find_max(&args)
        }
        None => run_once(cli, is_given),
    }
}

fn run_once(mut cli: Cli, is_given: impl Fn(&str) -> bool) -> Result<i32, Box<dyn Error>> {
    let baseline = cli.baseline.as_deref().map(RunResult::read).transpose()?;
    let mut options = baseline
        .as_ref()
        .map_or(Ok(cli.options), options_with_baseline)?;
    if baseline.is_none() && cli.output.fail_if.iter().any(FailIf::is_relative) {
        return Err(
            "--fail-if with a ratio such as 1.2x, or with `slower`, also needs --baseline".into(),
        );
    }
    match &cli.like {
        Some(target) => {
            let server = server_to_start(is_given("server").then_some(&options.server))?;
            let mut like = Like::read(target, &options)?;
            let mut words = like.words();
            // --like may add --same-topics, which overrides --route-width. Drop --same-topics if the
            // user gave --route-width explicitly.
            words.retain(|word| word != "--same-topics" || !is_given("route_width"));
            options = Options {
                server,
                ..parse_with_defaults(words)?
            };
            if !is_given("split") {
                like.derive_split(&mut options);
            }
            like.report(&options).lines().for_each(console::print);
        }
        None => choose_server(&mut options, is_given("server"))?,
    }
    options.has_given_slow = is_given("slow");
    if let Some(baseline) = &baseline {
        single::prepare(baseline, &mut options)?;
    }
    cli.output.check_folders()?;
    interrupt::catch()?;
    let progress = Progress::start(cli.output.quiet, "setup: waiting for the server");
    let mut target = Target::new(&options)?;
    let is_size_given = cli.like.is_some() || baseline.is_some() || is_given("brokers");
    if !is_size_given && let Some(brokers) = target.fewer_brokers(&options) {
        let wanted = std::mem::replace(&mut options.brokers, brokers);
        console::print(format!(
            "With --brokers {brokers}, because this machine may not keep up with the lists of {wanted}."
        ));
    }
    drop(progress);
    let is_cold = jvm::stays_cold(target.server_pid(options.pid), options.warmup.0);
    if is_cold && !cli.output.quiet {
        jvm::warn("the server", &jvm::warmup_option());
    }
    let mut run = target.run(options, cli.output.quiet, cli.hlog.as_deref())?;
    run.void = is_cold.then(jvm::void_reason_of_run);
    if run.partial.is_some() {
        // A condition that passes on a part of the run would prove nothing.
        cli.output.fail_if.clear();
    } else {
        // The progress of the clean-up must not follow the verdict.
        drop(target);
    }
    let has_peak = cli.like.is_some() && run.partial.is_none();
    if let Some(advice) = memory_advice(&run).filter(|_| has_peak) {
        console::print(format!("{advice}\n"));
    }
    console::print(summary(&run).trim_end());
    single::finish(run, baseline.as_ref(), &cli.output)
}

fn choose_server(options: &mut Options, is_given: bool) -> Result<(), String> {
    if !is_given && options.pid.is_none() {
        options.server = default_target(&options.server)?;
    }
    Ok(())
}

/// Makes the help of a subcommand show the defaults that [`expand_scenario`] gives it. The parser's own defaults
/// must stay, because other scenarios rely on them.
fn show_own_defaults(command: clap::Command) -> clap::Command {
    let words = expand_scenario(["loadgen", command.get_name()].map(str::to_owned));
    let is_compare = command.get_name() == "compare";
    command.mut_args(|arg| {
        let name = arg.get_long().unwrap_or_default();
        let prefix = format!("--{name}=");
        let Some(value) = words.iter().find_map(|word| word.strip_prefix(&prefix)) else {
            return arg;
        };
        let paired = match name {
            "warmup" if is_compare => "100ms or 200ms if paired, otherwise ",
            "duration" if is_compare => "800ms or 2.5s of CPU time if paired, otherwise ",
            _ => "",
        };
        let help = arg.get_help().cloned().unwrap_or_default();
        arg.help(format!("{help} [default: {paired}{value}]"))
            .hide_default_value(true)
    })
}

/// `--min-effect 1` means 100 %, which lets almost any regression pass.
fn warn_of_missing_percent_sign(typed: &ArgMatches, min_effect: f64) {
    let given = typed
        .get_raw("min_effect")
        .and_then(|mut all| all.next_back()?.to_str());
    if let Some(text) =
        given.filter(|text| min_effect >= SUSPICIOUS_MIN_EFFECT && !text.ends_with('%'))
    {
        let percent = min_effect * 100.0;
        console::log(format!(
            "warning: --min-effect {text} means {percent:.0} %, so smaller regressions pass. Did you mean {text}%?"
        ));
    }
}

fn has_option(matches: &ArgMatches, id: &str) -> bool {
    matches.ids().any(|known| known == id)
        && matches.value_source(id) == Some(ValueSource::CommandLine)
}

/// Parses the command line again, using the options stored in the `--baseline` result as defaults.
fn options_with_baseline(baseline: &RunResult) -> Result<Options, Stop> {
    parse_with_defaults(baseline.options.portable().words())
}

fn parse_with_defaults(defaults: Vec<String>) -> Result<Options, Stop> {
    let mut words: Vec<String> = std::env::args().collect();
    words.splice(1..1, defaults);
    // The defaults can come from a file, and clap would print their escape sequences.
    let cli = Cli::try_parse_from(expand_scenario(words)).map_err(Stop::usage)?;
    Ok(cli.options)
}
