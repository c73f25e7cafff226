//! Runs the health checks, and selects among their facts.

use super::fact::{Fact, sorted};
use super::{brokers, departures, doubts, server, shortfalls, topics};
use crate::diagnosis::checks::table::{BROKER_MISSING, Check};
use crate::diagnosis::present::{Present, Scope};
use crate::diagnosis::record::brokers::AbsentBroker;

pub(crate) struct Assessment<'a> {
    pub(crate) present: &'a Present,
    /// In the order in which users see their findings.
    pub(crate) facts: Vec<Fact<'a>>,
}

impl<'a> Assessment<'a> {
    pub(crate) async fn of(present: &'a Present) -> Self {
        Self::within(present, Scope::All).await
    }

    pub(crate) async fn within(present: &'a Present, scope: Scope<'a>) -> Self {
        let groups = scope.groups(&present.snapshot);
        let mut facts = brokers::rejected(present, |name| scope.has(name));
        facts.extend(departures::missing(present, scope));
        facts.extend(shortfalls::check(present, scope, &groups).await);
        facts.extend(topics::check(present, scope).await);
        facts.extend(brokers::conflicts(present, scope));
        facts.extend(brokers::expired_leases(present, scope));
        facts.extend(departures::stopped(present, scope));
        facts.extend(doubts::check(present, scope, &groups));
        // `why` has sentences of its own for what follows.
        if !matches!(scope, Scope::Topic(..)) {
            facts.splice(..0, server::not_ready(present));
            facts.extend(server::gaps_in_knowledge(present));
            facts.extend(brokers::drains(present, scope));
            facts.extend(server::controller(present, scope));
            facts.extend(server::reported(&present.facts.own));
        }
        Self { present, facts }
    }

    pub(crate) fn failing(&self, check: &'static Check) -> impl Iterator<Item = &Fact<'a>> {
        self.facts.iter().filter(move |it| it.check == check)
    }

    pub(crate) fn broker_names(&self, check: &'static Check) -> Vec<&'a str> {
        sorted(self.failing(check).filter_map(Fact::broker_name))
    }

    pub(crate) fn topics(&self, check: &'static Check) -> &[&'a str] {
        let mut lists = self.failing(check).map(Fact::topics);
        lists.find(|it| !it.is_empty()).unwrap_or_default()
    }

    /// The missing brokers are sorted newest first, and the stopped ones by name.
    pub(crate) fn absent(&self, check: &'static Check) -> impl Iterator<Item = &'a AbsentBroker> {
        self.failing(check).filter_map(Fact::absent_broker)
    }

    /// The broker names that have a missing broker, and no broker left.
    pub(crate) fn lost_names(&self) -> Vec<&'a str> {
        sorted(self.failing(BROKER_MISSING).filter_map(Fact::gone_name))
    }

    /// The broker names whose master is in the routes, but may fail sends.
    pub(crate) fn doubtful_masters(&self) -> Vec<&'a str> {
        doubts::doubtful_masters(&self.facts)
    }
}
