//! A finding with the facts that it describes.

use crate::diagnosis::checks::finding::Finding;
use crate::diagnosis::rules::fact::{Fact, sorted};

pub(crate) struct Statement<'a> {
    pub(crate) finding: Finding,
    /// Empty if the finding only adds advice to another one.
    pub(crate) facts: Vec<&'a Fact<'a>>,
    /// Whether it counts the broker names that have no broker left. Another statement has the same facts too.
    pub(crate) is_about_gone_names: bool,
}

impl<'a> Statement<'a> {
    pub(super) fn new(finding: Finding, facts: impl IntoIterator<Item = &'a Fact<'a>>) -> Self {
        Self {
            finding,
            facts: facts.into_iter().collect(),
            is_about_gone_names: false,
        }
    }
}

/// The broker names, sorted. Each server notices events in its own order, but all must write the same sentence.
pub(super) fn names_of<'a>(facts: &[Fact<'a>]) -> Vec<&'a str> {
    sorted(facts.iter().filter_map(Fact::broker_name))
}
