//! Lists the topics that have lost their routes, and those in which the monitor has found a fault.

use super::fact::{Cause, Fact, Subject};
use crate::diagnosis::checks::table::TOPIC_LOST;
use crate::diagnosis::faults::Fault;
use crate::diagnosis::present::{Present, Scope};
use crate::diagnosis::record::open::AbsentTopic;

pub(super) async fn check<'a>(present: &'a Present, scope: Scope<'a>) -> Vec<Fact<'a>> {
    let (snapshot, open, faults) = (&*present.snapshot, &present.open, &present.faults);
    let (only, lost) = match scope {
        Scope::All => (None, lost_names(open.absent_topics())),
        Scope::Topic(topic, _) => (Some(topic), lost_names(open.absent_topic(topic))),
        Scope::Lists | Scope::Names(_) => return Vec::new(),
    };
    let (mut facts, mut gaps) = (Vec::new(), Vec::new());
    if only.is_none_or(|it| snapshot.topic_id(it).is_none() && open.absent_topic(it).is_none()) {
        gaps.extend(open.gaps().map(|(name, _)| &**name));
    }
    if !lost.is_empty() || !gaps.is_empty() {
        facts.push(Fact::new(
            TOPIC_LOST,
            Subject::Topics(lost),
            Cause::RoutesLost { gaps },
        ));
    }
    for same in Fault::ALL.chunk_by(|a, b| a.code() == b.code()) {
        let has_fault = |id| same.iter().any(|fault| faults.has(*fault, id));
        let names = match only {
            Some(topic) if snapshot.topic_id(topic).is_some_and(has_fault) => vec![topic],
            Some(_) => Vec::new(),
            None => faults.topics(same, snapshot).await,
        };
        if !names.is_empty() {
            let list = same[0].list();
            facts.push(Fact::new(
                list.check,
                Subject::Topics(names),
                Cause::TopicFault(list),
            ));
        }
    }
    facts
}

fn lost_names<'a>(topics: impl IntoIterator<Item = AbsentTopic<'a>>) -> Vec<&'a str> {
    let lost = topics.into_iter().filter(|it| it.is_lost);
    lost.map(|it| it.name).collect()
}
