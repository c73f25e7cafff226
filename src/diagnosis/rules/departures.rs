//! The health checks of brokers that have left the tables.

use std::cmp::Reverse;

use super::fact::{Cause, Fact, Subject, sorted};
use crate::diagnosis::checks::table::{BROKER_MISSING, BROKER_STOPPED, Check, DRAINED_BROKER_GONE};
use crate::diagnosis::present::{Present, Scope};
use crate::diagnosis::record::brokers::AbsentBroker;
use crate::wire::model::MASTER_ID;

pub(super) fn missing<'a>(present: &'a Present, scope: Scope<'_>) -> Vec<Fact<'a>> {
    let mut missing = scope.absent_brokers(&present.open);
    missing.retain(|it| it.is_missing());
    let retiring = missing.extract_if(.., |it| is_retiring(present, it));
    let retiring = sorted(retiring.map(|it| &*it.name));
    let conflicts = present.conflicts.iter();
    for deposed in conflicts.filter_map(|it| it.deposed_master()) {
        missing.retain(|it| (&it.name, &it.addr) != (&deposed.broker_name, &deposed.addr));
    }
    missing.sort_by_key(|it| Reverse(it.time));
    let of_brokers = missing.iter().map(|it| absent(BROKER_MISSING, present, it));
    let of_names = retiring.into_iter().map(|name| {
        Fact::new(
            DRAINED_BROKER_GONE,
            Subject::BrokerName(name),
            Cause::DrainedAndGone,
        )
    });
    of_brokers.chain(of_names).collect()
}

pub(super) fn stopped<'a>(present: &'a Present, scope: Scope<'_>) -> Vec<Fact<'a>> {
    let all = scope.absent_brokers(&present.open).into_iter();
    let stopped = all.filter(|it| !it.is_missing() && !is_retiring(present, it));
    Vec::from_iter(stopped.map(|it| absent(BROKER_STOPPED, present, it)))
}

fn absent<'a>(check: &'static Check, present: &Present, broker: &'a AbsentBroker) -> Fact<'a> {
    let cause = Cause::Absent {
        broker,
        is_name_gone: is_name_gone(present, broker),
    };
    let subject = Subject::Broker(&broker.name, &broker.addr);
    Fact::new(check, subject, cause).since(Some(broker.last_heard()))
}

fn is_name_gone(present: &Present, broker: &AbsentBroker) -> bool {
    present.snapshot.group_named(&broker.name).is_none()
}

fn is_retiring(present: &Present, broker: &AbsentBroker) -> bool {
    is_name_gone(present, broker) && present.snapshot.kv.drain_of(&broker.name).is_some()
}

/// Whether the name may lack its master: it is drained, and the master has not failed. This needs no record of the
/// stop, so it also holds on a server that has started since then.
pub(super) fn is_in_maintenance(present: &Present, name: &str) -> bool {
    let mut absent = present.open.brokers.named(name);
    present.snapshot.kv.drain_of(name).is_some()
        && !absent.any(|it| it.id == MASTER_ID && it.is_missing())
}
