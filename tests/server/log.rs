//! The log: a line for each change of state, in its file or on standard error.

use std::fs;

use serde_json::json;
use testkit::harness::{Home, Server, TEST_TIMEOUT, wait_until};
use testkit::mock::{listen, response_with};
use testkit::requests::{BROKER, accepted, no_route, route};

#[test]
fn brokers_that_come_and_go_have_a_line_each() {
    let server = Server::start();
    let mut peer = server.connect();
    let who = [
        "cluster=\"c\"",
        "broker=\"ba\"",
        "id=0",
        "addr=\"10.0.0.1:10911\"",
    ];
    let line = |what: &[&'static str]| [&who[..], what].concat();
    assert_eq!(peer.ask(&BROKER.register(1, &["t", "u"])), accepted());
    server.wait_for_log(&line(&["INFO", "new broker registered"]));
    peer.ask(&BROKER.unregister());
    server.wait_for_log(&line(&[
        "INFO",
        "broker removed",
        "reason=\"unregistered\"",
    ]));
    assert_eq!(peer.ask(&BROKER.register(1, &["t", "u"])), accepted());
    drop(peer);
    server.wait_for_log(&line(&[
        "INFO",
        "broker removed",
        "reason=\"connection closed\"",
    ]));
}

#[test]
fn expired_broker_has_a_line_with_its_silence() {
    let server = Server::with(&[("scanNotActiveBrokerInterval", "50")]);
    let mut peer = server.connect();
    let register = BROKER
        .register(1, &["t", "u"])
        .with("heartbeatTimeoutMillis", "300");
    assert_eq!(peer.ask(&register), accepted());
    server.wait_for_log(&[
        "broker removed",
        "broker=\"ba\"",
        "reason=\"expired\"",
        "silent_ms=",
    ]);
    let log = server.log();
    let (_, silent) = log.split_once("reason=\"expired\" silent_ms=").unwrap();
    let digits = silent.split(|c: char| !c.is_ascii_digit()).next().unwrap();
    let silent_ms: u64 = digits.parse().unwrap();
    assert!((300..120_000).contains(&silent_ms), "{silent_ms}");
    server.wait_for_log(&["connection closed", "why=\"its last broker expired\""]);
}

#[test]
fn malformed_frame_has_a_line_with_its_peer() {
    let server = Server::start();
    let mut peer = server.connect();
    let own = peer.stream.local_addr().unwrap().to_string();
    peer.send(b"GET / HTTP/1.1\r\n\r\n");
    peer.is_closed_silently();
    server.wait_for_log(&["connection closed", &own, "why="]);
}

#[test]
fn requests_have_no_lines() {
    let server = Server::start();
    let mut peer = server.connect();
    server.wait_for_log(&["NOT_READY"]);
    let before = server.log();
    for _ in 0..100 {
        assert_eq!(peer.ask(&route("t")), no_route("t"));
    }
    drop(peer);
    // The log keeps its order, so lines of the requests would come before this one.
    server.signal("TERM");
    server.wait_for_log(&["shutting down"]);
    assert_eq!(server.log().lines().count(), before.lines().count() + 1);
}

#[test]
fn log_goes_to_stderr_when_its_folder_cannot_be_made() {
    let home = Home::new();
    fs::write(home.path("file"), "").unwrap();
    let path = home.path("file/logs/namesrv.log");
    home.write_settings(&[("namesrv.log", path.to_str().unwrap())]);
    let server = Server::in_home(home);
    let lines = ["the log goes to standard error", "boot success"];
    for line in lines {
        wait_until(line, TEST_TIMEOUT, || {
            server.home.read("stderr").contains(line)
        });
    }
    let stderr = server.home.read("stderr");
    assert!(
        stderr.contains("file/logs/namesrv.log cannot be written: "),
        "{stderr}"
    );
}

#[test]
fn log_option_stderr_writes_no_file() {
    let home = Home::new();
    home.write_settings(&[]);
    let server = Server::in_shell(home, "exec \"$0\" \"$@\" --log stderr");
    assert_eq!(
        server.connect().ask(&BROKER.register(1, &["t", "u"])),
        accepted()
    );
    wait_until("the line", TEST_TIMEOUT, || {
        server.home.read("stderr").contains("broker registered")
    });
    assert!(!server.home.path("namesrv.log").exists());
}

#[test]
fn last_lines_are_in_the_file_after_a_stop() {
    let mut server = Server::start();
    server.signal("TERM");
    server.wait_for_end(TEST_TIMEOUT);
    let log = server.log();
    // The monitor's last round follows the signal.
    let last = log.lines().rfind(|line| !line.contains("health check"));
    assert!(
        last.unwrap().ends_with("received a signal, shutting down"),
        "{log}"
    );
    assert!(log.contains("NOT_READY"), "{log}");
}

#[test]
fn remark_of_another_server_stays_text_on_one_line() {
    let source = listen(|request, _| {
        let header = json!({"code": 1, "remark": "no\nforged\r\u{202e}\u{2028}end"});
        Some(response_with(request, header, ""))
    })
    .to_string();
    let server = Server::with(&[("namesrv.warmFrom", &source)]);
    server.wait_for_log(&["starting with empty tables"]);
    let log = server.log();
    assert!(
        log.contains(r"no\u{a}forged\u{d}\u{202e}\u{2028}end"),
        "{log}"
    );
}
