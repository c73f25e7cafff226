//! Requests as values, and the bytes that a Java peer would send for them.
//!
//! The oracle reads the value, the server reads the bytes; nothing here uses `src/`.

use std::io::Write;

/// One request of a broker, client or admin tool.
#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    pub code: i32,
    /// Ordinal of `MQVersion` that the sender claims.
    pub version: i32,
    pub oneway: bool,
    pub opaque: i32,
    /// `extFields` in the order of sending; an empty list is sent as no map at all.
    pub ext: Vec<(String, String)>,
    pub body: Body,
}

/// Bodies that fastjson 1 reads as null where an object is expected.
pub const NOTHING: [&[u8]; 5] = [b"null", b"[]", b"[ ]", b"\"\"", b" \r\n\t\x0c\x08"];

/// The body of a request.
#[derive(Clone, Debug, PartialEq)]
pub enum Body {
    None,
    /// Any bytes.
    Raw(Vec<u8>),
    /// Body of 103.
    Register(RegisterSpec),
    /// Body of 322.
    DataVersion(VersionSpec),
    /// `TopicRouteData` of 217, of which only `queueDatas` counts.
    Route(Vec<QueueSpec>),
}

/// `RegisterBrokerBody`.
#[derive(Clone, Debug, PartialEq)]
pub struct RegisterSpec {
    pub form: RegisterForm,
    pub topics: Vec<TopicSpec>,
    /// `None` is sent as `null`. The compressed format cannot contain that.
    pub data_version: Option<VersionSpec>,
    /// `topicQueueMappingInfoMap`: key and value.
    pub mappings: Vec<(String, MappingSpec)>,
    pub filters: FilterSpec,
}

/// The format of the body, which depends on the broker's version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegisterForm {
    /// JSON of 5.x, with state version, attributes and mappings.
    V5,
    /// JSON of 4.x, without state version, attributes and mappings.
    V4,
    /// Compressed. With a version of at least 413 it has the parts of 5.x, otherwise those of 4.x.
    Zlib,
}

/// `filterServerList`.
#[derive(Clone, Debug, PartialEq)]
pub enum FilterSpec {
    Absent,
    Null,
    List(Vec<String>),
}

/// An entry of `topicConfigTable`.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicSpec {
    pub key: String,
    pub name: String,
    pub read: i32,
    pub write: i32,
    pub perm: i32,
    pub sys_flag: i32,
}

/// `DataVersion`. The time of decoding replaces a missing timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionSpec {
    pub state: i64,
    pub counter: i64,
    pub timestamp: Option<i64>,
}

/// `TopicQueueMappingInfo` with scope `__global__` and `dirty` false.
#[derive(Clone, Debug, PartialEq)]
pub struct MappingSpec {
    pub topic: String,
    pub bname: String,
    pub total_queues: i32,
    pub epoch: i64,
    pub ids: Vec<(i32, i32)>,
}

/// `QueueData`.
#[derive(Clone, Debug, PartialEq)]
pub struct QueueSpec {
    pub broker: String,
    pub read: i32,
    pub write: i32,
    pub perm: i32,
    pub sys_flag: i32,
}

/// A topic with 8 queues.
pub fn topic(name: &str) -> TopicSpec {
    TopicSpec {
        key: name.to_owned(),
        name: name.to_owned(),
        read: 8,
        write: 8,
        perm: 6,
        sys_flag: 0,
    }
}

/// The version of a broker after `counter` changes of its topics.
pub fn version(counter: i64) -> VersionSpec {
    VersionSpec {
        state: 0,
        counter,
        timestamp: Some(1000),
    }
}

impl RegisterSpec {
    /// Body of a 5.x broker with these topics.
    pub fn new(topics: &[&str], counter: i64) -> Self {
        Self {
            form: RegisterForm::V5,
            topics: topics.iter().map(|name| topic(name)).collect(),
            data_version: Some(version(counter)),
            mappings: Vec::new(),
            filters: FilterSpec::List(Vec::new()),
        }
    }
}

impl Request {
    /// A request of a 5.3.3 peer without ext fields and body.
    pub fn new(code: i32) -> Self {
        Self {
            code,
            version: 479,
            oneway: false,
            opaque: 1,
            ext: Vec::new(),
            body: Body::None,
        }
    }

    /// Adds one ext field.
    pub fn with(mut self, key: &str, value: &str) -> Self {
        self.ext.push((key.to_owned(), value.to_owned()));
        self
    }

    /// Removes an ext field.
    pub fn without(mut self, key: &str) -> Self {
        self.ext.retain(|(other, _)| other != key);
        self
    }

    /// Replaces an ext field.
    pub fn set(self, key: &str, value: &str) -> Self {
        self.without(key).with(key, value)
    }

