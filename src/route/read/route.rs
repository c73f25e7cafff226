//! Writes the body of a route response (`TopicRouteData`) from prepared fragments.
//!
//! Order topics, acting masters and zones are handled here (`RouteInfoManager.pickupTopicRouteData`,
//! `ClientRequestProcessor`, `ZoneRouteRPCHook`). [`Buckets`] orders the arrays. Maps are sorted by key.
//!
//! The body of a wide route outlives its snapshot. So `sharing::is_same_route` must compare all that
//! this module reads from one, and [`depends_on_name`] must know each use of a topic's name.

use std::cell::RefCell;
use std::collections::BTreeMap;

use super::audience::{Audience, SYNC_BROKER_MEMBER_GROUP_PREFIX};
use super::order::Buckets;
use super::queue_text::write_run;
use crate::route::collections::index::Slots;
use crate::route::kv::ORDER_TOPIC_CONFIG;
use crate::route::snapshot::Snapshot;
use crate::route::snapshot::group::Group;
use crate::route::topics::entry::{Mappings, QueueEntry};
use crate::route::{JsonFormat, Name};
use crate::wire::fastjson;
use crate::wire::model::PERM_WRITE;

thread_local! {
    /// Memory for joining a route, so that a read need not allocate.
    static SCRATCH: RefCell<Buckets> = RefCell::new(Buckets::new());
}

/// How to write a route.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RouteQuery<'a> {
    pub format: JsonFormat,
    /// `__ZONE_NAME` of a request in zone mode.
    pub zone: Option<&'a str>,
    /// Whether to add `orderTopicConf` if the topic has one.
    pub order_conf: bool,
}

/// Appends the route of a topic with these entries to `out`, as a client without a view gets it.
pub(crate) fn write_entries(
    snapshot: &Snapshot,
    topic: &str,
    entries: &(impl Iterator<Item = QueueEntry> + Clone),
    query: RouteQuery<'_>,
    out: &mut Vec<u8>,
) {
    let audience = Audience::client(snapshot, None);
    write_entries_for(snapshot, &audience, topic, entries, query, out);
}

/// The same for any audience.
pub(crate) fn write_entries_for(
    snapshot: &Snapshot,
    audience: &Audience<'_>,
    topic: &str,
    entries: &(impl Iterator<Item = QueueEntry> + Clone),
    query: RouteQuery<'_>,
    out: &mut Vec<u8>,
) {
    let audience = match snapshot.overlay {
        Some(_) => &audience.of_route(snapshot, topic, query.zone),
        None => audience,
    };
    let acting = snapshot.settings.support_acting_master
        && !topic.starts_with(SYNC_BROKER_MEMBER_GROUP_PREFIX);
    let writer = RouteWriter {
        snapshot,
        audience,
        query,
        acting,
    };
    SCRATCH.with_borrow_mut(|buckets| {
        buckets.fill(snapshot, entries);
        let entries = buckets.in_order_of_brokers();
        writer.write_broker_datas(entries, out);
        out.extend_from_slice(b",\"filterServerTable\":{");
        if snapshot.groups_with_filter_servers > 0 {
            writer.write_filter_servers(entries, out);
        }
        out.push(b'}');
        if query.order_conf
            && let Some(conf) = snapshot.kv.get(ORDER_TOPIC_CONFIG, topic)
        {
            out.extend_from_slice(b",\"orderTopicConf\":");
            query.format.write_string(out, conf);
        }
        writer.write_queue_datas(buckets.in_order_of_queues(), out);
    });
    if let Some(mappings) = snapshot.mappings(topic) {
        write_static_mappings(mappings, query.format, out);
    }
    out.push(b'}');
}

/// Whether the raw route of a topic may differ from that of another topic with the same entries.
pub(super) fn depends_on_name(snapshot: &Snapshot, topic: &str, query: RouteQuery<'_>) -> bool {
    topic.starts_with(SYNC_BROKER_MEMBER_GROUP_PREFIX)
        || query.order_conf && snapshot.kv.get(ORDER_TOPIC_CONFIG, topic).is_some()
        || snapshot.mappings(topic).is_some()
}

