//! Detects RocketMQ's proxies in cluster mode. They cache routes (`TopicRouteService`), and do not pass their
//! clients' heartbeats on to brokers. They share those through a topic instead (`HeartbeatSyncer`).

use std::io;
use std::time::{Duration, Instant};

use super::metadata::{BrokerSettings, consumer_groups, group_names};
use crate::server::process::threads::on_each;
use crate::server::remote::client::{Client, Identity};
use crate::wire::answers::{ClusterInfo, RouteData};
use crate::wire::codes::response::TOPIC_NOT_EXIST;
use crate::wire::model::MASTER_ID;

const TOPIC: &str = "DefaultHeartBeatSyncerTopic";
/// Each proxy is a member of this consumer group, at every broker that has [`TOPIC`].
pub(crate) const GROUP: &str = "CID_DefaultHeartBeatSyncerTopic";

/// Java's `pollNameServerInterval`.
pub(crate) const DIRECT_POLL: Duration = Duration::from_secs(30);
/// A client behind a proxy needs two polls. The first gets the cached route, and triggers its refresh.
pub(crate) const PROXIED_POLL: Duration = DIRECT_POLL.saturating_mul(2);
/// Maximum age of a cached route. Reads trigger no refresh for 20 s, and the route expires 300 s after the
/// last of them.
pub(super) const CACHE_LIFETIME: Duration = Duration::from_secs(20 + 300);

/// One master is not enough: after a restart or a hide, it lacks the proxies until their next heartbeat.
const MAX_ASKED_MASTERS: usize = 3;
const MASTER_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns whether proxies may be running. Their topic outlives them, so this asks its masters for their
/// consumer group, and assumes proxies if no master can tell. Without that topic, it contacts no broker.
///
/// `read_brokers` supplies the addresses. The broker names in `preferred` come first, because the command
/// must reach those anyway.
pub(crate) fn detect(
    server: &mut Client,
    read_brokers: fn(&mut Client) -> io::Result<ClusterInfo>,
    preferred: &[String],
    identity: &Identity,
) -> io::Result<bool> {
    let mut holders = Vec::new();
    server.ask_routes(&[TOPIC.to_owned()], |_, response| {
        if response.code != TOPIC_NOT_EXIST {
            let route = RouteData::parse(response.success()?).map_err(io::Error::other)?;
            holders.extend(route.queues.into_keys());
        }
        Ok(())
    })?;
    if holders.is_empty() {
        return Ok(false);
    }
    holders.sort_by_key(|name| !preferred.contains(name));
    let brokers = read_brokers(server)?.brokers;
    let masters = (holders.iter()).filter_map(|name| brokers.get(name)?.addrs.get(&MASTER_ID));
    let results = on_each(masters.take(MAX_ASKED_MASTERS), |addr| {
        let mut master = Client::connect(addr, Instant::now() + MASTER_TIMEOUT, identity).ok()?;
        sees_proxies(&mut master)
    });
    Ok(results.into_iter().flatten().max().unwrap_or(true))
}

/// Returns `None` if the master cannot tell. Proxies do not create their group, and a broker that may not
/// create it either ignores their heartbeats (`ClientManageProcessor`).
fn sees_proxies(master: &mut Client) -> Option<bool> {
    if !consumer_groups(master, [GROUP]).ok()?.is_empty() {
        return Some(true);
    }
    let settings = BrokerSettings::read(master).ok()?;
    let would_see = settings.value("autoCreateSubscriptionGroup") != "false"
        || group_names(master).ok()?.contains(GROUP);
    would_see.then_some(false)
}
