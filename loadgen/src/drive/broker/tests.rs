//! Tests of a broker's behaviour, step by step and with a simulated clock.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use std::assert_matches;

use super::*;
use crate::judge::state::Presence;
use crate::options::Options;
use crate::plan::Plan;

/// A test fixture with a simulated clock and one broker: the master of a small cluster's second group.
struct Stage {
    run: Run,
    broker: Broker,
    now: Nanos,
}

impl Stage {
    fn new(words: &[&str]) -> Self {
        let words = ["--brokers=4", "--topics=20"].iter().chain(words);
        let plan = Plan::new(Options::parse(words.copied()).unwrap());
        let run = Run::new(plan, ([127, 0, 0, 1], 1).into());
        run.begin();
        Self {
            run,
            broker: Broker::new(2),
            now: SECOND,
        }
    }

    fn act(&mut self, action: Action) -> Vec<Effect> {
        self.broker.act(&self.run, action, self.now, 0, self.now)
    }

    fn answer(&mut self, effect: Effect, is_correct: bool) -> Vec<Effect> {
        let Effect::Send(_, request, _) = effect else {
            panic!("{effect:?} is no request")
        };
        let sent = Sent {
            op: Op::Register,
            request,
            due: self.now,
            at: self.now,
            is_measured: true,
            milestone: None,
        };
        self.now += 1000;
        self.broker
            .answered(&self.run, &sent, is_correct, Some(true), self.now)
    }

    fn start(&mut self) {
        let effects = self.act(Action::Start);
        self.answer(effects[0], true);
        assert!(self.broker.is_up());
        self.now += 1000;
    }

    fn presence(&self) -> Presence {
        self.run.state.presence(2, self.now, self.now)
    }
}

#[test]
fn a_coming_broker_is_probed_once_its_registration_is_acknowledged() {
    let mut stage = Stage::new(&[]);
    let effects = stage.act(Action::Start);
    assert_matches!(effects[..], [Effect::Send(Op::Register, ..)], "{effects:?}");
    assert_eq!(stage.presence(), Presence::May);
    let then = stage.answer(effects[0], true);
    let topic = stage.run.plan.topology.member_topic(1);
    assert_eq!(then, [check(topic, Milestone::BrokerVisible, SECOND)]);
    assert_eq!(stage.presence(), Presence::Must);
}

#[test]
fn a_registered_broker_sends_heartbeats_until_the_plan_starts() {
    let mut stage = Stage::new(&[]);
    stage.run = Run::new(
        Plan::new(Options::parse(["--brokers=4", "--heartbeat=1s"]).unwrap()),
        stage.run.addr,
    );
    let effects = stage.act(Action::Start);
    let next = Effect::Retry(Action::Heartbeat, SECOND);
    assert_eq!(stage.answer(effects[0], true)[1..], [next]);
    assert_eq!(stage.act(Action::Heartbeat)[1..], [next]);
    stage.run.begin();
    assert_eq!(stage.act(Action::Heartbeat).len(), 1);
}

#[test]
fn a_broker_without_heartbeats_outlives_a_long_wait_for_the_first_lists() {
    let mut stage = Stage::new(&["--first-lists"]);
    stage.run = Run::new(stage.run.plan, stage.run.addr);
    let effects = stage.act(Action::Start);
    let next = Effect::Retry(Action::Heartbeat, 30 * SECOND);
    assert_eq!(stage.answer(effects[0], true)[1..], [next]);
}

#[test]
fn a_refused_first_registration_is_repeated() {
    let mut stage = Stage::new(&[]);
    let effects = stage.act(Action::Start);
    assert_eq!(
        stage.answer(effects[0], false),
        [Effect::Retry(Action::Register, 10 * SECOND)]
    );
    let again = stage.act(Action::Register);
    assert_matches!(again[..], [Effect::Send(Op::Register, ..)], "{again:?}");
    assert_eq!(stage.presence(), Presence::May);
}

#[test]
fn all_pieces_of_a_split_registration_must_be_acknowledged() {
    let mut stage = Stage::new(&["--split=8"]);
    let effects = stage.act(Action::Start);
    assert_eq!(effects.len(), 3);
    assert_eq!(stage.answer(effects[0], true), []);
    assert_eq!(stage.answer(effects[1], true), []);
    assert_eq!(stage.presence(), Presence::May);
    assert_eq!(stage.answer(effects[2], true).len(), 1);
    assert_eq!(stage.presence(), Presence::Must);
}

