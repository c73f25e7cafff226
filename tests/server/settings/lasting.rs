//! An acknowledged 318 lasts, or its answer says that it will not.

use std::assert_matches;
use std::fs;

use testkit::answer::Remark;
use testkit::harness::{Home, Server, TEST_TIMEOUT, wait_until};
use testkit::requests::update_settings;

use super::{FILE, LOCAL, home_with, listed, start};

/// Sends a 318, and checks the code and a part of the remark.
fn update(server: &Server, body: &str, code: i32, remark: &str) {
    let answer = server.connect().ask(&update_settings(body));
    assert_eq!(answer.code, code, "{answer}");
    assert_matches!(&answer.remark, Remark::Text(text) if text.contains(remark),
        "{answer}");
}

fn has(server: &Server, line: &str) -> bool {
    listed(&mut server.connect()).contains(&line.to_owned())
}

#[test]
fn unknown_key_is_dropped_with_a_remark_and_a_log_line() {
    let server = start(home_with(""));
    update(
        &server,
        "autoCreateTopicEnable=true\norderMessageEnable=true",
        0,
        "ignored: \"autoCreateTopicEnable\"",
    );
    server.wait_for_log(&["WARN", "ignored", "autoCreateTopicEnable"]);
    update(
        &server,
        "orderMesageEnable=false",
        1,
        "did you mean orderMessageEnable?",
    );
    assert_eq!(server.home.read(FILE), "orderMessageEnable=true\n");
}

#[test]
fn without_a_file_the_answer_says_how_to_keep_a_change() {
    let server = Server::in_shell(Home::new(), &format!("exec \"$0\" \"$1\" {LOCAL}"));
    let stored = server.home.path("namesrv/namesrv.properties");
    let option = format!("-c {}", stored.display());
    let loss = format!("will be lost at the next start, unless that has {option}");
    update(&server, "orderMessageEnable=true", 0, &loss);
    update(
        &server,
        "productEnvName=other",
        0,
        &format!("has no effect now and {loss}"),
    );
    let server = Server::in_shell(
        server.kill(),
        &format!("exec \"$0\" \"$1\" {LOCAL} -c namesrv/namesrv.properties"),
    );
    assert!(has(&server, "orderMessageEnable=true") && has(&server, "productEnvName=other"));
}

#[test]
fn changed_key_of_the_command_line_survives_a_reload() {
    let shell = format!("exec \"$0\" \"$@\" {LOCAL} -DorderMessageEnable=false");
    let server = Server::in_shell(home_with(""), &shell);
    update(
        &server,
        "orderMessageEnable=true",
        0,
        "will be lost at the next start, because -D",
    );
    fs::write(
        server.home.path(FILE),
        server.home.read(FILE) + "enableTopicList=false",
    )
    .unwrap();
    server.signal("HUP");
    wait_until("the reload", TEST_TIMEOUT, || {
        has(&server, "enableTopicList=false")
    });
    assert!(has(&server, "orderMessageEnable=true"));
}

#[test]
fn change_to_a_file_that_no_start_reads_says_so() {
    let shell = format!("exec \"$0\" \"$@\" {LOCAL} -DconfigStorePath=other");
    let server = Server::in_shell(home_with(""), &shell);
    update(
        &server,
        "orderMessageEnable=true",
        0,
        "will be lost at the next start or SIGHUP",
    );
}

#[test]
fn nothing_is_stored_that_the_next_start_would_refuse() {
    let server = Server::start();
    // Only the file has these two, so the running server does not know of the conflict.
    server.home.write_settings(&[
        ("namesrv.adminAddress", "auto"),
        ("namesrv.metricsAddress", "127.0.0.1:20010"),
    ]);
    let before = (listed(&mut server.connect()), server.home.read(FILE));
    update(
        &server,
        "listenPort=20000",
        1,
        "the status page uses this port",
    );
    update(
        &server,
        "bindAddress=203.0.113.1",
        1,
        "this machine does not have the address",
    );
    assert_eq!(
        (listed(&mut server.connect()), server.home.read(FILE)),
        before
    );
    update(
        &server,
        "bindAddress=0.0.0.0",
        0,
        "less protection after a restart: bindAddress",
    );
    fs::write(server.home.path(FILE), "").unwrap();
    update(&server, "orderMessageEnable=true", 1, "restore it first");
}
