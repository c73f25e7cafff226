//! The record of a run, which the terminal, the page, `compare` and `--baseline` share. `--json` writes it.

use std::fmt::{self, Display};

use serde::{Deserialize, Serialize};

use crate::drive::start_log::Engine;
use crate::judge::lag::LagReport;
use crate::judge::limits::Limits;
use crate::judge::samples::{Phase, RECOVERY_TIME, Samples};
use crate::judge::tally::{Counter, Tally};
use crate::judge::verdict::conclude;
use crate::judge::verdict::threshold::Threshold;
use crate::options::{ExtraOptions, words};
use crate::plan::request::Op;
use crate::report::result::RunResult;
use crate::report::text::{percent, summary_with};
use crate::units::{Time, count_text};

/// [`RunResult`] is released and cannot grow, so new fields go here. Earlier releases ignore them in a file.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Record {
    #[serde(flatten)]
    pub(crate) result: RunResult,
    pub(crate) extra_options: ExtraOptions,
    /// A copy for 0.8.0 and earlier, which do not read `extra_options`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) route_width: Option<f64>,
    /// `None` before 0.4.0, and in a paired measurement.
    pub(crate) limits: Option<Limits>,
    pub(crate) checked: Vec<Checked>,
    /// `None` before 0.11.0, and unless the server is a namesrv that loadgen has started.
    pub(crate) engine: Option<Engine>,
    // Only the run itself prints the next four fields, so they are not read back.
    pub(crate) thresholds: Vec<Threshold>,
    pub(crate) lag: Option<LagReport>,
    pub(crate) traffic: Option<Traffic>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) overload: Option<Overload>,
    /// Up to 0.7.0, a latency included loadgen's own delay. Such a baseline would hide a regression.
    #[serde(skip)]
    pub(crate) lacks_timestamps: bool,
    /// Up to 0.8.0, a file had only some of the `extra_options`.
    #[serde(skip)]
    pub(crate) may_lack_options: bool,
}

/// The outcome of a `--fail-if` condition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checked {
    pub fail_if: String,
    pub failed: bool,
    pub found: String,
}

impl Display for Checked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { fail_if, found, .. } = self;
        let word = if self.failed { "FAILED" } else { "passed" };
        write!(f, "fail if `{fail_if}`: {word}, found {found}")
    }
}

/// How many bytes and broker lists the server sent during the measurement.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Traffic {
    received_bytes_per_s: u64,
    /// The part of `received_bytes_per_s` that is broker list bodies.
    list_bytes_per_s: u64,
    full_lists: u64,
    change_lists: u64,
    incomplete_lists: u64,
    refused_lists: u64,
}

impl Traffic {
    pub(crate) fn of(tally: &Tally, samples: &Samples, duration: Time) -> Self {
        let per_s = |bytes: &Counter| (bytes.get() as f64 * 1e9 / duration.0 as f64) as u64;
        let [full_lists, change_lists, incomplete_lists] = tally.lists.each_ref().map(Counter::get);
        Self {
            received_bytes_per_s: per_s(&tally.received_bytes),
            list_bytes_per_s: per_s(&tally.list_bytes),
            full_lists,
            change_lists,
            incomplete_lists,
            refused_lists: samples.of(Op::BrokerList, &Phase::ALL).refused,
        }
    }

    fn line(&self) -> String {
        format!(
            "Traffic      {} bytes a second, {} in broker lists: {} full, {} \
             with changes, {} incomplete, {} refused",
            count_text(self.received_bytes_per_s as f64),
            count_text(self.list_bytes_per_s as f64),
            self.full_lists,
            self.change_lists,
            self.incomplete_lists,
            self.refused_lists
        )
    }
}

#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Overload {
    pub(crate) wanted_multiple: f64,
    /// The server's CPU demand and usage. `None` if loadgen did not throttle the server's CPU time.
    pub(crate) cpu: Option<ThrottledCpu>,
    pub(crate) dead_masters: u64,
    pub(crate) new_masters: u64,
    pub(crate) before: Failures,
    pub(crate) during: Failures,
    pub(crate) recovering: Failures,
    pub(crate) after: Failures,
}

/// The server's CPU demand and usage while loadgen overloads it by limiting its CPU time. A share of 1.0 is
/// one full CPU.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct ThrottledCpu {
    /// Achieved overload factor: CPU demand (`lists_share`) divided by the CPU limit (`granted_share`).
    pub(crate) reached_multiple: f64,
    /// CPU demand for serving a full broker list to every polling broker. Measured before the overload.
    pub(crate) lists_share: f64,
    /// CPU demand for all requests other than broker lists.
    pub(crate) others_share: f64,
    pub(crate) granted_share: f64,
    pub(crate) used_share: f64,
    pub(crate) longest_pause_ms: f64,
}

#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Failures {
    pub(crate) refused_lists: u64,
    pub(crate) refused_routes: u64,
    pub(crate) refused_others: u64,
    pub(crate) timeouts: u64,
}

