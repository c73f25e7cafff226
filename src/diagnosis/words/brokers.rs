//! Describes the brokers that are rejected, in conflict, without a master, or without some topics.

use std::ptr;

use super::statement::{Statement, names_of};
use crate::diagnosis::checks::finding::Finding;
use crate::diagnosis::checks::table::{
    BROKER_CONFLICT, MASTER_DEPOSED, MASTER_LACKS_TOPICS, NO_MASTER, SLAVE_LACKS_TOPICS,
};
use crate::diagnosis::conflicts::{LocatedConflict, MAX_NAMED};
use crate::diagnosis::controller::unknown_names;
use crate::diagnosis::phrases::{NAMES, count, few, list, quoted};
use crate::diagnosis::present::Present;
use crate::diagnosis::rules::fact::{Cause, Fact};
use crate::route::read::inventory::Shortfall;
use crate::route::snapshot::collisions::ConflictKind;

/// Further brokers that lack topics share one sentence for each check.
const MAX_DESCRIBED: usize = 5;

pub(super) fn rejected(facts: &[Fact<'_>], reason: &str) -> String {
    let label = |fact: &Fact<'_>| match fact.cause {
        Cause::Rejected { host, .. } => {
            Some(format!("{} (from {host})", quoted(fact.broker_name()?)))
        }
        _ => None,
    };
    let plural = if facts.len() == 1 { "" } else { "s" };
    let names = list(facts.iter().take(NAMES).filter_map(label), facts.len());
    format!("This server rejects the broker{plural} {names}: {reason}.")
}

pub(super) fn lacked_topics(shortfall: &Shortfall<'_>) -> String {
    list(shortfall.topics.iter().take(NAMES), shortfall.count)
}

pub(super) fn shortfalls<'a>(facts: &'a [Fact<'a>]) -> Vec<Statement<'a>> {
    let check = facts[0].check;
    let (role, effect) = if check == MASTER_LACKS_TOPICS {
        ("master", "clients can fail there")
    } else if check == SLAVE_LACKS_TOPICS {
        ("slave", "clients would fail after a failover")
    } else {
        (
            "slave",
            "consumers cannot read there, and sends would fail if DLedger elected it",
        )
    };
    let describe = |fact: &'a Fact<'a>| {
        let (name, addr, shortfall) = (fact.broker_name()?, fact.addr()?, fact.shortfall()?);
        let (number, topics) = (
            count(shortfall.count, "topic", "topics"),
            lacked_topics(shortfall),
        );
        let text = format!("The {role} of {name} at {addr} lacks {number}, so {effect}: {topics}.");
        Some(Statement::new(
            Finding::new(check, text).at(&[name]),
            [fact],
        ))
    };
    let (described, others) = facts.split_at(facts.len().min(MAX_DESCRIBED));
    let mut statements = Vec::from_iter(described.iter().filter_map(describe));
    if !others.is_empty() {
        let names = names_of(others);
        let text = format!("Further {role}s lack topics in {}.", few(&names));
        statements.push(Statement::new(Finding::new(check, text).at(&names), others));
    }
    statements
}

pub(super) fn conflicts<'a>(facts: &'a [Fact<'a>]) -> Vec<Statement<'a>> {
    let conflict_of = |fact: &Fact<'a>| match fact.cause {
        Cause::Conflict(conflict) => Some(conflict),
        _ => None,
    };
    let identity = |fact: &Fact<'a>| conflict_of(fact).map(ptr::from_ref);
    let pairs = Vec::from_iter(facts.chunk_by(|a, b| identity(a) == identity(b)));
    let (named, others) = pairs.split_at(pairs.len().min(MAX_NAMED));
    let describe =
        |pair: &&'a [Fact<'a>]| Some(Statement::new(conflict(conflict_of(&pair[0])?), *pair));
    let mut statements = Vec::from_iter(named.iter().filter_map(describe));
    if !others.is_empty() {
        let text = format!("{} pairs of brokers conflict in all.", pairs.len());
        let others = others.iter().copied().flatten();
        statements.push(Statement::new(Finding::new(facts[0].check, text), others));
    }
    statements
}

pub(super) fn conflict(conflict: &LocatedConflict) -> Finding {
    let ([a, b], [first, second]) = (&conflict.claims, conflict.peers());
    if conflict.kind == ConflictKind::DeposedMaster {
        let text = format!(
            "The deposed master {first} still registers as master, so it cannot reach the controllers. \
             Its successor is {second}."
        );
        return Finding::new(MASTER_DEPOSED, text);
    }
    let problem = if (&a.broker_name, a.broker_id) == (&b.broker_name, b.broker_id) {
        "have the same name and id, so routes show only one of them at a time. Give each its own \
         brokerName or brokerId"
    } else {
        "announce the same address, so clients may reach the wrong one. Give each its own brokerIP1 \
         or listenPort"
    };
    let text = format!("The live brokers {first} and {second} {problem}.");
    let mut finding = Finding::new(BROKER_CONFLICT, text);
    if conflict.kind == ConflictKind::Mirrored {
        finding.remedy += " If they are one broker on two networks, name this server only once in its namesrvAddr.";
    }
    finding
}

pub(super) fn masterless<'a>(present: &Present, facts: &'a [Fact<'a>]) -> Vec<Statement<'a>> {
    let cluster_of = |fact: &Fact<'a>| match fact.cause {
        Cause::OnlySlaves { cluster } => cluster,
        _ => "",
    };
    let describe = |place: &str, facts: &'a [Fact<'a>]| {
        let names = names_of(facts);
        let subject = count(names.len(), "broker name", "broker names");
        let verbs = match names.len() {
            1 => "has no master, and takes",
            _ => "have no master, and take",
        };
        let mut text = format!("{subject} in {place} {verbs} no sends: {}.", few(&names));
        if let Some(cause) = present.report().and_then(|it| unknown_names(it, &names)) {
            text = format!("{text} {cause}");
        }
        Statement::new(Finding::new(NO_MASTER, text), facts)
    };
    let clusters = Vec::from_iter(facts.chunk_by(|a, b| cluster_of(a) == cluster_of(b)));
    // A rack has brokers of many clusters, and their findings would hide all others.
    if clusters.len() > NAMES {
        return vec![describe(&format!("{} clusters", clusters.len()), facts)];
    }
    Vec::from_iter(
        clusters
            .into_iter()
            .map(|facts| describe(cluster_of(&facts[0]), facts)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnosis::conflicts::locate;
    use crate::route::snapshot::collisions::{Claim, Conflict};

    #[test]
    fn deposed_master_is_not_advised_to_change_its_name() {
        let claims = [1, 2].map(|conn| Claim {
            broker_name: "b".into(),
            broker_id: 0,
            addr: "10.0.0.1:1".into(),
            conn,
        });
        let kind = ConflictKind::DeposedMaster;
        let Finding { code, text, .. } =
            conflict(&locate(vec![Conflict { claims, kind }], |_| None)[0]);
        assert_eq!(code, "MASTER_DEPOSED");
        assert!(text.contains("cannot reach the controllers") && !text.contains("brokerName"));
    }
}
