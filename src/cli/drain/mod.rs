//! `namesrv drain` and `namesrv undrain`. Draining a broker steers producers away from it: the NameServers
//! mark its queues read-only, or omit the broker from clients' routes.
//!
//! The command first reads the state of all NameServers, and changes nothing if a safety check fails. If one
//! NameServer is unreachable, the command still updates the others, and exits with 2.

pub(super) mod broker;
mod change;
pub(super) mod coverage;
mod dropped;
pub(crate) mod list;
mod master;
pub(super) mod metadata;
pub(super) mod owner;
pub(super) mod proxies;
pub(super) mod survey;
pub(crate) mod wait;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

use self::change::Change;
use self::survey::{Survey, TopicSet, Topics, read_stored_drains};
use self::wait::{Wait, Waiter};
use crate::cli::context::{Checked, Context};
use crate::cli::output::{print_error, print_line};
use crate::cli::suggest::SettingsArgs;
use crate::collect::CollectTree as _;
use crate::diagnosis::phrases;
use crate::diagnosis::system_topics;
use crate::diagnosis::writable::{erlang_warning, fallback_warning};
use crate::route::kv::drain::Drain;
use crate::server::process::threads::on_each;
use crate::server::remote::client::{Client, Identity};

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
    pub(crate) broker: &'a str,
    /// Whether to make the broker read-only or omit it from clients' routes. `None` undrains the broker.
    pub(crate) drain: Option<Drain>,
    pub(crate) force: bool,
    /// Topics for which the user accepts failed or reordered sends (`--accept`).
    pub(crate) accepted_topics: &'a [String],
    pub(crate) wait: Option<Wait<'a>>,
    /// Broker groups that `controller switch` may drain at the same time. Empty for `namesrv drain`.
    pub(crate) drained_together: &'a [String],
}

/// Parses one item of a list on the command line, such as `--accept 'a, b'`.
pub(crate) fn parse_name(text: &str) -> Result<String, &'static str> {
    let name = Some(text.trim()).filter(|name| !name.is_empty());
    name.map(str::to_owned).ok_or("give a name")
}

/// Drains or undrains the broker on all servers, prints the results, and returns the exit code.
pub(super) fn run(
    spec: DrainSpec<'_>,
    arguments: &[String],
    context: &Context<'_>,
) -> Checked<i32> {
    let (servers, identity) = (&*context.servers(arguments)?, context.admin()?);
    let settings = &SettingsArgs::of(context.options);
    let ordered = &read_ordered_topics(spec, servers, identity);
    let surveys = on_each(servers, |server| Survey::read(spec, server, identity));
    let mut changes = on_each(servers.iter().zip(surveys), |(server, survey)| {
        Change::prepare(spec, server, survey?, identity)
    });
    if let Some(reason) = refusal(spec, &surveys_of(&changes), ordered) {
        for (server, change) in servers.iter().zip(&changes) {
            if let Err(error) = change {
                print_error(&format!("{server} cannot be read: {error}"));
            }
        }
        print_error(&format!("nothing was changed: {reason}"));
        return Ok(REFUSED);
    }
    let results = on_each(&mut changes, |change| {
        let change = change.as_mut().map_err(|error| error.to_string())?;
        change.apply().map_err(|error| error.to_string())
    });
    let reached = surveys_of(&changes);
    if let Some(reason) = refusal(spec, &reached, ordered) {
        let undrain = settings.command(&["undrain", spec.broker], servers);
        return Ok(roll_back(&mut changes, servers, &reason, &undrain));
    }
    let has_changed_any = results.iter().any(Result::is_ok);
    let results = on_each(servers.iter().zip(results), |(server, result)| {
        result.and_then(|state| check_single(spec, server, identity).map(|()| state))
    });
    for (server, result) in servers.iter().zip(&results) {
        print_line(&match result {
            Ok(state) => format!("{server}: {} {state}", spec.broker),
            Err(error) => format!("{server}: FAILED: {error}"),
        });
    }
    if has_changed_any {
        let wait_command = settings.command(&["drain", spec.broker, "--wait"], servers);
        for warning in warnings(spec, &reached, ordered, &wait_command) {
            print_line(&format!("warning: {warning}"));
        }
    }
    let failed = results.iter().filter(|result| result.is_err()).count();
    if failed == 0 {
        let topics = &union(&reached, |topics| &topics.held);
        // The wait can take hours, and has its own connections.
        drop(changes);
        return Ok(spec.wait.map_or(0, |options| {
            let waiter = Waiter {
                options,
                broker: spec.broker,
                is_accepted: &|topic| {
                    spec.force || spec.accepted_topics.iter().any(|it| it == topic)
                },
                topics,
                servers,
                identity,
                settings,
            };
            waiter.run()
        }));
    }
    print_error(&format!(
        "{failed} of {} servers failed, and their clients may still get the old routes; run this \
         command again when you have repaired or replaced them",
        servers.len()
    ));
    Ok(INCOMPLETE)
}