impl Failures {
    pub(crate) fn of(samples: &Samples, phase: Phase) -> Self {
        let all = samples.of_all_kinds(&[phase]);
        let [refused_lists, refused_routes] =
            [Op::BrokerList, Op::Route].map(|op| samples.of(op, &[phase]).refused);
        Self {
            refused_lists,
            refused_routes,
            refused_others: all.refused - refused_lists - refused_routes,
            timeouts: all.unanswered,
        }
    }

    pub(crate) const fn total(&self) -> u64 {
        self.refused_lists + self.refused_routes + self.refused_others + self.timeouts
    }

    fn text(&self) -> String {
        if self.total() == 0 {
            return "no request was refused or timed out".to_owned();
        }
        format!(
            "SYSTEM_BUSY for {} lists, {} route reads and {} other requests; {} timeouts",
            self.refused_lists, self.refused_routes, self.refused_others, self.timeouts
        )
    }
}

impl Record {
    pub(crate) fn new(result: RunResult, extra: &ExtraOptions) -> Self {
        let mut extra_options = extra.clone();
        extra_options.overload = result
            .options
            .has_overload()
            .then(|| extra.overload_factor());
        Self {
            result,
            extra_options,
            route_width: extra.route_width,
            ..Self::default()
        }
    }

    /// The options that shape the load, as command-line arguments. Only runs that agree in them are comparable.
    pub(crate) fn load(&self) -> Vec<String> {
        let (options, mut extra) = (&self.result.options, self.extra_options.clone());
        extra.route_width.take_if(|_| options.same_topics);
        [options.load().words(), words(&extra)].concat()
    }

    /// Returns a shell command that repeats the run.
    pub(crate) fn command(&self) -> String {
        let command = vec![self.result.options.command()];
        [command, self.extra_words()].concat().join(" ")
    }

    pub(crate) fn extra_words(&self) -> Vec<String> {
        let words = words(&self.extra_options);
        words.iter().map(|word| word.replace('=', " ")).collect()
    }

    /// Fills in the options that `extra` leaves unset. Returns a note if this run had other latency thresholds.
    pub(crate) fn supply(&self, extra: &mut ExtraOptions) -> Option<&'static str> {
        extra.has_given_slow |= self.limits.is_some_and(|of| of.route == of.background);
        extra.route_width = extra.route_width.or(self.extra_options.route_width);
        extra.overload = extra.overload.or(self.extra_options.overload);
        extra.first_lists |= self.extra_options.first_lists;
        let had_one_limit = self.limits.is_none() && !self.result.is_paired();
        (had_one_limit && !extra.has_given_slow).then_some(
            "The baseline is from a release before 0.4.0, which had one limit for all requests. Its \
             verdict and answers.slow_share are not comparable.",
        )
    }

    pub(super) fn summary(&self) -> String {
        let lag = |lag: &LagReport| format!("Lag          {}", lag.text());
        let mut lines = Vec::from_iter(self.engine.iter().map(|it| format!("Engine       {it}")));
        lines.extend(self.traffic.as_ref().map(Traffic::line));
        lines.extend(self.lag.as_ref().map(lag));
        lines.extend(self.overload.iter().flat_map(Overload::lines));
        let line = |name: &str, [value, limit, excluded, result]: [String; 4]| {
            format!("{name:<60}{value:>20}{limit:>10}{excluded:>10}  {result}")
        };
        let titles = ["value", "limit", "excluded", "result"].map(str::to_owned);
        lines.extend([String::new(), line("threshold", titles)]);
        let rows = self.thresholds.iter();
        lines.extend(rows.map(|row| line(&row.name, row.cells())));
        summary_with(&self.result, lines)
    }

    /// Adds the pass/fail results in `rows`, and updates the verdict. New failures are listed first among the
    /// verdict's reasons.
    pub(crate) fn add_thresholds(&mut self, rows: Vec<Threshold>) {
        self.result.reasons.splice(..0, conclude(&rows).1);
        self.thresholds.extend(rows);
        self.result.verdict = conclude(&self.thresholds).0;
        self.result.exit_code = self.result.verdict.exit_code();
    }
}

impl Overload {
    pub(crate) const fn phases(&self) -> [&Failures; 4] {
        [&self.before, &self.during, &self.recovering, &self.after]
    }

    fn lines(&self) -> [String; 5] {
        let cpu = match &self.cpu {
            None => "loadgen did not throttle the server".to_owned(),
            Some(cpu) => format!(
                "full lists need {} of a CPU, {:.2} times the {} that the server could get; it used {}, \
                 and was paused for {:.0} ms at most",
                percent(cpu.lists_share),
                cpu.reached_multiple,
                percent(cpu.granted_share),
                percent(cpu.used_share),
                cpu.longest_pause_ms
            ),
        };
        let [before, during, recovering, after] = self.phases().map(Failures::text);
        [
            format!("Overload     {cpu}"),
            format!("  before     {before}"),
            format!("  during     {during}"),
            format!("  next {}   {recovering}", Time(RECOVERY_TIME)),
            format!("  after      {after}"),
        ]
    }
}
