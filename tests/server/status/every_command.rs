//! The rules that all subcommands share.

use std::process::Command;
use std::{fs, io};

use serde_json::Value;

use super::{assert_output, confirm, ready_server, send};
use crate::controller::{Node, leader_of};
use crate::recovery::ready_site;
use testkit::harness::{Ended, Home, Server, TEST_TIMEOUT, wait_until};
use testkit::peer::Peer;
use testkit::ports::{free_ports, refusing_address};
use testkit::requests::SECOND_BROKER;

struct Row {
    command: &'static str,
    arguments: &'static str,
    /// The exit codes with the right server, with a dead one, and with wrong settings.
    codes: [i32; 3],
    has_json: bool,
}

/// The only controller can neither switch an unknown group nor drop itself. `export` stops it, and so comes last.
fn rows() -> impl Iterator<Item = Row> {
    [
        ("health", "", [0, 1, 1], true),
        ("status", "", [0, 2, 255], true),
        ("incidents", "", [0, 2, 255], true),
        ("why", "t", [0, 2, 255], true),
        ("diff", "OWN", [0, 2, 255], true),
        ("drain", "ba", [0, 2, 255], false),
        ("drain", "--list", [0, 2, 255], true),
        ("undrain", "ba", [0, 2, 255], false),
        ("forget", "gone", [0, 2, 255], false),
        ("controller health", "", [0, 1, 1], true),
        ("controller health", "--voting", [0, 1, 255], true),
        ("controller status", "", [0, 1, 255], true),
        ("controller switch", "gone", [1, 1, 255], false),
        ("controller drop-peer", "n0", [1, 1, 255], false),
        ("controller export", "", [0, 1, 255], false),
    ]
    .into_iter()
    .map(|(command, arguments, codes, has_json)| Row {
        command,
        arguments,
        codes,
        has_json,
    })
}

impl Row {
    /// One line for each place at which `options` can stand, from the first to the last.
    fn lines_with(&self, options: &str) -> Vec<String> {
        let words = Vec::from_iter(self.command.split(' '));
        let line = |(before, after): (&[&str], &[&str])| {
            [before, &[options], after, &[self.arguments]]
                .concat()
                .join(" ")
        };
        (0..=words.len())
            .map(|at| line(words.split_at(at)))
            .collect()
    }

    fn line(&self, options: &str) -> String {
        format!("{} {} {options}", self.command, self.arguments)
    }
}

/// A healthy server with a controller, whose file names all its ports.
struct Local {
    node: Node,
    _brokers: [Peer; 2],
}

impl Local {
    fn start() -> Self {
        let [controller] = free_ports();
        let site = ready_site(&[
            ("enableControllerInNamesrv", "true"),
            ("controllerDLegerGroup", "g"),
            (
                "controllerDLegerPeers",
                &format!("n0-127.0.0.1:{controller}"),
            ),
            ("controllerDLegerSelfId", "n0"),
            ("controllerStorePath", "controller"),
        ]);
        let (home, port) = (&site.server.home, site.server.address.port());
        let page = site.url.trim_start_matches("http://");
        let ports = format!("listenPort={port}\nnamesrv.adminAddress={page}\n");
        fs::write(
            home.path("namesrv.properties"),
            home.read("namesrv.properties") + &ports,
        )
        .unwrap();
        let node = Node::of(site.server);
        let second = send(&node.server, &SECOND_BROKER.register(1, &["t", "u"]));
        Self {
            _brokers: [confirm(&node.server), second],
            node,
        }
    }

    fn with_leader() -> Self {
        let local = Self::start();
        leader_of(&[&local.node]);
        wait_until("a vote", TEST_TIMEOUT, || {
            local.run("controller health --voting").code == Some(0)
        });
        local
    }

    fn command(&self, line: &str) -> Command {
        let line = line.replace("OWN", &self.node.server.address.to_string());
        let mut command = self.node.server.home.command();
        command
            .args(["-c", "namesrv.properties"])
            .args(line.split_whitespace());
        command
    }

    fn run(&self, line: &str) -> Ended {
        self.command(line).output().unwrap().into()
    }
}

#[test]
fn settings_count_at_each_place() {
    let home = Home::new();
    let run = |line: &str| home.run(&Vec::from_iter(line.split_whitespace()));
    let start = Row {
        command: "controller",
        arguments: "",
        codes: [0, 0, 255],
        has_json: false,
    };
    for row in rows().chain([start]) {
        for line in row.lines_with("-Dnamesrv.adminAllow=wrong") {
            let ended = run(&format!("{line} -DlistenPort=wrong"));
            assert_output(&ended, row.codes[2], &["namesrv.adminAllow", "listenPort"]);
        }
        for line in row.lines_with("-c absent") {
            assert_output(&run(&line), row.codes[2], &["\"absent\" cannot be read"]);
        }
        assert_output(
            &run(&format!("-c a {}", row.line("-c b"))),
            2,
            &["give one file"],
        );
    }
    let last = run(
        "-DserverWorkerThreads=5 -DserverSelectorThreads=7 controller -DserverWorkerThreads=6 -p",
    );
    assert_output(
        &last,
        0,
        &["serverWorkerThreads=6", "serverSelectorThreads=7"],
    );
}

