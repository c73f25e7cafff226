//! The text of a refusal that `--accept` overrides. It leaves out no topic, so that one more run is enough.

use std::collections::{BTreeMap, BTreeSet};

use super::survey::PlacedTopics;

/// Linux limits one argument to 128 KiB, and a broker limits a topic's name to 255 bytes.
const TOPICS_PER_ARGUMENT: usize = 500;

#[derive(Default)]
pub(super) struct Refusal {
    pub(super) lines: Vec<String>,
    /// The topics that `--accept` must name.
    pub(super) topics: BTreeSet<String>,
}

impl Refusal {
    /// Adds a reason, unless it has no `topics`. Topics with the same broker names in `places` share a line, in
    /// which they keep their order.
    pub(super) fn add(
        &mut self,
        statement: &str,
        topics: impl IntoIterator<Item = String>,
        places: &PlacedTopics,
        advice: &str,
    ) {
        let mut brokers_of = BTreeMap::<_, Vec<_>>::new();
        for (broker, topic) in places {
            brokers_of.entry(topic).or_default().push(&**broker);
        }
        let mut by_brokers = BTreeMap::<_, Vec<_>>::new();
        for topic in topics {
            let brokers = brokers_of.get(&topic).map_or_default(|it| it.join(", "));
            by_brokers.entry(brokers).or_default().push(topic.clone());
            self.topics.insert(topic);
        }
        if by_brokers.is_empty() {
            return;
        }
        self.lines.push(format!("{statement}:"));
        for (brokers, topics) in by_brokers {
            (self.lines).push(format!("  on {brokers}: {}", topics.join(", ")));
        }
        self.lines.push(format!("  {advice}"));
    }
}

/// Returns the arguments that accept `topics`.
pub(super) fn accepting<'a>(topics: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    let topics = Vec::from_iter(topics.into_iter().map(String::as_str));
    let lists = topics.chunks(TOPICS_PER_ARGUMENT).map(|it| it.join(","));
    lists.flat_map(|list| option("--accept", &list)).collect()
}

/// Returns the arguments of an option, whose value may itself look like an option.
pub(super) fn option(name: &str, value: &str) -> Vec<String> {
    match value.starts_with('-') {
        true => vec![format!("{name}={value}")],
        false => vec![name.to_owned(), value.to_owned()],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_long_topics_fit_into_arguments() {
        let topics = Vec::from_fn(1200, |number| format!("{number:0255}"));
        let words = accepting(&topics);
        assert!(words.iter().all(|word| word.len() < 128 << 10));
        let lists = words.iter().filter(|word| *word != "--accept");
        assert!(lists.flat_map(|list| list.split(',')).eq(&topics));
        assert_eq!(accepting(&["-t".to_owned()]), ["--accept=-t"]);
    }
}
