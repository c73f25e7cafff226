//! Parses the responses of other NameServers of any version, in both JSON formats: routes, lists
//! and tables. The results are maps and sets, so two responses are equal whatever their order.

use std::collections::{BTreeMap, BTreeSet};

use super::json::{self, JsonError, Value};
use super::model::QueueShape;
use super::register::TopicQueueMappingInfo;

/// `TopicRouteData` (105).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouteData {
    /// Members of each broker name. A slave that acts as master has id 0.
    pub brokers: BTreeMap<String, BrokerData>,
    /// Queues by broker name.
    pub queues: BTreeMap<String, QueueShape>,
    /// Filter servers by broker address.
    pub filter_servers: BTreeMap<String, Vec<String>>,
    /// Static mappings by broker name.
    pub mappings: BTreeMap<String, TopicQueueMappingInfo>,
}

/// `BrokerData`, except its name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerData {
    pub cluster: String,
    /// Addresses of the members by broker id (`brokerAddrs`).
    pub addrs: BTreeMap<i64, String>,
    pub enable_acting_master: bool,
    pub zone_name: Option<String>,
}

/// `ClusterInfo` (106).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterInfo {
    /// Members of each broker name.
    pub brokers: BTreeMap<String, BrokerData>,
    /// Broker names of each cluster.
    pub clusters: BTreeMap<String, BTreeSet<String>>,
}

impl RouteData {
    /// Parses the body of a route (105), or of a topic registration (217).
    pub fn parse(text: &str) -> Result<Self, JsonError> {
        let Some(route) = object(text)? else {
            return Ok(Self::default());
        };
        Ok(Self {
            brokers: named(&route, "brokerDatas", broker_data)?
                .into_iter()
                .collect(),
            queues: queue_datas(&route)?.into_iter().collect(),
            filter_servers: map(route.field("filterServerTable"), |servers| {
                list(Some(servers))
            })?,
            mappings: map(route.field("topicQueueMappingByBroker"), mapping)?,
        })
    }
}

impl ClusterInfo {
    /// Parses the broker list (106).
    pub fn parse(text: &str) -> Result<Self, JsonError> {
        let Some(info) = object(text)? else {
            return Ok(Self::default());
        };
        Ok(Self {
            brokers: map(info.field("brokerAddrTable"), broker_data)?,
            clusters: map(info.field("clusterAddrTable"), |names| list(Some(names)))?,
        })
    }
}

/// The names of a `TopicList` (206).
pub fn topic_list(text: &str) -> Result<BTreeSet<String>, JsonError> {
    let body = object(text)?;
    list(body.as_ref().and_then(|body| body.field("topicList")))
}

/// The entries of a `KVTable` (219).
pub fn kv_table(text: &str) -> Result<BTreeMap<String, String>, JsonError> {
    let body = object(text)?;
    map(body.as_ref().and_then(|body| body.field("table")), string)
}

/// Parses an object. `None` means null: like fastjson, this accepts blanks, `null`, `""` and `[]`
/// for it.
pub fn object(text: &str) -> Result<Option<Value<'_>>, JsonError> {
    if text.bytes().all(|byte| b" \t\n\r\x0c\x08".contains(&byte)) {
        return Ok(None);
    }
    match json::parse(text)? {
        Value::Null => Ok(None),
        Value::String(text) if text.is_empty() => Ok(None),
        Value::Array(items) if items.is_empty() => Ok(None),
        object @ Value::Object(_) => Ok(Some(object)),
        _ => Err(JsonError::Value("object")),
    }
}

/// Reads `queueDatas` from a `TopicRouteData`, in its order. `topicSynFlag`, as versions up to 4.8
/// spell it, is ignored.
pub fn queue_datas(route: &Value<'_>) -> Result<Vec<(String, QueueShape)>, JsonError> {
    named(route, "queueDatas", |queue| {
        Ok(QueueShape {
            read_queues: number(queue, "readQueueNums")?,
            write_queues: number(queue, "writeQueueNums")?,
            perm: number(queue, "perm")?,
            topic_sys_flag: number(queue, "topicSysFlag")?,
        })
    })
}

/// The broker names in `brokerDatas` and then those in `queueDatas`, in the order of a route's body.
#[cfg(feature = "server")]
pub(crate) fn broker_order(text: &str) -> Result<Vec<String>, JsonError> {
    let mut names = Vec::new();
    if let Some(route) = object(text)? {
        for list in ["brokerDatas", "queueDatas"] {
            let items = named(&route, list, |_| Ok(()))?;
            names.extend(items.into_iter().map(|(name, ())| name));
        }
    }
    Ok(names)
}

fn broker_data(value: &Value<'_>) -> Result<BrokerData, JsonError> {
    let acting = value.field("enableActingMaster").map(json::boolean);
    let addrs = map(value.field("brokerAddrs"), string)?;
    let id = |text: &str| text.parse().map_err(|_| JsonError::Value("brokerId"));
    let addrs = addrs.into_iter().map(|(key, addr)| Ok((id(&key)?, addr)));
    Ok(BrokerData {
        cluster: text(value, "cluster")?.unwrap_or_default(),
        addrs: addrs.collect::<Result<_, JsonError>>()?,
        enable_acting_master: acting.transpose()?.flatten() == Some(true),
        zone_name: text(value, "zoneName")?,
    })
}