#[test]
fn a_version_query_registers_only_when_something_changed() {
    let mut stage = Stage::new(&["--version-query"]);
    stage.start();
    let effects = stage.act(Action::Register);
    assert_matches!(effects[..], [Effect::Send(Op::Version, ..)], "{effects:?}");
    let then = stage.answer(effects[0], true);
    assert_matches!(then[..], [Effect::Send(Op::Register, ..)], "{then:?}");
}

#[test]
fn each_way_of_going_has_its_own_deadline() {
    let mut close = Stage::new(&["--lose-how=close"]);
    close.start();
    assert_eq!(close.act(Action::Lose), [Effect::Close]);
    close.now += SECOND;
    assert_eq!(close.presence(), Presence::May);
    close.now += 1;
    assert_eq!(close.presence(), Presence::Gone);

    let mut stop = Stage::new(&["--lose-how=unregister"]);
    stop.start();
    let effects = stop.act(Action::Lose);
    assert_matches!(
        effects[..],
        [Effect::Send(Op::Unregister, ..)],
        "{effects:?}"
    );
    stop.now += 100 * SECOND;
    assert_eq!(stop.presence(), Presence::May, "not yet answered");
    assert_eq!(stop.answer(effects[0], true), [Effect::Close]);
    stop.now += SECOND + 1;
    assert_eq!(stop.presence(), Presence::Gone);

    let mut silence = Stage::new(&["--lose-how=silence", "--heartbeat-timeout=10s"]);
    silence.start();
    silence.act(Action::Heartbeat);
    silence.now += SECOND;
    assert_eq!(silence.act(Action::Lose), []);
    assert_eq!(silence.act(Action::Heartbeat), [], "it says nothing more");
    silence.now += 9 * SECOND - 1;
    assert_eq!(silence.presence(), Presence::Must);
    silence.now += 1;
    assert_eq!(silence.presence(), Presence::May);
    silence.now += 7 * SECOND + 1;
    assert_eq!(silence.presence(), Presence::Gone);
}

#[test]
fn a_change_is_acknowledged_and_then_probed() {
    let mut stage = Stage::new(&[]);
    stage.start();
    let effects = stage.act(Action::Change);
    assert_matches!(effects[..], [Effect::Send(Op::Change, ..)], "{effects:?}");
    assert_eq!(stage.act(Action::Change), [Effect::Skip], "one at a time");
    let intended = stage.now;
    let topic = stage
        .run
        .plan
        .topology
        .hot_topics(1)
        .next()
        .unwrap_or_default();
    assert_eq!(
        stage.answer(effects[0], true),
        [check(topic, Milestone::ChangeVisible, intended)]
    );
    let versions = stage.run.state.versions(1, 0, stage.now);
    assert_eq!((versions.oldest, versions.newest), (1, 1));
}

#[test]
fn a_full_registration_carries_a_change_that_was_refused() {
    let mut stage = Stage::new(&[]);
    stage.start();
    let effects = stage.act(Action::Change);
    assert_eq!(stage.answer(effects[0], false), []);
    assert_eq!(stage.run.state.versions(1, 0, stage.now).oldest, 0);
    let effects = stage.act(Action::Register);
    assert_eq!(stage.answer(effects[0], true), []);
    assert_eq!(stage.run.state.versions(1, 0, stage.now).oldest, 1);
}

#[test]
fn a_connection_that_the_server_closes_is_a_fault_unless_it_was_silent() {
    let mut stage = Stage::new(&[]);
    stage.start();
    assert_eq!(
        stage.broker.disconnected(&stage.run, false, stage.now),
        [Effect::ReportClosed, Effect::Retry(Action::Start, SECOND)]
    );
    let mut silent = Stage::new(&["--lose-how=silence"]);
    silent.start();
    silent.act(Action::Lose);
    assert_eq!(
        silent.broker.disconnected(&silent.run, false, silent.now),
        []
    );
}

#[test]
fn a_broker_does_not_react_to_the_restart_of_a_name_server() {
    let mut stage = Stage::new(&[]);
    stage.start();
    stage.act(Action::Register);
    assert_eq!(stage.broker.disconnected(&stage.run, true, stage.now), []);
    assert_eq!(stage.presence(), Presence::Must);
    let effects = stage.act(Action::Register);
    assert_matches!(
        effects[..],
        [Effect::Send(Op::Register, ..)],
        "the unanswered registration is forgotten: {effects:?}"
    );
}

fn check(topic: u32, milestone: Milestone, from: Nanos) -> Effect {
    Effect::Send(
        Op::RouteCheck,
        Request::Route(topic),
        Some((milestone, from)),
    )
}
