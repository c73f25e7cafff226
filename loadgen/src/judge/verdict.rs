//! Decides on the verdict of a run, and on its exit code.
//!
//! A run is checked against a table of thresholds (`table.rs`). Each threshold yields a verdict,
//! and the worst of these is the verdict of the run.

pub(crate) mod table;
pub(crate) mod threshold;

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

use self::threshold::Threshold;
use crate::judge::stalls::Stalled;
use crate::units::percent;

/// CPU utilization above which loadgen is assumed to be unable to keep up.
pub(crate) const BUSY_LIMIT: f64 = 0.97;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    #[default]
    Ok,
    Slow,
    Saturated,
    WrongAnswers,
    /// The run is inconclusive about the server's speed, for example because loadgen itself lagged.
    Unclear,
}

impl Verdict {
    const fn severity(self) -> u8 {
        match self {
            Self::Ok => 0,
            Self::Unclear => 1,
            Self::Slow => 2,
            Self::Saturated => 3,
            Self::WrongAnswers => 4,
        }
    }

    pub const fn exit_code(self) -> i32 {
        match self {
            Self::Ok => 0,
            Self::Unclear => 3,
            Self::WrongAnswers => 4,
            Self::Slow | Self::Saturated => 5,
        }
    }

    pub const fn text(self) -> &'static str {
        match self {
            Self::Ok => "OK",
            Self::Slow => "SLOW SERVER",
            Self::Saturated => "SATURATED SERVER",
            Self::WrongAnswers => "WRONG ANSWERS",
            Self::Unclear => "NO VERDICT",
        }
    }
}

/// CPU placement of loadgen and the server, and the interference that they saw during the measurement.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Machine {
    pub tool_cpus: Vec<usize>,
    /// Process id of the server, if it is on this machine.
    pub server_pid: Option<i32>,
    pub server_cpus: Vec<usize>,
    /// Periods in which the hypervisor or other programs kept the server or loadgen from running.
    pub stalls: Stalled,
    /// Time for which the machine stalled during a burst. The burst is either many brokers starting at once,
    /// or the run's longest burst of route reads.
    #[serde(default)]
    pub stalled_in_mass_start_ms: f64,
    /// Steal time: the share of CPU time taken by the hypervisor.
    pub stolen_share: f64,
    /// Share of the CPU time that other programs used. Only known if the server is on this machine.
    pub other_programs_share: Option<f64>,
    /// Utilization of loadgen: its busy time as a share of the total.
    pub tool_busy_share: f64,
}

impl Machine {
    /// Says who took CPU time away, such as "the host took 5.0 % of the CPU time".
    pub(crate) fn takers(&self) -> impl Iterator<Item = String> {
        let others = self.other_programs_share.unwrap_or(0.0);
        [
            (self.stolen_share, "the host took"),
            (others, "other programs used"),
        ]
        .into_iter()
        .filter(|(share, _)| *share >= 0.001)
        .map(|(share, taker)| format!("{taker} {} of the CPU time", percent(share)))
    }
}

/// Returns the worst verdict among `rows`, and a reason for each threshold that did not pass, worst first.
pub(crate) fn conclude(rows: &[Threshold]) -> (Verdict, Vec<String>) {
    let mut missed: Vec<_> = rows
        .iter()
        .filter(|row| row.verdict != Verdict::Ok)
        .collect();
    missed.sort_by_key(|row| Reverse(row.verdict.severity()));
    let verdict = missed.first().map_or(Verdict::Ok, |row| row.verdict);
    (verdict, missed.into_iter().map(Threshold::reason).collect())
}

#[cfg(test)]
mod tests;
