//! `namesrv drain --wait`: waits until producers have stopped sending to a broker, and consumers have caught
//! up.
//!
//! The command polls in rounds. Each round looks up the master at a NameServer. It then reads the master's
//! consumer backlog and the end offset of its commit log. A message that arrives during a round may be
//! missing from the backlog. So the command trusts an empty backlog only if the commit log has not grown
//! since an earlier round.

use std::collections::{BTreeMap, BTreeSet};
use std::thread::sleep;
use std::time::{Duration, Instant};
use std::{io, mem};

use super::broker::{self, Backlog, Status, read_client_view, sum};
use super::coverage::Unnamed;
use super::master::{self, ask_server};
use super::metadata::{BrokerSettings, purpose_of};
use super::proxies::{self, CACHE_LIFETIME, DIRECT_POLL};
use super::survey::{TopicSet, read_stored_drains};
use super::{MAX_LISTED_NAMES, RESPONSE_TIMEOUT, abbreviate, dropped};
use crate::cli::output::{print_error, print_line};
use crate::cli::suggest::SettingsArgs;
use crate::collect::CollectTree as _;
use crate::diagnosis::phrases::{self, count};
use crate::route::kv::drain::Drain;
use crate::route::read::purpose::Purpose;
use crate::server::process::threads::on_each;
use crate::server::remote::client::{Client, Identity};
use crate::wire::answers::ClusterInfo;

/// Exit code for an unfinished `--wait`. The broker may still receive messages, or have unconsumed ones.
const UNFINISHED: i32 = 3;
/// Timeout for one round of polling the master. Generous, because a round may query thousands of topics.
const ROUND_TIMEOUT: Duration = Duration::from_secs(60);
/// Sets the pause between two polls of the master: `--client-poll` divided by this value, clamped to
/// `MIN_PAUSE..=MAX_PAUSE`.
const ROUNDS_PER_POLL: u32 = 6;
const MIN_PAUSE: Duration = Duration::from_millis(20);
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// Number of consecutive failed rounds after which `--wait` gives up.
const MAX_FAILURES: u32 = 6;
/// The name under which a broker's statistics count its deliveries of delayed messages
/// (`MixAll.SCHEDULE_CONSUMER_GROUP`). For `--ignore-group`, it stands for timed messages too.
const SCHEDULE_GROUP: &str = "SCHEDULE_CONSUMER";
const UNREAD: &str = "no consumer group has read these topics";
const LATE_MESSAGES: &str = "messages still arrive after a client poll. They may be delayed ones, or come from \
    a producer that has old routes, or that ignores drains, as Go's gRPC client does behind a proxy in local mode";

/// The options of `--wait`.
#[derive(Clone, Copy)]
pub(crate) struct Wait<'a> {
    /// The longest route poll interval of any client.
    pub(crate) client_poll: Option<Duration>,
    pub(crate) timeout: Option<Duration>,
    pub(crate) ignored_groups: &'a [String],
}

impl Wait<'_> {
    fn poll(&self) -> Duration {
        self.client_poll.unwrap_or(DIRECT_POLL)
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
    pub(super) options: Wait<'a>,
    pub(super) broker: &'a str,
    /// Whether the user accepts that the messages of this topic stay unread.
    pub(super) is_accepted: &'a dyn Fn(&str) -> bool,
    /// Topics on the broker. Empty if no NameServer returns a topic list.
    pub(super) topics: &'a TopicSet,
    pub(super) settings: &'a SettingsArgs,
    pub(super) servers: &'a [String],
    pub(super) identity: &'a Identity,
}

/// The results of one round of polling the master, and the connection to it.
struct Round {
    client: Client,
    addr: String,
    cluster: ClusterInfo,
    backlog: Backlog,
    status: Status,
}

/// Tracks how long a master's commit log has been idle.
struct IdleLog {
    addr: String,
    log_end: u64,
    since: Instant,
}

