//! The refusals and warnings of `drain` and `undrain`, which follow from the surveys of all servers.

use std::collections::{BTreeMap, BTreeSet};

use super::refusal::Refusal;
use super::survey::{self, PlacedTopics, Survey, TopicSet, Topics, ZoneClients};
use super::{DrainSpec, abbreviate};
use crate::collect::CollectTree as _;
use crate::diagnosis::writable::{erlang_warning, fallback_warning};
use crate::diagnosis::{phrases, system_topics};
use crate::route::kv::drain::Drain;

const PAUSE_PRODUCERS: &str = "Pause their producers until the consumers have caught up";

pub(super) struct Checks<'a> {
    pub(super) spec: DrainSpec<'a>,
    /// Those of the servers that could be read.
    pub(super) surveys: Vec<&'a Survey>,
    pub(super) ordered_at_masters: &'a PlacedTopics,
}

impl Checks<'_> {
    /// Refuses the names that no server has registered, drained or recorded as `absent`. `--force` allows them,
    /// unless they have a blank.
    pub(super) fn name_refusal(&self, absent: &BTreeSet<String>) -> Option<String> {
        if self.surveys.is_empty() {
            return None;
        }
        let is_unknown = |name: &&String| {
            !absent.contains(*name) && !self.surveys.iter().any(|it| it.knows(name))
        };
        let unknown = Vec::from_iter(self.spec.brokers.iter().filter(is_unknown));
        if let Some(name) = unknown.iter().find(|it| it.contains(char::is_whitespace)) {
            return Some(format!(
                "no server knows a broker named {name:?}; separate several names by commas"
            ));
        }
        let hint = match unknown[..] {
            _ if self.spec.force => return None,
            [] => return None,
            [name] => match (self.nearest_name(name), self.spec.drain) {
                (Some(name), None) => format!("; did you mean {name}?"),
                (Some(name), Some(_)) => {
                    format!("; did you mean {name}? If it is down, add --force")
                }
                (None, Some(_)) => "; give its brokerName, or add --force if it is down".to_owned(),
                (None, None) => String::new(),
            },
            _ => (self.spec.drain).map_or_default(|_| "; add --force if they are down".to_owned()),
        };
        Some(format!(
            "no server knows a broker named {}{hint}",
            phrases::list(&unknown, unknown.len())
        ))
    }

    fn nearest_name(&self, broker: &str) -> Option<&String> {
        let surveys = self.surveys.iter();
        let names = surveys.flat_map(|it| it.cluster.brokers.keys().chain(it.stored_drains.keys()));
        let (distance, nearest) = names
            .filter(|it| !self.spec.brokers.contains(it))
            .map(|it| (strsim::osa_distance(it, broker), it))
            .min()?;
        (distance <= broker.len().div_ceil(3)).then_some(nearest)
    }

    pub(super) fn drain_refusal(&self) -> Option<Refusal> {
        if self.spec.force || self.surveys.is_empty() {
            return None;
        }
        let mut refusal = Refusal::default();
        if self.surveys.iter().all(|survey| survey.topics.is_none()) {
            let reason = "no server lists its topics (enableAllTopicList=false, or a response is too \
                          large), so one might be left without a writable queue; add --force to drain anyway";
            refusal.lines.push(reason.to_owned());
            return Some(refusal);
        }
        // An earlier drain has moved the keys already, and a hide is for a broker that hangs.
        let is_new = |(broker, _): &(String, String)| {
            let is_drained = (self.surveys.iter()).any(|it| it.stored_drains.contains_key(broker));
            self.spec.drain == Some(Drain::ReadOnly) && !is_drained
        };
        let ordered_at: PlacedTopics = self.ordered().into_iter().filter(is_new).collect_tree();
        let (_, mut ordered) = unzip(ordered_at.clone());
        let mut surveys = Vec::from_iter(self.surveys.iter().copied().cloned());
        survey::accept(self.spec.accepted_topics, &mut surveys, &mut ordered);
        let surveys = &Vec::from_iter(&surveys);

        let places = union(surveys, |topics| &topics.last_writable);
        for (statement, topics) in stranded_topics(surveys, "would have no writable queue") {
            let advice = advice_for_stranded(surveys, &topics);
            let names = topics.into_iter().map(|(_, name)| name);
            refusal.add(&statement, names, &places, &advice);
        }
        refusal.lines.extend(doubts(surveys));
        let statement = "these topics are ordered, and a drain can move their keys to other queues";
        refusal.add(
            statement,
            ordered,
            &ordered_at,
            &format!("{PAUSE_PRODUCERS}."),
        );
        let mut undrainable = union(surveys, |topics| &topics.undrainable);
        undrainable.retain(is_new);
        refusal.add(
            "these topics cannot be drained, because their orderTopicConf or static mapping names the broker",
            unzip(undrainable.clone()).1,
            &undrainable,
            "Change that, or pause their producers.",
        );
        (!refusal.topics.is_empty()).then_some(refusal)
    }

    /// The drained names whose undrain no refusal may delay, because that could prolong an outage. The caller adds
    /// the drains of a switch.
    pub(super) fn urgent_names(&self) -> BTreeSet<String> {
        let is_urgent = |broker: &&String| {
            let modes = self.surveys.iter().map(|it| it.stored_drains.get(*broker));
            let modes = Vec::from_iter(modes.map(|it| it.map(|mode| Drain::from_stored(mode))));
            let is_half_done = modes.contains(&None) && modes.iter().any(Option::is_some);
            let may_end_outage = |it: &&Survey| {
                (it.topics.as_ref()).is_none_or(|it| it.ending_outage.contains(*broker))
            };
            is_half_done
                || modes.contains(&Some(Drain::Hidden))
                || self.surveys.iter().any(may_end_outage)
        };
        let urgent = self.spec.brokers.iter().filter(is_urgent);
        urgent.cloned().collect_tree()
    }

    /// Refuses to move keys back to a name that is not `urgent`.
    pub(super) fn undrain_refusal(&self, urgent: &BTreeSet<String>) -> Option<Refusal> {
        let mut places = union(&self.surveys, |topics| &topics.returning_keys);
        places.retain(|(broker, topic)| {
            !urgent.contains(broker) && !self.spec.accepted_topics.contains(topic)
        });
        let mut refusal = Refusal::default();
        refusal.add(
            "these topics are ordered, and the undrain can move their keys to other queues",
            unzip(places.clone()).1,
            &places,
            &format!("{PAUSE_PRODUCERS}."),
        );
        (!refusal.topics.is_empty()).then_some(refusal)
    }

    pub(super) fn warnings(&self, wait_command: &str) -> Vec<String> {
        let (surveys, brokers) = (&*self.surveys, &abbreviate(self.spec.brokers));
        let Some(drain) = self.spec.drain else {
            let (_, topics) = unzip(union(surveys, |topics| &topics.returning_keys));
            return Vec::from_iter(order_warning(&topics, ""));
        };
        let is_hidden = drain == Drain::Hidden;
        let mut warnings = stranded(surveys, "have no writable queue now");
        let (named, undrainable) = unzip(union(surveys, |topics| &topics.undrainable));
        if !undrainable.is_empty() {
            let effect = if is_hidden { ", and fail" } else { "" };
            warnings.push(format!(
                "these topics are not drained: {}. Their orderTopicConf or static mapping names \
                 {}, so producers still choose it{effect}",
                abbreviate(&undrainable),
                abbreviate(named)
            ));
        }
        let ordered = &unzip(self.ordered()).1 - &undrainable;
        let rest = format!(", now and after the undrain. {PAUSE_PRODUCERS}");
        warnings.extend(order_warning(&ordered, &rest));
        if is_hidden {
            warnings.extend([
                format!(
                    "consumers do not see {brokers} either, and mqadmin consumerProgress leaves out its \
                     backlog: a total of 0 does not mean that its messages were read"
                ),
                format!(
                    "open transactions on {brokers} can be lost: producers stop sending heartbeats to \
                     it, so its checks fail, and it discards a transaction after 15 checks by default"
                ),
                format!(
                    "broadcasting consumers can skip messages: Java's before 4.9.8, and from 5.0.0 to 5.1.4, forget \
                     their offsets on {brokers}, and begin at the end of its queues when it returns"
                ),
                format!("to empty the broker safely, run: {wait_command}"),
            ]);
        } else {
            warnings.extend(fallback_warning(brokers, &old_clients(surveys)));
        }
        warnings.extend(erlang_warning(brokers, erlang_clients(surveys)));
        warnings
    }

    /// Adds the ordered topics that the NameServers know to those that the masters have reported.
    pub(super) fn ordered(&self) -> PlacedTopics {
        &union(&self.surveys, |topics| &topics.ordered) | self.ordered_at_masters
    }
}

