//! Reads the shape of a cluster from its NameServer. It sends only the read requests 106, 206 and 105,
//! one at a time.

use std::collections::{HashMap, HashSet};
use std::error::Error;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use namesrv::wire::codes::{request, response, version};
use namesrv::wire::frame::SerializeType;
use namesrv::wire::header::{HeaderFields, encode_request};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::access::Access;
use crate::drive::probe::{Transport, connect, exchange, list_brokers_with, wrap};
use crate::judge::answers::parse;
use crate::plan::topology::is_system_topic;

const MOST_ROUTES: usize = 1000;
/// No further route is read after this time.
const TIME_LIMIT: Duration = Duration::from_secs(30);
/// The pause before each request is at least this long, and as long as the last response took.
const PAUSE: Duration = Duration::from_millis(10);

type Outcome<T> = Result<T, Box<dyn Error>>;

#[derive(Debug, Default)]
pub(super) struct Survey {
    pub(super) brokers: usize,
    pub(super) groups: usize,
    pub(super) groups_with_acting_master: usize,
    pub(super) clusters: usize,
    pub(super) user_topics: usize,
    /// For a random sample of the user topics, the number of groups that have each.
    pub(super) widths: Vec<usize>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ClusterInfo {
    broker_addr_table: HashMap<String, Group>,
    cluster_addr_table: HashMap<String, IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Group {
    broker_addrs: HashMap<String, IgnoredAny>,
    #[serde(default)]
    enable_acting_master: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct TopicList {
    topic_list: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Route {
    queue_datas: Vec<IgnoredAny>,
}

struct Reader<'a> {
    stream: Box<dyn Transport + 'a>,
    access: &'a Access,
    pause: Duration,
}

impl Reader<'_> {
    /// `None` if the topic does not exist.
    fn read<T: DeserializeOwned>(&mut self, code: i32, topic: Option<&str>) -> Outcome<Option<T>> {
        let mut ext = Vec::from_iter(topic.map(|name| ("topic", name.to_owned())));
        self.access.sign(&mut ext, &[]);
        let ext: Vec<_> = ext.iter().map(|(key, value)| (*key, &**value)).collect();
        let fields = HeaderFields {
            code,
            version: version::V5_3_3,
            ext: (!ext.is_empty()).then_some(&ext),
            ..HeaderFields::default()
        };
        let (mut frame, mut answer) = (Vec::new(), None);
        encode_request(&mut frame, SerializeType::Json, &fields, &[])?;
        thread::sleep(self.pause);
        let began = Instant::now();
        match exchange(&mut self.stream, &frame, 1, |first| answer = Some(first)) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                return Err(format!("request {code} has timed out").into());
            }
            exchanged => exchanged?,
        }
        self.pause = began.elapsed().max(PAUSE);
        let answer = answer.ok_or("no response")?;
        match answer.code {
            response::SUCCESS => Ok(Some(parse(&answer.body).map_err(|bad| bad.to_string())?)),
            response::TOPIC_NOT_EXIST => Ok(None),
            other => Err(format!("request {code} got the response code {other}").into()),
        }
    }

    fn read_list<T: DeserializeOwned>(&mut self, code: i32) -> Outcome<T> {
        let list = self.read(code, None)?;
        Ok(list.ok_or_else(|| format!("request {code} got no list"))?)
    }
}

impl Survey {
    pub(super) fn take(addr: SocketAddr, access: &Access) -> Outcome<Self> {
        let survey = Self::read(addr, access).or_else(|error| -> Outcome<Self> {
            // This names the options that a protected server needs.
            list_brokers_with(addr, access)?;
            Err(format!("cannot read {addr}: {error}").into())
        })?;
        match survey.brokers {
            0 => Err(format!("the NameServer at {addr} has no brokers").into()),
            _ => Ok(survey),
        }
    }

    fn read(addr: SocketAddr, access: &Access) -> Outcome<Self> {
        let socket = connect(addr)?;
        let mut reader = Reader {
            stream: wrap(&socket, access)?,
            access,
            pause: PAUSE,
        };
        let info: ClusterInfo = reader.read_list(request::GET_BROKER_CLUSTER_INFO)?;
        let list: TopicList = reader.read_list(request::GET_ALL_TOPIC_LIST_FROM_NAMESERVER)?;
        let (groups, clusters) = (&info.broker_addr_table, &info.cluster_addr_table);
        let owners: HashSet<&str> = groups
            .keys()
            .chain(clusters.keys())
            .map(|name| &**name)
            .collect();
        let mut topics = list.topic_list;
        topics.retain(|topic| !is_system_topic(topic, &owners));
        // The same cluster gives the same sample, in whatever order its server lists the topics.
        topics.sort_unstable();
        fastrand::Rng::with_seed(1).shuffle(&mut topics);
        let (began, mut widths) = (Instant::now(), Vec::new());
        let sample = topics.iter().take(MOST_ROUTES);
        for topic in sample.take_while(|_| began.elapsed() < TIME_LIMIT) {
            let route: Option<Route> = reader.read(request::GET_ROUTEINFO_BY_TOPIC, Some(topic))?;
            widths.push(route.map_or(0, |route| route.queue_datas.len()));
        }
        Ok(Self {
            brokers: groups.values().map(|group| group.broker_addrs.len()).sum(),
            groups: groups.len(),
            groups_with_acting_master: groups
                .values()
                .filter(|group| group.enable_acting_master)
                .count(),
            clusters: clusters.len(),
            user_topics: topics.len(),
            widths,
        })
    }
}
