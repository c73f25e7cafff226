//! Fields of the result file that cannot be added to [`RunResult`] without breaking its API.
//! Earlier releases of loadgen ignore these fields when they read the file.

use std::error::Error;
use std::path::Path;

use namesrv::settings::text::decode_strictly;
use serde::Serialize;
use serde_json::Value;

use crate::host::read_text;
use crate::judge::lag::LagReport;
use crate::judge::limits::Limits;
use crate::judge::samples::{Phase, RECOVERY_TIME, Samples};
use crate::judge::tally::{Counter, Tally};
use crate::judge::verdict::conclude;
use crate::judge::verdict::threshold::Threshold;
use crate::options::ExtraOptions;
use crate::plan::request::Op;
use crate::report::result::RunResult;
use crate::report::text::{percent, summary_with};
use crate::units::{Time, count_text};

/// Everything that `--json` writes about a run.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct ExtendedResult {
    #[serde(flatten)]
    pub result: RunResult,
    pub(crate) thresholds: Vec<Threshold>,
    pub(crate) limits: Limits,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) route_width: Option<f64>,
    pub(crate) lag: LagReport,
    pub(crate) traffic: Traffic,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) overload: Option<Overload>,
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

impl ExtendedResult {
    /// Returns the text report that loadgen prints at the end of a run.
    pub fn summary(&self) -> String {
        let lag = format!("Lag          {}", self.lag.text());
        let mut lines = vec![self.traffic.line(), lag];
        lines.extend(self.overload.iter().flat_map(Overload::lines));
        let line = |name: &str, [value, limit, excluded, result]: [String; 4]| {
            format!("{name:<60}{value:>20}{limit:>10}{excluded:>10}  {result}")
        };
        let titles = ["value", "limit", "excluded", "result"].map(str::to_owned);
        lines.extend([String::new(), line("threshold", titles)]);
        lines.extend(
            self.thresholds
                .iter()
                .map(|row| line(&row.name, row.cells())),
        );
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

impl ExtraOptions {
    /// Fills in unset options from `baseline`, the result file of an earlier run. Returns a note
    /// for the user if that run used different latency thresholds.
    ///
    /// # Errors
    /// The file cannot be read, or is not JSON.
    pub fn inherit(&mut self, baseline: &Path) -> Result<Option<&'static str>, Box<dyn Error>> {
        let file: Value = serde_json::from_str(&read_text(baseline, decode_strictly)?)?;
        let limits = &file["limits"];
        self.has_given_slow |= limits.is_object() && limits["route"] == limits["background"];
        self.route_width = self.route_width.or_else(|| file["route_width"].as_f64());
        let factor = file["overload"]["wanted_multiple"].as_f64();
        self.overload = self.overload.or(factor);
        Ok((!limits.is_object() && !self.has_given_slow).then_some(
            "The baseline is from a release before 0.4.0, which had one limit for all requests. Its \
             verdict and answers.slow_share are not comparable.",
        ))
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
