//! Every request code through the real binary, compared with the oracle.

use std::collections::BTreeSet;

use namesrv::wire::codes::request::{ALL, GET_NAMESRV_CONFIG, NOTIFY_MIN_BROKER_ID_CHANGE};

use testkit::harness::Server;
use testkit::oracle::Oracle;
use testkit::request::{Body, QueueSpec, Request, version};
use testkit::requests::{BROKER, delete_kv, get_kv, put_kv, route, update_settings};

/// A request with the fields that any code needs to find the broker, its topic or the namespace.
fn request(code: i32) -> Request {
    let request = Request {
        code,
        ..BROKER.heartbeat()
    };
    request
        .with("cluster", "c")
        .with("topic", "t")
        .with("namespace", "ORDER_TOPIC_CONFIG")
}

fn changes() -> Vec<Request> {
    let register = BROKER
        .register(1, &["t", "unit", "subscribed", "both"])
        .with_spec(|spec| {
            for (sys_flag, topic) in (0..).zip(&mut spec.topics) {
                topic.sys_flag = sys_flag;
            }
        });
    let queues = QueueSpec {
        broker: BROKER.name.to_owned(),
        read: 2,
        write: 3,
        perm: 6,
        sys_flag: 0,
    };
    vec![
        register,
        put_kv("ORDER_TOPIC_CONFIG", "t", "ba:8"),
        update_settings("orderMessageEnable=true"),
        request(205),
        request(327),
        request(216),
        request(217).with_body(Body::Route(vec![queues])),
        BROKER.heartbeat(),
        delete_kv("ORDER_TOPIC_CONFIG", "t"),
        BROKER.unregister(),
    ]
}

fn reads() -> Vec<Request> {
    let mut reads = vec![
        route("t"),
        get_kv("ORDER_TOPIC_CONFIG", "t"),
        request(322).with_body(Body::DataVersion(version(1))),
    ];
    reads.extend([106, 206, 219, 224, 304, 311, 312, 313, 901].map(request));
    reads
}

#[test]
fn every_request_code_is_served() {
    let server = Server::start();
    let mut peer = server.connect();
    let mut oracle = Oracle::new(&[]);
    let conn = oracle.connect();
    // The server only sends 905; `notices.rs` receives it.
    let mut served = BTreeSet::from([NOTIFY_MIN_BROKER_ID_CHANGE]);
    for change in changes() {
        for request in [change].into_iter().chain(reads()) {
            let expected = oracle.request(conn, &request, 0).unwrap();
            let answer = peer.ask(&request);
            assert!(
                expected.admits(&answer),
                "{request:?}\n{answer}\n{expected}"
            );
            if answer.code == 0 {
                served.insert(request.code);
            }
        }
    }
    // The oracle does not list settings.
    let settings = peer.ask(&Request::new(GET_NAMESRV_CONFIG));
    assert!(settings.to_string().contains("orderMessageEnable=true"));
    served.insert(GET_NAMESRV_CONFIG);
    assert_eq!(served, ALL.iter().map(|(code, _)| *code).collect());
}
