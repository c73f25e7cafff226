//! Memory watermarks: the thresholds at which backpressure starts for each kind of work.
//!
//! Each watermark is a fraction of the memory limit, between [`LOWEST_WATERMARK`] and [`HIGHEST_WATERMARK`].
//! Some watermarks also trigger when connection buffers fill a fraction of their own budget
//! (`kept_total_bytes`). This buffer budget applies even without a memory limit.
//!
//! If the baseline exceeds half of the limit, all watermarks except the lowest and the connection limit are spread
//! over the memory above it.

use super::tuning::Ratio;

/// Fraction of the memory limit at which backpressure starts.
pub(super) const LOWEST_WATERMARK: Ratio = Ratio(1, 2);
/// Fraction of the memory limit at which even large broker requests must wait. The remainder is headroom for
/// the program's code and for unread data in socket buffers.
pub(super) const HIGHEST_WATERMARK: Ratio = Ratio(7, 8);

/// A memory usage threshold. Each variant describes the backpressure that applies above it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Watermark {
    /// Requests above 1 KiB must be granted memory before they are read.
    ReadAhead,
    /// Large responses that are built for a single request must wait.
    OwnResponse,
    /// The number of connections may not grow further. Memory for in-flight requests and responses does not
    /// count towards this watermark.
    Connection,
    /// Responses with a shared body, such as the broker list, must wait.
    SharedResponse,
    /// Large frames are received one at a time.
    Frames,
    /// Each connection may buffer only one small response.
    Pipelining,
    /// Even requests from brokers must wait. This delays large frames, the parsing of registrations, and
    /// large commands to the writer.
    Broker,
}

impl Watermark {
    /// Returns this watermark's two thresholds, in thousandths. The first is a position between
    /// [`LOWEST_WATERMARK`] (0) and [`HIGHEST_WATERMARK`] (1000). The second is a fraction of the budget for
    /// connection buffers.
    const fn per_mille(self) -> (usize, Option<usize>) {
        match self {
            Self::ReadAhead => (0, Some(200)),
            Self::OwnResponse => (125, Some(500)),
            Self::Connection => (250, None),
            Self::SharedResponse => (250, Some(625)),
            Self::Frames => (375, None),
            Self::Pipelining => (500, Some(750)),
            Self::Broker => (1000, None),
        }
    }

    #[inline]
    pub(super) fn between(self, lowest_bytes: usize, highest_bytes: usize) -> usize {
        lowest_bytes
            + Ratio(self.per_mille().0, 1000).of(highest_bytes.saturating_sub(lowest_bytes))
    }

    /// Returns this watermark's threshold for connection buffers, in bytes. `budget_bytes` is the total
    /// budget for those buffers. Returns `None` if the watermark applies only to the memory limit.
    #[inline]
    pub(super) fn in_buffer_budget(self, budget_bytes: usize) -> Option<usize> {
        Some(Ratio(self.per_mille().1?, 1000).of(budget_bytes))
    }
}

#[cfg(all(test, feature = "controller"))]
mod tests {
    use super::Watermark::*;
    use super::*;
    use crate::manual::{assert_page_has_table, table};

    #[test]
    fn manual_lists_the_watermarks() {
        const TOTAL: usize = 100_000;
        let effects = [
            (
                ReadAhead,
                "Requests above 1 KiB are read only as memory is granted.",
            ),
            (
                OwnResponse,
                "Long responses that are built for one request wait.",
            ),
            (
                Connection,
                "The connection limit is reached. Only baseline usage counts.",
            ),
            (
                SharedResponse,
                "Broker lists and other shared responses wait.",
            ),
            (Frames, "Large requests are received one at a time."),
            (
                Pipelining,
                "Each connection gets one short response at a time.",
            ),
            (
                Broker,
                "Large requests wait, and are refused if no memory is freed.",
            ),
        ];
        let percent = |bytes: usize| format!("{} %", (100 * bytes + TOTAL / 2) / TOTAL);
        let rows = effects.map(|(watermark, effect)| {
            let in_limit =
                watermark.between(LOWEST_WATERMARK.of(TOTAL), HIGHEST_WATERMARK.of(TOTAL));
            let in_budget = watermark.in_buffer_budget(TOTAL).map(percent);
            [
                percent(in_limit),
                in_budget.unwrap_or_default(),
                effect.to_owned(),
            ]
        });
        let columns = ["memory limit", "buffer budget", "above the watermark"];
        assert_page_has_table("docs/reference/overload.md", &table(columns, rows));
    }
}
