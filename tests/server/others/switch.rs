//! `namesrv diff` says "no differences" only if clients can switch to either server. It and
//! `namesrv.warmFrom` cover all key-value tables, or say what they could not see.

use std::io::Write;
use std::net::TcpListener;
use std::sync::Mutex;
use std::thread;

use serde_json::{Value, json};

use super::ORDER;
use testkit::answer::Answer;
use testkit::harness::{Ended, Home, Server};
use testkit::mock::{forward, listen, response_with};
use testkit::peer::Peer;
use testkit::request::raw_frame;
use testkit::requests::{BROKER, get_kv, put_kv, route, route_of, value};

fn diff(one: &str, other: &str) -> Ended {
    Home::new().run(&["diff", one, other])
}

fn address(server: &Server) -> String {
    server.address.to_string()
}

/// The broker stays registered while the returned connection is open.
fn register(server: &Server) -> Peer {
    let mut broker = server.connect();
    assert_eq!(broker.ask(&BROKER.register(1, &["t", "u"])).code, 0);
    broker
}

fn put(server: &Server, namespace: &str, key: &str, value: &str) {
    let answer = server.connect().ask(&put_kv(namespace, key, value));
    assert_eq!(answer, Answer::success());
}

/// Forwards requests to a server, and returns the address for it. `intercept`
/// may change the header of a request, or return the header of a response to send instead.
pub(crate) fn proxy(
    server: &Server,
    intercept: impl Fn(&mut Value) -> Option<Value> + Send + Sync + 'static,
) -> String {
    let to = Mutex::new(server.connect());
    let address = listen(move |request, _| {
        let mut header = request.clone();
        if let Some(response) = intercept(&mut header) {
            return Some(response_with(request, response, ""));
        }
        let frame = raw_frame(0, header.to_string().as_bytes(), b"");
        forward(&frame, &mut to.lock().unwrap())
    });
    address.to_string()
}

/// Answers each request with this code with an error.
fn failing(server: &Server, code: i32, remark: &'static str) -> String {
    proxy(server, move |request| {
        (request["code"] == code).then(|| json!({"code": 1, "remark": remark}))
    })
}

/// Ignores our own ext fields, as Java does.
pub(crate) fn like_java(server: &Server) -> String {
    proxy(server, |request| {
        assert_ne!(request["code"], 901, "Java 4.9 would never answer");
        let fields = request.get_mut("extFields").and_then(Value::as_object_mut);
        fields?.retain(|name, _| ["topic", "namespace"].contains(&name.as_str()));
        None
    })
}

#[test]
#[ignore = "waits: diff confirms a difference twice, two seconds apart"]
fn broker_that_was_only_copied_is_a_difference() {
    let old = Server::start();
    let _at_old = register(&old);
    let new = Server::with(&[("namesrv.warmFrom", &address(&old))]);
    let (one, other) = (address(&old), address(&new));
    let found = diff(&one, &other);
    assert_eq!(found.code, Some(1), "{found:?}");
    let expected =
        format!("unconfirmed broker ba\n  {other}: 10.0.0.1:10911 has not registered there");
    assert!(found.stdout.starts_with(&expected), "{found:?}");
    // Two copies agree, but both will lose the broker.
    assert_eq!(diff(&other, &other).code, Some(1));
    let _at_new = register(&new);
    assert_eq!(diff(&one, &other).code, Some(0));
}

#[test]
#[ignore = "waits: diff confirms a difference twice, two seconds apart"]
fn order_in_routes_is_compared() {
    let servers = ["true", "false"].map(|on| Server::with(&[("orderMessageEnable", on)]));
    let _brokers = servers.each_ref().map(register);
    for server in &servers {
        put(server, ORDER, "t", "ba:8");
    }
    let found = diff(&address(&servers[0]), &address(&servers[1]));
    assert_eq!(found.code, Some(1), "{found:?}");
    let lines: Vec<_> = found.stdout.lines().collect();
    assert_eq!(lines[0], "topic t");
    assert!(lines[1].ends_with("flag 0, order ba:8"), "{found:?}");
    assert!(lines[2].ends_with("flag 0"), "{found:?}");
}

#[test]
#[ignore = "waits: diff confirms a difference twice, two seconds apart"]
fn servers_that_both_refuse_routes_are_not_equal() {
    let servers = ["JSON", "ROCKETMQ"].map(|headers| {
        Server::with(&[
            ("needWaitForService", "true"),
            ("rocketmq.serialize.type", headers),
        ])
    });
    let _brokers = servers.each_ref().map(register);
    let found = diff(&address(&servers[0]), &address(&servers[1]));
    assert_eq!(found.code, Some(1), "{found:?}");
    let refusal = "answers with code 1: name server not ready";
    assert_eq!(found.stdout.matches(refusal).count(), 4, "{found:?}");
}

