//! The lines of the log about incidents and about changed topics.

pub(super) mod changes;
pub(super) mod incidents;

use std::borrow::Cow;
use std::mem::take;

use super::phrases::{is_plain, list, quoted};
use crate::route::Name;

/// A longer list of names continues in another line.
const LINE_BYTES: usize = 2000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Class {
    #[default]
    Incident,
    /// The queues of an application's topics have changed, or were removed.
    Change,
    Addition,
    /// RocketMQ manages these topics itself.
    Routine,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Line {
    /// Milliseconds since 1970.
    pub(crate) time: i64,
    pub(crate) message: &'static str,
    pub(crate) class: Class,
    pub(crate) topics: Vec<Name>,
    /// Further topics, whose names are left out.
    pub(crate) unnamed: usize,
    pub(crate) brokers: Vec<Name>,
    /// Further broker names, which are left out.
    pub(crate) more_brokers: usize,
    /// Empty, or one for each of `brokers`.
    pub(crate) addrs: Vec<Name>,
    /// The other fields, with their names.
    pub(crate) details: Vec<(&'static str, Cow<'static, str>)>,
}

impl Line {
    /// Lines of about [`LINE_BYTES`] at most.
    pub(crate) fn into_parts(mut self) -> Vec<Self> {
        self.topics.sort_unstable();
        let topics = take(&mut self.topics);
        if !topics.is_empty() {
            let unnamed = take(&mut self.unnamed);
            let mut parts = Vec::from_iter(runs(&topics).map(|run| Self {
                topics: run.to_vec(),
                ..self.clone()
            }));
            if let Some(last) = parts.last_mut() {
                last.unnamed = unnamed;
            }
            return parts;
        }
        let (brokers, addrs) = (take(&mut self.brokers), take(&mut self.addrs));
        // Each broker has an address, or none has.
        let longer = if addrs.is_empty() { &brokers } else { &addrs };
        let (mut brokers, mut addrs) = (brokers.iter().cloned(), addrs.iter().cloned());
        let parts = Vec::from_iter(runs(longer).map(|run| Self {
            brokers: brokers.by_ref().take(run.len()).collect(),
            addrs: addrs.by_ref().take(run.len()).collect(),
            ..self.clone()
        }));
        if parts.is_empty() { vec![self] } else { parts }
    }

    /// All fields, with at most `named` names in each list.
    pub(crate) fn fields(&self, named: usize) -> Vec<(&'static str, String)> {
        let names = |names: &[Name], more: usize| {
            let first = names.iter().take(named).map(|name| quoted(name));
            list(first, names.len() + more)
        };
        let mut fields = Vec::new();
        if !self.topics.is_empty() {
            fields.push(("topics", names(&self.topics, 0)));
        }
        if self.unnamed > 0 {
            fields.push(("unnamed", self.unnamed.to_string()));
        }
        if !self.brokers.is_empty() {
            fields.push(("broker", names(&self.brokers, self.more_brokers)));
        }
        if !self.addrs.is_empty() {
            let first = self.addrs.iter().take(named);
            fields.push(("addr", list(first, self.addrs.len())));
        }
        fields.extend(self.details.iter().map(|it| (it.0, it.1.to_string())));
        fields
    }
}

/// Cuts `names` into runs of about [`LINE_BYTES`].
fn runs(names: &[Name]) -> impl Iterator<Item = &[Name]> {
    let mut bytes = 0;
    names.split_inclusive(move |name| {
        bytes += name_bytes(name);
        let is_full = bytes > LINE_BYTES;
        bytes *= usize::from(!is_full);
        is_full
    })
}

/// The most that a name takes in a list of the log, which escapes it a second time.
fn name_bytes(name: &str) -> usize {
    match is_plain(name) {
        true => name.len() + 2,
        false => format!("{:?}", quoted(name)).len(),
    }
}
