//! Sections of a run's result: the `--fail-if` conditions, the traffic, and the scenario `overload`.

use std::fmt::{self, Display};

use serde::{Deserialize, Serialize};

use crate::judge::samples::{Phase, RECOVERY_TIME, Samples};
use crate::judge::tally::{Counter, Tally};
use crate::plan::request::Op;
use crate::units::{Time, count_text, percent, seconds_text};

/// The outcome of a `--fail-if` condition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checked {
    pub fail_if: String,
    pub failed: bool,
    /// `slower` has neither shown nor excluded a regression.
    #[serde(default)]
    pub is_undecided: bool,
    pub found: String,
}

impl Display for Checked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { fail_if, found, .. } = self;
        let word = match (self.failed, self.is_undecided) {
            (true, _) => "FAILED",
            (false, true) => "NO VERDICT",
            (false, false) => "passed",
        };
        write!(f, "fail if `{fail_if}`: {word}, found {found}")
    }
}

/// Marks the result of a run that a signal has ended early.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Partial {
    /// The part of `--duration` that the figures cover.
    pub(crate) measured_s: f64,
}

impl Partial {
    pub(crate) fn text(self, duration: Time) -> String {
        let [measured, total] = [(self.measured_s * 1e9) as u64, duration.0].map(seconds_text);
        match self.measured_s > 0.0 {
            true => format!("partial result, interrupted after {measured} of {total} s"),
            false => "partial result, interrupted before the measurement".to_owned(),
        }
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

    pub(super) fn line(&self) -> String {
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

impl Overload {
    pub(crate) const fn phases(&self) -> [&Failures; 4] {
        [&self.before, &self.during, &self.recovering, &self.after]
    }

    pub(super) fn lines(&self) -> [String; 5] {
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