#[test]
fn list_that_fails_is_not_taken_for_an_empty_one() {
    let server = Server::start();
    let _broker = register(&server);
    for code in [106, 206, 219, 901] {
        let found = diff(&address(&server), &failing(&server, code, "out of order"));
        assert_eq!((found.code, &*found.stdout), (Some(2), ""), "{code}");
        let expected = format!("request {code} was answered with code 1: out of order");
        assert!(found.stderr.contains(&expected), "{found:?}");
    }
}

/// Java sends such a response instead of an error.
#[test]
fn frame_that_is_too_large_is_named() {
    let (server, java) = (Server::start(), TcpListener::bind("127.0.0.1:0").unwrap());
    let other = java.local_addr().unwrap().to_string();
    let sender = thread::spawn(move || {
        let (mut stream, _) = java.accept().unwrap();
        stream.write_all(&(200_u32 << 20).to_be_bytes()).unwrap();
        stream
    });
    let found = diff(&address(&server), &other);
    assert_eq!(found.code, Some(2), "{found:?}");
    assert!(found.stderr.contains("answer too large"), "{found:?}");
    sender.join().unwrap();
}

#[test]
#[ignore = "waits: diff confirms a difference twice, two seconds apart"]
fn all_namespaces_are_compared() {
    let servers = [Server::start(), Server::start()];
    put(&servers[0], "only \"here\"", "k", "v");
    put(&servers[0], "both", "k", "1");
    put(&servers[1], "both", "k", "2");
    let [one, other] = servers.each_ref().map(address);
    let found = diff(&one, &other);
    let expected = format!(
        "key k in both\n  {one}: 1\n  {other}: 2\n\
         key k in only \"here\"\n  {one}: v\n  {other}: missing\n\
         2 differences: key\n"
    );
    assert_eq!((found.code, found.stdout), (Some(1), expected));
}

#[test]
fn all_namespaces_are_copied_with_or_without_brokers() {
    for has_broker in [false, true] {
        let old = Server::start();
        let _broker = has_broker.then(|| register(&old));
        let entries = [(ORDER, "t", "ba:8"), ("", "k", "1"), ("项目", "k", "2")];
        for (namespace, key, text) in entries {
            put(&old, namespace, key, text);
        }
        let mut new = Server::with(&[("namesrv.warmFrom", &address(&old))]);
        drop(old);
        // The second server has only the file.
        for _ in 0..2 {
            for (namespace, key, text) in entries {
                assert_eq!(new.connect().ask(&get_kv(namespace, key)), value(text));
            }
            new = new.kill_and_restart();
        }
    }
}

#[test]
fn namespace_of_the_own_file_is_not_overwritten() {
    let (old, new) = (Server::start(), Server::start());
    put(&old, "both", "k", "copied");
    put(&old, "other", "k", "copied");
    put(&new, "both", "k", "own");
    let home = new.kill();
    home.write_settings(&[("namesrv.warmFrom", &address(&old))]);
    let new = Server::in_home(home);
    assert_eq!(new.connect().ask(&get_kv("both", "k")), value("own"));
    assert_eq!(new.connect().ask(&get_kv("other", "k")), value("copied"));
}

#[test]
fn beside_java_both_say_what_they_could_not_see() {
    let old = Server::start();
    let _at_old = register(&old);
    put(&old, ORDER, "t", "ba:8");
    put(&old, "unlisted", "k", "v");
    let new = Server::with(&[("namesrv.warmFrom", &like_java(&old))]);
    new.wait_for_log(&[
        "does not list all its key-value namespaces",
        "kvConfig.json",
    ]);
    assert_eq!(new.connect().ask(&route("t")), route_of(BROKER));
    assert_eq!(new.connect().ask(&get_kv(ORDER, "t")), value("ba:8"));
    let _at_new = register(&new);
    let java = like_java(&old);
    let found = diff(&java, &address(&new));
    assert_eq!(found.code, Some(0), "{found:?}");
    let expected = format!("not compared: key-value namespaces that only {java} has");
    assert!(found.stdout.contains(&expected), "{found:?}");
    assert!(!found.stdout.contains(&address(&new)), "{found:?}");
}

#[test]
fn server_that_hides_its_topics_hides_its_namespaces() {
    let (open, hiding) = (
        Server::start(),
        Server::with(&[("enableAllTopicList", "false")]),
    );
    put(&hiding, "hidden", "k", "v");
    let found = diff(&address(&open), &address(&hiding));
    assert_eq!(found.code, Some(0), "{found:?}");
    for what in ["topics", "key-value namespaces"] {
        let expected = format!("not compared: {what} that only {} has", hiding.address);
        assert!(found.stdout.contains(&expected), "{found:?}");
    }
}