fn mapping(value: &Value<'_>) -> Result<TopicQueueMappingInfo, JsonError> {
    let ids = map(value.field("currIdMap"), |id| {
        Ok(json::int32(id)?.unwrap_or(0))
    })?;
    let logical = |text: &str| text.parse().map_err(|_| JsonError::Value("currIdMap"));
    let ids = ids.into_iter().map(|(key, id)| Ok((logical(&key)?, id)));
    let mut ids = ids.collect::<Result<Vec<(i32, i32)>, JsonError>>()?;
    ids.sort_unstable();
    let epoch = value.field("epoch").map(json::int64).transpose()?;
    let dirty = value.field("dirty").map(json::boolean).transpose()?;
    Ok(TopicQueueMappingInfo {
        topic: text(value, "topic")?,
        scope: text(value, "scope")?,
        total_queues: number(value, "totalQueues")?,
        bname: text(value, "bname")?,
        epoch: epoch.flatten().unwrap_or(0),
        dirty: dirty.flatten() == Some(true),
        curr_id_map: value.field("currIdMap").map(|_| ids),
    })
}

/// Reads a list of objects, with the `brokerName` of each.
fn named<T>(
    value: &Value<'_>,
    field: &str,
    read: impl Fn(&Value<'_>) -> Result<T, JsonError>,
) -> Result<Vec<(String, T)>, JsonError> {
    let name = |item| text(item, "brokerName")?.ok_or(JsonError::Value("brokerName"));
    let items = items(value.field(field))?;
    items
        .iter()
        .map(|item| Ok((name(item)?, read(item)?)))
        .collect()
}

fn map<T>(
    value: Option<&Value<'_>>,
    read: impl Fn(&Value<'_>) -> Result<T, JsonError>,
) -> Result<BTreeMap<String, T>, JsonError> {
    match value {
        None | Some(Value::Null) => Ok(BTreeMap::new()),
        Some(Value::Object(members)) => {
            let entry = |member: &json::Member<'_>| {
                Ok((member.key.clone().into_owned(), read(&member.value)?))
            };
            members.iter().map(entry).collect()
        }
        Some(_) => Err(JsonError::Value("object")),
    }
}

fn list<T: FromIterator<String>>(value: Option<&Value<'_>>) -> Result<T, JsonError> {
    items(value)?.iter().map(string).collect()
}

fn items<'v, 'a>(value: Option<&'v Value<'a>>) -> Result<&'v [Value<'a>], JsonError> {
    match value {
        None | Some(Value::Null) => Ok(&[]),
        Some(Value::Array(items)) => Ok(items),
        Some(_) => Err(JsonError::Value("array")),
    }
}

fn text(value: &Value<'_>, field: &str) -> Result<Option<String>, JsonError> {
    let text = value.field(field).cloned().map(json::text).transpose()?;
    Ok(text.flatten().map(std::borrow::Cow::into_owned))
}

fn string(value: &Value<'_>) -> Result<String, JsonError> {
    Ok(json::text(value.clone())?.unwrap_or_default().into_owned())
}

fn number(value: &Value<'_>, field: &str) -> Result<i32, JsonError> {
    let number = value.field(field).map(json::int32).transpose()?;
    Ok(number.flatten().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    #[test]
    fn both_forms_say_the_same() {
        let legacy = r#"{"brokerDatas":[{"brokerAddrs":{0:"a/1",2:"b"},"brokerName":"n",
            "cluster":"c","enableActingMaster":true,"zoneName":"z"}],
            "filterServerTable":{"b":["f"]},"queueDatas":[{"brokerName":"n","perm":6,
            "readQueueNums":8,"topicSysFlag":1,"writeQueueNums":4}],
            "topicQueueMappingByBroker":{"n":{"bname":"n","currIdMap":{10:1,2:0},"dirty":false,
            "epoch":5,"totalQueues":2}}}"#;
        let standard = legacy
            .replace("{0:", "{\"0\":")
            .replace(",2:", ",\"2\":")
            .replace("{10:", "{\"10\":")
            .replace("a/1", "a\\/1");
        let route = RouteData::parse(legacy).unwrap();
        assert_eq!(RouteData::parse(&standard), Ok(route.clone()));
        let broker = &route.brokers["n"];
        assert_eq!(broker.addrs, [(0, "a/1".into()), (2, "b".into())].into());
        assert_eq!(
            (&*broker.cluster, broker.zone_name.as_deref()),
            ("c", Some("z"))
        );
        assert!(broker.enable_acting_master);
        let queues = route.queues["n"];
        assert_eq!(
            (queues.read_queues, queues.write_queues, queues.perm),
            (8, 4, 6)
        );
        assert_eq!(route.filter_servers["b"], ["f"]);
        assert_eq!(route.mappings["n"].curr_id_map, Some(vec![(2, 0), (10, 1)]));
    }

    #[test]
    fn lists_and_tables() {
        let info = ClusterInfo::parse(
            r#"{"brokerAddrTable":{"n":{"brokerAddrs":{1:"a"},"brokerName":"n","cluster":"c"}},
            "clusterAddrTable":{"c":["n"]}}"#,
        );
        let info = info.unwrap();
        assert_eq!(info.brokers["n"].addrs[&1], "a");
        assert!(info.clusters["c"].contains("n"));
        let topics = topic_list(r#"{"topicList":["b","a"]}"#).unwrap();
        assert_eq!(topics.into_iter().collect::<Vec<_>>(), ["a", "b"]);
        assert_eq!(kv_table(r#"{"table":{"k":"v"}}"#).unwrap()["k"], "v");
        assert_eq!(topic_list("null"), Ok(BTreeSet::new()));
        assert!(topic_list("[1]").is_err() && topic_list("{\"topicList\":1}").is_err());
    }
}