/// Asks the master for its ordered topics, because a NameServer may not know them all. Only `--wait` contacts
/// brokers.
fn read_ordered_topics(
    spec: DrainSpec<'_>,
    servers: &[String],
    identity: &Identity,
) -> BTreeSet<String> {
    if spec.wait.is_none() {
        return BTreeSet::new();
    }
    // The survey or the wait reports a missing master.
    let Ok((addr, cluster)) = master::find(spec.broker, servers, identity) else {
        return BTreeSet::new();
    };
    let master = Client::connect(&addr, Instant::now() + RESPONSE_TIMEOUT, identity);
    match master.and_then(|mut master| metadata::topics(&mut master)) {
        Ok(topics) => metadata::ordered_topics(&topics, &cluster),
        Err(error) => {
            print_line(&format!(
                "warning: the master at {addr} cannot be asked for its ordered topics: {error}"
            ));
            BTreeSet::new()
        }
    }
}

/// Adds the ordered topics that the NameServers know to those that the master has reported.
fn all_ordered(surveys: &[&Survey], at_master: &BTreeSet<String>) -> BTreeSet<String> {
    let registered = union(surveys, |topics| &topics.ordered).into_iter();
    let registered = registered.map(|(_, name)| name);
    registered.chain(at_master.iter().cloned()).collect_tree()
}