    pub fn with_version(self, version: i32) -> Self {
        Self { version, ..self }
    }

    pub fn with_body(self, body: Body) -> Self {
        Self { body, ..self }
    }

    pub fn with_bytes(self, body: impl Into<Vec<u8>>) -> Self {
        self.with_body(Body::Raw(body.into()))
    }

    /// Changes the body of a registration.
    pub fn with_spec(mut self, change: impl FnOnce(&mut RegisterSpec)) -> Self {
        let Body::Register(spec) = &mut self.body else {
            panic!("{self:?} is no registration");
        };
        change(spec);
        self
    }

    /// Sets the state version of a registration, which is the master epoch in controller mode.
    pub fn with_state(self, state: i64) -> Self {
        self.with_spec(|spec| spec.data_version.as_mut().unwrap().state = state)
    }

    /// Adds the fields of a broker in this zone, or of a client that wants only its brokers.
    pub fn in_zone(self, zone: &str) -> Self {
        self.with("__ZONE_MODE", "true").with("__ZONE_NAME", zone)
    }

    /// The last value of an ext field with this name.
    pub fn field(&self, key: &str) -> Option<&str> {
        self.ext
            .iter()
            .rev()
            .find(|(k, _)| k == key)
            .map(|(_, v)| v.as_str())
    }

    /// The frame with a JSON header, fields in the order of a Java peer.
    pub fn json_frame(&self) -> Vec<u8> {
        let mut header = format!("{{\"code\":{}", self.code);
        if !self.ext.is_empty() {
            let fields: Vec<_> = self
                .ext
                .iter()
                .map(|(k, v)| format!("{}:{}", quoted(k), quoted(v)))
                .collect();
            header += &format!(",\"extFields\":{{{}}}", fields.join(","));
        }
        header += &format!(
            ",\"flag\":{},\"language\":\"JAVA\",\"opaque\":{},\
             \"serializeTypeCurrentRPC\":\"JSON\",\"version\":{}}}",
            self.flag(),
            self.opaque,
            self.version
        );
        raw_frame(0, header.as_bytes(), &self.body_bytes())
    }

    /// The frame with the binary header (`RocketMQSerializable`). Code and version are cut to
    /// 16 bits, and an empty value reads as a missing one, as in Java.
    pub fn binary_frame(&self) -> Vec<u8> {
        let mut map = Vec::new();
        for (key, value) in &self.ext {
            map.extend((key.len() as u16).to_be_bytes());
            map.extend(key.as_bytes());
            map.extend((value.len() as u32).to_be_bytes());
            map.extend(value.as_bytes());
        }
        let mut header = Vec::new();
        header.extend((self.code as i16).to_be_bytes());
        header.push(0);
        header.extend((self.version as i16).to_be_bytes());
        header.extend(self.opaque.to_be_bytes());
        header.extend(self.flag().to_be_bytes());
        header.extend(0_u32.to_be_bytes());
        header.extend((map.len() as u32).to_be_bytes());
        header.extend(map);
        raw_frame(1, &header, &self.body_bytes())
    }

    /// The bytes of the body; empty for none.
    pub fn body_bytes(&self) -> Vec<u8> {
        match &self.body {
            Body::None => Vec::new(),
            Body::Raw(bytes) => bytes.clone(),
            Body::Register(spec) if self.version < 37 => wrapper_json(spec).into_bytes(),
            Body::Register(spec) if spec.form == RegisterForm::Zlib => {
                compressed(spec, self.version >= 413)
            }
            Body::Register(spec) => {
                let filters = match &spec.filters {
                    FilterSpec::Absent => String::new(),
                    FilterSpec::Null => "\"filterServerList\":null,".to_owned(),
                    FilterSpec::List(list) => {
                        format!("\"filterServerList\":{},", string_array(list))
                    }
                };
                let wrapper = wrapper_json(spec);
                format!("{{{filters}\"topicConfigSerializeWrapper\":{wrapper}}}").into_bytes()
            }
            Body::DataVersion(version) => version_json(version, true).into_bytes(),
            Body::Route(queues) => route_json(queues).into_bytes(),
        }
    }

    fn flag(&self) -> i32 {
        if self.oneway { 2 } else { 0 }
    }
}

/// Builds a frame, valid or not, from its parts.
pub fn raw_frame(kind: u8, header: &[u8], body: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(8 + header.len() + body.len());
    out.extend((4 + header.len() as u32 + body.len() as u32).to_be_bytes());
    out.extend((u32::from(kind) << 24 | header.len() as u32).to_be_bytes());
    out.extend(header);
    out.extend(body);
    out
}

