//! Predicts how draining a broker group would affect each topic, based on one NameServer's routes. Draining
//! makes the group read-only in routes, or removes it from them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

use serde::Deserialize;

use super::metadata::purpose_among;
use super::{DrainSpec, RESPONSE_TIMEOUT};
use crate::cli::diff::order_in_route;
use crate::cli::output::Progress;
use crate::collect::CollectTree as _;
use crate::diagnosis::writable::choice::{Holder, Obstacle, Route, Rule};
use crate::route::kv::drain::{Drain, NAMESPACE};
use crate::route::read::purpose::Purpose;
use crate::server::remote::client::{Client, Identity, Request, read_info};
use crate::server::remote::kv;
use crate::session::jobs::OLD_CLIENTS_OF;
use crate::wire::answers::{ClusterInfo, RouteData};
use crate::wire::codes::{remark, request, response};
use crate::wire::model::MASTER_ID;

/// A survey fails when its server has made no progress for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Maps each drained broker group to its mode: `readonly`, or `hide` (omitted from routes). Stored in the KV
/// namespace `NAMESRV_DRAIN`.
pub(crate) type StoredDrains = BTreeMap<String, String>;

/// Topic names, sorted by purpose so that application topics are printed first.
pub(crate) type TopicSet = BTreeSet<(Purpose, String)>;

/// A NameServer's state before a drain or undrain, with the predicted effect of the drain on its topics.
#[derive(Clone)]
pub(crate) struct Survey {
    pub(crate) cluster: ClusterInfo,
    pub(crate) stored_drains: StoredDrains,
    /// The topics that the drain affects. `None` for an undrain, or if the server cannot list them.
    pub(crate) topics: Option<Topics>,
}

/// The topics that a drain affects.
#[derive(Clone, Default)]
pub(crate) struct Topics {
    /// All topics with queues on the broker.
    pub(crate) held: TopicSet,
    /// Topics that would lose their last writable queue.
    pub(crate) stranded: TopicSet,
    /// Topics that would lose their last writable queue in the broker's zone, but keep one in another zone.
    pub(crate) stranded_in_zone: TopicSet,
    /// Broker groups that could take over writes for the topics above, but whose master is unresponsive.
    pub(crate) silent_alternatives: BTreeSet<String>,
    /// Broker groups that could take over writes for the topics above, unless their master lacks these topics.
    /// The server cannot tell.
    pub(crate) unchecked_alternatives: BTreeSet<String>,
    /// Broker groups that could take over writes for the topics above, but are already drained.
    pub(crate) drained_alternatives: BTreeSet<String>,
    /// Topics whose producers would keep sending to the drained group. They ignore queue permissions, and
    /// choose queues from `orderTopicConf` or a static mapping.
    pub(crate) undrainable: TopicSet,
    /// Topics with producers that the broker has registered as ordered.
    pub(crate) ordered: TopicSet,
    /// Pairs of a topic and its writable broker groups. Draining all of these groups at once would leave the
    /// topic with no writable queue.
    pub(crate) batch_conflicts: BTreeSet<(String, BTreeSet<String>)>,
    /// Number of hosts per old Java client version. These clients may keep sending to a drained group.
    pub(crate) old_clients: BTreeMap<String, usize>,
    /// Number of hosts with Erlang clients. These clients keep sending to a drained group.
    pub(crate) erlang_clients: usize,
}

impl Topics {
    /// Exempts the topics in `names` from the safety checks (`--accept`). Returns the topics
    /// that would have failed a check.
    fn accept(&mut self, names: &[String]) -> Vec<String> {
        let risks = [
            &mut self.stranded,
            &mut self.stranded_in_zone,
            &mut self.undrainable,
        ];
        let accepted = risks
            .into_iter()
            .flat_map(|topics| topics.extract_if(.., |(_, name)| names.contains(name)));
        let accepted = accepted.map(|(_, name)| name).collect();
        (self.batch_conflicts).retain(|(name, _)| !names.contains(name));
        if self.stranded.is_empty() && self.stranded_in_zone.is_empty() {
            self.silent_alternatives.clear();
            self.unchecked_alternatives.clear();
            self.drained_alternatives.clear();
        }
        accepted
    }
}

/// Applies `--accept`: removes the topics in `names` from the risks in `surveys`, and from the broker's `ordered`
/// topics. Returns the topics that would have failed a check.
pub(crate) fn accept(
    names: &[String],
    surveys: &mut [Survey],
    ordered: &mut BTreeSet<String>,
) -> BTreeSet<String> {
    let topics = surveys.iter_mut().filter_map(|it| it.topics.as_mut());
    let accepted = topics.flat_map(|topics| topics.accept(names));
    (accepted.chain(ordered.extract_if(.., |name| names.contains(name)))).collect_tree()
}