/// About how long a route is, without writing it. Zones and hidden brokers make it shorter.
pub(crate) fn estimate_bytes(
    snapshot: &Snapshot,
    topic: &str,
    id: u32,
    query: RouteQuery<'_>,
) -> usize {
    /// The numbers of a `QueueData`, with their keys.
    const QUEUE_BYTES: usize = 64;
    let of_entry = |entry: QueueEntry| {
        let group = snapshot.group(entry.group)?;
        let texts = [&group.fragments.broker, &group.fragments.queue_head];
        let [broker, queue] = texts.map(|text| text.get(query.format).len());
        Some(broker + queue + QUEUE_BYTES + group.filter_bytes())
    };
    let mappings = snapshot.mappings(topic).into_iter();
    let mappings = mappings.flat_map(|all| all.by_broker.values());
    let order_conf = query
        .order_conf
        .then(|| snapshot.kv.get(ORDER_TOPIC_CONFIG, topic));
    let entries: usize = snapshot.entries(id).filter_map(of_entry).sum();
    let mappings: usize = mappings.map(|one| one.json.get(query.format).len()).sum();
    entries + mappings + order_conf.flatten().map_or(0, |conf| conf.len())
}

struct RouteWriter<'a> {
    snapshot: &'a Snapshot,
    audience: &'a Audience<'a>,
    query: RouteQuery<'a>,
    acting: bool,
}

impl<'a> RouteWriter<'a> {
    /// Whether all entries are shown as they are, which is usual.
    fn is_plain(&self) -> bool {
        !self.acting && self.query.zone.is_none() && !self.audience.hides
    }

    /// The group of an entry and the JSON of its broker, if the route shows the entry.
    fn shown(&self, entry: QueueEntry) -> Option<(&'a Group, &'a [u8])> {
        if self.audience.is_hidden(entry.group) {
            return None;
        }
        let group = &**self.audience.groups.get(entry.group)?;
        let acting = self.acting_fragment(group, entry);
        let zone = self.query.zone;
        let is_shown = zone.is_none_or(|zone| in_zone(group, acting.is_some(), zone));
        let fragment = acting.unwrap_or_else(|| group.fragments.broker.get(self.query.format));
        is_shown.then_some((group, fragment))
    }

