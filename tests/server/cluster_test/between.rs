//! The binary in front of a production environment that works.

use std::sync::OnceLock;
use std::sync::atomic::Ordering;
use std::thread;

use super::world::{Fake, Page, Reaction, in_front_of, metric, order_conf, register};
use testkit::answer::Answer;
use testkit::harness::Server;
use testkit::peer::Peer;
use testkit::ports::refusing_address;
use testkit::request::Request;
use testkit::requests::{no_route, route};

#[test]
fn two_servers_of_ours_are_one_to_a_client() {
    let production = Server::start();
    let mut producer = production.connect();
    assert_eq!(producer.ask(&register("prod", &["P", "T"])).code, 0);
    let page = Page::with(&format!("{}\nignored", production.address));
    let server = in_front_of(page.addr);
    let mut client = server.connect();
    assert_eq!(client.ask(&register("test", &["T", "U"])).code, 0);
    assert_eq!(client.ask(&order_conf("T", "test:4")).code, 0);

    let local = r#"{"brokerDatas":[{"brokerAddrs":{0:"10.0.0.1:10911"},"brokerName":"test","cluster":"C","enableActingMaster":false}],"filterServerTable":{},"orderTopicConf":"test:4","queueDatas":[{"brokerName":"test","perm":6,"readQueueNums":8,"topicSysFlag":0,"writeQueueNums":8}]}"#;
    assert_eq!(
        client.ask(&route("T")),
        Answer::success().body(local),
        "the local route wins"
    );

    let old = route("P").with_version(300);
    let legacy = producer.ask(&old);
    assert_eq!(legacy.code, 0);
    assert!(String::from_utf8_lossy(legacy.body.as_ref().unwrap()).contains("{0:"));
    assert_ne!(producer.ask(&route("P")), legacy, "the standard form");
    assert_eq!(client.ask(&route("P")), legacy);

    assert_eq!(client.ask(&route("Q")), no_route("Q"));
    assert_eq!(client.ask(&Request::new(206)).code, 0);
    let first = page.requests.recv().unwrap();
    assert_eq!(first, "GET /rocketmq/nsaddr-prod?nofix=1 HTTP/1.1");
}

#[test]
fn the_list_may_be_given_without_a_page() {
    let fake = Fake::start(|_| Reaction::Answer(0, b"{}".to_vec()));
    let list = format!("{};{}", refusing_address(), fake.addr);
    let server = Server::with(&[("clusterTest", "true"), ("rocketmq.namesrv.addr", &list)]);
    let answer = server.connect().ask(&route("P"));
    assert_eq!(answer, Answer::success().body("{}"), "past the dead server");
    assert_eq!(fake.questions.recv().unwrap(), ("P".to_owned(), 400));
}

#[test]
fn a_318_does_not_switch_a_running_server() {
    let fake = Fake::start(|_| Reaction::Answer(0, b"{}".to_vec()));
    let server = Server::with(&[("rocketmq.namesrv.addr", &fake.addr.to_string())]);
    let mut client = server.connect();
    let change = Request::new(318).with_bytes("clusterTest=true");
    assert_eq!(client.ask(&change).code, 0);
    assert_eq!(client.ask(&route("P")), no_route("P"));
    assert!(fake.questions.try_recv().is_err());
}

/// 20 connections with 50 requests each at once, half of them for topics that exist nowhere.
#[test]
fn many_misses_at_once_get_each_its_own_answer() {
    let fake = Fake::start(|topic| match topic.starts_with("known") {
        true => Reaction::Answer(0, format!("{{{topic}}}").into_bytes()),
        false => Reaction::Answer(17, Vec::new()),
    });
    let server = in_front_of(Page::with(&fake.addr.to_string()).addr);
    let clients: Vec<_> = (0..20)
        .map(|client| {
            let addr = server.address;
            thread::spawn(move || ask_many(Peer::connect(addr), client))
        })
        .collect();
    for client in clients {
        client.join().unwrap();
    }
    assert_eq!(fake.questions.try_iter().count(), 20 * 50);
    assert_eq!(fake.connections.load(Ordering::Relaxed), 1, "it is kept");
}

fn ask_many(mut client: Peer, number: usize) {
    let topic = |n: i32| {
        let kind = if n % 2 == 0 { "known" } else { "unknown" };
        format!("{kind}-{number}-{n}")
    };
    for n in 0..50 {
        client.send(
            &Request {
                opaque: n,
                ..route(&topic(n))
            }
            .json_frame(),
        );
    }
    let mut seen = [false; 50];
    for _ in 0..50 {
        let (opaque, answer) = client.answer();
        let topic = topic(opaque);
        let expected = match opaque % 2 {
            0 => Answer::success().body(format!("{{{topic}}}")),
            _ => no_route(&topic),
        };
        assert_eq!(answer, expected);
        assert!(!std::mem::replace(&mut seen[opaque as usize], true));
    }
}

#[test]
fn a_server_that_is_its_own_production_does_not_ask_in_circles() {
    static OWN: OnceLock<String> = OnceLock::new();
    let page = Page::made_by(|| OWN.wait().clone());
    let server = in_front_of(page.addr);
    OWN.set(server.address.to_string()).unwrap();
    assert_eq!(server.connect().ask(&route("Q")), no_route("Q"));
    assert_eq!(metric(&server, "upstream_queries_total"), 1);
}
