//! Parses durations and shares as people type them, and formats numbers for people.

use std::fmt::{self, Display};
use std::str::FromStr;

use clap::ValueEnum;
use clap::builder::PossibleValue;
use serde::{Deserialize, Serialize};

/// A time in nanoseconds: a point on the clock of a run, or a duration. The clock starts at 1, so 0
/// can mean "never".
pub(crate) type Nanos = u64;

pub(crate) const SECOND: Nanos = 1_000_000_000;
pub(crate) const MILLISECOND: Nanos = 1_000_000;

/// A duration option: `500us`, `200ms`, `1.5s`, `2m`, `1h` or `0`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Time(pub Nanos);

/// About 30 years, so that a sum of a few durations cannot overflow.
const MAX_TIME: u128 = 1_000_000_000 * SECOND as u128;
const UNITS: [(&str, Nanos); 3] = [("s", SECOND), ("ms", MILLISECOND), ("us", 1000)];

impl FromStr for Time {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match humantime::parse_duration(text).map(|time| time.as_nanos()) {
            Ok(nanos @ ..MAX_TIME) => Ok(Self(nanos as Nanos)),
            _ => Err("write a duration as 500us, 200ms, 30s, 2m, 1h or 0".to_owned()),
        }
    }
}

impl Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let exact = |(_, factor): &&(&str, Nanos)| self.0.is_multiple_of(*factor);
        match UNITS.iter().find(exact) {
            _ if self.0 == 0 => f.write_str("0"),
            Some((unit, factor)) => write!(f, "{}{unit}", self.0 / factor),
            None => write!(f, "{}us", self.0 as f64 / 1e3),
        }
    }
}

impl TryFrom<String> for Time {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Time> for String {
    fn from(time: Time) -> Self {
        time.to_string()
    }
}

/// Parses a share, written as `20%` or `0.2`, into a number from 0 to 1.
///
/// # Errors
/// The text is not a number or a percentage, or is outside of 0 to 100 %.
pub(crate) fn parse_share(text: &str) -> Result<f64, String> {
    let share = match text.strip_suffix('%') {
        Some(number) => number.parse().map(|percent: f64| percent / 100.0),
        None => text.parse(),
    };
    share
        .ok()
        .filter(|share| (0.0..=1.0).contains(share))
        .ok_or_else(|| "write a share as 20% or 0.2".to_owned())
}

/// Formats a latency given in microseconds with three significant digits: `999 us`, `1.23 ms`, `2.50 s`.
pub(crate) fn latency_text(us: f64) -> String {
    three_digits(us, &[" us", " ms", " s"])
}

/// Formats a count with three significant digits: `950`, `48.2k`, `1.30M`.
pub(crate) fn count_text(count: f64) -> String {
    three_digits(count, &["", "k", "M", "G"])
}

/// Formats `value` with three significant digits and the best-fitting unit. `value` is given in `units[0]`,
/// and each further unit is 1,000 times the previous one.
fn three_digits(value: f64, units: &[&str]) -> String {
    match units {
        [_, larger @ ..] if value >= 999.5 && !larger.is_empty() => {
            three_digits(value / 1e3, larger)
        }
        _ if value >= 99.95 || value == value.trunc() => format!("{value:.0}{}", units[0]),
        _ if value >= 9.995 => format!("{value:.1}{}", units[0]),
        _ => format!("{value:.2}{}", units[0]),
    }
}

/// Returns the doc comment of an enum variant, as captured by clap. Reports print it as the variant's label.
pub(crate) fn meaning(variant: &impl ValueEnum) -> String {
    let value = variant.to_possible_value();
    let help = value.as_ref().and_then(PossibleValue::get_help);
    help.map_or_default(ToString::to_string)
}

/// Rounds to three decimals, which is enough for a result file.
pub(crate) fn round(value: f64) -> f64 {
    (value * 1000.0).round() / 1000.0
}

/// Formats a time as seconds, with one decimal at most and without a unit.
pub(crate) fn seconds_text(time: Nanos) -> String {
    ((time as f64 / 1e8).round() / 10.0).to_string()
}

pub(crate) fn percent(share: f64) -> String {
    format!("{:.1} %", share * 100.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_and_written_alike() {
        for text in ["0", "500us", "200ms", "30s", "1500ms", "1.234us"] {
            assert_eq!(text.parse::<Time>().map(String::from), Ok(text.to_owned()));
        }
        assert_eq!("2m".parse(), Ok(Time(120 * SECOND)));
        assert_eq!("1h".parse(), Ok(Time(3600 * SECOND)));
        assert_eq!("1.5s".parse(), Ok(Time(1500 * MILLISECOND)));
        for text in ["", "5", "s", "-1s", "1x", "9999999h", "1e400s", "nans"] {
            assert!(text.parse::<Time>().is_err(), "{text}");
        }
    }

    #[test]
    fn shares_are_between_nothing_and_all() {
        assert_eq!((parse_share("20%"), parse_share("0.2")), (Ok(0.2), Ok(0.2)));
        for text in ["101%", "2", "-1%", "half"] {
            assert!(parse_share(text).is_err(), "{text}");
        }
    }

    #[test]
    fn numbers_have_three_digits() {
        let latencies = [0.0, 5.27, 999.0, 1234.0, 45_678.0, 999_999.0, 2.5e6].map(latency_text);
        let expected = [
            "0 us", "5.27 us", "999 us", "1.23 ms", "45.7 ms", "1.00 s", "2.50 s",
        ];
        assert_eq!(latencies, expected);
        let counts = [950.0, 48_213.0, 1_300_000.0].map(count_text);
        assert_eq!(counts, ["950", "48.2k", "1.30M"]);
    }
}
