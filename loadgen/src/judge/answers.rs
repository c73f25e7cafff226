//! Compares the bodies of responses with the simulated cluster.

use std::collections::{HashMap, HashSet};

use namesrv::wire::codes::response;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::judge::state::{ClusterState, Presence, Versions};
use crate::judge::{Fault, Finding};
use crate::plan::deaths::SUCCESSOR_ID;
use crate::plan::topology::{
    SHAPES_IN_TURN, Topology, broker_addr, cluster_name, group_name, parse_addr, parse_group,
};
use crate::units::Nanos;

/// The write permission bit of a topic: `PermName.PERM_WRITE` in Java.
const PERM_WRITE: i32 = 2;

/// Everything needed to check one response: the simulated cluster, and when the request was in flight.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Truth<'a> {
    pub(crate) topology: &'a Topology,
    pub(crate) state: &'a ClusterState,
    /// When the request was sent.
    pub(crate) sent: Nanos,
    /// When the response arrived.
    pub(crate) arrived: Nanos,
}

impl Truth<'_> {
    /// The fault of a response that shows `broker` after its removal deadline.
    pub(crate) fn ghost(&self, broker: u32) -> Fault {
        self.state.note_ghost(broker, self.sent);
        Fault::Ghost
    }

    /// Whether the response may show a slave of `group` as the acting master: a read-only stand-in
    /// that is listed under broker id 0 while the master is down.
    fn may_have_acting_master(&self, group: u32) -> bool {
        let master = self.topology.members(group).start;
        self.topology.has_acting_masters
            && self.state.presence(master, self.sent, self.arrived) != Presence::Must
    }

    /// Whether a route may omit `group` because its topics are only partly registered. With `--split`, a
    /// registration takes several requests. The live broker with the lowest id registers the group's topics.
    fn may_lack_topics(&self, group: u32) -> bool {
        let presence = |broker| self.state.presence(broker, self.sent, self.arrived);
        let mut members = self.topology.members(group).map(presence);
        self.topology.has_split_registrations
            && members.find(|member| matches!(member, Presence::Must | Presence::May))
                == Some(Presence::May)
    }
}

/// The brokers that a broker list shows for one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Members {
    /// Bitmap of the listed brokers, indexed by original broker id. Promotion does not move a slave's bit.
    pub(super) ids: u64,
    /// Whether a former slave is listed as the master (broker id 0).
    pub(super) is_promoted: bool,
}

impl Members {
    /// Finds the first broker of the group that is missing, unexpected or in the wrong role.
    pub(super) fn fault(self, truth: &Truth<'_>, group: u32) -> Option<(Fault, u32)> {
        (0..)
            .zip(truth.topology.members(group))
            .find_map(|(id, broker)| {
                let is_listed = self.ids >> id & 1 == 1;
                let fault = match truth.state.presence(broker, truth.sent, truth.arrived) {
                    Presence::Must if !is_listed => Fault::Lost,
                    _ if !is_listed => return None,
                    Presence::Gone => truth.ghost(broker),
                    Presence::Never => Fault::Wrong,
                    _ if id != SUCCESSOR_ID || self.is_promoted => return None,
                    _ if truth.state.must_be_promoted(broker, truth.sent) => Fault::Stale,
                    _ => return None,
                };
                Some((fault, broker))
            })
    }
}

/// The body of a route response: `TopicRouteData` in Java.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Route {
    broker_datas: Vec<BrokerData>,
    queue_datas: Vec<QueueData>,
    #[serde(default)]
    filter_server_table: HashMap<String, IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct BrokerData {
    broker_addrs: HashMap<String, String>,
    broker_name: String,
    cluster: String,
    #[serde(default)]
    enable_acting_master: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct QueueData {
    broker_name: String,
    perm: i32,
    read_queue_nums: i32,
    write_queue_nums: i32,
    topic_sys_flag: i32,
}

/// The body of a broker list response: `ClusterInfo` in Java.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ClusterInfo {
    broker_addr_table: HashMap<String, BrokerData>,
    cluster_addr_table: HashMap<String, Vec<String>>,
}

/// The brokers that a response shows, each identified by its index in the simulated cluster.
pub(crate) type Shown = HashSet<u32>;

/// What is known about a response in which no fault was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Freshness {
    Verified,
    /// The response may have been stale: loadgen no longer knows when its topic version was replaced.
    Unknown,
}