/// Returns the places and the topics of [`PlacedTopics`].
pub(super) fn unzip(
    topics: impl IntoIterator<Item = (String, String)>,
) -> (BTreeSet<String>, BTreeSet<String>) {
    topics.into_iter().unzip()
}

fn order_warning(topics: &BTreeSet<String>, rest: &str) -> Option<String> {
    (!topics.is_empty()).then(|| {
        format!(
            "keys move to other queues in these ordered topics: {}. New messages can overtake unread ones with \
             the same key{rest}",
            abbreviate(topics)
        )
    })
}

/// Returns warnings about topics that lose their last writable queue, cluster-wide or in a broker's zone.
/// `state` is the wording to use, such as "would have no writable queue".
pub(crate) fn stranded(surveys: &[&Survey], state: &str) -> Vec<String> {
    let lists = stranded_topics(surveys, state).map(|(statement, topics)| {
        let names = abbreviate(topics.iter().map(|(_, name)| name));
        format!("{statement}: {names}")
    });
    lists.chain(doubts(surveys)).collect()
}

/// Returns the topics of [`stranded`], each set with the start of its sentence.
fn stranded_topics(surveys: &[&Survey], state: &str) -> impl Iterator<Item = (String, TopicSet)> {
    let (zones, _) = unzip(union(surveys, |topics| &topics.stranded_zones));
    let zones = Vec::from_iter(zones).join(" or ");
    let sets = [
        (
            format!("these topics {state}"),
            union(surveys, |topics| &topics.stranded),
        ),
        (
            format!("for producers in zone {zones}, these topics {state}"),
            union(surveys, |topics| &topics.stranded_in_zone),
        ),
    ];
    sets.into_iter().filter(|(_, topics)| !topics.is_empty())
}

