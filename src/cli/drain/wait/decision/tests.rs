use super::State::{Backlog, Blocked, Empty, NotQuiet, OldRoutes};
use super::*;

const POLL: Duration = Duration::from_secs(30);
/// So a broker is quiet in its third round at the earliest.
const PAUSE: Duration = Duration::from_secs(15);

/// Changes the reading of the round with this number.
type Script = fn(&mut Reading, u64);

/// The group `g` has read all ten messages of the topic `t`.
fn idle(now: Instant) -> Reading {
    let mut reading = Reading {
        addr: "master".to_owned(),
        began: now,
        ended: now,
        log_end: 1000,
        is_dispatching: false,
        deferred: Deferred::default(),
        arrivals: between(10, 10),
        stored: BTreeMap::new(),
        produced: ["t".to_owned()].into(),
        valuable: BTreeSet::new(),
        offsets: Vec::new(),
        unused: BTreeSet::new(),
        subscribed: BTreeSet::new(),
    };
    store(&mut reading, "t", 10);
    read(&mut reading, "g", 10);
    reading
}

fn store(reading: &mut Reading, topic: &str, end: u64) {
    let queues = [(0, 0..end.cast_signed())];
    reading.stored.insert(topic.to_owned(), queues.into());
    reading.valuable.insert(topic.to_owned());
}

fn read(reading: &mut Reading, group: &str, next: u64) {
    reading.offsets.retain(|it| it.group != group);
    reading.offsets.push(Progress {
        topic: "t".to_owned(),
        group: group.to_owned(),
        next: [(0, next.cast_signed())].into(),
    });
}

fn drop_topic(reading: &mut Reading, group: &str, next: u64) {
    read(reading, group, next);
    reading.unused.insert((group.to_owned(), "t".to_owned()));
}

/// One message reaches `t` in each round, and `g` reads it by the next.
fn deliver(reading: &mut Reading, round: u64) {
    reading.log_end += round;
    reading.deferred.messages = 100 - round;
    store(reading, "t", 10 + round);
    read(reading, "g", 9 + round.max(1));
}

fn send(reading: &mut Reading, round: u64) {
    deliver(reading, round);
    read(reading, "g", 10 + round);
    reading.arrivals = between(10 + round, 10 + round);
}

fn between(least: u64, most: u64) -> Option<Bounds> {
    let (least, most) = (least.into(), most.into());
    Some(Bounds { least, most })
}

/// From the fourth round on, each has a new retry. An earlier one has reached its topic, and is still unread.
fn retry(reading: &mut Reading, round: u64) {
    let retries = round.saturating_sub(2);
    reading.log_end += retries;
    reading.arrivals = between(10 + retries, 10 + retries);
    store(reading, "%RETRY%g", retries);
    reading.offsets.push(Progress {
        topic: "%RETRY%g".to_owned(),
        group: "g".to_owned(),
        next: [(0, 0)].into(),
    });
}

/// `options` has the ignored groups, `accept`, `force` and `proxies`.
fn check(cases: &[(&str, &str, Script, &[State])]) {
    for (name, options, script, expected) in cases {
        let words = Vec::from_iter(options.split(' ').map(str::to_owned));
        let accepted = Vec::from_iter(options.contains("accept").then(|| "dead".to_owned()));
        let rules = Rules {
            poll: POLL,
            ignored_groups: &words,
            accepted_topics: &accepted,
            accepts_all: options.contains("force"),
        };
        let (start, mut history) = (Instant::now(), History::default());
        let routes_at = start + PAUSE * u32::from(options.contains("proxies"));
        let states = Vec::from_fn(expected.len(), |round| {
            let (mut reading, verdict) =
                (idle(start + PAUSE * round as u32), &mut Verdict::default());
            script(&mut reading, round as u64);
            (*verdict, history) = decide(&rules, routes_at, &history, &reading);
            verdict.state
        });
        assert_eq!(states, *expected, "{name}");
    }
}

const SOON_EMPTY: &[State] = &[NotQuiet, NotQuiet, Empty];
const ONE_ROUND_LATER: &[State] = &[NotQuiet, NotQuiet, NotQuiet, Empty];

#[test]
#[rustfmt::skip]
fn broker_is_empty_after_a_poll_without_messages_backlog_or_old_routes() {
    check(&[
        ("idle", "", |_, _| {}, SOON_EMPTY),
        ("late message", "", |it, round| it.log_end += round.min(1), ONE_ROUND_LATER),
        ("dispatching", "", |it, round| it.is_dispatching = round == 1, ONE_ROUND_LATER),
        ("new master", "", |it, round| it.addr = round.min(1).to_string(), ONE_ROUND_LATER),
        ("slow round", "", |it, _| it.ended += Duration::from_secs(1), ONE_ROUND_LATER),
        ("proxies", "proxies", |_, _| {}, &[NotQuiet, NotQuiet, OldRoutes, Empty]),
        ("backlog", "", |it, round| read(it, "g", 7 + round), &[Backlog, Backlog, Backlog, Empty]),
        ("ignored group", "g", |it, _| read(it, "g", 0), SOON_EMPTY),
        ("force skips no backlog", "force", |it, _| read(it, "g", 0), &[Backlog; 4]),
    ]);
}

