//! `namesrv drain` and `namesrv undrain`. Draining a broker steers producers away from it: the NameServers
//! mark its queues read-only, or omit the broker from clients' routes.
//!
//! The command first reads the state of all NameServers, and changes nothing if a safety check fails. If one
//! NameServer is unreachable, the command still updates the others, and exits with 2.

pub(super) mod broker;
mod change;
pub(super) mod checks;
pub(super) mod coverage;
mod deferred;
mod dropped;
pub(crate) mod list;
mod master;
pub(super) mod metadata;
pub(super) mod owner;
pub(super) mod proxies;
mod refusal;
pub(super) mod survey;
pub(crate) mod wait;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::io;
use std::time::{Duration, Instant};

use self::change::Change;
use self::checks::{Checks, unzip};
use self::refusal::{Refusal, accepting};
use self::survey::{PlacedTopics, Survey, read_stored_drains};
use self::wait::{Wait, Waiter};
use crate::cli::context::{Checked, Context};
use crate::cli::names;
use crate::cli::output::{Progress, print_error, print_line};
use crate::cli::suggest::SettingsArgs;
use crate::collect::CollectTree as _;
use crate::diagnosis::phrases::{self, few};
use crate::diagnosis::report::ReportQuery;
use crate::route::kv::drain::Drain;
use crate::server::complain;
use crate::server::process::escape::printable;
use crate::server::process::threads::on_each;
use crate::server::remote::client::Identity;
use crate::server::remote::report;

/// Timeout for connecting to a NameServer and for quick requests.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of names, such as topics or groups, that one output line lists.
pub(super) const MAX_LISTED_NAMES: usize = 20;

/// Exit code: nothing was changed.
const REFUSED: i32 = 1;
/// Exit code: at least one NameServer was not updated.
const INCOMPLETE: i32 = 2;

/// The drain or undrain to perform.
#[derive(Clone, Copy)]
pub(crate) struct DrainSpec<'a> {
    pub(crate) brokers: &'a [String],
    /// Whether to make the brokers read-only or omit them from clients' routes. `None` undrains them.
    pub(crate) drain: Option<Drain>,
    pub(crate) force: bool,
    /// Topics for which the user accepts failed or reordered sends (`--accept`).
    pub(crate) accepted_topics: &'a [String],
    pub(crate) wait: Option<Wait<'a>>,
    /// Broker groups that `controller switch` may drain at the same time. Empty for `namesrv drain`.
    pub(crate) drained_together: &'a [String],
}

impl DrainSpec<'_> {
    fn names(&self, broker: &str) -> bool {
        self.brokers.iter().any(|it| it == broker)
    }
}

/// Parses one item of a list on the command line, such as `--accept 'a, b'`.
pub(crate) fn parse_name(text: &str) -> Result<String, &'static str> {
    let name = Some(text.trim()).filter(|name| !name.is_empty());
    name.map(str::to_owned).ok_or("give a name")
}

/// Drains or undrains the brokers on all servers, prints the results, and returns the exit code. The arguments
/// `first` and `more` supply the brokers of `spec`, and the servers.
pub(super) fn run(
    spec: DrainSpec<'_>,
    first: &str,
    more: &[String],
    context: &Context<'_>,
) -> Checked<i32> {
    let (lists, servers) = names::partition(first, more)?;
    let (servers, identity) = (&*context.servers(&servers)?, context.admin()?);
    let surveys = on_each(servers, |server| {
        Survey::begin(spec.drain, server, identity)
    });
    let is_known = |name: &str| surveys.iter().flatten().any(|it| it.0.knows(name));
    let brokers = names::split(&lists, is_known).into_iter();
    let brokers = &Vec::from_iter(brokers.map(str::to_owned));
    let spec = DrainSpec { brokers, ..spec };
    let absent = match brokers.iter().all(|name| is_known(name)) {
        true => BTreeSet::new(),
        false => read_absent_names(servers, identity),
    };
    let ordered_at_masters = &read_ordered_topics(spec, servers, identity);
    let surveys = on_each(surveys, |begun| {
        let (survey, mut client) = begun?;
        survey.add_topics(spec, &mut client, Some(Progress::new()))
    });
    let changes = on_each(servers.iter().zip(surveys), |(server, survey)| {
        Change::prepare(spec, server, survey?, identity)
    });
    let command = Command {
        spec,
        servers,
        identity,
        settings: SettingsArgs::of(context.options),
        ordered_at_masters,
        absent,
    };
    Ok(command.run(changes))
}

struct Command<'a> {
    spec: DrainSpec<'a>,
    servers: &'a [String],
    identity: &'a Identity,
    settings: SettingsArgs,
    ordered_at_masters: &'a PlacedTopics,
    /// The broker names that have left the tables. Only read if one of the names is unknown.
    absent: BTreeSet<String>,
}

