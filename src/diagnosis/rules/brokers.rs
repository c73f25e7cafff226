//! The health checks of brokers that are rejected, in conflict, or drained.

use std::slice::from_ref;

use super::fact::{Cause, Fact, Subject};
use crate::diagnosis::checks::table as check;
use crate::diagnosis::present::{Present, Scope};
use crate::route::kv::drain::Drain;

/// Those of the broker names that `is_wanted` accepts, sorted by reason.
pub(crate) fn rejected(present: &Present, is_wanted: impl Fn(&str) -> bool) -> Vec<Fact<'_>> {
    let mut rejected = Vec::from_iter(present.rejected.iter().filter(|it| is_wanted(it.0)));
    rejected.sort_by_key(|&(.., reason)| reason);
    rejected.dedup();
    let fact = |(name, host, reason)| {
        let cause = Cause::Rejected { host, reason };
        Fact::new(check::BROKER_REJECTED, Subject::BrokerName(name), cause)
    };
    rejected.into_iter().map(fact).collect()
}

pub(super) fn conflicts<'a>(present: &'a Present, scope: Scope<'_>) -> Vec<Fact<'a>> {
    let mut facts = Vec::new();
    let all = present.conflicts.iter();
    for conflict in all.filter(|it| it.claims.iter().any(|claim| scope.has(&claim.broker_name))) {
        // The successor of a deposed master is not at fault.
        let (check, claims) = match conflict.deposed_master() {
            Some(deposed) => (check::MASTER_DEPOSED, from_ref(deposed)),
            None => (check::BROKER_CONFLICT, &conflict.claims[..]),
        };
        for claim in claims {
            let subject = Subject::Broker(&claim.broker_name, &claim.addr);
            facts.push(Fact::new(check, subject, Cause::Conflict(conflict)));
        }
    }
    facts.sort_by_key(|it| it.check.code);
    facts
}

/// The groups that interrupted switches have left drained.
pub(super) fn expired_leases<'a>(
    present: &'a Present,
    scope: Scope<'a>,
) -> impl Iterator<Item = Fact<'a>> {
    let expired = present.snapshot.kv.expired_leases().iter();
    let subjects = expired
        .filter(move |name| scope.has(name))
        .map(|name| Subject::BrokerName(name));
    subjects.map(|subject| Fact::new(check::SWITCH_INTERRUPTED, subject, Cause::LeaseExpired))
}

pub(super) fn drains<'a>(
    present: &'a Present,
    scope: Scope<'_>,
) -> impl Iterator<Item = Fact<'a>> + use<'a> {
    let drained = present.snapshot.kv.drained_brokers();
    let mut drained = Vec::from_iter(drained.filter(|(name, _)| scope.has(name)));
    drained.sort_by_key(|(_, drain)| *drain == Drain::Hidden);
    drained.into_iter().map(|(name, drain)| {
        Fact::new(
            check::BROKER_DRAINED,
            Subject::BrokerName(name),
            Cause::Drained(drain),
        )
    })
}
