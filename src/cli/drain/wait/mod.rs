//! `namesrv drain --wait`: waits until producers have stopped sending to the drained brokers, and consumers have
//! caught up.
//!
//! The command polls in rounds. Each round looks up the masters at a NameServer, reads them (`reading`), decides on
//! each (`decision`), and prints what has changed (`wording`). It ends when all are empty in the same round.
//! A master that cannot be read never counts as empty, and does not end the wait for the others.

mod decision;
mod reading;
mod wording;

use std::collections::BTreeSet;
use std::io;
use std::thread::sleep;
use std::time::{Duration, Instant};

use self::decision::{Counts, History, Rules, State, Verdict, add_counts, decide};
use self::reading::MasterState;
use self::wording::{Wording, protected};
use super::broker::read_client_view;
use super::coverage::Unnamed;
use super::master::{self, ask_server};
use super::proxies::{self, CACHE_LIFETIME, DIRECT_POLL};
use super::refusal::option;
use super::survey::read_stored_drains;
use super::{DrainSpec, RESPONSE_TIMEOUT, abbreviate, subject};
use crate::cli::output::{print_error, print_line};
use crate::diagnosis::phrases::few;
use crate::route::kv::drain::Drain;
use crate::server::process::threads::on_each;
use crate::server::remote::client::Identity;

/// Exit code for an unfinished `--wait`. The broker may still receive messages, or have unconsumed ones.
const UNFINISHED: i32 = 3;
/// Timeout for reading one master in one round. Generous, because a round may query thousands of topics.
const ROUND_TIMEOUT: Duration = Duration::from_secs(60);
/// Sets the pause between two polls of the master: `--client-poll` divided by this value, clamped to
/// `MIN_PAUSE..=MAX_PAUSE`.
const ROUNDS_PER_POLL: u32 = 6;
const MIN_PAUSE: Duration = Duration::from_millis(20);
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// Number of consecutive failed rounds after which `--wait` gives up.
const MAX_FAILURES: u32 = 6;

/// The options of `--wait`.
#[derive(Clone, Copy)]
pub(crate) struct Wait<'a> {
    /// The longest route poll interval of any client.
    pub(crate) client_poll: Option<Duration>,
    pub(crate) timeout: Option<Duration>,
    pub(crate) ignored_groups: &'a [String],
}

impl Wait<'_> {
    pub(super) fn poll(&self) -> Duration {
        self.client_poll.unwrap_or(DIRECT_POLL)
    }

    /// The command line that gives these options.
    pub(super) fn arguments(self) -> Vec<String> {
        let mut words = vec!["--wait".to_owned()];
        for (name, time) in [
            ("--timeout", self.timeout),
            ("--client-poll", self.client_poll),
        ] {
            if let Some(time) = time {
                words.extend(option(name, &humantime::format_duration(time).to_string()));
            }
        }
        let groups = self.ignored_groups.iter();
        words.extend(groups.flat_map(|group| option("--ignore-group", group)));
        words
    }

    /// Explains why the wait is longer with proxies.
    fn behind_proxies(&self) -> String {
        // A client can read a cached route at the last moment, and then uses it until its next poll.
        let total = CACHE_LIFETIME + self.poll();
        let fact = format!(
            "the cluster has proxies, whose clients can use the old routes for {}",
            seconds(total)
        );
        match self.timeout.is_some_and(|timeout| timeout < total) {
            true => format!(
                "warning: {fact}, so this wait will time out. Give a --timeout of at least {}",
                seconds(total + 2 * MAX_PAUSE)
            ),
            false => format!("{fact}, so the wait takes at least that long"),
        }
    }
}

pub(super) struct Waiter<'a> {
    options: Wait<'a>,
    rules: Rules<'a>,
    brokers: &'a [String],
    servers: &'a [String],
    identity: &'a Identity,
}

/// The results of earlier rounds.
struct Rounds {
    /// From this time on, every poll of a client returns the drain.
    routes_at: Option<Instant>,
    /// One for each broker name.
    histories: Vec<History>,
    /// For each broker name, the number of consecutive rounds in which its master could not be read.
    failures: Vec<u32>,
    /// The values of `namesrvAddr` whose servers have shown the drain.
    checked_lists: BTreeSet<BTreeSet<String>>,
}