impl Command<'_> {
    fn run(&self, mut changes: Vec<io::Result<Change<'_>>>) -> i32 {
        let Self {
            spec,
            servers,
            identity,
            ..
        } = *self;
        let waiter = Waiter::new(spec, servers, identity);
        if let Some(lines) = self.refusal(&mut changes, waiter.as_ref()) {
            for (server, change) in servers.iter().zip(&changes) {
                if let Err(error) = change {
                    print_error(&format!("{server} cannot be read: {error}"));
                }
            }
            print_reasons("nothing was changed:", &lines);
            return REFUSED;
        }
        let results = on_each(&mut changes, |change| {
            let change = change.as_mut().map_err(|error| error.to_string())?;
            change.apply().map_err(|error| error.to_string())
        });
        let checks = self.checks(&changes);
        let undrain = self.undrain_command(&checks);
        if spec.drain.is_some()
            && let Some(refusal) = checks.drain_refusal()
        {
            return roll_back(&mut changes, servers, &refusal, &undrain);
        }
        let has_changed_any = results.iter().any(Result::is_ok);
        let results = on_each(servers.iter().zip(results), |(server, result)| {
            result.and_then(|states| check_single(spec, server, identity).map(|()| states))
        });
        for (server, result) in servers.iter().zip(&results) {
            match result {
                Ok(states) => print_states(server, spec.brokers, states),
                Err(error) => print_line(&format!("{server}: FAILED: {error}")),
            }
        }
        if has_changed_any {
            let wait = self.suggest("drain", spec.brokers, &["--wait".to_owned()]);
            for warning in checks.warnings(&wait) {
                print_line(&format!("warning: {warning}"));
            }
        }
        if let failed @ 1.. = results.iter().filter(|result| result.is_err()).count() {
            print_error(&format!(
                "{failed} of {} servers failed, and their clients may still get the old routes; run this \
                 command again when you have repaired or replaced them",
                servers.len()
            ));
            return INCOMPLETE;
        }
        // The wait can take hours, and has its own connections.
        drop(changes);
        waiter.map_or(0, |waiter| waiter.run(&undrain))
    }

    fn checks<'c>(&'c self, changes: &'c [io::Result<Change<'_>>]) -> Checks<'c> {
        Checks {
            spec: self.spec,
            surveys: changes.iter().flatten().map(|it| &it.survey).collect(),
            ordered_at_masters: self.ordered_at_masters,
        }
    }

    /// Returns the lines of the refusal, if there is one.
    fn refusal(
        &self,
        changes: &mut [io::Result<Change<'_>>],
        waiter: Option<&Waiter<'_>>,
    ) -> Option<Vec<String>> {
        let checks = self.checks(changes);
        if let Some(reason) = checks.name_refusal(&self.absent) {
            return Some(vec![reason]);
        }
        let Refusal { mut lines, topics } = match self.spec.drain {
            Some(_) => checks.drain_refusal()?,
            None => self.undrain_refusal(changes)?,
        };
        lines.extend(waiter.and_then(Waiter::cost_of_accepting));
        if !topics.is_empty() {
            let command = self.repeat_accepting(topics);
            lines.push(format!("To accept all these topics, run: {command}"));
        }
        Some(lines)
    }

    fn undrain_refusal(&self, changes: &mut [io::Result<Change<'_>>]) -> Option<Refusal> {
        let mut urgent = self.checks(changes).urgent_names();
        // Most undrains need no further request.
        self.checks(changes).undrain_refusal(&urgent)?;
        urgent.extend((changes.iter_mut().flatten()).flat_map(Change::drained_by_switch));
        let mut refusal = self.checks(changes).undrain_refusal(&urgent)?;
        if !urgent.is_empty() {
            refusal.lines.push(format!(
                "Some names may be needed to end an outage. To undrain only those, run: {}",
                self.suggest("undrain", &Vec::from_iter(urgent), &[])
            ));
        }
        Some(refusal)
    }

    /// Returns the present command with further accepted `topics`.
    fn repeat_accepting(&self, mut topics: BTreeSet<String>) -> String {
        let (verb, mut options) = match self.spec.drain {
            Some(Drain::ReadOnly) => ("drain", self.spec.wait.map_or_default(Wait::arguments)),
            Some(Drain::Hidden) => ("drain", vec!["--hide".to_owned()]),
            None => ("undrain", Vec::new()),
        };
        topics.extend(self.spec.accepted_topics.iter().cloned());
        options.extend(accepting(&topics));
        self.suggest(verb, self.spec.brokers, &options)
    }

    /// Accepts the ordered topics, so that the command works as printed.
    fn undrain_command(&self, checks: &Checks<'_>) -> String {
        let (_, ordered) = unzip(checks.ordered());
        self.suggest("undrain", self.spec.brokers, &accepting(&ordered))
    }

    /// Returns a command for the same servers.
    fn suggest(&self, verb: &str, brokers: &[String], options: &[String]) -> String {
        let arguments = brokers.iter().chain(options).map(String::as_str);
        let words = Vec::from_iter([verb].into_iter().chain(arguments));
        self.settings.command(&words, self.servers)
    }
}

/// Skips a server that cannot tell, because the names then stay unknown, and are refused.
fn read_absent_names(servers: &[String], identity: &Identity) -> BTreeSet<String> {
    let results = on_each(servers, |server| {
        master::ask_server(server, identity, |client| {
            report::read::<Vec<String>>(client, &ReportQuery::AbsentNames)
        })
    });
    results.into_iter().flatten().flatten().collect_tree()
}

/// Asks the masters for their ordered topics, because a NameServer may not know them all. Only `--wait` contacts
/// brokers.
fn read_ordered_topics(
    spec: DrainSpec<'_>,
    servers: &[String],
    identity: &Identity,
) -> PlacedTopics {
    let (mut ordered, mut errors) = (PlacedTopics::new(), Vec::new());
    if spec.wait.is_none() {
        return ordered;
    }
    let until = || Instant::now() + RESPONSE_TIMEOUT;
    let results = master::ask_each(spec.brokers, servers, identity, until, |master| {
        let topics = metadata::topics(&mut master.client)?;
        Ok(metadata::ordered_topics(&topics, &master.cluster))
    });
    for (broker, result) in spec.brokers.iter().zip(results) {
        match result {
            Ok(topics) => ordered.extend(topics.into_iter().map(|it| (broker.clone(), it))),
            // The survey or the wait reports a missing master.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => errors.push(error),
        }
    }
    if !errors.is_empty() {
        let errors = few(&errors);
        print_line(&format!("warning: ordered topics may be missed: {errors}"));
    }
    ordered
}

/// Undoes a drain that a concurrent one has made unsafe, and returns the exit code.
fn roll_back(
    changes: &mut [io::Result<Change<'_>>],
    servers: &[String],
    refusal: &Refusal,
    undrain: &str,
) -> i32 {
    let results = on_each(changes, |change| {
        change.as_mut().map_or(Ok(()), Change::undo)
    });
    for (server, result) in servers.iter().zip(&results) {
        if let Err(error) = result {
            print_error(&format!(
                "{server} may still have the drain: {error}. End it with: {undrain}"
            ));
        }
    }
    let (outcome, exit_code) = match results.iter().all(Result::is_ok) {
        true => ("was undone", REFUSED),
        false => ("must be undone", INCOMPLETE),
    };
    let start = format!(
        "this drain {outcome}, because another one ran at the same time. That one may have been \
         refused too, so try again. With both,"
    );
    print_reasons(&start, &refusal.lines);
    exit_code
}

/// Prints one error, whose first line begins with `start`.
fn print_reasons(start: &str, lines: &[String]) {
    let lines = Vec::from_iter(lines.iter().map(|line| printable(line)));
    complain(&format!("{start} {}", lines.join("\n")));
}

/// Fails if the address is that of a load balancer, and another server behind it lacks the change.
fn check_single(spec: DrainSpec<'_>, server: &str, identity: &Identity) -> Result<(), String> {
    let is_single = coverage::is_single(server, identity, |client| {
        let (stored, wanted) = (read_stored_drains(client)?, spec.drain.map(Drain::value));
        Ok((spec.brokers.iter()).all(|name| stored.get(name).map(String::as_str) == wanted))
    });
    match is_single {
        Ok(false) => Err(
            "this address leads to several NameServers, and not all of them have the change. Name each of them by \
             an address of its own"
                .to_owned(),
        ),
        Ok(true) | Err(_) => Ok(()),
    }
}

/// Prints one line for each broker, or one for all that have the same state if these are many.
fn print_states(server: &str, brokers: &[String], states: &[String]) {
    let mut by_state = BTreeMap::<_, Vec<_>>::new();
    for (broker, state) in brokers.iter().zip(states) {
        by_state.entry(state).or_default().push(broker.clone());
    }
    for (state, brokers) in by_state {
        let per_line = if brokers.len() > MAX_LISTED_NAMES {
            brokers.len()
        } else {
            1
        };
        for brokers in brokers.chunks(per_line) {
            print_line(&format!("{server}: {} {state}", subject(brokers)));
        }
    }
}

/// Lists up to [`MAX_LISTED_NAMES`] names, and counts the rest.
pub(super) fn abbreviate(
    names: impl IntoIterator<Item: Display, IntoIter: ExactSizeIterator>,
) -> String {
    let names = names.into_iter();
    let total = names.len();
    phrases::list(names.take(MAX_LISTED_NAMES), total)
}

/// Names the brokers in front of a verb in the singular.
fn subject(brokers: &[String]) -> String {
    match brokers {
        [broker] => broker.clone(),
        _ => format!("each of {}", few(brokers)),
    }
}

fn describe(drain: Drain) -> &'static str {
    match drain {
        Drain::ReadOnly => "is drained: its queues are read-only",
        Drain::Hidden => "is drained and hidden from clients",
    }
}
