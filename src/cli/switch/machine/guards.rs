//! The safety checks that the `--accept` options and `--force` can override.

use std::collections::BTreeSet;

use super::error::{Blocked, Error, Risk, Step};
use super::model::{
    ClientKind, Config, ConsumerGroup, Consumers, Reader, Replica, Subscription, Topics,
};
use super::options::Options;
use super::request::Request;
use super::task::Round;
use crate::cli::drain::checks::{stranded, union};
use crate::cli::drain::metadata::ordered_topics;
use crate::cli::drain::survey::{self, Survey};
use crate::cli::drain::{abbreviate, proxies};
use crate::collect::CollectTree as _;
use crate::wire::answers::ClusterInfo;
use crate::wire::codes::version::V5_0_0;

/// Client version codes from Java's `MQVersion`. A SNAPSHOT's code is one less than that of its release.
const V4_9_8: i32 = 409;
const V5_0_0_SNAPSHOT: i32 = V5_0_0 - 1;
const V5_2_0: i32 = 453;

/// Fails if there is any risk. With `--force`, prints each risk as a warning instead.
pub(super) fn refuse_unless_forced(round: &Round, group: Option<&str>, risks: Vec<Risk>) -> Step {
    if !risks.is_empty() && !round.options().force {
        return Err(Blocked::Fatal(Error::Risks(risks)));
    }
    for risk in risks {
        round.warn(group, &format!("{risk} (overridden by --force)"));
    }
    Ok(())
}

/// Finds the topics that are at risk while producers are routed away from `group`. Sends to these topics
/// could fail or be reordered.
///
/// Topics named by `--accept` only cause a warning, and are removed from the at-risk lists in `surveys`.
pub(super) fn topic_risk(
    round: &Round,
    group: &str,
    surveys: &mut [Survey],
    master_topics: &Topics,
    cluster: &ClusterInfo,
) -> Option<Risk> {
    let (options, accepted) = (round.options(), &round.options().accepted_topics);
    let mut fixed = ordered_topics(master_topics, cluster);
    let overridden = survey::accept(accepted, surveys, &mut fixed);
    if !overridden.is_empty() {
        round.warn(
            Some(group),
            &format!(
                "sends to these topics can fail or lose their order: {} (overridden by --accept)",
                abbreviate(&overridden)
            ),
        );
    }
    let surveys: Vec<_> = surveys.iter().collect();
    let state = "have no other group that is writable and not silent, so their sends fail during the switch";
    let mut risks = stranded(&surveys, state);
    let undrainable = union(&surveys, |topics| &topics.undrainable);
    fixed.extend(undrainable.into_iter().map(|(_, topic)| topic));
    if !fixed.is_empty() {
        risks.push(format!(
            "these topics are ordered or static, so their sends can fail or lose their order: {}",
            abbreviate(&fixed)
        ));
    }
    if !risks.is_empty() && !options.force {
        let drained = union(&surveys, |topics| &topics.drained_alternatives);
        if !drained.is_empty() {
            risks.push(format!(
                "other groups could take over, but are drained: {} (see {})",
                abbreviate(&drained),
                options.command(&["drain", "--list"])
            ));
        }
        risks.push("--accept TOPIC,... allows the risk for single topics".to_owned());
        let mut unknown: BTreeSet<_> = accepted.iter().cloned().collect_tree();
        unknown.retain(|name| !master_topics.contains_key(name));
        for (_, held) in union(&surveys, |topics| &topics.held) {
            unknown.remove(&held);
        }
        if !unknown.is_empty() {
            risks.push(format!(
                "the group lacks these accepted topics: {}",
                abbreviate(&unknown)
            ));
        }
    }
    (!risks.is_empty()).then_some(Risk::Topics(risks))
}

/// Returns the consumer groups that can send a message back to a master with these `topics`: the clustering
/// groups that are connected, and any that are `retrying` although the master does not list them.
pub(super) fn groups_to_pause(
    consumers: &Consumers,
    topics: &Topics,
    retrying: &BTreeSet<String>,
) -> BTreeSet<String> {
    &consuming(consumers, topics, |group| !group.is_broadcasting) | retrying
}

/// Finds the ways in which the pause of consumers can itself lose messages.
pub(super) fn pause_risks(
    round: &Round,
    group: &str,
    master: &Config,
    consumers: &Consumers,
    topics: &Topics,
) -> Vec<Risk> {
    let risks = [
        transactions_risk(round.options(), master),
        unseen_consumers_risk(round),
        broadcasting_risk(round, group, consumers, topics),
    ];
    risks.into_iter().flatten().collect()
}

/// Open transactions may expire while the pause keeps the group out of all routes.
fn transactions_risk(options: &Options, master: &Config) -> Option<Risk> {
    let hidden = options.max_hidden_time() + options.client_poll();
    let life = master.transaction_lifetime;
    (hidden >= life).then_some(Risk::Transactions { hidden, life })
}