/// The results of earlier rounds.
#[derive(Default)]
struct History {
    /// From this time on, every poll of a client returns the drain.
    caches_expire_at: Option<Instant>,
    log: Option<IdleLog>,
    /// Whether the last round had delayed messages to wait for. A master reads the end of its log before it
    /// counts them, so a message that it delivers in between shows only in the next round.
    awaited_delayed: bool,
    /// Number of messages that each topic had received when the log last grew.
    received: BTreeMap<String, u64>,
    /// The topics that received the latest messages.
    growing: BTreeSet<String>,
    /// The backlog behind offsets that their groups do not use. It is skipped once it has stayed the
    /// same for a client poll, because the master may not know a member that still reads it.
    dropped: Backlog,
    dropped_since: Option<Instant>,
}

impl Waiter<'_> {
    /// Waits until the drained broker is idle and its consumers have caught up. Returns the exit code.
    pub(super) fn run(&self) -> i32 {
        let Err(reason) = self.wait() else {
            return 0;
        };
        print_error(&format!(
            "{reason}. Do not stop {} yet: run this command again, or end the drain with: {}",
            self.broker,
            self.settings
                .command(&["undrain", self.broker], self.servers)
        ));
        UNFINISHED
    }

    fn wait(&self) -> Result<(), String> {
        let (broker, poll) = (self.broker, self.options.poll());
        let pause = (poll / ROUNDS_PER_POLL).clamp(MIN_PAUSE, MAX_PAUSE);
        let timeout = self.options.timeout;
        let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        let time_left = || deadline.map_or(Duration::MAX, |end| end - Instant::now());
        print_line(&format!(
            "waiting until {broker} has stored no message for {}, and its consumers have caught up",
            seconds(poll)
        ));
        let (mut history, mut failures, mut shown) =
            (History::default(), 0, BTreeSet::<String>::new());
        loop {
            let limit = time_left().clamp(RESPONSE_TIMEOUT, ROUND_TIMEOUT);
            let result = self.check(Instant::now() + limit, &mut history);
            failures = if result.is_ok() { 0 } else { failures + 1 };
            let (lines, state) = match result {
                Ok(Outcome::Finished(lines)) => {
                    lines.iter().for_each(|line| print_line(line));
                    return Ok(());
                }
                Ok(Outcome::Failed(reason)) => return Err(reason),
                Ok(Outcome::Pending(lines, state)) => (lines, state),
                Err(error) => (vec![error.to_string()], error.to_string()),
            };
            for line in lines.iter().filter(|line| !shown.contains(*line)) {
                print_line(&format!("  {line}"));
            }
            shown = BTreeSet::from_iter(lines);
            if time_left().is_zero() {
                return Err(format!("timed out, and the drain stays: {state}"));
            }
            if failures == MAX_FAILURES {
                return Err(format!("gave up, and the drain stays: {state}"));
            }
            sleep(pause.min(time_left()));
        }
    }

    /// Returns how long proxies can still serve the routes from before the drain.
    fn cache_time(&self) -> io::Result<Duration> {
        let own = [self.broker.to_owned()];
        let results = on_each(self.servers, |server| {
            ask_server(server, self.identity, |client| {
                proxies::detect(client, read_client_view, &own, self.identity)
            })
        });
        if !results
            .into_iter()
            .collect::<io::Result<Vec<_>>>()?
            .contains(&true)
        {
            return Ok(Duration::ZERO);
        }
        print_line(&self.options.behind_proxies());
        Ok(CACHE_LIFETIME)
    }

    fn check(&self, until: Instant, history: &mut History) -> io::Result<Outcome> {
        let began = Instant::now();
        // Stop waiting if someone has put the broker back into service on any NameServer. Unreachable
        // NameServers can be skipped here, because `finish` checks them all again before it reports success.
        let is_undrained = |server: &&String| self.has_drain(server).is_ok_and(|has| !has);
        if let Some(server) = self.servers.iter().find(is_undrained) {
            return Ok(Outcome::undrained(server));
        }
        let caches_expire_at = match history.caches_expire_at {
            Some(time) => time,
            None => *history.caches_expire_at.insert(began + self.cache_time()?),
        };
        let mut round = self.ask_master(until)?;
        let is_first = history.log.is_none();
        if is_first && let Some(error) = self.find_unnamed(&mut round)?.error() {
            return Ok(Outcome::Failed(error));
        }
        let is_same = |log: &IdleLog| {
            let has_moved = log.log_end != round.status.log_end || round.status.is_dispatching;
            log.addr == round.addr && !has_moved
        };
        let has_grown = history.log.take_if(|log| !is_same(log)).is_some();
        let log = history.log.get_or_insert_with(|| IdleLog {
            addr: round.addr.clone(),
            log_end: round.status.log_end,
            since: Instant::now(),
        });
        let has_polled_since =
            |time| began.checked_duration_since(time) >= Some(self.options.poll());
        let (is_quiet, have_routes) = (
            has_polled_since(log.since),
            has_polled_since(caches_expire_at),
        );

        // The wait is safe without these details, so a master that denies them does not end it.
        let mut read_details = || {
            if is_first || has_grown {
                self.find_growth(&mut round, history)?;
            }
            self.find_dropped(&mut round)
        };
        let details = read_details();
        let dropped = details.as_ref().cloned().unwrap_or_default();
        if dropped != history.dropped {
            history.dropped_since = (!dropped.is_empty()).then(Instant::now);
            history.dropped = dropped;
        }
        let is_settled = history.dropped_since.is_none_or(has_polled_since);
        let mut lines = backlog_lines(&round.backlog, |group, topic| {
            let is_dropped = history
                .dropped
                .get(group)
                .is_some_and(|it| it.contains_key(topic));
            self.is_awaited(group) && !(is_dropped && is_settled)
        });
        let delayed = round.status.delayed_messages;
        let awaits_delayed = delayed > 0 && self.is_awaited(SCHEDULE_GROUP);
        let awaited_delayed = mem::replace(&mut history.awaited_delayed, awaits_delayed);
        let delayed_line = format!(
            "{}. If it will return with its store, --ignore-group {SCHEDULE_GROUP} skips them",
            delayed_text(delayed)
        );
        let mut state = if !lines.is_empty() {
            "consumers have messages left (--ignore-group skips an abandoned group)"
        } else if awaits_delayed {
            &delayed_line
        } else if !is_quiet || awaited_delayed {
            "the broker has not been without new messages for a client poll"
        } else if !have_routes {
            "clients behind proxies may still have the old routes"
        } else {
            return self.finish(&mut round);
        }
        .to_owned();
        let ignored = self.options.ignored_groups.iter();
        let mut ignored = ignored.filter(|group| *group != SCHEDULE_GROUP).peekable();
        if lines.is_empty() {
            let other = ignored.peek().map_or("", |_| "other ");
            lines.push(format!("no {other}consumer group has messages left"));
        }
        lines.extend(awaits_delayed.then_some(delayed_line));
        let unknown = ignored.filter(|group| !round.backlog.contains_key(*group));
        lines.extend(
            unknown.map(|group| format!("warning: the ignored group {group} has no offset here")),
        );
        lines.extend(
            details
                .err()
                .map(|error| format!("some details cannot be read: {error}")),
        );
        if has_grown {
            lines.insert(0, "new messages have arrived".to_owned());
        }
        if is_quiet {
            history.growing.clear();
        } else if !history.growing.is_empty() {
            // Even a healthy group lags behind new messages, so this replaces the advice to ignore it.
            state = format!("these topics still grow: {}", abbreviate(&history.growing));
            lines.push(state.clone());
            let has_producers = |topic: &String| purpose_of(&round.cluster, topic).has_producers();
            if has_grown && have_routes && history.growing.iter().any(has_producers) {
                lines.push(LATE_MESSAGES.to_owned());
            }
        }
        Ok(Outcome::Pending(lines, state))
    }

    fn find_growth(&self, round: &mut Round, history: &mut History) -> io::Result<()> {
        let consumed = round.backlog.values().flat_map(|topics| topics.keys());
        let topics = self.topics.iter().map(|(_, topic)| topic).chain(consumed);
        let received = broker::received_messages(
            &mut round.client,
            topics.map(String::as_str).collect_tree(),
        )?;
        let earlier = history.received.iter();
        let grown = earlier.filter(|(topic, count)| received.get(*topic) > Some(count));
        history.growing = grown.map(|(topic, _)| topic.clone()).collect_tree();
        history.received = received;
        Ok(())
    }

    fn find_unnamed(&self, round: &mut Round) -> io::Result<Unnamed> {
        let settings = BrokerSettings::read(&mut round.client)
            .map_err(|error| self.master_error(&round.addr, &error))?;
        let (listed, drain) = (settings.name_servers(), Drain::ReadOnly);
        Unnamed::find_undrained(&listed, self.servers, self.identity, self.broker, drain)
    }

    /// Returns a retry topic only for a broadcast, because pop consumers read theirs without a subscription.
    fn find_dropped(&self, round: &mut Round) -> io::Result<Backlog> {
        let mut unread = round.backlog.clone();
        unread.retain(|group, topics| {
            topics.retain(|topic, left| {
                let has_producers = || purpose_of(&round.cluster, topic).has_producers();
                *left > 0 && (dropped::is_broadcast(group) || has_producers())
            });
            self.is_awaited(group) && !topics.is_empty()
        });
        dropped::find(&mut round.client, unread)
    }

    fn is_awaited(&self, group: &str) -> bool {
        !self.options.ignored_groups.iter().any(|g| g == group)
    }

    fn has_drain(&self, server: &str) -> io::Result<bool> {
        Ok(ask_server(server, self.identity, read_stored_drains)?.contains_key(self.broker))
    }

    fn ask_master(&self, until: Instant) -> io::Result<Round> {
        let (addr, cluster) = master::find(self.broker, self.servers, self.identity)?;
        let has_retry_topic = |topic: &str| {
            self.topics
                .contains(&(Purpose::FilledByBrokers, topic.to_owned()))
        };
        let ask = || {
            let mut client = Client::connect(&addr, until, self.identity)?;
            Ok(Round {
                backlog: broker::backlog(&mut client, has_retry_topic)?,
                status: broker::status(&mut client)?,
                addr: addr.clone(),
                cluster,
                client,
            })
        };
        ask().map_err(|error| self.master_error(&addr, &error))
    }

    fn master_error(&self, addr: &str, error: &io::Error) -> io::Error {
        io::Error::other(format!(
            "{} at {addr} cannot be asked: {error}",
            self.broker
        ))
    }

    /// Checks that every NameServer still marks the broker as drained, and builds the final report.
    fn finish(&self, round: &mut Round) -> io::Result<Outcome> {
        for server in self.servers {
            if !self.has_drain(server)? {
                return Ok(Outcome::undrained(server));
            }
        }
        let unread = self.without_consumers(round)?;
        let unread = || unread.iter().map(|(topic, messages)| (*topic, *messages));
        // A broker that returns with its store keeps these messages.
        let is_at_risk = |(topic, _): &(&str, u64)| {
            self.is_awaited(SCHEDULE_GROUP) && !(self.is_accepted)(topic)
        };
        if let Some(topics) = with_counts(unread().filter(is_at_risk)) {
            return Ok(Outcome::Failed(format!(
                "{UNREAD}: {topics}. Consume them, or give them up with --accept TOPIC,... If the broker will \
                 return with its store, add --ignore-group {SCHEDULE_GROUP}"
            )));
        }
        // A server that was down at the start may have returned.
        let unnamed = self.find_unnamed(round)?;
        if let Some(error) = unnamed.error() {
            return Ok(Outcome::Failed(error));
        }
        let groups = round.backlog.iter().filter_map(|(group, topics)| {
            let has_caught_up = topics.values().all(|left| *left == 0);
            (has_caught_up && self.is_awaited(group)).then_some(group)
        });
        let groups = Vec::from_iter(groups);
        let mut lines = vec![format!(
            "{} has stored no message for {}, and {}",
            self.broker,
            seconds(self.options.poll()),
            match groups.len() {
                0 => "no consumer group is awaited".to_owned(),
                all => format!(
                    "{} caught up: {}",
                    count(all, "consumer group has", "consumer groups have"),
                    phrases::list(groups.iter().take(MAX_LISTED_NAMES), all)
                ),
            }
        )];
        for (is_broadcast, cause) in [
            (false, "it broadcasts or no longer subscribes"),
            (true, "it is deleted or no longer reads this by broadcast"),
        ] {
            let skipped = backlog_lines(&round.backlog, |group, _| {
                self.is_awaited(group) && dropped::is_broadcast(group) == is_broadcast
            });
            let warn = |line| format!("warning: skipped, because {cause}: {line}");
            lines.extend(skipped.into_iter().map(warn));
        }
        let ignored = backlog_lines(&round.backlog, |group, _| !self.is_awaited(group)).into_iter();
        lines.extend(ignored.map(|line| format!("warning: ignored: {line}")));
        if let delayed @ 1.. = round.status.delayed_messages {
            let delayed = delayed_text(delayed);
            lines.push(format!("warning: ignored: {delayed}, so keep its store"));
        }
        lines.extend(with_counts(unread()).map(|topics| format!("warning: {UNREAD}: {topics}")));
        lines.extend(unnamed.warning().map(|it| format!("warning: {it}")));
        lines.push(
            "note: this command cannot see open transactions, popped messages without an \
             acknowledgement, or broadcasting consumers that the broker does not track. \
             Keep the broker's store if you use them"
                .to_owned(),
        );
        Ok(Outcome::Finished(lines))
    }

    /// Returns the number of stored messages of each topic that has no consumer offsets.
    fn without_consumers(&self, round: &mut Round) -> io::Result<Vec<(&str, u64)>> {
        let consumed: BTreeSet<_> = round.backlog.values().flat_map(|t| t.keys()).collect_tree();
        let unconsumed = self.topics.iter().filter(|(purpose, topic)| {
            purpose.holds_application_messages(topic) && !consumed.contains(topic)
        });
        let unconsumed = unconsumed.map(|(_, topic)| &**topic).collect_tree();
        let stored = broker::stored_messages(&mut round.client, unconsumed)?;
        Ok(Vec::from_iter(stored))
    }
}