/// The results of one round, for all broker names together.
#[derive(Default)]
struct Round {
    verdict: Verdict,
    /// The broker names that are not known to be empty.
    unfinished: Vec<String>,
    /// The broker names in [`State::Blocked`].
    blocked: Vec<String>,
    /// The broker names whose masters could not be read. `verdict` is about the others.
    unreadable: Vec<String>,
    /// Why those masters could not be read.
    errors: Vec<String>,
    details_errors: BTreeSet<String>,
    /// The masters' values of `namesrvAddr`.
    lists: BTreeSet<BTreeSet<String>>,
    invisible: BTreeSet<&'static str>,
}

enum Outcome {
    /// The wait is over. Contains the lines of the final report, and the names that it does not cover.
    Finished(Vec<String>, Option<Unfinished>),
    /// The wait goes on. Contains the progress lines, and the reason for waiting.
    Pending(Vec<String>, String),
    /// Waiting is useless. Contains the reason.
    Failed(String),
}

/// The broker names that must not be stopped yet.
struct Unfinished {
    brokers: Vec<String>,
    reason: String,
}

impl<'a> Waiter<'a> {
    /// Returns `None` without `--wait`.
    pub(super) fn new(
        spec: DrainSpec<'a>,
        servers: &'a [String],
        identity: &'a Identity,
    ) -> Option<Self> {
        let options = spec.wait?;
        Some(Self {
            options,
            rules: Rules {
                poll: options.poll(),
                ignored_groups: options.ignored_groups,
                accepted_topics: spec.accepted_topics,
                accepts_all: spec.force,
            },
            brokers: spec.brokers,
            servers,
            identity,
        })
    }

    /// For a refusal that asks for `--accept`: names the messages that this option would give up too.
    pub(super) fn cost_of_accepting(&self) -> Option<String> {
        if self.rules.keeps_store() {
            return None;
        }
        let (mut unread, mut errors) = (Counts::new(), Vec::new());
        for result in self.read_masters(None) {
            match result {
                Ok(MasterState { reading, .. }) => {
                    add_counts(
                        &mut unread,
                        reading.without_readers(|it| reading.is_unused(it)),
                    );
                }
                Err(error) => errors.push(error),
            }
        }
        let mut parts = Vec::from_iter(protected(&unread, &self.rules));
        if !errors.is_empty() {
            parts.push(format!("an unknown number, because {}", few(&errors)));
        }
        (!parts.is_empty()).then(|| {
            format!(
                "with --wait, accepting a topic also gives up its messages that no consumer group has read: {}",
                parts.join("; ")
            )
        })
    }

    /// Waits until the drained brokers are idle and their consumers have caught up. Returns the exit code.
    pub(super) fn run(&self, undrain_command: &str) -> i32 {
        let Err(Unfinished { brokers, reason }) = self.wait() else {
            return 0;
        };
        print_error(&format!(
            "{reason}. Do not stop {} yet: run this command again, or end the drain with: {undrain_command}",
            abbreviate(brokers)
        ));
        UNFINISHED
    }

    fn wait(&self) -> Result<(), Unfinished> {
        let fail = |reason| {
            let brokers = self.brokers.to_vec();
            Err(Unfinished { brokers, reason })
        };
        let poll = self.rules.poll;
        let pause = (poll / ROUNDS_PER_POLL).clamp(MIN_PAUSE, MAX_PAUSE);
        let timeout = self.options.timeout;
        let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        let time_left = || deadline.map_or(Duration::MAX, |end| end - Instant::now());
        print_line(&format!(
            "waiting until {} has stored no message for {}, and its consumers have caught up",
            subject(self.brokers),
            seconds(poll)
        ));
        let mut rounds = Rounds {
            routes_at: None,
            histories: Vec::from_fn(self.brokers.len(), |_| History::default()),
            failures: vec![0; self.brokers.len()],
            checked_lists: BTreeSet::new(),
        };
        let (mut failures, mut shown) = (0, BTreeSet::<String>::new());
        loop {
            let result = self.poll(deadline, &mut rounds);
            failures = if result.is_ok() { 0 } else { failures + 1 };
            let (lines, reason) = match result {
                Ok(Outcome::Finished(lines, unfinished)) => {
                    lines.iter().for_each(|line| print_line(line));
                    return unfinished.map_or(Ok(()), Err);
                }
                Ok(Outcome::Failed(reason)) => return fail(reason),
                Ok(Outcome::Pending(lines, reason)) => (lines, reason),
                Err(error) => (vec![error.to_string()], error.to_string()),
            };
            for line in lines.iter().filter(|line| !shown.contains(*line)) {
                print_line(&format!("  {line}"));
            }
            shown = BTreeSet::from_iter(lines);
            if time_left().is_zero() {
                return fail(format!("timed out, and the drain stays: {reason}"));
            }
            if failures == MAX_FAILURES {
                return fail(format!("gave up, and the drain stays: {reason}"));
            }
            sleep(pause.min(time_left()));
        }
    }

