//! Describes the brokers and topics that have left the tables.

use super::statement::Statement;
use crate::diagnosis::checks::finding::Finding;
use crate::diagnosis::checks::lists::{LOST_TOPICS, List};
use crate::diagnosis::checks::table::{BROKER_MISSING, BROKER_STOPPED, TOPIC_LOST};
use crate::diagnosis::incident::Departure;
use crate::diagnosis::phrases::{count, in_state, naming, quoted};
use crate::diagnosis::present::Present;
use crate::diagnosis::record::brokers::AbsentBroker;
use crate::diagnosis::rules::fact::{Fact, sorted};
use crate::wire::model::MASTER_ID;

/// The remedy for what a rejected broker has taken along. It does not help to start a broker that runs.
const SEE_REJECTION: &str = "The broker runs, so follow the remedy of BROKER_REJECTED.";
const RENAMED: &str = "A broker with another name now has the same address. If that is the same broker, set its \
                       brokerName and forget the old name: the default is the host name, which changes with each \
                       container. Otherwise: ";

/// The brokers are all missing, or all stopped.
pub(super) fn brokers<'a>(present: &Present, facts: &'a [Fact<'a>]) -> Vec<Statement<'a>> {
    let brokers = Vec::from_iter(facts.iter().filter_map(Fact::absent_broker));
    let mut labels = Vec::from_iter(brokers.iter().map(|it| label(present, it)));
    let (finding, gone) = if facts[0].check == BROKER_STOPPED {
        let text = in_state(&labels, "broker", "stopped");
        (text.map(|text| Finding::new(BROKER_STOPPED, text)), None)
    } else {
        // Each server notices the losses in its own order, but all must write the same sentence.
        labels.sort_unstable();
        (
            missing(present, &brokers, &labels),
            gone_names(present, facts),
        )
    };
    // `namesrv forget` takes a name only if all its brokers are gone.
    let arguments = facts
        .iter()
        .filter_map(|it| it.gone_name().or_else(|| it.addr().map(|it| &**it)));
    let statement = finding.map(|it| Statement::new(it.about("BROKER", arguments), facts));
    let statements = statement.into_iter().chain(gone);
    statements.map(|it| with_remedy(present, it)).collect()
}

fn is_incomplete(present: &Present) -> bool {
    present.open.coverage.brokers_dropped.is_some()
}

fn label(present: &Present, broker: &AbsentBroker) -> String {
    let AbsentBroker { name, addr, .. } = broker;
    match (present.id_of(broker), broker.departure) {
        (MASTER_ID, Departure::Replaced) => format!("{name} (former master at {addr})"),
        (id, Departure::Replaced) => format!("{name} (former master, id {id} at {addr})"),
        (MASTER_ID, _) => format!("{name} (master)"),
        (id, _) => format!("{name} (slave {id} at {addr})"),
    }
}

fn missing(present: &Present, brokers: &[&AbsentBroker], labels: &[String]) -> Option<Finding> {
    let zones = brokers.iter().map(|it| it.zone.as_deref());
    let state = match zones.reduce(|a, b| a.filter(|_| a == b))? {
        Some(zone) if !is_incomplete(present) && !zone.trim().is_empty() => {
            format!("missing in zone {}", quoted(zone))
        }
        _ => "missing".to_owned(),
    };
    if let ([broker], [label]) = (brokers, labels) {
        let text = format!(
            "Broker {label} is {state}: {}.",
            present.departure_phrase(broker)
        );
        return Some(Finding::new(BROKER_MISSING, text));
    }
    let finding = Finding::new(BROKER_MISSING, in_state(labels, "broker", &state)?);
    Some(finding.at_least(is_incomplete(present)))
}

fn gone_names<'a>(present: &Present, facts: &'a [Fact<'a>]) -> Option<Statement<'a>> {
    let names = sorted(facts.iter().filter_map(Fact::gone_name));
    let subject = count(names.len(), "broker name has", "broker names have");
    let text = naming(&format!("{subject} no broker left"), &names)?;
    let finding = Finding::new(BROKER_MISSING, text).at_least(is_incomplete(present));
    let facts = facts.iter().filter(|it| it.gone_name().is_some());
    Some(Statement {
        is_about_gone_names: true,
        ..Statement::new(finding.about("BROKER", names), facts)
    })
}

/// Corrects the remedy if the brokers may still run.
fn with_remedy<'a>(present: &Present, mut statement: Statement<'a>) -> Statement<'a> {
    let (facts, remedy) = (statement.facts.iter(), &mut statement.finding.remedy);
    let is_rejected =
        |it: &AbsentBroker| it.is_missing() && present.rejected.contains(&it.name, Some(&it.addr));
    if facts
        .clone()
        .filter_map(|it| it.absent_broker())
        .all(is_rejected)
    {
        SEE_REJECTION.clone_into(remedy);
    }
    // Another pod may have inherited the address, so the broker still counts as absent.
    let gone = facts.filter(|it| it.gone_name().is_some());
    let mut gone = gone.filter_map(|it| it.absent_broker());
    if gone.any(|it| present.snapshot.live(&it.cluster, &it.addr).is_some()) {
        remedy.insert_str(0, RENAMED);
    }
    statement
}

pub(super) fn topics<'a>(
    present: &Present,
    fact: &'a Fact<'a>,
    gaps: &[&str],
) -> Vec<Statement<'a>> {
    let named = topic_list(present, LOST_TOPICS, fact.topics());
    let named = named.map(|it| Statement::new(it.at_least(!gaps.is_empty()), [fact]));
    let statement = format!(
        "The record of lost topics was full when {} left, so it may lack their topics",
        count(gaps.len(), "broker name", "broker names")
    );
    let unnamed = naming(&statement, gaps).map(|text| Finding::new(TOPIC_LOST, text));
    let unnamed = unnamed.map(|it| Statement::new(it.about("BROKER", gaps.iter().copied()), []));
    let mut statements = Vec::from_iter(named.into_iter().chain(unnamed));
    let rejected = &present.rejected;
    let waits = |it: &&str| last_broker(present, it).is_some_and(|it| rejected.contains(it, None));
    if rejected.count() > 0 && fact.topics().iter().all(waits) {
        for statement in &mut statements {
            SEE_REJECTION.clone_into(&mut statement.finding.remedy);
        }
    }
    statements
}

/// `None` if there are no `topics`.
pub(super) fn topic_list(present: &Present, list: &List, topics: &[&str]) -> Option<Finding> {
    let brokers = topics.iter().filter_map(|it| last_broker(present, it));
    let finding = list.finding(topics)?.about("BROKER", brokers);
    Some(finding.about("TOPIC", [topics[0]]))
}

fn last_broker<'a>(present: &'a Present, topic: &str) -> Option<&'a str> {
    present.open.absent_topic(topic)?.broker_name()
}
