//! Released functions that the server no longer calls.

use crate::route::command::{Change, KvChange, Origin};
use crate::route::read::audience::Audience;
use crate::route::read::lists::{Selection, whole_list};
use crate::route::read::route::{RouteQuery, write_entries_for};
use crate::route::snapshot::Snapshot;
use crate::route::topics::entry::Topic;
use crate::route::writer::staging::{NewSettings, Staged, stage_settings_for};
use crate::settings::Settings;
use crate::settings::launch::Launch;
use crate::wire::pace::Pace;

/// Appends the route of a topic to `out`, without views and drains.
#[deprecated = "the server does not use this"]
pub fn write_route(snapshot: &Snapshot, topic: &Topic, query: RouteQuery<'_>, out: &mut Vec<u8>) {
    let entries = topic.pairs.iter().copied();
    // The topic may come from another snapshot.
    let entries = entries.filter(|entry| snapshot.group(entry.group).is_some());
    let audience = Audience::raw(snapshot);
    write_entries_for(snapshot, &audience, &topic.name, &entries, query, out);
}

/// `TopicList` of the topics that have queues in a cluster (224). It is empty for an unknown
/// cluster.
#[deprecated = "the server does not use this"]
pub async fn topics_of_cluster(snapshot: &Snapshot, cluster: Option<&str>, pace: &Pace) -> Vec<u8> {
    whole_list(snapshot, Selection::Cluster(cluster), pace).await
}

/// `TopicList` of the topics whose flags match (311, 312, 313). The flags are those of the topic's
/// first broker by name.
#[deprecated = "the server does not use this"]
pub async fn unit_topics(
    snapshot: &Snapshot,
    unit: Option<bool>,
    sub: Option<bool>,
    pace: &Pace,
) -> Vec<u8> {
    whole_list(snapshot, Selection::Units { unit, sub }, pace).await
}

/// [`stage_settings_for`] a server that was started with `-c` alone.
#[deprecated = "the server does not use this"]
pub async fn stage_settings(
    current: &Settings,
    bodies: impl IntoIterator<Item = (Origin, bytes::Bytes)>,
    pace: &Pace,
) -> Staged<NewSettings> {
    stage_settings_for(&Launch::default(), current, bodies, pace).await
}

/// Separates changes by file: `Ok` for the key-value tables, `Err` for the settings.
#[deprecated = "match on the `Change`"]
pub fn split(change: Change) -> Result<KvChange, bytes::Bytes> {
    match change {
        Change::Kv(change) => Ok(change),
        Change::Settings(body) => Err(body),
    }
}
