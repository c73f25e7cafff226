//! The reasons to refuse a switch that `--accept` and `--force` can override.

use std::cell::RefCell;
use std::collections::BTreeSet;

use super::Switch;
use super::controllers::Replica;
use super::member::{self, Topics};
use super::pace::Obstacle;
use crate::route::kv::drain::Drain;
use crate::server::commands::drain::survey::Survey;
use crate::server::commands::drain::{SHOWN, print, stranded, union};
use crate::server::log::phrases;

/// Refuses, or prints each overridden guard once.
pub(super) struct Guards<'a> {
    switch: &'a Switch<'a>,
    printed: RefCell<BTreeSet<String>>,
}

impl<'a> Guards<'a> {
    pub(super) fn new(switch: &'a Switch<'a>) -> Self {
        let printed = RefCell::default();
        Self { switch, printed }
    }

    pub(super) fn pass(&self, risks: impl IntoIterator<Item = String>) -> Result<(), Obstacle> {
        let risks: Vec<_> = risks.into_iter().collect();
        if !risks.is_empty() && !self.switch.force {
            let risks = risks.join("; ");
            return Err(Obstacle::Final(format!(
                "{risks}. Add --force to switch anyway"
            )));
        }
        for risk in risks {
            self.warn(format!("{risk} (overridden by --force)"));
        }
        Ok(())
    }

    fn warn(&self, text: String) {
        let line = format!("warning: {text}");
        if self.printed.borrow_mut().insert(text) {
            print(&line);
        }
    }

    /// The risks of the topics that the operator has not accepted. Takes those out of the surveys.
    pub(super) fn of_topics(&self, surveys: &mut [Survey], of_master: &Topics) -> Vec<String> {
        let accepted = self.switch.accepted;
        let ordered = of_master.iter().filter(|(_, topic)| topic.is_ordered);
        let (mut spared, mut fixed): (BTreeSet<_>, BTreeSet<_>) = ordered
            .map(|(name, _)| name.clone())
            .partition(|name| accepted.contains(name));
        for topics in surveys.iter_mut().filter_map(|it| it.topics.as_mut()) {
            spared.extend(topics.accept(accepted));
        }
        if !spared.is_empty() {
            self.warn(format!(
                "sends to these topics can fail or lose their order: {} (overridden by --accept)",
                first_of(&spared)
            ));
        }
        let surveys: Vec<_> = surveys.iter().collect();
        let state = "have no other group that is writable and not silent, so their sends fail during the switch";
        let mut risks = stranded(self.switch.order(Some(Drain::ReadOnly)), &surveys, state);
        let undrainable = union(&surveys, |topics| &topics.undrainable);
        fixed.extend(undrainable.into_iter().map(|(_, topic)| topic));
        if !fixed.is_empty() {
            risks.push(format!(
                "these topics are ordered or static, so their sends can fail or lose their order: {}",
                first_of(&fixed)
            ));
        }
        if !risks.is_empty() && !self.switch.force {
            risks.push("--accept TOPIC,... allows that for single topics".to_owned());
        }
        risks
    }

    /// Whatever its settings, a master acknowledges a retry before a slave has it
    /// (`AbstractSendMessageProcessor.consumerSendMsgBack`), and the consumer then commits its offset.
    pub(super) fn of_retries(&self, master: &Replica) -> Result<Option<String>, String> {
        let groups = self.switch.ask(&master.addr, member::retrying_groups)?;
        Ok((!groups.is_empty()).then(|| {
            format!(
                "the master has stored retries of these consumer groups within the last minute: {}. An \
                 election can lose such messages, even with allAckInSyncStateSet=true. Drain the group, \
                 and switch when its retries have stopped",
                first_of(&groups)
            )
        }))
    }
}

fn first_of(names: &BTreeSet<String>) -> String {
    phrases::list(names.iter().take(SHOWN), names.len())
}
