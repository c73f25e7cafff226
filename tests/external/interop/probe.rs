//! The requests with which these tests read the tables between their steps, with answers as text.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use testkit::answer::Remark;
use testkit::peer::Peer;
use testkit::request::{Body, Request};

pub(crate) const SUCCESS: i64 = 0;
pub(crate) const QUERY_NOT_FOUND: i64 = 22;
pub(crate) const TOPIC_NOT_EXIST: i64 = 17;
const PUT_KV_CONFIG: i64 = 100;
const GET_KV_CONFIG: i64 = 101;
const DELETE_KV_CONFIG: i64 = 102;
pub(crate) const GET_ROUTE: i64 = 105;
pub(crate) const GET_CLUSTER_INFO: i64 = 106;
pub(crate) const GET_ALL_TOPICS: i64 = 206;
pub(crate) const GET_KV_LIST: i64 = 219;
const UPDATE_CONFIG: i64 = 318;
const GET_CONFIG: i64 = 319;

/// A version from which 105 answers have quoted keys (5.3.3), and one before it (client-go).
pub(crate) const STANDARD: i64 = 479;
pub(crate) const LEGACY: i64 = 317;

pub(crate) struct Probe(Peer);

/// A decoded answer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Answer {
    pub(crate) code: i64,
    pub(crate) remark: Option<String>,
    pub(crate) ext: BTreeMap<String, String>,
    pub(crate) body: String,
}

impl Probe {
    pub(crate) fn connect(address: SocketAddr) -> Self {
        Self(Peer::connect(address))
    }

    /// GET_ROUTEINFO_BY_TOPIC (105) of a client with this version.
    pub(crate) fn route(&mut self, topic: &str, version: i64) -> Answer {
        self.ask(GET_ROUTE, version, &[("topic", topic)])
    }

    pub(crate) fn cluster_info(&mut self) -> Answer {
        self.ask(GET_CLUSTER_INFO, STANDARD, &[])
    }

    pub(crate) fn all_topics(&mut self) -> Answer {
        self.ask(GET_ALL_TOPICS, STANDARD, &[])
    }

    pub(crate) fn kv(&mut self, namespace: &str, key: &str) -> Answer {
        let ext = [("namespace", namespace), ("key", key)];
        self.ask(GET_KV_CONFIG, STANDARD, &ext)
    }

    pub(crate) fn put_kv(&mut self, namespace: &str, key: &str, value: &str) -> Answer {
        let ext = [("namespace", namespace), ("key", key), ("value", value)];
        self.ask(PUT_KV_CONFIG, STANDARD, &ext)
    }

    pub(crate) fn delete_kv(&mut self, namespace: &str, key: &str) -> Answer {
        let ext = [("namespace", namespace), ("key", key)];
        self.ask(DELETE_KV_CONFIG, STANDARD, &ext)
    }

    pub(crate) fn kv_list(&mut self, namespace: &str) -> Answer {
        self.ask(GET_KV_LIST, STANDARD, &[("namespace", namespace)])
    }

    pub(crate) fn config(&mut self) -> Answer {
        self.ask(GET_CONFIG, STANDARD, &[])
    }

    /// 318 with lines of a properties file.
    pub(crate) fn set_config(&mut self, properties: &str) -> Answer {
        self.ask_with_body(UPDATE_CONFIG, STANDARD, &[], properties)
    }

    /// Any request without a body.
    pub(crate) fn ask(&mut self, code: i64, version: i64, ext: &[(&str, &str)]) -> Answer {
        self.ask_with_body(code, version, ext, "")
    }

    fn ask_with_body(
        &mut self,
        code: i64,
        version: i64,
        ext: &[(&str, &str)],
        body: &str,
    ) -> Answer {
        let mut request = Request::new(code.try_into().unwrap());
        request.version = version.try_into().unwrap();
        request.body = Body::Raw(body.into());
        for (key, value) in ext {
            request = request.with(key, value);
        }
        let answer = self.0.ask(&request);
        Answer {
            code: answer.code.into(),
            remark: match answer.remark {
                Remark::Text(text) => Some(text),
                Remark::Absent | Remark::Any => None,
            },
            ext: answer.ext.into_iter().flatten().collect(),
            body: String::from_utf8(answer.body.unwrap_or_default()).unwrap(),
        }
    }
}
