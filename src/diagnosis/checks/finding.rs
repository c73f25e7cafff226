//! The result of a health check that has failed.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::table::{Check, Severity};
use crate::diagnosis::phrases::shell_word;
use crate::route::Name;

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
    /// The brokers and broker names that fail the check. Each gets an incident.
    #[serde(skip)]
    pub(crate) subjects: Vec<Failing>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Failing {
    pub(crate) broker_name: Name,
    /// Set if the subject is one broker.
    pub(crate) addr: Option<Name>,
    /// When the failure began, if that is known.
    pub(crate) since: Option<i64>,
    /// Empty if the check's code says all.
    pub(crate) why: Cow<'static, str>,
}

impl Failing {
    pub(crate) fn name(broker_name: impl Into<Name>, why: impl Into<Cow<'static, str>>) -> Self {
        Self {
            broker_name: broker_name.into(),
            why: why.into(),
            ..Self::default()
        }
    }

    pub(crate) fn at(mut self, addr: &Name, since: Option<i64>) -> Self {
        (self.addr, self.since) = (Some(addr.clone()), since);
        self
    }
}

impl Finding {
    pub(crate) fn new(check: &Check, text: impl Into<String>) -> Self {
        Self {
            code: check.code.to_owned(),
            severity: check.severity,
            text: text.into(),
            remedy: check.remedy.to_owned(),
            broker_names: Vec::new(),
            subjects: Vec::new(),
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

    pub(crate) fn of(mut self, subjects: impl IntoIterator<Item = Failing>) -> Self {
        self.subjects.extend(subjects);
        self
    }

    pub(crate) fn of_names(self, names: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        self.of(names
            .into_iter()
            .map(|name| Failing::name(name.as_ref(), "")))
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

    /// Adds a finding about `subjects`, if there is a `text`.
    pub(crate) fn add_of(
        &mut self,
        check: &Check,
        text: Option<String>,
        subjects: impl IntoIterator<Item = Failing>,
    ) {
        (self.0).extend(text.map(|text| Finding::new(check, text).of(subjects)));
    }

    pub(crate) fn of(&self, severity: Severity) -> impl Iterator<Item = &Finding> {
        self.0.iter().filter(move |it| it.severity == severity)
    }

    pub(crate) fn texts(&self, severity: Severity) -> Vec<String> {
        self.of(severity).map(|it| it.text.clone()).collect()
    }
}

/// One line for each different remedy.
pub(crate) fn remedies<'a>(findings: impl IntoIterator<Item = &'a Finding>) -> Vec<String> {
    let mut lines = Vec::new();
    for Finding { code, remedy, .. } in findings {
        let line = format!("{code}: {remedy}");
        if !lines.contains(&line) {
            lines.push(line);
        }
    }
    lines
}