/// Checks a response to GET_ROUTEINFO_BY_TOPIC.
///
/// # Errors
/// The first fault in the response.
pub(crate) fn check_route(
    truth: &Truth<'_>,
    topic: u32,
    code: i32,
    body: &[u8],
) -> Result<(), Finding> {
    check_complete(truth, topic, &read_route(truth, topic, code, body)?)
}

/// Checks that `shown` has every broker that the topic's route must list.
pub(super) fn check_complete(truth: &Truth<'_>, topic: u32, shown: &Shown) -> Result<(), Finding> {
    let is_shown = |group| truth.topology.members(group).any(|b| shown.contains(&b));
    let groups = truth.topology.topic(topic).groups.iter();
    groups
        .filter(|group| !truth.may_lack_topics(**group) || is_shown(**group))
        .try_for_each(|group| check_missing(truth, *group, shown))
}

/// Returns the brokers in a response to GET_ROUTEINFO_BY_TOPIC. Does not check for missing brokers.
///
/// # Errors
/// The first fault in the response.
pub(crate) fn read_route(
    truth: &Truth<'_>,
    topic: u32,
    code: i32,
    body: &[u8],
) -> Result<Shown, Finding> {
    Ok(inspect_route(truth, topic, code, body)?.0)
}

/// Like [`read_route`], but also says whether the topic's version could be verified.
pub(super) fn inspect_route(
    truth: &Truth<'_>,
    topic: u32,
    code: i32,
    body: &[u8],
) -> Result<(Shown, Freshness), Finding> {
    match code {
        response::SUCCESS => check_route_data(truth, topic, &parse(body)?),
        response::TOPIC_NOT_EXIST => Ok((Shown::new(), Freshness::Verified)),
        other => Err(refused(other)),
    }
}

fn check_route_data(
    truth: &Truth<'_>,
    topic: u32,
    route: &Route,
) -> Result<(Shown, Freshness), Finding> {
    if !route.filter_server_table.is_empty() {
        return Err(wrong("filter servers that nobody registered"));
    }
    let (mut shown, mut groups, mut with_queues) = (Shown::new(), HashSet::new(), HashSet::new());
    for data in &route.broker_datas {
        let group = check_group(truth, data, &mut shown)?;
        let has_topic = truth.topology.topic(topic).groups.binary_search(&group);
        if has_topic.is_err() || !groups.insert(group) {
            let name = &data.broker_name;
            return Err(wrong(format!(
                "{name} does not have this topic, or is shown twice"
            )));
        }
    }
    let mut freshness = Freshness::Verified;
    for data in &route.queue_datas {
        let group = known_group(truth, &data.broker_name)?;
        if check_queues(truth, topic, group, data)? == Freshness::Unknown {
            freshness = Freshness::Unknown;
        }
        with_queues.insert(group);
    }
    if groups.is_empty() || groups != with_queues || groups.len() != route.queue_datas.len() {
        return Err(wrong("brokerDatas and queueDatas have different brokers"));
    }
    Ok((shown, freshness))
}

/// Checks a response to GET_BROKER_CLUSTER_INFO.
///
/// # Errors
/// The first fault in the response.
pub(crate) fn check_broker_list(
    truth: &Truth<'_>,
    code: i32,
    body: &[u8],
) -> Result<Shown, Finding> {
    if code != response::SUCCESS {
        return Err(refused(code));
    }
    let info: ClusterInfo = parse(body)?;
    let mut shown = Shown::new();
    for (name, data) in &info.broker_addr_table {
        check_group(truth, data, &mut shown)?;
        if *name != data.broker_name {
            return Err(wrong(format!("{} under the name {name}", data.broker_name)));
        }
    }
    let mut listed = 0;
    for (cluster, names) in &info.cluster_addr_table {
        for name in names {
            let group = known_group(truth, name)?;
            if *cluster != cluster_name(truth.topology.cluster(group))
                || !info.broker_addr_table.contains_key(name)
            {
                return Err(wrong(format!("{name} is listed in {cluster}")));
            }
            listed += 1;
        }
    }
    if listed != info.broker_addr_table.len() {
        return Err(wrong(
            "brokerAddrTable and clusterAddrTable have different brokers",
        ));
    }
    for group in 0..truth.topology.groups {
        check_missing(truth, group, &shown)?;
    }
    Ok(shown)
}