#[test]
#[ignore = "waits: a new controller needs a second to lead"]
fn no_command_succeeds_locally_for_a_dead_server() {
    let (local, dead) = (Local::with_leader(), refusing_address().to_string());
    for row in rows() {
        for line in row.lines_with(&format!("-n {dead}")) {
            // The image's check appends `health` to the server's arguments.
            match line.find("health") > line.find(&dead) {
                true => assert_output(&local.run(&line), 0, &[]),
                false => assert_output(&local.run(&line), row.codes[1], &[&dead]),
            }
        }
    }
    for line in [
        format!("-n {dead} undrain ba -n OWN"),
        format!("-n OWN {dead} undrain ba"),
    ] {
        assert_output(&local.run(&line), 2, &["1 of 2 servers failed"]);
    }
    assert_eq!(
        local.run("-n OWN undrain ba -n OWN").stdout.lines().count(),
        1
    );
}

#[test]
#[ignore = "waits: a new controller needs a second to lead"]
fn closed_pipe_changes_no_exit_code() {
    let (local, dead) = (Local::with_leader(), refusing_address());
    let check = |line: &str, code| {
        let (_, pipe) = io::pipe().unwrap();
        let status = local
            .command(line)
            .stderr(pipe.try_clone().unwrap())
            .stdout(pipe)
            .status();
        assert_eq!(status.unwrap().code(), Some(code), "{line}");
    };
    check("completion bash", 0);
    check("--help", 0);
    for row in rows() {
        check(&row.line(&format!("-n {dead}")), row.codes[1]);
        check(&row.line("-n OWN"), row.codes[0]);
    }
}

#[test]
fn json_has_the_errors_of_servers_and_only_health_has_those_of_settings() {
    let (local, dead) = (Local::start(), refusing_address().to_string());
    let json = |ended: &Ended| serde_json::from_str::<Value>(&ended.stdout).unwrap();
    for row in rows() {
        let ended = local.run(&row.line(&format!("--json -n {dead}")));
        if !row.has_json {
            assert_output(&ended, 2, &["--json"]);
            continue;
        }
        assert_output(&ended, row.codes[1], &[]);
        assert!(json(&ended).to_string().contains(&dead), "{ended:?}");
        let ended = local.run(&row.line("--json -DlistenPort=wrong"));
        assert_output(&ended, row.codes[2], &["listenPort"]);
        match row.codes[2] {
            1 => assert_eq!(json(&ended)["isReady"], false),
            _ => assert_eq!(ended.stdout, ""),
        }
    }
}

#[test]
fn health_asks_each_named_server() {
    let (local, ready, starting) = (Local::start(), ready_server(), Server::start());
    let health = |servers: String| local.run(&format!("health -n {servers}"));
    assert_output(&health(format!("OWN;{}", ready.address)), 0, &["ready"]);
    let reason = format!("{}: Not ready", starting.address);
    assert_output(&health(format!("{};OWN", starting.address)), 1, &[&reason]);
    // The server of the settings is asked without credentials.
    assert_output(
        &health("OWN -Dnamesrv.accounts=absent".into()),
        0,
        &["ready"],
    );
    let port = local.node.server.address.port();
    assert_output(
        &health(format!("127.0.0.2:{port} -DbindAddress=0.0.0.0")),
        1,
        &["refused"],
    );
}

#[test]
#[ignore = "waits: a new controller needs a second to lead"]
fn controller_commands_notice_a_server_of_another_cluster() {
    let (local, other, plain) = (Local::with_leader(), Local::with_leader(), Server::start());
    for server in [other.node.address, other.node.server.address] {
        for command in ["status", "export", "drop-peer n1"] {
            let ended = local.run(&format!("controller {command} -n {server}"));
            assert_output(&ended, 1, &["has the controller at"]);
        }
        assert_output(
            &local.run(&format!("controller health --voting -n {server}")),
            0,
            &["voting"],
        );
    }
    let (plain, dead) = (plain.address, refusing_address());
    assert_output(
        &local.run(&format!("controller health -n {plain}")),
        1,
        &["no controller"],
    );
    // The remedies of `status` name all NameServers, which need not embed the controllers.
    assert_output(
        &local.run(&format!("controller status -n {dead};{plain}")),
        0,
        &["leader"],
    );
    assert_output(
        &local.run("status --fail-on NO_FAILOVER,MASTER_OUTDATED"),
        0,
        &[],
    );
}

#[test]
fn why_does_not_take_the_page_on_loopback_for_that_of_a_dead_server() {
    let local = Local::start();
    let url = local.node.url();
    let page: u16 = url.rsplit(':').next().unwrap().parse().unwrap();
    assert_output(
        &local.run(&format!("why t -n 127.0.0.99:{}", page - 10)),
        2,
        &["refused"],
    );
}
