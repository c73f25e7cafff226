//! Words the topics that have lost their routes, and those in which the monitor has found a fault.

use super::assessment::Assessment;
use crate::diagnosis::checks::finding::Finding;
use crate::diagnosis::checks::lists::{LOST_TOPICS, List};
use crate::diagnosis::checks::table::TOPIC_LOST;
use crate::diagnosis::faults::Fault;
use crate::diagnosis::phrases::{count, naming};
use crate::diagnosis::present::{Present, Scope};
use crate::diagnosis::record::open::AbsentTopic;
use crate::diagnosis::rejected::SEE_REJECTION;

impl<'a> Assessment<'a> {
    pub(super) async fn check_topics(&mut self, present: &'a Present, scope: Scope<'a>) {
        let (snapshot, open, faults) = (&*present.snapshot, &present.open, &present.faults);
        let (only, lost) = match scope {
            Scope::All => (None, lost_names(open.absent_topics())),
            Scope::Topic(topic, _) => (Some(topic), lost_names(open.absent_topic(topic))),
            Scope::Lists | Scope::Names(_) => return,
        };
        let mut gaps = Vec::new();
        if only.is_none_or(|it| snapshot.topic_id(it).is_none() && open.absent_topic(it).is_none())
        {
            gaps.extend(open.gaps().map(|(name, _)| &**name));
        }
        self.check_lost(present, lost, &gaps);
        for same in Fault::ALL.chunk_by(|a, b| a.code() == b.code()) {
            let has_fault = |id| same.iter().any(|fault| faults.has(*fault, id));
            let names = match only {
                Some(topic) if snapshot.topic_id(topic).is_some_and(has_fault) => vec![topic],
                Some(_) => Vec::new(),
                None => faults.topics(same, snapshot).await,
            };
            let list = same[0].list();
            self.findings.0.extend(finding_of(present, list, &names));
            self.lists.push((list, names));
        }
    }

    /// `gaps` are the absent broker names that may have taken along more topics than the record has.
    fn check_lost(&mut self, present: &Present, names: Vec<&'a str>, gaps: &[&str]) {
        let named = finding_of(present, LOST_TOPICS, &names);
        let named = named.map(|it| it.at_least(!gaps.is_empty()));
        let statement = format!(
            "The record of lost topics was full when {} left, so it may lack their topics",
            count(gaps.len(), "broker name", "broker names")
        );
        let unnamed = naming(&statement, gaps)
            .map(|text| Finding::new(TOPIC_LOST, text).about("BROKER", gaps.iter().copied()));
        let rejected = &present.rejected;
        let waits =
            |it: &&str| last_broker(present, it).is_some_and(|it| rejected.contains(it, None));
        for mut finding in named.into_iter().chain(unnamed) {
            if rejected.count() > 0 && names.iter().all(waits) {
                SEE_REJECTION.clone_into(&mut finding.remedy);
            }
            self.findings.0.push(finding);
        }
        self.lists.push((LOST_TOPICS, names));
    }
}

fn finding_of(present: &Present, list: &List, topics: &[&str]) -> Option<Finding> {
    let brokers = topics.iter().filter_map(|it| last_broker(present, it));
    let finding = list.finding(topics)?.about("BROKER", brokers);
    Some(finding.about("TOPIC", [topics[0]]))
}

fn last_broker<'a>(present: &'a Present, topic: &str) -> Option<&'a str> {
    present.open.absent_topic(topic)?.broker_name()
}

fn lost_names<'a>(topics: impl IntoIterator<Item = AbsentTopic<'a>>) -> Vec<&'a str> {
    let lost = topics.into_iter().filter(|it| it.is_lost);
    lost.map(|it| it.name).collect()
}