fn wrapper_json(spec: &RegisterSpec) -> String {
    let five = spec.form == RegisterForm::V5;
    let version = spec
        .data_version
        .as_ref()
        .map_or_else(|| "null".to_owned(), |v| version_json(v, five));
    let topics: Vec<_> = spec
        .topics
        .iter()
        .map(|t| format!("{}:{}", quoted(&t.key), topic_json(t, five)))
        .collect();
    let topics = topics.join(",");
    if !five {
        return format!("{{\"dataVersion\":{version},\"topicConfigTable\":{{{topics}}}}}");
    }
    let infos: Vec<_> = spec
        .mappings
        .iter()
        .map(|(k, m)| format!("{}:{}", quoted(k), mapping_json(m)))
        .collect();
    format!(
        "{{\"dataVersion\":{version},\"mappingDataVersion\":{{\"counter\":0,\"stateVersion\":0,\
         \"timestamp\":1700000000000}},\"topicConfigTable\":{{{topics}}},\
         \"topicQueueMappingDetailMap\":{{}},\"topicQueueMappingInfoMap\":{{{}}}}}",
        infos.join(",")
    )
}

fn topic_json(topic: &TopicSpec, five: bool) -> String {
    let attributes = if five { "\"attributes\":{}," } else { "" };
    format!(
        "{{{attributes}\"order\":false,\"perm\":{},\"readQueueNums\":{},\
         \"topicFilterType\":\"SINGLE_TAG\",\"topicName\":{},\"topicSysFlag\":{},\
         \"writeQueueNums\":{}}}",
        topic.perm,
        topic.read,
        quoted(&topic.name),
        topic.sys_flag,
        topic.write
    )
}

fn version_json(version: &VersionSpec, five: bool) -> String {
    let mut fields = vec![format!("\"counter\":{}", version.counter)];
    if five {
        fields.push(format!("\"stateVersion\":{}", version.state));
    }
    if let Some(timestamp) = version.timestamp {
        fields.push(format!("\"timestamp\":{timestamp}"));
    }
    format!("{{{}}}", fields.join(","))
}

/// As a Java broker writes it: bare integer keys in `currIdMap`.
fn mapping_json(mapping: &MappingSpec) -> String {
    let ids: Vec<_> = mapping
        .ids
        .iter()
        .map(|(k, v)| format!("{k}:{v}"))
        .collect();
    format!(
        "{{\"bname\":{},\"currIdMap\":{{{}}},\"dirty\":false,\"epoch\":{},\
         \"scope\":\"__global__\",\"topic\":{},\"totalQueues\":{}}}",
        quoted(&mapping.bname),
        ids.join(","),
        mapping.epoch,
        quoted(&mapping.topic),
        mapping.total_queues
    )
}

fn route_json(queues: &[QueueSpec]) -> String {
    let queues: Vec<_> = queues
        .iter()
        .map(|q| {
            format!(
                "{{\"brokerName\":{},\"perm\":{},\"readQueueNums\":{},\"topicSysFlag\":{},\
                 \"writeQueueNums\":{}}}",
                quoted(&q.broker),
                q.perm,
                q.read,
                q.sys_flag,
                q.write
            )
        })
        .collect();
    format!(
        "{{\"brokerDatas\":[],\"filterServerTable\":{{}},\"queueDatas\":[{}]}}",
        queues.join(",")
    )
}

/// `RegisterBrokerBody.encode` with compression: counted parts inside one zlib stream.
fn compressed(spec: &RegisterSpec, five: bool) -> Vec<u8> {
    let mut plain = Vec::new();
    let version = spec
        .data_version
        .as_ref()
        .map_or_default(|v| version_json(v, five));
    push_part(&mut plain, &version);
    plain.extend((spec.topics.len() as u32).to_be_bytes());
    for t in &spec.topics {
        let attributes = if five { " {}" } else { "" };
        let text = format!(
            "{} {} {} {} SINGLE_TAG{attributes}",
            t.name, t.read, t.write, t.perm
        );
        push_part(&mut plain, &text);
    }
    let filters: &[String] = match &spec.filters {
        FilterSpec::List(list) => list,
        FilterSpec::Absent | FilterSpec::Null => &[],
    };
    push_part(&mut plain, &string_array(filters));
    if five {
        plain.extend((spec.mappings.len() as u32).to_be_bytes());
        for (_, mapping) in &spec.mappings {
            push_part(&mut plain, &mapping_json(mapping));
        }
    }
    let mut zlib = flate2::write::ZlibEncoder::new(Vec::new(), flate2::Compression::new(9));
    zlib.write_all(&plain)
        .and_then(|()| zlib.finish())
        .unwrap_or_default()
}

fn push_part(out: &mut Vec<u8>, text: &str) {
    out.extend((text.len() as u32).to_be_bytes());
    out.extend(text.as_bytes());
}

fn string_array(list: &[String]) -> String {
    let items: Vec<_> = list.iter().map(|s| quoted(s)).collect();
    format!("[{}]", items.join(","))
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
