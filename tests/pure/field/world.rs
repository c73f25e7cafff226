//! A server without sockets, used like an operator uses it. The oracle must give the same responses, so
//! each scenario tests both.

use namesrv::settings::limits::Limits;
use serde_json::Value;

use testkit::answer::{Answer, read_answers};
use testkit::node::Node;
use testkit::oracle::Oracle;
use testkit::request::{Body, RegisterSpec, Request, VersionSpec};
pub(crate) use testkit::request::{topic, version};
use testkit::requests::route;

/// A server, its clock, and one connection that never registers anything by itself.
pub(crate) struct World {
    pub(crate) node: Node,
    oracle: Option<Oracle>,
    pub(crate) now: u64,
    pub(crate) conn: u64,
}

impl World {
    pub(crate) fn new(settings: &[(&str, &str)]) -> Self {
        Self {
            oracle: Some(Oracle::new(settings)),
            ..Self::without_oracle(settings)
        }
    }

    /// For scenarios that the oracle does not model, such as raw bytes, drains and access rules, and for large tables.
    pub(crate) fn without_oracle(settings: &[(&str, &str)]) -> Self {
        Self::of(Node::new(settings, true))
    }

    pub(crate) fn limited(limits: Limits) -> Self {
        Self::of(Node::with_limits(&[], true, limits))
    }

    fn of(mut node: Node) -> Self {
        let conn = node.connect();
        Self {
            node,
            oracle: None,
            now: 1000,
            conn,
        }
    }

    pub(crate) fn ask(&mut self, request: &Request) -> Answer {
        self.ask_on(self.conn, request)
    }

    pub(crate) fn ask_on(&mut self, conn: u64, request: &Request) -> Answer {
        let answer = one(&self.node.send(conn, &request.json_frame(), self.now));
        if let Some(oracle) = &mut self.oracle {
            let expected = oracle.request(conn, request, self.now).unwrap();
            oracle.check();
            assert!(expected.admits(&answer), "{answer}\noracle: {expected}");
        }
        answer
    }

    pub(crate) fn close(&mut self, conn: u64) {
        self.node.close(conn, self.now);
        if let Some(oracle) = &mut self.oracle {
            oracle.close(conn, self.now);
        }
    }

    /// Sends a registration over a connection of its own, which must be a success.
    pub(crate) fn join(&mut self, request: &Request) -> u64 {
        let conn = self.node.connect();
        self.join_on(conn, request);
        conn
    }

    pub(crate) fn join_on(&mut self, conn: u64, request: &Request) {
        let answer = self.ask_on(conn, request);
        assert_eq!(answer.code, 0, "{answer}");
    }

    /// Sends these bytes over a connection of their own and says whether it stays open. Nothing
    /// may be answered if it does not.
    pub(crate) fn survives(&mut self, bytes: &[u8]) -> bool {
        let conn = self.node.connect();
        let answers = self.node.send(conn, bytes, self.now);
        let open = self.node.is_open(conn);
        assert!(open || answers.is_empty());
        open
    }

    /// Lets time pass, and removes expired brokers.
    pub(crate) fn pass(&mut self, ms: u64) {
        self.now += ms;
        self.node.tick(self.now);
        if let Some(oracle) = &mut self.oracle {
            oracle.tick(self.now);
        }
    }

    /// The server is killed and starts again.
    pub(crate) fn restart(&mut self) {
        self.node.restart(self.now);
        if let Some(oracle) = &mut self.oracle {
            oracle.restart(self.now);
        }
        self.conn = self.node.connect();
    }

    /// The body of an answer that must be a success.
    pub(crate) fn text(&mut self, request: &Request) -> String {
        let answer = self.ask(request);
        assert_eq!(answer.code, 0, "{answer}");
        String::from_utf8(answer.body.unwrap_or_default()).unwrap()
    }

    /// All brokers: name, id, address.
    pub(crate) fn brokers(&mut self) -> Vec<String> {
        let request = Request::new(106).with("acceptStandardJsonOnly", "true");
        let info: Value = serde_json::from_str(&self.text(&request)).unwrap();
        let groups = info["brokerAddrTable"].as_object().unwrap();
        groups.values().flat_map(members).collect()
    }

    /// The members in a topic's route: name, id, address.
    pub(crate) fn route_members(&mut self, topic: &str) -> Vec<String> {
        let route = self.route(topic);
        let groups = route["brokerDatas"].as_array();
        groups.into_iter().flatten().flat_map(members).collect()
    }

    /// The queues in a topic's route: name, perm. They are sorted, and empty for a topic without a route.
    pub(crate) fn queues(&mut self, topic: &str) -> Vec<String> {
        let route = self.route(topic);
        let queues = route["queueDatas"].as_array();
        let show = |q: &Value| format!("{} {}", q["brokerName"].as_str().unwrap(), q["perm"]);
        let mut queues: Vec<_> = queues.into_iter().flatten().map(show).collect();
        queues.sort();
        queues
    }

    fn route(&mut self, topic: &str) -> Value {
        let answer = self.ask(&route(topic));
        match answer.code {
            17 => Value::Null,
            _ => serde_json::from_slice(&answer.body.unwrap()).unwrap(),
        }
    }
}

fn members(group: &Value) -> Vec<String> {
    let name = group["brokerName"].as_str().unwrap();
    let addrs = group["brokerAddrs"].as_object().unwrap();
    let show = |(id, addr): (&String, &Value)| format!("{name} {id} {}", addr.as_str().unwrap());
    addrs.iter().map(show).collect()
}

/// The only answer in these bytes.
pub(crate) fn one(bytes: &[u8]) -> Answer {
    let mut answers = read_answers(bytes).unwrap();
    assert_eq!(answers.len(), 1, "{answers:?}");
    answers.remove(0).1
}

pub(crate) fn addr(n: usize) -> String {
    format!("10.0.{}.{}:10911", n / 250, n % 250)
}

/// REGISTER_BROKER (103) of a 5.x broker in cluster c1, with address number `n` and DataVersion (0,
/// 1, 1000).
pub(crate) fn register(name: &str, id: i64, n: usize, topics: &[&str]) -> Request {
    broker(Request::new(103), name, id, n)
        .with("haServerAddr", &format!("10.0.0.{n}:10912"))
        .with("enableActingMaster", "false")
        .with_body(Body::Register(RegisterSpec::new(topics, 1)))
}

/// Unregisters the same broker (104).
pub(crate) fn unregister(name: &str, id: i64, n: usize) -> Request {
    broker(Request::new(104), name, id, n)
}

/// QUERY_DATA_VERSION (322) of the same broker.
pub(crate) fn query(name: &str, id: i64, n: usize, version: VersionSpec) -> Request {
    broker(Request::new(322), name, id, n).with_body(Body::DataVersion(version))
}

fn broker(request: Request, name: &str, id: i64, n: usize) -> Request {
    request
        .with("brokerName", name)
        .with("brokerId", &id.to_string())
        .with("brokerAddr", &addr(n))
        .with("clusterName", "c1")
}

/// The same registration under another DataVersion.
pub(crate) fn versioned(request: Request, version: VersionSpec) -> Request {
    request.with_spec(|spec| spec.data_version = Some(version))
}
