//! Explains a topic that is not in the tables.

use super::nearest::{differs_only_in_namespace, nearest};
use super::{Absence, Explanation, Verdict, causes};
use crate::diagnosis::history::Row;
use crate::diagnosis::incident::{Departure, Ending, Fate, UNKNOWN};
use crate::diagnosis::phrases::{quoted, time};
use crate::diagnosis::present::Present;
use crate::diagnosis::record::open::AbsentTopic;
use crate::diagnosis::system_topics;

/// Brokers do not register queues with this prefix (`MixAll.LMQ_PREFIX`).
const LMQ_PREFIX: &str = "%LMQ%";

pub(super) async fn never_seen<'a>(present: &'a Present, topic: &'a str) -> Explanation<'a> {
    if topic.starts_with(LMQ_PREFIX) {
        let summary = format!("{topic} has no route: a light message queue (LMQ) never has one.");
        let mut explanation = Explanation::new(topic, Verdict::NeverSeen, summary);
        let advice = "Its clients use the route of its parent topic, so ask about that topic.";
        explanation.reasons.push(advice.to_owned());
        return explanation;
    }
    let since = time(present.open.complete_since(present.now.wall_ms));
    let summary = format!("{topic} has no route: no broker has registered it here since {since}.");
    let mut explanation = Explanation::new(topic, Verdict::NeverSeen, summary);
    if present.open.gaps().next().is_some() {
        explanation.summary +=
            " It may have been lost before, while the record of lost topics was full.";
    }
    let routed = present.snapshot.topic_names();
    let absent = present.open.absent_topics().map(|topic| topic.name);
    explanation.nearest = nearest(topic, routed.chain(absent)).await;
    let namesake = explanation.nearest.first();
    let namesake = namesake.filter(|other| differs_only_in_namespace(topic, other));
    let advice = match (namesake, origin_of_system_topic(present, topic)) {
        (Some(other), _) => format!(
            "{} is the same name in another namespace. Check the namespace of the client before you create a topic.",
            quoted(other)
        ),
        (None, Some(origin)) => origin.to_owned(),
        (None, None) => {
            "Create it with mqadmin updateTopic, or check that its brokers have this server in namesrvAddr."
                .to_owned()
        }
    };
    explanation.reasons.push(advice);
    if present.snapshot.settings.cluster_test {
        let note =
            "With clusterTest, clients get the production environment's route, if it has one.";
        explanation.reasons.push(note.to_owned());
    }
    explanation
}

fn origin_of_system_topic(present: &Present, topic: &str) -> Option<&'static str> {
    system_topics::origin(topic, present.snapshot.purpose_of(topic))
}

/// Explains a topic whose last incident `namesrv forget` has ended.
pub(super) fn forgotten<'a>(topic: &'a str, incidents: &[Row]) -> Option<Explanation<'a>> {
    let last = incidents
        .iter()
        .find(|it| it.end.is_some() && it.incident.code != UNKNOWN)?;
    let end = last.end.as_ref().filter(|it| it.how == Ending::Forgotten)?;
    let (fate, left) = last.incident.fate()?;
    let summary = format!(
        "{topic} has no route: it left with broker {} at {}, which was forgotten at {}.",
        fate.broker_name()?,
        time(left),
        time(end.time)
    );
    let mut explanation = Explanation::new(topic, Verdict::Removed, summary);
    let advice = "If clients still need it, create it with mqadmin updateTopic.";
    explanation.reasons.push(advice.to_owned());
    Some(explanation)
}

pub(super) fn vanished<'a>(
    present: &Present,
    topic: AbsentTopic<'a>,
    hides_sender: bool,
) -> Explanation<'a> {
    let (name, at) = (topic.name, time(topic.time));
    let (verdict, what) = match topic.fate {
        Fate::BrokerLeft(broker, Departure::Unregistered) => (
            Verdict::Removed,
            format!("its last broker, {broker}, unregistered at {at}"),
        ),
        Fate::BrokerLeft(broker, _) => (
            Verdict::Lost,
            format!("it was lost with broker {broker} at {at}"),
        ),
        Fate::Deleted(Some(sender)) if !hides_sender => (
            Verdict::Deleted,
            format!("it was deleted by {sender} at {at}"),
        ),
        Fate::Deleted(_) => (Verdict::Deleted, format!("it was deleted at {at}")),
        Fate::Unlisted(broker) => (
            Verdict::Removed,
            format!("broker {broker} registered without it at {at}"),
        ),
        Fate::NotRepeated(broker) if topic.is_lost => (
            Verdict::Lost,
            format!(
                "the master of {broker} does not have it, so its restored route was dropped at {at}"
            ),
        ),
        Fate::NotRepeated(broker) => (
            Verdict::Removed,
            format!(
                "it was restored or copied, and was dropped at {at} because broker {broker} had not confirmed it"
            ),
        ),
    };
    let mut explanation = Explanation::new(name, verdict, format!("{name} has no route: {what}."));
    let mut absence = Absence::of(topic);
    absence.deleted_by.take_if(|_| hides_sender);
    explanation.absence = Some(absence);
    if let Fate::BrokerLeft(broker, departure) = topic.fate {
        if *departure != Departure::Unregistered {
            let reason = format!(
                "Broker {broker} was removed because {}.",
                present.rejected.departure_phrase(broker, None, *departure)
            );
            explanation.reasons.push(reason);
        }
        let state = match present.snapshot.group_named(broker) {
            None => "has not returned. The route returns when it registers again",
            Some(group) if group.has_master() => "is back, but has not registered this topic",
            Some(_) => "is back only with slaves. The route returns with its master",
        };
        explanation
            .reasons
            .push(format!("Broker {broker} {state}."));
    }
    explanation
        .reasons
        .extend(causes::departed_brokers(present, name, topic.broker_name()));
    let origin = origin_of_system_topic(present, name);
    explanation.reasons.extend(origin.map(str::to_owned));
    explanation
}