/// Names what the servers cannot rule out about the topics of [`stranded`].
fn doubts(surveys: &[&Survey]) -> Vec<String> {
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
    let topics = surveys.iter().filter_map(|survey| survey.topics.as_ref());
    let in_zone = topics.filter(|it| !it.stranded_in_zone.is_empty());
    let is_unknown = in_zone.map(|it| it.zone_clients).max() == Some(ZoneClients::Unknown);
    let zones = is_unknown.then(|| {
        "no client in zone mode was seen, but a server cannot rule them out: it has served for less \
         than two client polls, or its release does not report them"
            .to_owned()
    });
    [silent, unchecked, zones].into_iter().flatten().collect()
}

/// Returns the number of hosts that run each old Java client release. These clients may keep sending to a
/// drained broker. Takes the maximum across NameServers, because a sum could count one host twice.
pub(crate) fn old_clients(surveys: &[&Survey]) -> BTreeMap<String, usize> {
    let mut all = BTreeMap::new();
    let topics = surveys.iter().filter_map(|survey| survey.topics.as_ref());
    for (release, hosts) in topics.flat_map(|topics| &topics.old_clients) {
        let most = all.entry(release.clone()).or_default();
        *most = *hosts.max(most);
    }
    all
}

pub(crate) fn erlang_clients(surveys: &[&Survey]) -> usize {
    let topics = surveys.iter().filter_map(|survey| survey.topics.as_ref());
    topics
        .map(|topics| topics.erlang_clients)
        .max()
        .unwrap_or(0)
}

/// Merges one set across all NameServers. `of` selects the set, such as `Topics::stranded`.
pub(crate) fn union<T: Clone + Ord>(
    surveys: &[&Survey],
    of: fn(&Topics) -> &BTreeSet<T>,
) -> BTreeSet<T> {
    let topics = surveys.iter().filter_map(|survey| survey.topics.as_ref());
    topics.flat_map(of).cloned().collect_tree()
}

/// Advice for the `stranded` topics, which a drain would leave without a writable queue.
fn advice_for_stranded(surveys: &[&Survey], stranded: &TopicSet) -> String {
    let topics = Vec::from_iter(surveys.iter().filter_map(|survey| survey.topics.as_ref()));
    if topics.iter().any(|it| it.stranded != topics[0].stranded) {
        return "The servers disagree about them, so one may lack a broker. Run namesrv diff."
            .to_owned();
    }
    let origins = (stranded.iter()).map(|(purpose, name)| system_topics::origin(name, *purpose));
    let origins: BTreeSet<_> = origins.collect_tree();
    let last = match origins.contains(&None) {
        true => {
            "Create those of applications on another broker, read-only for the first minute as docs/brokers.md says."
        }
        false => "Start another such broker.",
    };
    Vec::from_iter(origins.into_iter().flatten().chain([last])).join(" ")
}
