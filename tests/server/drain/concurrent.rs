//! Drains that run at the same time.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use serde_json::json;

use super::{MARKS, assert_ended, perms, register_both, run};
use crate::observe::cluster::registration;
use crate::others::switch::proxy;
use testkit::harness::{Server, TEST_TIMEOUT, wait_until};
use testkit::peer::Peer;
use testkit::requests::{get_kv, put_kv, value};

const PUT_KV: i32 = 100;
const DELETE_KV: i32 = 102;
const ROUTE: i32 = 105;

/// Drains `ba` and `bb`, and delays both writes until both commands have passed their checks.
fn race(server: &Server) -> [Option<i32>; 2] {
    let writes = AtomicUsize::new(0);
    let address = &proxy(server, move |request| {
        if request["code"] == PUT_KV {
            writes.fetch_add(1, Ordering::SeqCst);
            wait_until("both writes", TEST_TIMEOUT, || {
                writes.load(Ordering::SeqCst) >= 2
            });
        }
        None
    });
    thread::scope(|scope| {
        ["ba", "bb"]
            .map(|name| scope.spawn(move || run(&format!("drain {name} {address}"), &[])))
            .map(|command| command.join().unwrap().code)
    })
}

/// A proxy that drains `bb` before each request with the code `trigger`, and refuses those with `refused`.
fn with_rival(server: &Server, trigger: i32, refused: Option<i32>) -> String {
    let address = server.address;
    proxy(server, move |request| {
        if request["code"] == trigger {
            Peer::connect(address).ask(&put_kv(MARKS, "bb", "readonly"));
        }
        (request["code"] == refused?).then(|| json!({"code": 1, "remark": "disk full"}))
    })
}

#[test]
fn last_writable_queue_survives_two_drains() {
    let server = Server::start();
    let _both = register_both(&server);
    let expected = match race(&server).map(Option::unwrap) {
        [0, 1] => "ba=4 bb=6",
        [1, 0] => "ba=6 bb=4",
        [1, 1] => "ba=6 bb=6",
        codes => panic!("{codes:?}"),
    };
    assert_eq!(perms(&mut server.connect(), "t"), expected);
}

#[test]
fn drains_that_are_safe_together_all_succeed() {
    let server = Server::start();
    let (_both, mut third) = (register_both(&server), server.connect());
    third.ask(&registration("bc", 0, 1, &["t"]));
    assert_eq!(race(&server), [Some(0); 2]);
    assert_eq!(perms(&mut server.connect(), "t"), "ba=4 bb=4 bc=6");
}

#[test]
fn conflict_at_one_server_restores_the_earlier_state_of_each() {
    let servers = [(); 3].map(|()| Server::start());
    let _brokers = servers.each_ref().map(register_both);
    let [contested, plain, drained] = &servers;
    drained.connect().ask(&put_kv(MARKS, "ba", "readonly"));
    let line = format!("drain ba --hide {}", with_rival(contested, PUT_KV, None));
    assert_ended(
        &run(&line, &[plain, drained]),
        1,
        &["was undone", "no writable queue:\n  on ba: t\n"],
    );
    assert_eq!(
        servers.each_ref().map(|it| perms(&mut it.connect(), "t")),
        ["ba=6 bb=4", "ba=6 bb=6", "ba=4 bb=6"]
    );
}

#[test]
fn exit_code_says_whether_the_drain_has_stayed() {
    for (option, trigger, refused, code, text) in [
        ("", ROUTE, Some(PUT_KV), 1, "nothing was changed"),
        (
            "",
            PUT_KV,
            Some(DELETE_KV),
            2,
            "End it with: namesrv undrain ba",
        ),
        (" --force", PUT_KV, None, 0, "no writable queue now: t"),
    ] {
        let server = Server::start();
        let _both = register_both(&server);
        let line = format!("drain ba{option} {}", with_rival(&server, trigger, refused));
        assert_ended(&run(&line, &[]), code, &[text]);
        let is_drained = server.connect().ask(&get_kv(MARKS, "ba")) == value("readonly");
        assert_eq!(is_drained, code != 1);
    }
}
