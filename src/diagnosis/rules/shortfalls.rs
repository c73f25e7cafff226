//! The health checks of brokers that lack topics, or have none.

use super::fact::{Cause, Fact, Subject, sorted};
use crate::diagnosis::checks::table::{
    Check, GROUP_EMPTY, LIMIT_NEAR, MASTER_LACKS_TOPICS, REPLICA_LACKS_TOPICS, SLAVE_LACKS_TOPICS,
};
use crate::diagnosis::present::{Present, Scope};
use crate::route::read::inventory::Shortfall;
use crate::route::read::overview::Broker;
use crate::route::snapshot::WALK_UNITS;
use crate::route::snapshot::group::Group;
use crate::wire::model::MASTER_ID;
use crate::wire::pace::Pace;

pub(super) async fn check<'a>(
    present: &'a Present,
    scope: Scope<'a>,
    groups: &[(u32, &'a Group)],
) -> Vec<Fact<'a>> {
    let (snapshot, pace) = (&*present.snapshot, Pace::default());
    let ids = groups.iter().map(|(id, _)| *id);
    let mut shortfalls = snapshot.shortfalls(ids, &pace).await;
    let lacking = sorted(shortfalls.iter().map(|it| &*it.broker.group.name));
    let (mut empty, mut unchecked) = (Vec::new(), Vec::new());
    for &(id, group) in groups {
        let (name, mut topics) = (&*group.name, snapshot.topics_of_master(id, |_| true));
        let fact = |check, cause| Fact::new(check, Subject::BrokerName(name), cause);
        // Routes do send traffic to a master that has lost its topics.
        if group.has_master()
            && lacking.binary_search(&name).is_err()
            && !topics.any(|topic| snapshot.is_application(topic))
        {
            empty.push(fact(GROUP_EMPTY, Cause::NoTopics));
        }
        if snapshot.unchecked_brokers(id).next().is_some() {
            unchecked.push(fact(LIMIT_NEAR, Cause::Unchecked));
        }
        pace.step(16 * WALK_UNITS).await;
    }
    if let Scope::Topic(topic, _) = scope {
        shortfalls.retain_mut(|it| {
            it.topics = Vec::from_iter(snapshot.lacks(&it.broker, topic));
            it.count = it.topics.len();
            it.count > 0
        });
    }
    let mut lacks = Vec::from_iter(shortfalls.into_iter().map(|it| lack(present, it)));
    lacks.sort_by_key(|it| {
        (
            it.check != MASTER_LACKS_TOPICS,
            it.check != SLAVE_LACKS_TOPICS,
        )
    });
    empty.into_iter().chain(lacks).chain(unchecked).collect()
}

fn lack<'a>(present: &Present, shortfall: Shortfall<'a>) -> Fact<'a> {
    let broker = &shortfall.broker;
    let subject = Subject::Broker(&broker.group.name, &broker.member.addr);
    let lacked = present.snapshot.lacked_by(broker.live);
    let began = lacked.map(|(_, since_ms)| present.wall_time(since_ms));
    Fact::new(check_of(present, broker), subject, Cause::Lacks(shortfall)).since(began)
}

fn check_of(present: &Present, Broker { group, member, .. }: &Broker<'_>) -> &'static Check {
    let is_electable = || match present.controller_member(&group.name, &member.addr) {
        Some(member) => member.is_in_sync,
        None => present.snapshot.has_master_epoch(group),
    };
    if member.id == MASTER_ID {
        MASTER_LACKS_TOPICS
    } else if group.enable_acting_master || is_electable() {
        SLAVE_LACKS_TOPICS
    } else {
        REPLICA_LACKS_TOPICS
    }
}
