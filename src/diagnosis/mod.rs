//! What is wrong in a cluster, what was wrong, and why.
//!
//! An **incident** is one health check's finding about one subject, with a beginning, an end and a cause. The
//! [`monitor`] runs the [`rules`] of the [`checks`] on whatever has changed, and keeps their incidents in the [`record`], from
//! which the [`lines`] of the log come. The status page, the commands, the metrics and [`why`] run the same
//! rules on the same [`present`]. Rules return facts, and [`words`] come last.

pub(crate) mod checks;
pub(crate) mod conflicts;
pub(crate) mod controller;
pub(crate) mod faults;
pub(crate) mod history;
pub(crate) mod incident;
pub(crate) mod lines;
pub(crate) mod list;
pub(crate) mod monitor;
pub(crate) mod phrases;
pub(crate) mod present;
pub(crate) mod record;
pub(crate) mod rejected;
pub(crate) mod report;
pub(crate) mod rules;
pub(crate) mod system_topics;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod why;
pub(crate) mod words;
pub(crate) mod writable;
