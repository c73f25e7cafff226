//! Reads the tables of a NameServer that cannot send them whole, such as Java's, from its broker list
//! and its routes.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::io;
use std::time::{Duration, Instant};

use super::client::{Client, Response, read_info};
use crate::route::liveness::MAX_UNCONFIRMED_TIMEOUT_MS;
use crate::route::recovery::footprint::{Footprint, TOO_LARGE};
use crate::route::recovery::saved::{Saved, SavedGroup, SavedMember};
use crate::route::topics::entry::QueueEntry;
use crate::wire::answers::{BrokerData, ClusterInfo, RouteData};
use crate::wire::codes::response;
use crate::wire::model::QueueShape;
use crate::wire::register::TopicQueueMappingInfo;

/// Time limit for all routes. Brokers register within this time anyway.
const ROUTES_LIMIT: Duration = Duration::from_secs(30);
/// This many routes must arrive within [`STEP_LIMIT`], so that a hung server is detected early.
const STEP_TOPICS: usize = 1000;
const STEP_LIMIT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Routes {
    info: ClusterInfo,
    /// The topics whose routes are not read yet.
    unread: BTreeSet<String>,
    shapes: Vec<QueueShape>,
    topics: Vec<(String, Vec<QueueEntry>)>,
    mappings: Vec<(String, String, TopicQueueMappingInfo)>,
    filter_servers: BTreeMap<String, Vec<String>>,
}

impl Routes {
    /// Reads the broker list of a server with these topics.
    pub(super) fn begin(client: &mut Client, topics: BTreeSet<String>) -> io::Result<Self> {
        let mut info = read_info(client)?;
        remove_ghosts(&mut info);
        Ok(Self {
            info,
            unread: topics,
            ..Self::default()
        })
    }

    pub(super) fn brokers(&self) -> usize {
        let names = self.info.brokers.values();
        names.map(|broker| broker.addrs.len()).sum()
    }

    /// Reads the routes. Fails if they need more than `budget_bytes` of memory, or if brokers have none.
    pub(super) fn finish(&mut self, client: &mut Client, budget_bytes: usize) -> io::Result<()> {
        let topics = std::mem::take(&mut self.unread);
        let names: Vec<String> = self.info.brokers.keys().cloned().collect();
        let groups: HashMap<&str, u32> = names.iter().map(|name| &**name).zip(0..).collect();
        let mut shapes = HashMap::new();
        let mut footprint = Footprint::default();
        topics
            .iter()
            .for_each(|topic| footprint.add_topic(topic, 0));
        let mut take = |topic: &str, response: Response<'_>| {
            match response.code {
                response::SUCCESS => {}
                // It was deleted after the list was made.
                response::TOPIC_NOT_EXIST => return Ok(()),
                code => {
                    let what = format!("the route of {topic} was answered with code {code}");
                    return Err(io::Error::other(what));
                }
            }
            let route = RouteData::parse(response.body).map_err(io::Error::other)?;
            let mut pairs = Vec::new();
            for (name, queues) in &route.queues {
                let Some(group) = groups.get(&**name).copied() else {
                    continue;
                };
                let new = shapes.len() as u32;
                let shape = *shapes.entry(*queues).or_insert_with(|| {
                    self.shapes.push(*queues);
                    new
                });
                pairs.push(QueueEntry { group, shape });
            }
            if pairs.is_empty() {
                return Ok(());
            }
            footprint.add_topic(topic, pairs.len());
            if footprint.bytes() > budget_bytes {
                return Err(io::Error::other(TOO_LARGE));
            }
            self.topics.push((topic.to_owned(), pairs));
            self.filter_servers.extend(route.filter_servers);
            let mappings = route.mappings.into_iter();
            let mappings = mappings.map(|(name, mapping)| (topic.to_owned(), name, mapping));
            self.mappings.extend(mappings);
            Ok(())
        };
        let (end, mut topics) = (Instant::now() + ROUTES_LIMIT, topics.into_iter());
        while topics.len() > 0 {
            client.until = end.min(Instant::now() + STEP_LIMIT);
            let step = Vec::from_iter(topics.by_ref().take(STEP_TOPICS));
            client.ask_routes(&step, &mut take)?;
        }
        if self.brokers() > 0 && self.topics.is_empty() {
            return Err(io::Error::other(
                "the server has brokers, but no routes yet",
            ));
        }
        Ok(())
    }

    pub(super) fn saved<'a>(&'a self) -> Saved<'a> {
        let group = |(name, broker): (&'a String, &'a BrokerData)| SavedGroup {
            name,
            cluster: &broker.cluster,
            enable_acting_master: broker.enable_acting_master,
            zone_name: broker.zone_name.as_deref(),
            members: broker
                .addrs
                .iter()
                .map(|(id, addr)| self.member(broker, *id, addr))
                .collect(),
        };
        let topics = self.topics.iter();
        let clusters = self.info.clusters.iter();
        let mappings = self.mappings.iter();
        Saved {
            groups: self.info.brokers.iter().map(group).collect(),
            clusters: clusters
                .map(|(name, brokers)| (&**name, brokers.iter().map(|name| &**name).collect()))
                .collect(),
            shapes: self.shapes.clone(),
            topics: topics
                .map(|(name, pairs)| (&**name, pairs.clone()))
                .collect(),
            mappings: mappings
                .map(|(topic, name, mapping)| (&**topic, &**name, mapping.clone()))
                .collect(),
        }
    }

    fn member<'a>(&'a self, broker: &'a BrokerData, id: i64, addr: &'a str) -> SavedMember<'a> {
        let servers = self.filter_servers.get(addr).into_iter().flatten();
        SavedMember {
            id,
            addr,
            cluster: &broker.cluster,
            filter_servers: servers.map(|server| &**server).collect(),
            ha_server_addr: None,
            // Java does not tell the broker's own.
            timeout_ms: MAX_UNCONFIRMED_TIMEOUT_MS,
            unconfirmed_since_ms: None,
        }
    }
}

/// Removes broker names without brokers, and all but one entry of an address within a name. Two names
/// at one address both stay, because either may be the live one.
fn remove_ghosts(info: &mut ClusterInfo) {
    info.brokers.retain(|_, broker| {
        let (addrs, mut known) = (&mut broker.addrs, HashSet::new());
        addrs.retain(|_, addr| known.insert(addr.clone()));
        !addrs.is_empty()
    });
}