fn surveys_of<'a>(changes: &'a [io::Result<Change<'_>>]) -> Vec<&'a Survey> {
    changes.iter().flatten().map(|it| &it.survey).collect()
}

/// Undoes a drain that a concurrent one has made unsafe, and returns the exit code.
fn roll_back(
    changes: &mut [io::Result<Change<'_>>],
    servers: &[String],
    reason: &str,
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
    print_error(&format!(
        "this drain {outcome}, because another one ran at the same time. That one may have been \
         refused too, so try again. With both, {reason}"
    ));
    exit_code
}

/// Lists up to [`MAX_LISTED_NAMES`] names, and counts the rest.
pub(super) fn abbreviate(names: &BTreeSet<String>) -> String {
    phrases::list(names.iter().take(MAX_LISTED_NAMES), names.len())
}

fn refusal(
    spec: DrainSpec<'_>,
    surveys: &[&Survey],
    ordered_at_master: &BTreeSet<String>,
) -> Option<String> {
    if spec.force || surveys.is_empty() {
        return None;
    }
    let broker = spec.broker;
    let names = surveys
        .iter()
        .flat_map(|s| s.cluster.brokers.keys().chain(s.stored_drains.keys()));
    let names: BTreeSet<_> = names.map(String::as_str).collect_tree();
    if !names.contains(broker) {
        let distance = |name: &&str| strsim::osa_distance(name, broker);
        let nearest = names.into_iter().min_by_key(distance);
        let nearest = nearest.filter(|name| distance(name) <= broker.len().div_ceil(3));
        let hint = match (nearest, spec.drain) {
            (Some(name), None) => format!("; did you mean {name}?"),
            (Some(name), Some(_)) => format!("; did you mean {name}? If it is down, add --force"),
            (None, Some(_)) => "; give its brokerName, or add --force if it is down".to_owned(),
            (None, None) => String::new(),
        };
        return Some(format!("no server knows a broker named {broker}{hint}"));
    }
    if spec.drain.is_some() && surveys.iter().all(|survey| survey.topics.is_none()) {
        let reason = "no server lists its topics (enableAllTopicList=false, or a response is too \
                      large), so one might be left without a writable queue; add --force to drain anyway";
        return Some(reason.to_owned());
    }
    let mut ordered = all_ordered(surveys, ordered_at_master);
    let mut surveys = Vec::from_iter(surveys.iter().copied().cloned());
    survey::accept(spec.accepted_topics, &mut surveys, &mut ordered);
    let (surveys, mut reasons) = (Vec::from_iter(&surveys), Vec::new());
    let stranded = stranded(spec, &surveys, "would have no writable queue");
    if !stranded.is_empty() {
        let (stranded, advice) = (stranded.join("; "), advice_for_stranded(&surveys));
        reasons.push(format!(
            "{stranded}. {advice} add --accept TOPIC,... or --force"
        ));
    }
    // An earlier drain has moved the keys already, and a hide is for a broker that hangs.
    let is_drained = (surveys.iter()).any(|it| it.stored_drains.contains_key(broker));
    if spec.drain == Some(Drain::ReadOnly) && !is_drained && !ordered.is_empty() {
        reasons.push(format!(
            "these topics are ordered, and a drain can move their keys to other queues: {}. Pause their \
             producers until the consumers have caught up, and then add --accept TOPIC,...",
            abbreviate(&ordered)
        ));
    }
    if spec.drain == Some(Drain::ReadOnly)
        && !is_drained
        && let Some(topics) = list(&surveys, |it| &it.undrainable)
    {
        reasons.push(format!(
            "these topics cannot be drained, because their orderTopicConf or static mapping names {broker}: \
             {topics}. Change that, or pause their producers and add --accept TOPIC,..."
        ));
    }
    (!reasons.is_empty()).then(|| reasons.join("; "))
}

/// Returns warnings about topics that lose their last writable queue, cluster-wide or in the broker's zone.
/// `state` is the wording to use, such as "would have no writable queue".
pub(super) fn stranded(spec: DrainSpec<'_>, surveys: &[&Survey], state: &str) -> Vec<String> {
    let for_all = list(surveys, |topics| &topics.stranded)
        .map(|topics| format!("these topics {state}: {topics}"));
    let zone = surveys.iter().find_map(|s| s.zone_of(spec.broker));
    let in_zone = zone.zip(list(surveys, |topics| &topics.stranded_in_zone));
    let in_zone = in_zone.map(|(zone, topics)| {
        format!("for producers in zone {zone}, these topics {state}: {topics}")
    });
    let cause = |start: &str, of: fn(&Topics) -> &BTreeSet<String>| {
        let names = union(surveys, of);
        (!names.is_empty()).then(|| format!("{start}: {}", abbreviate(&names)))
    };
    let silent = cause("silent masters cannot take over", |it| {
        &it.silent_alternatives
    });
    let unchecked = cause(
        "these masters do not count, because they lack more topics than the server can list",
        |it| &it.unchecked_alternatives,
    );
    [for_all, in_zone, silent, unchecked]
        .into_iter()
        .flatten()
        .collect()
}

/// Fails if the address is that of a load balancer, and another server behind it lacks the change.
fn check_single(spec: DrainSpec<'_>, server: &str, identity: &Identity) -> Result<(), String> {
    let is_single = coverage::is_single(server, identity, |client| {
        let stored = read_stored_drains(client)?.remove(spec.broker);
        Ok(stored.as_deref() == spec.drain.map(Drain::value))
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

fn order_warning(topics: &BTreeSet<String>) -> Option<String> {
    (!topics.is_empty()).then(|| {
        format!(
            "keys move to other queues in these ordered topics: {}. New messages can overtake unread ones with \
             the same key, now and after the undrain. Pause their producers until the consumers have caught up",
            abbreviate(topics)
        )
    })
}

fn warnings(
    spec: DrainSpec<'_>,
    surveys: &[&Survey],
    ordered_at_master: &BTreeSet<String>,
    wait_command: &str,
) -> Vec<String> {
    let is_hidden = spec.drain == Some(Drain::Hidden);
    let broker = spec.broker;
    let mut warnings = stranded(spec, surveys, "have no writable queue now");
    warnings.extend(list(surveys, |topics| &topics.undrainable).map(|topics| {
        let effect = if is_hidden { ", and fail" } else { "" };
        format!(
            "these topics are not drained: {topics}. Their orderTopicConf or static mapping names \
             {broker}, so producers still choose it{effect}"
        )
    }));
    let mut ordered = all_ordered(surveys, ordered_at_master);
    for (_, topic) in union(surveys, |topics| &topics.undrainable) {
        ordered.remove(&topic);
    }
    warnings.extend(order_warning(&ordered));
    if is_hidden {
        warnings.extend([
            format!(
                "consumers do not see {broker} either, and mqadmin consumerProgress leaves out its \
                 backlog: a total of 0 does not mean that its messages were read"
            ),
            format!(
                "open transactions on {broker} can be lost: producers stop sending heartbeats to \
                 it, so its checks fail, and it discards a transaction after 15 checks by default"
            ),
            format!(
                "broadcasting consumers can skip messages: Java's before 4.9.8, and from 5.0.0 to 5.1.4, forget \
                 their offsets on {broker}, and begin at the end of its queues when it returns"
            ),
            format!("to empty the broker safely, run: {wait_command}"),
        ]);
    } else {
        warnings.extend(fallback_warning(broker, &old_clients(surveys)));
    }
    warnings.extend(erlang_warning(broker, erlang_clients(surveys)));
    warnings
}

/// Returns the number of hosts that run each old Java client release. These clients may keep sending to a
/// drained broker. Takes the maximum across NameServers, because a sum could count one host twice.
pub(super) fn old_clients(surveys: &[&Survey]) -> BTreeMap<String, usize> {
    let mut all = BTreeMap::new();
    let topics = surveys.iter().filter_map(|survey| survey.topics.as_ref());
    for (release, hosts) in topics.flat_map(|topics| &topics.old_clients) {
        let most = all.entry(release.clone()).or_default();
        *most = *hosts.max(most);
    }
    all
}

pub(super) fn erlang_clients(surveys: &[&Survey]) -> usize {
    let topics = surveys.iter().filter_map(|survey| survey.topics.as_ref());
    topics
        .map(|topics| topics.erlang_clients)
        .max()
        .unwrap_or(0)
}

/// Merges one set across all NameServers. `of` selects the set, such as `Topics::stranded`.
pub(super) fn union<T: Clone + Ord>(
    surveys: &[&Survey],
    of: fn(&Topics) -> &BTreeSet<T>,
) -> BTreeSet<T> {
    let topics = surveys.iter().filter_map(|survey| survey.topics.as_ref());
    topics.flat_map(of).cloned().collect_tree()
}

/// Formats a list of topic names for a warning or error. `of` selects the topics from each NameServer's
/// results. Returns `None` if there are no topics.
fn list(surveys: &[&Survey], of: fn(&Topics) -> &TopicSet) -> Option<String> {
    let topics = union(surveys, of);
    let names = topics.iter().map(|(_, name)| name);
    (!topics.is_empty()).then(|| phrases::list(names.take(MAX_LISTED_NAMES), topics.len()))
}

fn describe(drain: Drain) -> &'static str {
    match drain {
        Drain::ReadOnly => "is drained: its queues are read-only",
        Drain::Hidden => "is drained and hidden from clients",
    }
}

/// Advice for the topics that a drain would leave without a writable queue. It ends with "or", after which the
/// caller names the options that override the refusal.
fn advice_for_stranded(surveys: &[&Survey]) -> String {
    let topics = Vec::from_iter(surveys.iter().filter_map(|survey| survey.topics.as_ref()));
    if topics.iter().any(|it| it.stranded != topics[0].stranded) {
        return "The servers disagree about them, so one may lack a broker. Run namesrv diff, or"
            .to_owned();
    }
    let topics = topics
        .iter()
        .flat_map(|topics| topics.stranded.union(&topics.stranded_in_zone));
    let origins = topics.map(|(purpose, name)| system_topics::origin(name, *purpose));
    let origins: BTreeSet<_> = origins.collect_tree();
    let last = match origins.contains(&None) {
        true => {
            "Create those of applications on another broker, read-only for the first minute as docs/brokers.md says, or"
        }
        false => "Start another such broker, or",
    };
    Vec::from_iter(origins.into_iter().flatten().chain([last])).join(" ")
}