/// Parses and validates a broker list that contains only some of the groups. Returns
/// `(group index, listed brokers)` for each group.
pub(super) fn read_partial_list(
    truth: &Truth<'_>,
    body: &[u8],
) -> Result<Vec<(u32, Members)>, Finding> {
    let info: ClusterInfo = parse(body)?;
    if !info.cluster_addr_table.is_empty() {
        return Err(wrong("a partial list has entries in clusterAddrTable"));
    }
    let entries = info.broker_addr_table.iter();
    entries
        .map(|(name, data)| read_members(truth, name, data))
        .collect()
}

/// Returns the broker names in a response to GET_BROKER_CLUSTER_INFO.
///
/// # Errors
/// The body is not a `ClusterInfo`.
pub(crate) fn broker_names(body: &[u8]) -> Result<Vec<String>, Finding> {
    let info: ClusterInfo = parse(body)?;
    Ok(info.broker_addr_table.into_keys().collect())
}

/// Returns the names of the real broker groups in a broker list. A group counts as real if one of
/// its addresses is not of the form that loadgen gives to simulated brokers.
pub(crate) fn real_broker_names(body: &[u8]) -> Result<Vec<String>, Finding> {
    let mut groups = parse::<ClusterInfo>(body)?.broker_addr_table;
    groups.retain(|_, group| {
        group
            .broker_addrs
            .values()
            .any(|addr| parse_addr(addr).is_none())
    });
    Ok(groups.into_keys().collect())
}

/// Parses and checks one `"name":{...}` entry of `brokerAddrTable`. Returns the group's index and
/// its listed brokers. Returns `None` if the entry is wrong, or if it shows an acting master (a
/// slave that is listed under id 0 without having been promoted).
pub(super) fn read_list_entry(truth: &Truth<'_>, entry: &[u8]) -> Option<(u32, Members)> {
    let table: HashMap<String, BrokerData> = parse(&[b"{", entry, b"}"].concat()).ok()?;
    let (name, data) = table.iter().next().filter(|_| table.len() == 1)?;
    read_members(truth, name, data).ok()
}

fn read_members(
    truth: &Truth<'_>,
    name: &str,
    data: &BrokerData,
) -> Result<(u32, Members), Finding> {
    let mut shown = Shown::new();
    let group = check_group(truth, data, &mut shown)?;
    if name != data.broker_name {
        return Err(wrong(format!("{} under the name {name}", data.broker_name)));
    }
    let master = data.broker_addrs.get("0").and_then(|addr| parse_addr(addr));
    let promoted = master.filter(|broker| truth.topology.broker_id(*broker) != 0);
    if promoted.is_some_and(|broker| !truth.state.may_be_promoted(broker)) {
        return Err(wrong(format!("{name} has a slave under the id 0")));
    }
    let bit = |broker: &u32| 1_u64 << truth.topology.broker_id(*broker);
    let members = Members {
        ids: shown.iter().map(bit).sum(),
        is_promoted: promoted.is_some(),
    };
    Ok((group, members))
}

/// Checks the brokers that a response lists for one group, and adds them to `shown`. Returns the
/// group's index.
fn check_group(truth: &Truth<'_>, data: &BrokerData, shown: &mut Shown) -> Result<u32, Finding> {
    let topology = truth.topology;
    let name = &data.broker_name;
    let group = known_group(truth, name)?;
    if data.cluster != cluster_name(topology.cluster(group))
        || data.enable_acting_master != topology.has_acting_masters
    {
        return Err(wrong(format!(
            "{name} is in {} with enableActingMaster={}",
            data.cluster, data.enable_acting_master
        )));
    }
    for (id, addr) in &data.broker_addrs {
        let broker = parse_addr(addr).filter(|broker| topology.members(group).contains(broker));
        let broker = broker.filter(|broker| {
            id.parse() == Ok(topology.broker_id(*broker))
                || id == "0"
                    && (truth.may_have_acting_master(group) || truth.state.may_be_promoted(*broker))
        });
        let Some(broker) = broker else {
            return Err(wrong(format!("{name} has no broker {id} at {addr}")));
        };
        let fault = match truth.state.presence(broker, truth.sent, truth.arrived) {
            Presence::Must | Presence::May => None,
            Presence::Gone => Some(truth.ghost(broker)),
            Presence::Never => Some(Fault::Wrong),
        };
        if let Some(fault) = fault {
            return Err(Finding::new(fault, format!("{name} at {addr} is shown")));
        }
        if id != "0" && truth.state.must_be_promoted(broker, truth.sent) {
            let detail = format!("{name} shows its new master {addr} as a slave");
            return Err(Finding::new(Fault::Stale, detail));
        }
        shown.insert(broker);
    }
    if data.broker_addrs.is_empty() {
        return Err(wrong(format!("{name} has no addresses")));
    }
    Ok(group)
}

