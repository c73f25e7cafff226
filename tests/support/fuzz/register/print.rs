//! Writes a parsed registration like a broker, as JSON and in the compressed format.

use std::collections::BTreeMap;

use namesrv::wire::fastjson::write_string;
use namesrv::wire::model::DataVersion;
use namesrv::wire::register::{FilterServers, RegisterBody, TopicConfig, TopicQueueMappingInfo};

/// A key that no JSON of a Java broker may have.
const TYPE_KEY: &str = "@type";

/// Of neighbouring topics with the same key, keeps only the last, as the JSON parser does.
pub(super) fn normal(mut body: RegisterBody) -> RegisterBody {
    let mut topics: Vec<TopicConfig> = Vec::new();
    for topic in body.topics.to_vec() {
        if topics.last().is_some_and(|last| key(last) == key(&topic)) {
            topics.pop();
        }
        topics.push(topic);
    }
    body.topics = topics.into_iter().collect();
    body
}

/// `RegisterBrokerBody` of 5.x; `None` if this body cannot be written in that format.
pub fn json(body: &RegisterBody) -> Option<Vec<u8>> {
    let topics = body.topics.to_vec();
    let mut keys = topics
        .iter()
        .map(key)
        .chain(body.mappings.iter().map(|(key, _)| &**key));
    if keys.any(|key| key == TYPE_KEY) {
        return None;
    }
    let filters = filter_list(&body.filter_servers);
    let version = version(body.data_version, body.version_defaulted);
    let topics = topics.iter().map(|topic| {
        let shape = &topic.shape;
        format!(
            "{}:{{\"attributes\":{{}},\"order\":false,\"perm\":{},\"readQueueNums\":{},\
             \"topicFilterType\":\"SINGLE_TAG\",\"topicName\":{},\"topicSysFlag\":{},\
             \"writeQueueNums\":{}}}",
            quoted(key(topic)),
            shape.perm,
            shape.read_queues,
            quoted(&topic.name),
            shape.topic_sys_flag,
            shape.write_queues
        )
    });
    let topics = topics.collect::<Vec<_>>().join(",");
    let mappings = body.mappings.iter();
    let mappings = mappings.map(|(key, info)| format!("{}:{}", quoted(key), mapping(info)));
    let mappings = mappings.collect::<Vec<_>>().join(",");
    let text = format!(
        "{{\"filterServerList\":{filters},\"topicConfigSerializeWrapper\":{{\
         \"dataVersion\":{version},\
         \"mappingDataVersion\":{{\"counter\":0,\"stateVersion\":0,\"timestamp\":1}},\
         \"topicConfigTable\":{{{topics}}},\"topicQueueMappingDetailMap\":{{}},\
         \"topicQueueMappingInfoMap\":{{{mappings}}}}}}}"
    );
    Some(text.into_bytes())
}

/// The uncompressed content of the compressed format, and the part of the body that it can
/// hold: there are no flags, no map keys, and no blanks in names. Without `attributes`, this is the
/// format of 4.x, which has no mappings either.
pub fn blocks(body: &RegisterBody, attributes: Option<&str>) -> (Vec<u8>, RegisterBody) {
    let tail = attributes.map_or_default(|text| format!(" {text}"));
    let mut expected = body.clone();
    let mut out = Vec::new();
    push(
        &mut out,
        &version(body.data_version, body.version_defaulted),
    );
    out.extend((body.topics.len() as u32).to_be_bytes());
    let mut topics = body.topics.to_vec();
    for topic in &mut topics {
        (topic.key, topic.shape.topic_sys_flag) = (None, 0);
        topic.name.retain(|char| char != ' ');
        let (name, shape) = (&topic.name, &topic.shape);
        let (read, write, perm) = (shape.read_queues, shape.write_queues, shape.perm);
        push(
            &mut out,
            &format!("{name} {read} {write} {perm} MULTI_TAG{tail}"),
        );
    }
    expected.topics = topics.into_iter().collect();
    push(&mut out, &filter_list(&body.filter_servers));
    if attributes.is_none() {
        expected.mappings.clear();
        return (out, expected);
    }
    out.extend((body.mappings.len() as u32).to_be_bytes());
    for (key, info) in &mut expected.mappings {
        *key = info.topic.get_or_insert_default().clone();
        push(&mut out, &mapping(info));
    }
    // The last mapping of each topic counts.
    let mut mappings = BTreeMap::new();
    mappings.extend(expected.mappings);
    expected.mappings = mappings.into_iter().collect();
    (out, expected)
}

fn key(topic: &TopicConfig) -> &str {
    topic.key.as_ref().unwrap_or(&topic.name)
}

fn version(version: Option<DataVersion>, defaulted: bool) -> String {
    let Some(version) = version else {
        return "null".to_owned();
    };
    let (counter, state) = (version.counter, version.state_version);
    let timestamp = if defaulted {
        String::new()
    } else {
        format!(",\"timestamp\":{}", version.timestamp)
    };
    format!("{{\"counter\":{counter},\"stateVersion\":{state}{timestamp}}}")
}

fn filter_list(servers: &FilterServers) -> String {
    match servers {
        FilterServers::Unchanged => "null".to_owned(),
        FilterServers::List(list) => {
            let list: Vec<_> = list.iter().map(|server| quoted(server)).collect();
            format!("[{}]", list.join(","))
        }
    }
}

fn mapping(info: &TopicQueueMappingInfo) -> String {
    let text = |text: &Option<String>| text.as_deref().map_or_else(|| "null".to_owned(), quoted);
    let queues = info.curr_id_map.as_ref().map_or_else(
        || "null".to_owned(),
        |queues| {
            let queues: Vec<_> = queues.iter().map(|(k, v)| format!("{k}:{v}")).collect();
            format!("{{{}}}", queues.join(","))
        },
    );
    format!(
        "{{\"bname\":{},\"currIdMap\":{queues},\"dirty\":{},\"epoch\":{},\"scope\":{},\
         \"topic\":{},\"totalQueues\":{}}}",
        text(&info.bname),
        info.dirty,
        info.epoch,
        text(&info.scope),
        text(&info.topic),
        info.total_queues
    )
}

fn push(out: &mut Vec<u8>, text: &str) {
    out.extend((text.len() as u32).to_be_bytes());
    out.extend(text.as_bytes());
}

fn quoted(text: &str) -> String {
    let mut out = Vec::new();
    write_string(&mut out, text);
    String::from_utf8(out).expect("written as UTF-8")
}
