//! Reads the settings, offsets and consumers of a master or a slave.
//!
//! A master counts retries by topic and consumer group, but cannot list these counters. So the command asks for each
//! pair that has a stored offset or a connected subscriber.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use crate::cli::drain::broker::{
    GET_ALL_CONSUMER_OFFSET, ask, consumer_offsets, table, unreadable,
};
use crate::cli::drain::metadata::{BrokerSettings, consumer_groups, group_names};
use crate::cli::probe::replicas::needed_after_election;
use crate::cli::switch::machine::model::{Config, Consumers, Offsets, Reader, Subscription};
use crate::server::remote::client::{Client, Request};
use crate::wire::codes::response::SYSTEM_ERROR;
use crate::wire::json;

const GET_ALL_DELAY_OFFSET: i32 = 45;
const VIEW_BROKER_STATS_DATA: i32 = 315;
const GET_BROKER_EPOCH_CACHE: i32 = 1007;

pub(super) fn config(broker: &mut Client) -> io::Result<Config> {
    let settings = BrokerSettings::read(broker)?;
    let number = |key, default: u64| settings.value(key).parse().unwrap_or(default);
    let check_ms = number("transactionCheckInterval", 30_000);
    Ok(Config {
        transaction_lifetime: Duration::from_millis(
            check_ms.saturating_mul(number("transactionCheckMax", 15)),
        ),
        has_unreplicated_pop_state: settings.is_on("popConsumerKVServiceEnable"),
        waits_for_slaves: settings.is_on("allAckInSyncStateSet"),
        needed_replicas: needed_after_election(&settings),
        name_servers: settings.name_servers(),
    })
}

/// Reads the end offset of the broker's commit log. `GET_BROKER_RUNTIME_INFO` also reports it, but that
/// request is slower: it scans the whole timer wheel (`TimerWheel.getAllNum`).
pub(super) fn log_end(broker: &mut Client) -> io::Result<u64> {
    let body = ask(broker, GET_BROKER_EPOCH_CACHE)?;
    let body: serde_json::Value = serde_json::from_str(&body).unwrap_or_default();
    let end = body["maxOffset"].as_u64();
    end.ok_or_else(|| unreadable("the end of its log"))
}

pub(super) fn consumers(broker: &mut Client) -> io::Result<Consumers> {
    let names = group_names(broker)?;
    consumer_groups(broker, names.iter().map(String::as_str))
}

/// Returns the consumer groups that have asked this broker to redeliver a message in about the last minute.
///
/// The data comes from the broker's retry counters, which are sampled every ten seconds (`StatsItem`). A
/// group that has never retried has no counter.
pub(super) fn retrying_groups(
    broker: &mut Client,
    subscriptions: &BTreeSet<Subscription>,
) -> io::Result<BTreeSet<String>> {
    let readers = Vec::from_iter(subscriptions);
    let keys: Vec<_> = (readers.iter())
        .map(|read| format!("{}@{}", read.topic, read.group))
        .collect();
    let ext: Vec<_> = (keys.iter())
        .map(|key| [("statsName", "SNDBCK_PUT_NUMS"), ("statsKey", key)])
        .collect();
    let code = VIEW_BROKER_STATS_DATA;
    let requests: Vec<_> = ext.iter().map(|ext| Request { code, ext }).collect();
    let mut groups = BTreeSet::new();
    broker.ask_all(&requests, |at, response| {
        if response.code == SYSTEM_ERROR && response.remark.ends_with("not exist") {
            return Ok(());
        }
        let body = json::parse(response.success()?).ok();
        let sum =
            body.and_then(|body| json::int64(body.field("statsMinute")?.field("sum")?).ok()?);
        if sum.ok_or_else(|| unreadable("its count of retries"))? > 0 {
            groups.insert(readers[at].group.clone());
        }
        Ok(())
    })?;
    Ok(groups)
}

pub(super) fn offsets(broker: &mut Client) -> io::Result<Offsets> {
    let delays = ask(broker, GET_ALL_DELAY_OFFSET)?;
    let levels = table(&delays, "offsetTable", |level| {
        let offset = json::int64(&level.value).ok()??;
        Some((Reader::DelayLevel(level.key.to_string()), offset))
    });
    let mut offsets: BTreeMap<_, _> = levels.ok_or_else(|| unreadable("its delay offsets"))?;
    let (code, mut body, mut broker_version) = (GET_ALL_CONSUMER_OFFSET, String::new(), 0);
    broker.ask_all(&[Request { code, ext: &[] }], |_, response| {
        (body, broker_version) = (response.success()?.to_owned(), response.version);
        Ok(())
    })?;
    for read in consumer_offsets(&body).ok_or_else(|| unreadable("its consumer offsets"))? {
        for (queue, offset) in read.next {
            let (group, topic) = (read.group.clone(), read.topic.clone());
            offsets.insert(
                Reader::Consumer {
                    group,
                    topic,
                    queue,
                },
                offset,
            );
        }
    }
    let pulls: Option<Vec<()>> = table(&body, "pullOffsetTable", |_| Some(()));
    Ok(Offsets {
        next: offsets,
        has_pull_offsets: pulls.is_some_and(|pulls| !pulls.is_empty()),
        broker_version,
    })
}