/// Checks that `shown` has every required member of `group`.
///
/// # Errors
/// The first missing member.
pub(crate) fn check_missing(truth: &Truth<'_>, group: u32, shown: &Shown) -> Result<(), Finding> {
    for broker in truth.topology.members(group) {
        let presence = || truth.state.presence(broker, truth.sent, truth.arrived);
        if !shown.contains(&broker) && presence() == Presence::Must {
            let (name, addr) = (group_name(group), broker_addr(broker));
            return Err(Finding::new(
                Fault::Lost,
                format!("{name} at {addr} is missing"),
            ));
        }
    }
    Ok(())
}

/// Checks the queue counts and permissions that a route shows for one group.
fn check_queues(
    truth: &Truth<'_>,
    topic: u32,
    group: u32,
    data: &QueueData,
) -> Result<Freshness, Finding> {
    let name = &data.broker_name;
    let shape = truth.topology.topic(topic).shape;
    let found = [
        data.perm,
        data.read_queue_nums,
        data.write_queue_nums,
        data.topic_sys_flag,
    ];
    let is_version = |version: &u32| {
        let shape = shape.at_version(*version);
        let has_perm = |perm: i32| found == [perm, shape.queues, shape.queues, 0];
        has_perm(shape.perm)
            || has_perm(shape.perm & !PERM_WRITE) && truth.may_have_acting_master(group)
    };
    let index = truth.topology.hot_index(group, topic);
    let Versions {
        oldest,
        oldest_certain,
        newest,
    } = index.map_or_else(Versions::default, |index| {
        truth.state.versions(group, index, truth.sent)
    });
    match (oldest..=newest).rfind(is_version) {
        Some(version) if version >= oldest_certain => return Ok(Freshness::Verified),
        Some(_) => return Ok(Freshness::Unknown),
        None => {}
    }
    let mut earlier = (oldest.saturating_sub(SHAPES_IN_TURN - 2)..oldest).rev();
    Err(match earlier.find(is_version) {
        Some(old) => {
            let detail = format!("{name} shows version {old}, but {oldest} was acknowledged");
            Finding::new(Fault::Stale, detail)
        }
        None => wrong(format!("{name} has perm, queues, topicSysFlag {found:?}")),
    })
}

fn known_group(truth: &Truth<'_>, name: &str) -> Result<u32, Finding> {
    let group = parse_group(name).filter(|group| *group < truth.topology.groups);
    group.ok_or_else(|| wrong(format!("unknown broker {name}")))
}

fn wrong(detail: impl Into<String>) -> Finding {
    Finding::new(Fault::Wrong, detail)
}

/// The finding for an unexpected response code.
pub(crate) fn refused(code: i32) -> Finding {
    Finding::new(Fault::Refused, format!("response code {code}"))
}

/// The finding for the `masterAddr` field (`named`) of the response to a registration of `broker`.
pub(crate) fn wrong_master(fault: Fault, broker: u32, named: Option<&str>) -> Finding {
    let named = match named {
        None => "missing",
        Some("") => "empty",
        Some(named) => named,
    };
    let addr = broker_addr(broker);
    Finding::new(fault, format!("masterAddr for {addr} is {named}"))
}

pub(crate) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Finding> {
    serde_json::from_slice(&quote_integer_keys(body))
        .map_err(|error| Finding::new(Fault::Garbled, error.to_string()))
}

/// Turns fastjson's `{0:"a",-1:"b"}` into valid JSON. Strings stay unchanged.
fn quote_integer_keys(body: &[u8]) -> Vec<u8> {
    let mut json = Vec::with_capacity(body.len() + body.len() / 16);
    let (mut at, mut copied, mut is_in_string) = (0, 0, false);
    while at < body.len() {
        match body[at] {
            b'\\' => at += 1,
            b'"' => is_in_string = !is_in_string,
            b':' if !is_in_string => {
                let mut start = at;
                while start > copied && matches!(body[start - 1], b'-' | b'0'..=b'9') {
                    start -= 1;
                }
                if start < at {
                    for part in [&body[copied..start], &body[start..at]] {
                        json.extend_from_slice(part);
                        json.push(b'"');
                    }
                    copied = at;
                }
            }
            _ => {}
        }
        at += 1;
    }
    json.extend_from_slice(&body[copied..]);
    json
}