/// Returns the consumer groups that have recently sent a message back to `master` for a retry. An election
/// can lose such a message, because the master acknowledges it before replicating it
/// (`AbstractSendMessageProcessor.consumerSendMsgBack`).
///
/// The broker's retry counters can only be queried by (consumer group, topic). `known` collects the pairs to
/// query, and is kept across calls.
pub(super) fn retrying_groups<'a>(
    round: &'a Round,
    master: &Replica,
    known: &mut BTreeSet<Subscription>,
) -> Step<&'a BTreeSet<String>> {
    let stored = round
        .offsets(&master.addr)?
        .next
        .keys()
        .filter_map(|reader| match reader {
            Reader::Consumer { group, topic, .. } => Some((group, topic)),
            Reader::DelayLevel(_) => None,
        });
    let connected = round.consumers(&master.addr)?.iter();
    let connected =
        connected.flat_map(|(name, group)| group.topics.iter().map(move |topic| (name, topic)));
    known.extend(stored.chain(connected).map(|(group, topic)| Subscription {
        group: group.clone(),
        topic: topic.clone(),
    }));
    round.get(Request::Retries(master.addr.clone(), known.clone()))
}

/// Returns the consumer groups that match `is_wanted` and subscribe to one of `topics`.
fn consuming(
    consumers: &Consumers,
    topics: &Topics,
    is_wanted: impl Fn(&ConsumerGroup) -> bool,
) -> BTreeSet<String> {
    let is_here =
        |group: &ConsumerGroup| group.topics.iter().any(|topic| topics.contains_key(topic));
    let groups = consumers
        .iter()
        .filter(|(_, group)| is_here(group) && is_wanted(group));
    groups.map(|(name, _)| name.clone()).collect_tree()
}

/// Whether this client version is known to keep its offsets while a broker is temporarily absent from routes.
///
/// This matters for broadcasting consumers, which store their offsets locally. Some versions drop the offsets
/// of absent queues (`LocalFileOffsetStore.persistAll`). When the queues return, these clients resume at the
/// end and miss messages.
fn keeps_hidden_offsets(client: &ClientKind) -> bool {
    match client.language.as_deref() {
        Some("JAVA") => matches!(client.version, V4_9_8..V5_0_0_SNAPSHOT | V5_2_0..),
        language => language == Some("GO"),
    }
}

fn broadcasting_risk(
    round: &Round,
    group: &str,
    consumers: &Consumers,
    topics: &Topics,
) -> Option<Risk> {
    let mut at_risk = consuming(consumers, topics, |group| {
        group.is_broadcasting && !group.clients.iter().all(keeps_hidden_offsets)
    });
    // The proxies broadcast only heartbeats, which their clients repeat.
    at_risk.remove(proxies::GROUP);
    let (accepted, refused): (BTreeSet<_>, _) = at_risk
        .into_iter()
        .partition(|name| round.options().accepted_groups.contains(name));
    if !accepted.is_empty() {
        let warning = format!(
            "these broadcasting consumer groups can skip messages: {} (overridden by --accept-group)",
            abbreviate(&accepted)
        );
        round.warn(Some(group), &warning);
    }
    (!refused.is_empty()).then_some(Risk::Broadcasting(refused))
}

/// The master does not know the consumers behind a proxy, so [`broadcasting_risk`] cannot check them.
fn unseen_consumers_risk(round: &Round) -> Option<Risk> {
    let options = round.options();
    if options.has_proxies && options.accepts_skipped_broadcasts {
        let warning = "broadcasting consumers behind the proxies can skip messages (overridden by \
                       --accept-skipped-broadcasts)";
        round.warn(None, warning);
        return None;
    }
    options.has_proxies.then_some(Risk::UnseenConsumers)
}

/// Returns a warning if Go consumers of `topics` could lose messages because of `--pause-consumers=false`.
///
/// A consumer sends a failed message back to the master for a retry. After the election, the old master
/// rejects that request, but the Go client treats it as successful. Broadcasting consumers never retry, so
/// they are unaffected.
pub(super) fn go_warning(
    options: &Options,
    consumers: &Consumers,
    topics: &Topics,
) -> Option<String> {
    let is_go = |client: &ClientKind| client.language.as_deref() == Some("GO");
    let groups = consuming(consumers, topics, |group| {
        !group.is_broadcasting && group.clients.iter().any(is_go)
    });
    (!groups.is_empty() && options.given_pause == Some(false)).then(|| {
        format!(
            "Go consumers are connected: {}. If one fails a message between the election and its next poll of the \
             routes, that message can be lost. --pause-consumers prevents that",
            abbreviate(&groups)
        )
    })
}