enum Outcome {
    /// The wait is over. Contains the lines of the final report.
    Finished(Vec<String>),
    /// The wait goes on. Contains the progress lines, and the reason for waiting.
    Pending(Vec<String>, String),
    /// Waiting is useless. Contains the reason.
    Failed(String),
}

impl Outcome {
    fn undrained(server: &str) -> Self {
        Self::Failed(format!("{server} no longer has the drain"))
    }
}

fn delayed_text(messages: u64) -> String {
    let messages = count(
        messages as usize,
        "retry, delayed or timed message",
        "retries, delayed or timed messages",
    );
    format!("the broker still holds {messages}")
}

/// Formats one line per consumer group with unconsumed messages, largest backlog first.
fn backlog_lines(backlog: &Backlog, is_wanted: impl Fn(&str, &str) -> bool) -> Vec<String> {
    let lines = backlog.iter().filter_map(|(group, topics)| {
        let topics = topics.iter().map(|(topic, left)| (&**topic, *left));
        let topics = topics.filter(|(topic, _)| is_wanted(group, topic));
        let left = sum(topics.clone().map(|(_, left)| left));
        let topics = with_counts(topics)?;
        let messages = count(left as usize, "message", "messages");
        Some((left, format!("group {group} has {messages} left: {topics}")))
    });
    let mut lines: Vec<_> = lines.collect();
    lines.sort_by_key(|(left, _)| std::cmp::Reverse(*left));
    lines.into_iter().map(|(_, line)| line).collect()
}

/// Formats counts as `orders (20), refunds (3)`. Returns `None` if all are zero.
fn with_counts<'a>(topics: impl Iterator<Item = (&'a str, u64)>) -> Option<String> {
    let topics = topics.filter(|(_, messages)| *messages > 0);
    let topics: Vec<_> = topics.map(|(topic, n)| format!("{topic} ({n})")).collect();
    (!topics.is_empty()).then(|| phrases::list(topics.iter().take(MAX_LISTED_NAMES), topics.len()))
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
