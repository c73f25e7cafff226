//! The words about a health check that has failed, as reports and pages carry them.

use serde::{Deserialize, Serialize};

use super::table::{Check, Severity};
use crate::diagnosis::phrases::shell_word;

/// The fields are texts, so that a command can show the checks of a later release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Finding {
    pub(crate) code: String,
    pub(crate) severity: Severity,
    pub(crate) text: String,
    pub(crate) remedy: String,
    /// The groups whose brokers lack topics.
    #[serde(default, rename = "brokerNames", skip_serializing_if = "Vec::is_empty")]
    pub(crate) broker_names: Vec<String>,
}

impl Finding {
    pub(crate) fn new(check: &Check, text: impl Into<String>) -> Self {
        Self {
            code: check.code.to_owned(),
            severity: check.severity,
            text: text.into(),
            remedy: check.remedy.to_owned(),
            broker_names: Vec::new(),
        }
    }

    pub(crate) fn is(&self, check: &Check) -> bool {
        self.code == check.code
    }

    /// Says that a full record may hide further subjects.
    pub(crate) fn at_least(mut self, is_incomplete: bool) -> Self {
        if is_incomplete {
            self.text.insert_str(0, "At least ");
        }
        self
    }

    pub(crate) fn at(mut self, broker_names: &[impl ToString]) -> Self {
        self.broker_names = broker_names.iter().map(ToString::to_string).collect();
        self
    }

    /// Puts the subject in the place of a word such as `BROKER` in the remedy's commands, if there is only one.
    /// A name that a shell would interpret is left out, because peers choose the names.
    pub(crate) fn about<'a>(
        mut self,
        word: &str,
        subjects: impl IntoIterator<Item = &'a str>,
    ) -> Self {
        let mut subjects = subjects.into_iter();
        if let Some(first) = subjects.next()
            && subjects.all(|other| other == first)
            && shell_word(first) == first
            && !first.starts_with('-')
        {
            self.remedy = self
                .remedy
                .replace(&format!(" {word}`"), &format!(" {first}`"));
        }
        self
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Findings(pub(crate) Vec<Finding>);

impl Findings {
    pub(crate) fn add(&mut self, check: &Check, texts: impl IntoIterator<Item = String>) {
        self.0
            .extend(texts.into_iter().map(|text| Finding::new(check, text)));
    }

    pub(crate) fn of(&self, severity: Severity) -> impl Iterator<Item = &Finding> {
        self.0.iter().filter(move |it| it.severity == severity)
    }

    pub(crate) fn texts(&self, severity: Severity) -> Vec<String> {
        self.of(severity).map(|it| it.text.clone()).collect()
    }
}