    /// The JSON with an acting master, if clients should see one. That requires that the topic is
    /// read-only there: when a group loses its master, its topics lose their write permission.
    fn acting_fragment(&self, group: &'a Group, entry: QueueEntry) -> Option<&'a [u8]> {
        let acting = group.fragments.acting.as_ref().filter(|_| self.acting)?;
        let is_writable = self.snapshot.shapes.get(entry.shape)?.is_writable();
        (!is_writable).then(|| &**acting.get(self.query.format))
    }

    #[inline]
    fn write_broker_datas(&self, entries: &[QueueEntry], out: &mut Vec<u8>) {
        out.extend_from_slice(b"{\"brokerDatas\":");
        let (start, groups) = (out.len(), self.audience.groups);
        match self.query.format {
            _ if !self.is_plain() => self.write_shown_brokers(entries, out),
            JsonFormat::Legacy => write_brokers(groups, entries, || JsonFormat::Legacy, out),
            JsonFormat::Standard => write_brokers(groups, entries, || JsonFormat::Standard, out),
        }
        end_list(out, start);
    }

    #[inline(never)]
    fn write_shown_brokers(&self, entries: &[QueueEntry], out: &mut Vec<u8>) {
        let shown = entries.iter().filter_map(|entry| self.shown(*entry));
        shown.for_each(|(_, fragment)| out.extend_from_slice(fragment));
    }

    #[inline]
    fn write_queue_datas(&self, entries: &[QueueEntry], out: &mut Vec<u8>) {
        out.extend_from_slice(b",\"queueDatas\":");
        let start = out.len();
        let (names, audience) = (&self.snapshot.route_names, self.audience);
        let is_drained = move |entry: QueueEntry| audience.drain(entry.group).is_some();
        let is_shown = |entry| self.shown(entry).is_some();
        let mut rest = entries;
        // Nearly all entries of a topic have the same shape, so they form long runs.
        while let [first, others @ ..] = rest {
            let shape = self.snapshot.shapes.get(first.shape);
            let tail = shape.map_or(&[][..], |shape| &shape.tail);
            let unwritten = if self.query.zone.is_some() || audience.hides {
                write_run(rest, tail, names, is_drained, is_shown, out)
            } else if audience.drains.is_empty() {
                write_run(rest, tail, names, |_| false, |_| true, out)
            } else {
                write_run(rest, tail, names, is_drained, |_| true, out)
            };
            rest = if unwritten.len() < rest.len() {
                unwritten
            } else {
                self.write_any_queue(*first, out);
                others
            };
        }
        end_list(out, start);
    }

    /// Writes a `QueueData` if the route shows it. A drained one lacks the permission to write.
    #[inline(never)]
    fn write_any_queue(&self, entry: QueueEntry, out: &mut Vec<u8>) {
        let shape = self.snapshot.shapes.get(entry.shape);
        let Some(((group, _), shape)) = self.shown(entry).zip(shape) else {
            return;
        };
        out.extend_from_slice(group.fragments.queue_head.get(self.query.format));
        if self.audience.drain(entry.group).is_none() {
            return out.extend_from_slice(&shape.tail);
        }
        out.extend_from_slice(b",\"perm\":");
        fastjson::write_i32(out, shape.queues.perm & !PERM_WRITE);
        // The permission is the first field of the tail.
        let next_field = memchr::memchr(b',', &shape.tail[1..]);
        out.extend_from_slice(next_field.map_or(&[], |at| &shape.tail[1 + at..]));
    }

    /// Only brokers before 5.0 have filter servers, so this is nearly always empty.
    #[cold]
    fn write_filter_servers(&self, entries: &[QueueEntry], out: &mut Vec<u8>) {
        let groups = entries
            .iter()
            .filter_map(|entry| Some(self.shown(*entry)?.0));
        let groups = groups.filter(|group| group.fragments.has_filter_servers);
        let lists = groups.flat_map(Group::filter_servers);
        let by_addr: BTreeMap<&Name, _> = lists.collect();
        fastjson::write_joined(out, by_addr, |out, (addr, list)| {
            self.query.format.write_string(out, addr);
            out.extend_from_slice(b":[");
            fastjson::write_joined(out, list.iter(), |out, server| {
                self.query.format.write_string(out, server);
            });
            out.push(b']');
        });
    }
}

/// The format is a function, so that the loop is compiled for each, and needs one register less.
#[inline(never)]
fn write_brokers(
    groups: &Slots<Group>,
    entries: &[QueueEntry],
    format: impl Fn() -> JsonFormat,
    out: &mut Vec<u8>,
) {
    let group_of = groups.by_id();
    for entry in entries {
        if let Some(group) = group_of(entry.group) {
            out.extend_from_slice(group.fragments.broker.get(format()));
        }
    }
}

/// Ends a JSON list. Each element begins with a comma, and the first comma is replaced by the
/// opening bracket.
fn end_list(out: &mut Vec<u8>, start: usize) {
    match out.get_mut(start) {
        Some(comma) => *comma = b'[',
        None => out.push(b'['),
    }
    out.push(b']');
}

/// Whether a zone's route contains a broker: it has no master, or belongs to the zone. An acting
/// master counts as a master, because Java's hook runs after the acting master was added.
pub(super) fn in_zone(group: &Group, acting: bool, zone: &str) -> bool {
    let has_master = acting || group.has_master();
    !has_master
        || group
            .zone_name
            .as_ref()
            .is_some_and(|z| eq_ignoring_case(z, zone))
}

/// Compares like `String.equalsIgnoreCase`: each character in upper case, and then in lower case.
pub(crate) fn eq_ignoring_case(a: &str, b: &str) -> bool {
    let same = |x: char, y: char| {
        x == y || x.to_uppercase().eq(y.to_uppercase()) || x.to_lowercase().eq(y.to_lowercase())
    };
    a.chars().count() == b.chars().count() && a.chars().zip(b.chars()).all(|(x, y)| same(x, y))
}

/// The mappings of static topics. The zone does not matter here.
#[cold]
fn write_static_mappings(mappings: &Mappings, format: JsonFormat, out: &mut Vec<u8>) {
    out.extend_from_slice(b",\"topicQueueMappingByBroker\":{");
    fastjson::write_joined(out, mappings.by_broker.iter(), |out, (broker, mapping)| {
        format.write_string(out, broker);
        out.push(b':');
        out.extend_from_slice(mapping.json.get(format));
    });
    out.push(b'}');
}
