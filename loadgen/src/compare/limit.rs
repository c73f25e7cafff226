//! Conditions on a metric, for `--fail-if` and `--slo`.

use crate::report::metric::{check_path, is_extended};

/// Units allowed in a condition: (metric name suffix, unit, conversion factor). For example, `2ms` means 2000
/// for a metric that ends in `_us`.
const UNITS: [(&str, &str, f64); 14] = [
    ("_us", "us", 1.0),
    ("_us", "ms", 1e3),
    ("_us", "s", 1e6),
    ("_us", "m", 6e7),
    ("_ms", "ms", 1.0),
    ("_ms", "s", 1e3),
    ("_per_s", "k", 1e3),
    ("_per_s", "M", 1e6),
    ("_bytes", "KiB", 1024.0),
    ("_bytes", "MiB", 1_048_576.0),
    ("_bytes", "GiB", 1_073_741_824.0),
    ("_share", "%", 0.01),
    ("", "x", 1.0),
    ("", "", 1.0),
];

/// A condition on a metric, such as `requests.route.p99_us < 2ms` or `server.memory_bytes >= 1.1x`. The
/// operator is `<`, `<=`, `>` or `>=`.
#[derive(Clone, Debug)]
pub(crate) struct Limit {
    pub(crate) metric: String,
    is_above: bool,
    is_inclusive: bool,
    value: f64,
    /// Whether `value` is a ratio such as `1.1x`, relative to server A of a comparison or to `--baseline`.
    pub(crate) is_ratio: bool,
}

impl Limit {
    /// Parses a condition. Accepts the metrics of result files, plus any name for which `is_known` is true.
    pub(crate) fn parse(text: &str, is_known: fn(&str) -> bool) -> Result<Self, String> {
        let shape = "write a metric, < or >, and a number with a unit that suits the metric, as in \
                     `requests.route.p99_us > 2ms`; --fail-if also takes `slower` and `inconclusive`";
        let at = text.find(['<', '>']).ok_or(shape)?;
        let (metric, rest) = (text[..at].trim(), &text[at + 1..]);
        let limit = rest.trim_prefix('=').trim();
        let is_ratio = limit.ends_with('x');
        if !is_known(metric) && (is_ratio || !is_extended(metric)) {
            check_path(metric)?;
        }
        let mut units = UNITS.iter().filter(|(ending, ..)| metric.ends_with(ending));
        let value = units.find_map(|(_, unit, size)| {
            Some(limit.strip_suffix(unit)?.trim().parse::<f64>().ok()? * size)
        });
        Ok(Self {
            metric: metric.to_owned(),
            is_above: text[at..].starts_with('>'),
            is_inclusive: rest.starts_with('='),
            value: value.filter(|value| !value.is_nan()).ok_or(shape)?,
            is_ratio,
        })
    }

    /// Whether the condition holds for this value.
    pub(crate) const fn holds_for(&self, value: f64) -> bool {
        if value == self.value {
            self.is_inclusive
        } else {
            (value > self.value) == self.is_above
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_have_the_units_of_their_metric() {
        for (text, inside, outside) in [
            ("requests.route.p99_us < 2ms", 1999.0, 2000.0),
            ("requests.route.p99_us<=2e3", 2000.0, 2001.0),
            ("requests.route.answered_per_s >= 48k", 48_000.0, 47_999.0),
            ("server.memory_bytes > 1MiB", 1_048_577.0, 1_048_576.0),
            ("server.cpu_per_request_us > 1.05x", 1.06, 1.04),
        ] {
            let holds = Limit::parse(text, |_| false)
                .map(|limit| [inside, outside].map(|value| limit.holds_for(value)));
            assert_eq!(holds, Ok([true, false]), "{text}");
        }
        for wrong in [
            "server.memory_bytes > 2ms",
            "server.cpu_per_request_us > NaN",
            "server.cpu_per_request_us",
            "requests.route.p98_us < 1ms",
        ] {
            assert!(Limit::parse(wrong, |_| false).is_err(), "{wrong}");
        }
    }
}