impl Survey {
    pub(crate) fn read(spec: DrainSpec<'_>, server: &str, identity: &Identity) -> io::Result<Self> {
        let mut client = Client::connect(server, Instant::now() + RESPONSE_TIMEOUT, identity)?;
        // Refuse to drain on Java's NameServer, which ignores the KV entry that marks a group as drained.
        // Still allow `undrain` to delete that entry. It would take effect after a migration to namesrv.
        if spec.drain.is_some() {
            require_drains(&mut client)?;
        }
        let stored_drains = read_stored_drains(&mut client)?;
        Self::read_assuming(spec, &mut client, stored_drains, Some(Progress::new()))
    }

    /// Like [`Self::read`], but the caller supplies the list of drained groups.
    pub(in crate::cli) fn read_assuming(
        spec: DrainSpec<'_>,
        client: &mut Client,
        stored_drains: StoredDrains,
        progress: Option<Progress>,
    ) -> io::Result<Self> {
        client.stall_timeout = Some(RESPONSE_TIMEOUT);
        let mut survey = Self {
            cluster: read_info(client)?,
            stored_drains,
            topics: None,
        };
        client.stall_timeout = Some(STALL_TIMEOUT);
        if spec.drain.is_some() {
            survey.topics = match survey.read_topics(client, spec, progress) {
                Err(error) if error.kind() == io::ErrorKind::FileTooLarge => None,
                topics => topics?,
            };
        }
        Ok(survey)
    }

    pub(crate) fn zone_of(&self, broker: &str) -> Option<&str> {
        self.cluster.brokers.get(broker)?.zone_name.as_deref()
    }

    fn read_topics(
        &self,
        client: &mut Client,
        spec: DrainSpec<'_>,
        mut progress: Option<Progress>,
    ) -> io::Result<Option<Topics>> {
        let Some(mut risks) = read_risks(client, spec.broker)? else {
            return Ok(None);
        };
        let names = std::mem::take(&mut risks.affected_topics);
        // Ignore whether the drained group's own master is unresponsive or unchecked. Only the other groups'
        // masters matter, because they take over the traffic.
        risks.silent_masters.remove(spec.broker);
        risks.unchecked_masters.remove(spec.broker);
        let (mut topics, mut done) = (Topics::default(), 0);
        client.ask_routes(&names, |topic, response| {
            done += 1;
            if let Some(progress) = &mut progress {
                progress.show_routes(done, names.len());
            }
            if response.code != response::TOPIC_NOT_EXIST {
                let data = RouteData::parse(response.success()?).map_err(io::Error::other)?;
                let conf = order_in_route(response.body).map_err(io::Error::other)?;
                let route = self.route(topic, &data, conf.as_deref(), &risks);
                let purpose = purpose_among(&self.cluster, topic, |name| names.contains(name));
                self.assess_topic(spec, (purpose, topic), &route, &risks, &mut topics);
            }
            Ok(())
        })?;
        let held = topics.held.iter();
        let ordered = held.filter(|(purpose, name)| {
            purpose.has_producers() && risks.ordered_topics.contains(name)
        });
        topics.ordered = ordered.cloned().collect_tree();
        topics.old_clients = risks.old_clients;
        topics.erlang_clients = risks.erlang_clients;
        Ok(Some(topics))
    }