    /// Runs one round. An error means that a server or all masters could not be read.
    fn poll(&self, deadline: Option<Instant>, rounds: &mut Rounds) -> io::Result<Outcome> {
        let began = Instant::now();
        // Unreachable NameServers can be skipped here, because `finish` checks them all again.
        let mut undrained = self.servers.iter().map(|it| self.find_undrained(it));
        if let Some(failure) = undrained.find_map(|result| result.ok()?) {
            return Ok(failure);
        }
        let routes_at = match rounds.routes_at {
            Some(time) => time,
            None => *rounds.routes_at.insert(began + self.cache_time()?),
        };
        let round = self.decide_on_masters(deadline, routes_at, rounds);
        let mut read = self.brokers.to_vec();
        read.retain(|name| !round.unreadable.contains(name));
        let wording = Wording {
            brokers: &read,
            rules: &self.rules,
            verdict: &round.verdict,
        };
        let unnamed = self.find_unnamed(round.lists.difference(&rounds.checked_lists))?;
        rounds.checked_lists.extend(round.lists.iter().cloned());
        if let Some(failure) = self.failure(&round, &wording, &unnamed) {
            return Ok(failure);
        }
        if read.is_empty() {
            return Err(io::Error::other(few(&round.errors)));
        }
        let may_return = rounds
            .failures
            .iter()
            .any(|it| (1..MAX_FAILURES).contains(it));
        if round.verdict.state == State::Empty && !may_return {
            return self.finish(&round, &wording);
        }
        let mut lines = wording.progress();
        let errors = (!round.errors.is_empty()).then(|| few(&round.errors));
        lines.extend(errors.clone());
        let own = (round.verdict.state != State::Empty).then(|| wording.reason());
        let mut reason = Vec::from_iter(own.into_iter().chain(errors)).join("; ");
        let details = round.details_errors.first();
        lines.extend(details.map(|error| format!("some details cannot be read: {error}")));
        if let all @ 2.. = self.brokers.len() {
            let (left, names) = (round.unfinished.len(), few(&round.unfinished));
            let summary = format!("not empty yet: {left} of {all} broker names ({names})");
            reason = format!("{reason}; {summary}");
            lines.push(summary);
        }
        Ok(Outcome::Pending(lines, reason))
    }

    /// Even after `deadline`, a round has some time for all masters together.
    fn read_masters(&self, deadline: Option<Instant>) -> Vec<io::Result<MasterState>> {
        let round_end = deadline.map(|end| end.max(Instant::now() + RESPONSE_TIMEOUT));
        let until = || {
            let own_end = Instant::now() + ROUND_TIMEOUT;
            round_end.map_or(own_end, |end| end.min(own_end))
        };
        master::ask_each(self.brokers, self.servers, self.identity, until, |master| {
            reading::read(master, &self.rules)
        })
    }

    fn decide_on_masters(
        &self,
        deadline: Option<Instant>,
        routes_at: Instant,
        rounds: &mut Rounds,
    ) -> Round {
        let (mut round, results) = (Round::default(), self.read_masters(deadline));
        for (index, (broker, result)) in self.brokers.iter().zip(results).enumerate() {
            let (history, failures) = (&mut rounds.histories[index], &mut rounds.failures[index]);
            *failures = if result.is_ok() { 0 } else { *failures + 1 };
            let master = match result {
                Ok(master) => master,
                Err(error) => {
                    round.unfinished.push(broker.clone());
                    round.unreadable.push(broker.clone());
                    round.errors.push(error.to_string());
                    continue;
                }
            };
            let verdict;
            (verdict, *history) = decide(&self.rules, routes_at, history, &master.reading);
            if verdict.state != State::Empty {
                round.unfinished.push(broker.clone());
            }
            if verdict.state == State::Blocked {
                round.blocked.push(broker.clone());
            }
            round.verdict.merge(verdict);
            (round.details_errors).extend(master.details_error.map(|error| error.to_string()));
            round.lists.insert(master.name_servers);
            round.invisible.extend(master.invisible);
        }
        round
    }