#[test]
#[rustfmt::skip]
fn deferred_messages_are_awaited_and_one_more_round() {
    let awaited = &[State::Deferred, State::Deferred, State::Deferred, NotQuiet, Empty];
    check(&[
        ("delayed", "", |it, round| it.deferred.messages = u64::from(round < 3), awaited),
        ("transaction", "", |it, round| it.deferred.transactions = u64::from(round < 3), awaited),
        ("store returns", SCHEDULE_GROUP, |it, _| it.deferred.transactions = 1, SOON_EMPTY),
        ("deliveries", "", deliver, &[State::Deferred, Backlog, Backlog, Backlog]),
        ("deliveries grow the log", "", |it, round| it.log_end += round, &[NotQuiet; 4]),
    ]);
}

#[test]
#[rustfmt::skip]
fn broker_that_keeps_its_store_may_deliver_but_not_receive() {
    check(&[
        ("deliveries", SCHEDULE_GROUP, deliver, SOON_EMPTY),
        ("producer", SCHEDULE_GROUP, send, &[NotQuiet; 6]),
        ("older backlog", SCHEDULE_GROUP, |it, round| {
            deliver(it, round);
            read(it, "g", 7 + round);
        }, &[Backlog, Backlog, Backlog, Empty]),
        ("backlog of a late send", SCHEDULE_GROUP, |it, round| {
            send(it, round.min(1));
            read(it, "g", 10);
        }, &[NotQuiet, Backlog, Backlog, Backlog, Backlog]),
        ("no count in between", SCHEDULE_GROUP, |it, round| {
            deliver(it, round);
            it.arrivals.take_if(|_| round == 1);
        }, &[NotQuiet, Backlog, Empty]),
        ("no count any more", SCHEDULE_GROUP, |it, round| {
            send(it, round);
            it.arrivals.take_if(|_| round > 0);
        }, &[NotQuiet; 4]),
        ("never a count", SCHEDULE_GROUP, |it, _| it.arrivals = None, SOON_EMPTY),
        ("new master", SCHEDULE_GROUP, |it, round| it.addr = round.min(1).to_string(), ONE_ROUND_LATER),
    ]);
}

#[test]
#[rustfmt::skip]
fn deliveries_during_a_round_blur_the_count_but_hide_no_steady_producer() {
    check(&[
        ("deliveries", SCHEDULE_GROUP, |it, round| {
            deliver(it, round);
            it.arrivals = between(10 - round, 13 - round);
        }, SOON_EMPTY),
        ("producer", SCHEDULE_GROUP, |it, round| {
            send(it, round);
            it.arrivals = between(9 + 2 * round, 12 + 2 * round);
        }, &[NotQuiet; 6]),
    ]);
}

#[test]
#[rustfmt::skip]
fn quiet_broker_that_keeps_its_store_stays_so_until_a_producer_sends() {
    check(&[
        ("retries", SCHEDULE_GROUP, retry, &[NotQuiet, NotQuiet, Empty, Empty, Empty]),
        ("store goes", "", retry, &[NotQuiet, NotQuiet, Empty, Backlog]),
        ("deliveries", SCHEDULE_GROUP, deliver, &[NotQuiet, NotQuiet, Empty, Empty]),
        ("late send", SCHEDULE_GROUP, |it, round| send(it, u64::from(round > 2)),
            &[NotQuiet, NotQuiet, Empty, NotQuiet, NotQuiet, Empty]),
        ("new topic", SCHEDULE_GROUP, |it, round| if round > 2 {
            (it.log_end, it.arrivals) = (1001, between(11, 11));
            store(it, "new", 1);
            it.produced.insert("new".to_owned());
        }, &[NotQuiet, NotQuiet, Empty, NotQuiet]),
        ("new master", SCHEDULE_GROUP, |it, round| it.addr = (round > 2).to_string(),
            &[NotQuiet, NotQuiet, Empty, NotQuiet]),
    ]);
}

#[test]
#[rustfmt::skip]
fn messages_without_a_reader_block_as_soon_as_that_is_certain() {
    let dead_letter: Script = |it, _| store(it, "dead", 1);
    check(&[
        ("dead letter", "", dead_letter, &[Blocked]),
        ("behind other work", "", |it, round| {
            deliver(it, round + 1);
            store(it, "dead", 1);
        }, &[Blocked]),
        ("accepted", "accept", dead_letter, SOON_EMPTY),
        ("forced", "force", dead_letter, SOON_EMPTY),
        ("store returns", SCHEDULE_GROUP, dead_letter, SOON_EMPTY),
        ("another is accepted", "accept", |it, _| it.offsets.clear(), &[Blocked]),
        ("empty topic", "", |it, _| store(it, "dead", 0), SOON_EMPTY),
        ("system topic", "", |it, _| {
            it.offsets.clear();
            it.valuable.clear();
        }, SOON_EMPTY),
        ("subscriber without an offset", "", |it, _| {
            it.offsets.clear();
            it.subscribed.insert("t".to_owned());
        }, &[NotQuiet, NotQuiet, Blocked]),
        ("dropped by its only group", "", |it, _| drop_topic(it, "g", 4), &[Backlog, Backlog, Blocked]),
        ("dropped by one of two", "", |it, _| drop_topic(it, "old", 4), &[Backlog, Backlog, Empty]),
        ("dropped, but still read", "", |it, round| drop_topic(it, "old", round), &[Backlog; 5]),
    ]);
}
