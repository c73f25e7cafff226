//! Describes the facts of the health checks: a finding for each run of like facts, and a phrase for the incident of
//! each. No code reads these words, so changing them changes no behaviour.

mod absences;
mod brokers;
pub(crate) mod statement;

use std::borrow::Cow;
use std::mem::discriminant;

use super::checks::finding::{Finding, Findings};
use super::controller;
use super::phrases::{count, few, in_state, naming};
use super::present::Present;
use super::rules::assessment::Assessment;
use super::rules::fact::{Cause, Fact, ProbeState};
use crate::route::kv::drain::Drain;
use statement::{Statement, names_of};

impl Assessment<'_> {
    pub(crate) fn statements(&self) -> Vec<Statement<'_>> {
        statements(self.present, &self.facts)
    }

    pub(crate) fn findings(&self) -> Findings {
        Findings(self.statements().into_iter().map(|it| it.finding).collect())
    }
}

pub(super) fn statements<'a>(present: &Present, facts: &'a [Fact<'a>]) -> Vec<Statement<'a>> {
    let runs = facts.chunk_by(|a, b| a.check == b.check && is_like(&a.cause, &b.cause));
    runs.flat_map(|run| describe(present, run)).collect()
}

fn is_like(a: &Cause<'_>, b: &Cause<'_>) -> bool {
    match (a, b) {
        (Cause::Rejected { reason: a, .. }, Cause::Rejected { reason: b, .. }) => a == b,
        (Cause::Probes(a), Cause::Probes(b)) => a == b,
        (Cause::Drained(a), Cause::Drained(b)) => a == b,
        (Cause::Controller(a), Cause::Controller(b)) => a.is_like(*b),
        (Cause::Reported { .. }, _) => false,
        _ => discriminant(a) == discriminant(b),
    }
}

/// The `facts` are alike, and there is at least one.
fn describe<'a>(present: &Present, facts: &'a [Fact<'a>]) -> Vec<Statement<'a>> {
    let (first, names) = (&facts[0], names_of(facts));
    let plain = |text: Option<String>| text.map(|text| Finding::new(first.check, text));
    let of_names = |one, many| {
        let finding = plain(naming(&count(names.len(), one, many), &names));
        finding.map(|it| it.about("BROKER", names.iter().copied()))
    };
    let finding = match &first.cause {
        Cause::Absent { .. } => return absences::brokers(present, facts),
        Cause::RoutesLost { gaps } => return absences::topics(present, first, gaps),
        Cause::Lacks(_) => return brokers::shortfalls(facts),
        Cause::Conflict(_) => return brokers::conflicts(facts),
        Cause::OnlySlaves { .. } => return brokers::masterless(present, facts),
        Cause::Drained(drain) => return drains(facts, *drain),
        Cause::TopicFault(list) => absences::topic_list(present, list, first.topics()),
        Cause::Rejected { reason, .. } => plain(Some(brokers::rejected(facts, reason))),
        Cause::DrainedAndGone => of_names(
            "broker name has a drain, and no broker left",
            "broker names have a drain, and no broker left",
        ),
        Cause::NoTopics => of_names(
            "broker name has no application topic, and so no traffic",
            "broker names have no application topic, and so no traffic",
        ),
        Cause::Unchecked => plain(naming(
            "The record of topics that brokers omit is full, so brokers of these names may lack topics",
            &names,
        )),
        Cause::LeaseExpired => plain(Some(format!(
            "An interrupted switch has left {} drained. Its lease has expired, so consumers are served again, \
             but producers are not. Run the switch again with --to, or run namesrv undrain.",
            few(&names)
        ))),
        Cause::Probes(state) => plain(in_state(&names, "master", probe_state(*state))),
        Cause::Late { .. } => {
            let text = in_state(&labels(facts), "broker", "late");
            plain(text.map(|it| it + " Clients may fail there."))
        }
        Cause::Overdue => {
            let text = in_state(&names, "master", "overdue");
            plain(text.map(|it| it + " Brokers usually register every 30 s."))
        }
        Cause::Deposed => {
            let state =
                "outdated, because the controller has deposed the broker that the routes name";
            plain(in_state(&labels(facts), "master", state))
        }
        Cause::Controller(cause) => {
            // The explanation is that of the first fact, so its name must stay first.
            let names = Vec::from_iter(facts.iter().filter_map(Fact::broker_name));
            let node = present.facts.controller.as_ref().map(|it| &it.0.node);
            plain(node.map(|node| controller::words::sentence(node, &names, *cause)))
        }
        Cause::RecordFull => Some(Finding {
            remedy: "Compare `mqadmin clusterList` with your list of brokers.".to_owned(),
            ..Finding::new(first.check, phrase(present, first))
        }),
        Cause::NotReady(_) | Cause::Unconfirmed { .. } | Cause::Reported { .. } => {
            plain(Some(phrase(present, first).into_owned()))
        }
    };
    Vec::from_iter(finding.map(|it| Statement::new(it, facts)))
}

/// The cause in the incident of a fact. The server's own incidents have whole sentences.
pub(super) fn phrase(present: &Present, fact: &Fact<'_>) -> Cow<'static, str> {
    match &fact.cause {
        Cause::Rejected { reason, .. } => (*reason).to_owned().into(),
        Cause::Absent { broker, .. } => present.departure_phrase(broker).into(),
        Cause::DrainedAndGone => "it is drained, and has no broker left".into(),
        Cause::NoTopics => "it has no application topic".into(),
        Cause::Lacks(shortfall) => format!("it lacks {}", brokers::lacked_topics(shortfall)).into(),
        Cause::Unchecked => "the record of omitted topics is full, so it may lack topics".into(),
        Cause::Conflict(conflict) => brokers::conflict(conflict).text.into(),
        Cause::LeaseExpired => "an interrupted switch has left it drained".into(),
        Cause::OnlySlaves { .. } => "it has only slaves".into(),
        Cause::Probes(state) => probe_state(*state).into(),
        Cause::Late { is_master: true } => "the master is late".into(),
        Cause::Late { is_master: false } => "the slave is late".into(),
        Cause::Overdue => "the master is overdue".into(),
        Cause::Deposed => "the controller has deposed the master".into(),
        Cause::Drained(drain) => drain_state(*drain).into(),
        Cause::Controller(cause) => controller::words::phrase(*cause),
        Cause::RoutesLost { .. } | Cause::TopicFault(_) => fact.check.condition.into(),
        Cause::NotReady(reason) => format!("Not ready: {reason}.").into(),
        Cause::RecordFull => {
            "The record of missing brokers was full within the last day, so it may lack some."
                .into()
        }
        Cause::Unconfirmed { brokers } => {
            let subject = count(*brokers, "broker is", "brokers are");
            format!("{subject} in the routes, but unconfirmed until the next registration.").into()
        }
        Cause::Reported { text, .. } => text.to_string().into(),
    }
}

/// Names the brokers that are in the routes with their addresses. The result is sorted.
pub(crate) fn labels<'a>(facts: impl IntoIterator<Item = &'a Fact<'a>>) -> Vec<String> {
    let label = |fact: &Fact<'_>| {
        let (name, addr) = (fact.broker_name()?, fact.addr()?);
        Some(match fact.cause {
            Cause::Late { is_master: true } => format!("{name} (master at {addr})"),
            Cause::Late { is_master: false } => format!("{name} (slave at {addr})"),
            _ => format!("{name} ({addr})"),
        })
    };
    let mut labels = Vec::from_iter(facts.into_iter().filter_map(label));
    labels.sort_unstable();
    labels
}

fn drains<'a>(facts: &'a [Fact<'a>], drain: Drain) -> Vec<Statement<'a>> {
    let text = in_state(&names_of(facts), "broker name", drain_state(drain));
    let statement = |text: String, of| Statement::new(Finding::new(facts[0].check, text), of);
    let mut statements = Vec::from_iter(text.map(|text| statement(text, facts)));
    if drain == Drain::Hidden {
        let advice = "A hidden broker can lose its open transactions, and mqadmin consumerProgress \
                      leaves out its backlog. namesrv drain --wait empties a broker safely.";
        statements.push(statement(advice.to_owned(), &[]));
    }
    statements
}

fn drain_state(drain: Drain) -> &'static str {
    match drain {
        Drain::ReadOnly => "drained",
        Drain::Hidden => "drained and hidden from consumers",
    }
}

fn probe_state(state: ProbeState) -> &'static str {
    match state {
        ProbeState::Suspect => "silent, so routes send producers elsewhere if they can",
        ProbeState::Spared => {
            "silent but still writable, because this server was late or too many fell silent at once"
        }
        ProbeState::CutOff => {
            "registering, but no longer responding to probes, so sends may fail there"
        }
        ProbeState::Unreached => {
            "not reached by probes, and will never be marked as silent (check firewalls and tls.enable)"
        }
        ProbeState::Refusing => {
            "refusing probes, which delays detection by up to 30 s (with ACL 1.0, see globalWhiteRemoteAddresses)"
        }
    }
}
