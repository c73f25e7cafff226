//! The mean of the logarithms of measured ratios, and its confidence bounds.

use std::ops::Range;

use statrs::distribution::{ContinuousCDF, StudentsT};
use statrs::statistics::Statistics;

/// A trimmed mean leaves out one in this many samples at each end.
const TRIMMED_ONE_IN: usize = 5;

pub(super) struct Mean {
    pub(super) log: f64,
    /// The indexes of the samples that count.
    pub(super) kept: Range<usize>,
    standard_error: f64,
}

impl Mean {
    /// The standard error follows Yuen's method: it comes from the winsorized samples, in which each one that was
    /// left out counts as the nearest one that remains. Without trimming, that is Student's method.
    pub(super) fn of_sorted(logs: &[f64], is_trimmed: bool) -> Self {
        let cut = usize::from(is_trimmed) * logs.len() / TRIMMED_ONE_IN;
        let kept = cut..logs.len() - cut;
        let winsorized = (0..logs.len()).map(|at| logs[at.clamp(kept.start, kept.end - 1)]);
        let squares = winsorized.population_variance() * logs.len() as f64;
        let count = kept.len() as f64;
        Self {
            log: logs[kept.clone()].mean(),
            standard_error: (squares / (count * (count - 1.0))).sqrt(),
            kept,
        }
    }

    /// The distance from the mean to a bound beyond which the truth lies with the probability `level`. `None` for
    /// a single sample.
    pub(super) fn reach(&self, level: f64) -> Option<f64> {
        let t = StudentsT::new(0.0, 1.0, self.kept.len() as f64 - 1.0).ok()?;
        Some(t.inverse_cdf(1.0 - level) * self.standard_error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_of_a_trimmed_mean_is_that_of_yuen() {
        let mean = Mean::of_sorted(&[-7.0, -1.0, 0.1, 0.2, 0.3, 0.4, 0.5, 0.9, 5.0, 9.0], true);
        // The winsorized samples have 0.1 and 0.9 three times each, and their squared deviations add up to 1.064.
        // 2.5706 is Student's t for 95 % and five degrees of freedom.
        let reach = 2.5706 * (1.064_f64 / (6.0 * 5.0)).sqrt();
        assert!((mean.log - 0.4).abs() < 1e-4);
        assert!((mean.reach(0.025).expect("a bound") - reach).abs() < 1e-4);
    }
}