    /// If the round has an obstacle that waiting cannot remove, names all of them, so that one more run is enough.
    fn failure(&self, round: &Round, wording: &Wording<'_>, unnamed: &Unnamed) -> Option<Outcome> {
        let mut reasons = Vec::from_iter(unnamed.error());
        if reasons.is_empty() && round.blocked.is_empty() {
            return None;
        }
        let place = match self.brokers.len() > 1 && !round.blocked.is_empty() {
            true => format!("on {}, ", abbreviate(&round.blocked)),
            false => String::new(),
        };
        reasons.extend(wording.obstacle().map(|obstacle| place + &obstacle));
        reasons.extend((!round.errors.is_empty()).then(|| few(&round.errors)));
        Some(Outcome::Failed(reasons.join("; ")))
    }

    /// Checks that every NameServer still has the drains, and builds the final report.
    fn finish(&self, round: &Round, wording: &Wording<'_>) -> io::Result<Outcome> {
        for server in self.servers {
            if let Some(failure) = self.find_undrained(server)? {
                return Ok(failure);
            }
        }
        // A server that was down at the start may have returned.
        let unnamed = self.find_unnamed(&round.lists)?;
        if let Some(error) = unnamed.error() {
            return Ok(Outcome::Failed(error));
        }
        let mut lines = wording.result();
        lines.extend(unnamed.warning().map(|it| format!("warning: {it}")));
        lines.extend(round.invisible.iter().map(|messages| {
            format!(
                "warning: this command cannot see {messages}. Keep the broker's store if it has any"
            )
        }));
        lines.push(
            "note: consumer groups without an offset on the broker were not awaited, such as broadcasting ones \
             on 4.x. Keep its store if you have any"
                .to_owned(),
        );
        let unfinished = (!round.unreadable.is_empty()).then(|| Unfinished {
            brokers: round.unreadable.clone(),
            reason: format!(
                "the other broker names are empty, but these may still have messages: {}",
                abbreviate(&round.errors)
            ),
        });
        Ok(Outcome::Finished(lines, unfinished))
    }

    /// Returns how long proxies can still serve the routes from before the drain.
    fn cache_time(&self) -> io::Result<Duration> {
        let results = on_each(self.servers, |server| {
            ask_server(server, self.identity, |client| {
                proxies::detect(client, read_client_view, self.brokers, self.identity)
            })
        });
        if !io::Result::<Vec<_>>::from_iter(results)?.contains(&true) {
            return Ok(Duration::ZERO);
        }
        print_line(&self.options.behind_proxies());
        Ok(CACHE_LIFETIME)
    }

    fn find_unnamed<'l>(
        &self,
        lists: impl IntoIterator<Item = &'l BTreeSet<String>>,
    ) -> io::Result<Unnamed> {
        let mut all = Unnamed::default();
        for listed in lists {
            let (listed, named) = (Vec::from_iter(listed.iter().cloned()), self.servers);
            let drain = Drain::ReadOnly;
            all.merge(Unnamed::find_undrained(
                &listed,
                named,
                self.identity,
                self.brokers,
                drain,
            )?);
        }
        Ok(all)
    }

    /// Fails the wait if somebody has put one of the brokers back into service at `server`.
    fn find_undrained(&self, server: &str) -> io::Result<Option<Outcome>> {
        let drains = ask_server(server, self.identity, read_stored_drains)?;
        let undrained = Vec::from_iter(self.brokers.iter().filter(|it| !drains.contains_key(*it)));
        Ok((!undrained.is_empty()).then(|| {
            Outcome::Failed(format!(
                "{server} no longer has the drain of {}",
                abbreviate(undrained)
            ))
        }))
    }
}

pub(crate) fn seconds(duration: Duration) -> String {
    format!("{} s", duration.as_secs_f64())
}

/// Parses a duration such as `500ms`, `90s` or `2h`. The default unit is seconds.
pub(crate) fn parse_time(text: &str) -> Result<Duration, &'static str> {
    let time = match text.parse() {
        Ok(seconds) => Some(Duration::from_secs(seconds)),
        // To humantime, `5M` would be five months.
        Err(_) => humantime::parse_duration(&text.to_ascii_lowercase()).ok(),
    };
    // A longer time could overflow a deadline.
    time.filter(|time| u64::try_from(time.as_millis()).is_ok())
        .ok_or("write a number and a unit, such as 90s, 10m or 2h")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_in_seconds_unless_it_has_a_unit() {
        for (text, ms) in [
            ("90", 90_000),
            ("500ms", 500),
            ("1h30m", 5_400_000),
            ("1.5m", 90_000),
            ("5M", 300_000),
        ] {
            assert_eq!(parse_time(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        for text in ["", "-1", "1.5", "18446744073709551615"] {
            assert!(parse_time(text).is_err(), "{text}");
        }
    }
}