    /// Builds a `Route`, which predicts the queues that producers choose. Masters and zones come from the
    /// broker list, because the route in `data` may show a slave as the master.
    fn route<'a>(
        &'a self,
        topic: &str,
        data: &'a RouteData,
        order: Option<&'a str>,
        risks: &DrainRisks,
    ) -> Route<'a> {
        let holders = data.queues.iter().map(|(name, queues)| {
            let group = self.cluster.brokers.get(name);
            Holder {
                name,
                queues: *queues,
                has_master: group.is_some_and(|group| group.addrs.contains_key(&MASTER_ID)),
                zone: self.zone_of(name),
                drain: self
                    .stored_drains
                    .get(name)
                    .map(|value| Drain::from_stored(value)),
                is_silent: risks.silent_masters.contains(name),
                lacks_topic: risks.unchecked_masters.contains(name)
                    || risks
                        .lacking_topics
                        .get(name)
                        .is_some_and(|topics| topics.contains(topic)),
            }
        });
        Route {
            holders: holders.collect(),
            order,
            mappings: data.mappings.values().collect(),
        }
    }

    /// Compares the queues that producers of `topic` can use before and after the drain, and adds the topic
    /// to the matching sets in `topics`.
    fn assess_topic(
        &self,
        spec: DrainSpec<'_>,
        (purpose, topic): (Purpose, &str),
        before: &Route<'_>,
        risks: &DrainRisks,
        topics: &mut Topics,
    ) {
        let entry = || (purpose, topic.to_owned());
        let mut after = before.clone();
        if let Some(holder) = after.holders.iter_mut().find(|h| h.name == spec.broker) {
            holder.drain = spec.drain;
            topics.held.insert(entry());
        }
        let choice = before.choice(None);
        let is_chosen = choice.at(spec.broker).chosen > 0;
        if is_chosen && choice.rule != Rule::Permissions {
            topics.undrainable.insert(entry());
        }
        let is_stranded = |zone| {
            before.choice(zone).writable_queues() > 0 && after.choice(zone).writable_queues() == 0
        };
        if !is_chosen || !purpose.has_producers() {
            return;
        }
        if !spec.drained_together.is_empty() {
            for zone in BTreeSet::from([None, self.zone_of(spec.broker)]) {
                let targets = before.choice(zone).targets.into_iter();
                let writable = targets.filter(|(_, target)| target.writable > 0);
                let names: BTreeSet<_> = writable.map(|(name, _)| name.to_owned()).collect_tree();
                if names.len() > 1
                    && names
                        .iter()
                        .all(|name| spec.drained_together.contains(name))
                {
                    (topics.batch_conflicts).insert((topic.to_owned(), names));
                }
            }
        }
        if is_stranded(None) {
            topics.stranded.insert(entry());
        } else if self
            .zone_of(spec.broker)
            .is_some_and(|zone| is_stranded(Some(zone)))
        {
            topics.stranded_in_zone.insert(entry());
        } else {
            return;
        }
        let drained = before
            .holders
            .iter()
            .filter(|holder| holder.drain.is_some());
        (topics.drained_alternatives).extend(drained.map(|holder| holder.name.to_owned()));
        let usable = after.holders.iter().filter(|it| it.obstacle().is_none());
        let unchecked = usable.filter_map(|it| risks.unchecked_masters.get(it.name));
        topics.unchecked_alternatives.extend(unchecked.cloned());
        let silent = after
            .holders
            .iter()
            .filter(|holder| holder.obstacle() == Some(Obstacle::Silent));
        topics
            .silent_alternatives
            .extend(silent.map(|holder| holder.name.to_owned()));
    }
}

pub(super) const JAVA_CANNOT_DRAIN: &str =
    "Java's NameServer cannot drain; use mqadmin wipeWritePerm there";

pub(crate) fn require_drains(client: &mut Client) -> io::Result<()> {
    if kv::list(client)?.has_inventory {
        return Ok(());
    }
    Err(io::Error::other(JAVA_CANNOT_DRAIN))
}

pub(crate) fn read_stored_drains(client: &mut Client) -> io::Result<StoredDrains> {
    let mut tables = kv::read(client, &[NAMESPACE.to_owned()].into())?;
    Ok(tables.remove(NAMESPACE).unwrap_or_default())
}

/// Risks that the routes do not show, such as clients that ignore drains.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct DrainRisks {
    ordered_topics: BTreeSet<String>,
    old_clients: BTreeMap<String, usize>,
    erlang_clients: usize,
    silent_masters: BTreeSet<String>,
    /// By broker name: the topics that its master is known to lack.
    lacking_topics: BTreeMap<String, BTreeSet<String>>,
    /// Masters that may lack further topics. The survey does not rely on them for any topic.
    unchecked_masters: BTreeSet<String>,
    /// The topics whose routes the survey needs.
    affected_topics: BTreeSet<String>,
}

/// Asks the NameServer for the risks of draining `broker`. Returns `None` if it hides its topics.
fn read_risks(client: &mut Client, broker: &str) -> io::Result<Option<DrainRisks>> {
    let code = request::GET_ALL_TOPIC_LIST_FROM_NAMESERVER;
    let ext = &[(OLD_CLIENTS_OF, broker)];
    let mut body = None::<DrainRisks>;
    client.ask_all(&[Request { code, ext }], |_, response| {
        if response.remark != remark::DISABLED {
            body = Some(serde_json::from_str(response.success()?)?);
        }
        Ok(())
    })?;
    Ok(body)
}
