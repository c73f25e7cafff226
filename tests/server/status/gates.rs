//! `status` and `forget` as steps of a playbook.

use super::checks::Scene;
use super::{assert_output, confirm, ready_server, run, send};
use crate::observe::cluster::{registration, unregistration};
use crate::others::switch::like_java;
use crate::recovery::ready_site;
use testkit::harness::{Home, Server, TEST_TIMEOUT};
use testkit::mock;
use testkit::process::Process;

#[test]
fn demanded_check_fails_unless_some_server_runs_it() {
    let recording = ready_server();
    let _broker = confirm(&recording);
    send(&recording, &registration("ba", 1, 1, &["t", "u"])).ask(&unregistration("ba", 1));
    let _restarted = send(&recording, &registration("ba", 1, 1, &["t", "u"]));
    let status = |code: &str, servers: &str| {
        run(
            &format!("status --ignore NOT_READY --fail-on {code}"),
            servers,
        )
    };
    let (java, own) = (like_java(&recording), recording.address.to_string());
    assert_output(
        &status("broker_stopped", &java),
        1,
        &[
            "BROKER_STOPPED cannot be checked",
            "Java 5.3.3, lacks this check",
        ],
    );
    assert_output(&status("NO_MASTER", &java), 0, &[]);
    assert_output(
        &status("BROKER_STOPPED --ignore BROKER_STOPPED", &java),
        0,
        &[],
    );
    assert_output(&status("BROKER_STOPPED", &format!("{java};{own}")), 0, &[]);
    assert_output(&status("BROKER_DRAINED", &own), 0, &[]);
    for (code, reason) in [
        ("NO_FAILOVER", "No controller reports"),
        ("MASTER_OUTDATED", "no embedded controller"),
        ("MASTER_UNPROBED", "namesrv.silentBrokerMillis is 0"),
        ("BROKER_DISK_HIGH --wait 1h", "It needs --probe."),
    ] {
        assert_output(&status(code, &own), 1, &[reason]);
    }
    let home = Home::new();
    home.write_settings(&[]);
    let probing = Server::in_shell(home, r#"exec "$0" "$@" -Dnamesrv.silentBrokerMillis=10000"#);
    assert_output(
        &status("MASTER_UNPROBED", &probing.address.to_string()),
        0,
        &[],
    );
}

#[test]
fn demanded_check_of_a_probe_fails_if_a_broker_denies_it() {
    let server = Server::start();
    let status = |code: &str| {
        run(
            &format!("status --probe --ignore NOT_READY --fail-on {code}"),
            &server.address.to_string(),
        )
    };
    assert_output(&status("BROKER_DISK_HIGH"), 0, &[]);
    let broker = mock::listen(|request, _| Some(mock::response(request, 16, "")));
    let _broker = send(
        &server,
        &registration("b", 0, 1, &["t"]).set("brokerAddr", &broker.to_string()),
    );
    assert_output(
        &status("BROKER_DISK_HIGH"),
        1,
        &["cannot be checked. The master of b"],
    );
    assert_output(&status("BROKER_UNREACHABLE"), 0, &[]);
}

#[test]
fn wait_prints_each_change_once_to_standard_error() {
    let (site, home) = (ready_site(&[]), Home::new());
    let mut broker = send(&site.server, &registration("bb", 0, 1, &["t"]));
    broker.ask(&unregistration("bb", 0));
    site.json_when("/status", |status| {
        status.to_string().contains("BROKER_STOPPED")
    });
    let mut command = home.command_in("exec \"$0\" \"$@\" >result");
    command.args("status --json --wait 1m --fail-on BROKER_STOPPED".split(' '));
    command.arg(site.server.address.to_string());
    let mut status = Process::start("status", command, &home.path("progress"));
    status.wait_for_line("namesrv: waiting: 1 broker is stopped: bb", TEST_TIMEOUT);
    let _confirmed = confirm(&site.server);
    status.wait_for_line(
        "namesrv: no longer: 1 broker name has unconfirmed",
        TEST_TIMEOUT,
    );
    broker.ask(&registration("bb", 0, 2, &["t"]));
    assert!(status.wait_for_end(TEST_TIMEOUT).success());
    assert_eq!(home.read("progress").matches("is stopped").count(), 1);
    assert!(home.read("result").starts_with('{'));
    assert_eq!(
        run("status --wait 1m", &site.server.address.to_string()).stderr,
        ""
    );
}

#[test]
fn forget_takes_lists_and_names_each_word_without_a_record() {
    let scene = Scene::new();
    let server = scene.site.server.address.to_string();
    drop(["bb", "bc", "bd"].map(|name| scene.send(&registration(name, 0, 1, &["t"]))));
    scene
        .site
        .json_when("/brokers?health=missing", |page| page["total"] == 3);
    assert_output(
        &run("forget bb,ba", &server),
        1,
        &["ba is still registered"],
    );
    let ended = run("forget bb,w,bd-0.example:10911,bb x,y,bc z", &server);
    assert_output(
        &ended,
        0,
        &["forgot 3 brokers", "; there is no record of w, x, y, z"],
    );
    scene.expect(0, &[]);
    assert_output(&scene.run("forget ,"), 255, &["names no broker"]);
}
