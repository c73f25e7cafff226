//! A sentence that keeps its times apart from its words, so that the answers of several servers can be compared.

use serde::{Deserialize, Serialize, Serializer};

use crate::diagnosis::phrases::time;

/// Servers notice one event at different times, for example each at its own scan for silent brokers.
const SAME_EVENT_MS: u64 = 60_000;

/// In JSON, it is only its text.
#[derive(Default)]
pub(crate) struct Sentence {
    pub(crate) text: String,
    pub(crate) dates: Option<Dates>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Dates {
    /// Milliseconds since 1970.
    times: Vec<i64>,
    /// The sentence without them.
    words: String,
}

impl Sentence {
    /// `write` gets the `times` in words.
    pub(crate) fn dated<const N: usize>(
        times: [i64; N],
        write: impl Fn([String; N]) -> String,
    ) -> Self {
        let dates = Dates {
            times: times.into(),
            words: write(times.map(|_| String::new())),
        };
        Self {
            text: write(times.map(time)),
            dates: Some(dates),
        }
    }

    pub(super) fn push(&mut self, words: &str) {
        self.text += words;
        if let Some(dates) = &mut self.dates {
            dates.words += words;
        }
    }

    /// Whether the two differ at most in the times at which their servers noticed the same events.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        let (Some(own), Some(other)) = (&self.dates, &other.dates) else {
            return self.text == other.text;
        };
        let is_close = |(a, b): (&i64, &i64)| a.abs_diff(*b) <= SAME_EVENT_MS;
        own.words == other.words && own.times.iter().zip(&other.times).all(is_close)
    }
}

impl From<String> for Sentence {
    fn from(text: String) -> Self {
        Self { text, dates: None }
    }
}

impl From<&str> for Sentence {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl Serialize for Sentence {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_close_times_are_the_same_event() {
        let line = |broker: &str, seconds: i64| {
            Sentence::dated([1000 * seconds], |[at]| format!("{broker} left at {at}."))
        };
        assert!(line("a", 58).is_like(&line("a", 118)));
        assert!(!line("a", 58).is_like(&line("a", 119)));
        assert!(!line("a", 58).is_like(&line("b", 58)));
        let mut longer = line("a", 58);
        longer.push(" It is back.");
        assert!(!line("a", 58).is_like(&longer));
        // A server of 0.13.0 sends only the text.
        assert!(line("a", 58).is_like(&line("a", 58).text.into()));
    }

    #[test]
    fn name_that_looks_like_a_time_is_no_time() {
        let line = |name: i64| Sentence::dated([0], |[at]| format!("{} left at {at}.", time(name)));
        assert!(!line(1000).is_like(&line(2000)));
    }
}
