//! The settings with which Apache's examples, chart and operator run a controller.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;

use super::{
    Member, Node, ask_all, body_text, form_pair, free_addresses, home_of, leader_of,
    outlive_master, remark,
};
use crate::net::link::Namespace;
use crate::observe::site::get;
use testkit::harness::{Ended, Home, Server, TEST_TIMEOUT, wait_until};
use testkit::process::Process;
use testkit::request::Request;

const FILE: [&str; 3] = ["controller", "-c", "namesrv.properties"];

fn start_alone(home: &Home, command: Command) -> Process {
    let mut process = Process::start("controller", command, &home.path("output"));
    process.wait_for_line("The Controller Server boot success", TEST_TIMEOUT);
    process
}

#[test]
#[ignore = "root: makes a network namespace"]
fn three_name_servers_of_apaches_example_start_on_one_host() {
    Namespace::new().unwrap().run(|| {
        let loopback = Command::new("ip")
            .args(["link", "set", "lo", "up"])
            .status();
        assert!(loopback.unwrap().success());
        let addresses = [9878, 9868, 9858].map(|port| ([127, 0, 0, 1], port).into());
        for order in [[0, 1, 2], [2, 1, 0]] {
            let nodes = order.map(|index| {
                let settings = [
                    ("listenPort", ["9876", "9886", "9896"][index]),
                    ("namesrv.adminAddress", "auto"),
                ];
                let node = Node::in_home(home_of(index, &addresses, &settings));
                assert!(
                    node.page("/controller")
                        .starts_with(&format!(r#"{{"id":"n{index}""#))
                );
                node
            });
            leader_of(&nodes.each_ref());
        }
    });
}

#[test]
fn variables_of_the_operator_make_a_controller_of_a_listed_pod_only() {
    let (home, [address]) = (Home::new(), free_addresses::<1>());
    let command = |pod: &str, args: &[&str]| {
        let mut command = home.command();
        command
            .args(["-DbindAddress=127.0.0.1", "-Dnamesrv.adminAddress=off"])
            .args(args)
            .env("MY_POD_NAME", pod)
            .env("controllerDLegerGroup", "ControllerGroup-controller")
            .env("controllerDLegerPeers", format!("controller0-{address}"))
            .env("controllerStorePath", home.path("store"));
        command
    };
    let run = |pod, args| Ended::from(command(pod, args).output().unwrap());
    let _process = start_alone(&home, command("controller-0", &[]));
    wait_until("a leader", TEST_TIMEOUT, || {
        run("controller-0", &["controller", "status"]).code == Some(0)
    });
    assert!(home.path("store/namesrv-controller0").is_dir());
    let other = run("name-service-0", &["-p"]).stdout;
    assert!(
        other.contains("listenPort") && !other.contains("controllerDLegerPeers"),
        "{other}"
    );
}

#[test]
fn status_in_a_controllers_pod_reports_dead_controllers() {
    let (server, [first, second]) = (Server::start(), free_addresses::<2>());
    let mut command = server.home.command();
    command
        .arg("status")
        .env("NAMESRV_ADDR", server.address.to_string())
        .env("MY_POD_NAME", "c-0")
        .env("controllerDLegerGroup", "g")
        .env("controllerDLegerPeers", format!("c0-{first};c1-{second}"));
    let ended = Ended::from(command.output().unwrap());
    assert_eq!(ended.code, Some(2), "{ended:?}");
    assert!(
        ended.stdout.contains(&format!("c1 {second}: no response")),
        "{ended:?}"
    );
}

/// The chart's file for one pod.
fn home_of_chart(index: usize, addresses: [SocketAddr; 3]) -> Home {
    let (home, server) = (Home::new(), |index| {
        format!("controller-{index}.controller.default:9888")
    });
    home.write_settings(&[
        ("controllerType", "jRaft"),
        ("jRaftGroupId", "jRaft-controller-group"),
        ("jRaftServerId ", &format!(" {}  ", server(index))),
        ("jRaftInitConf", &[0, 1, 2].map(server).join(",")),
        (
            "jRaftControllerRPCAddr",
            &addresses.map(|at| at.to_string()).join(","),
        ),
        ("jRaftSnapshotIntervalSecs ", " 3600"),
    ]);
    home
}

#[test]
#[ignore = "waits: for an election and an export"]
fn new_cluster_runs_from_the_jraft_keys_and_exports_for_dledger() {
    let addresses = free_addresses::<3>();
    let homes = [0, 1, 2].map(|index| home_of_chart(index, addresses));
    let run = |home: &Home, args: &[&str]| home.run(&[&FILE, args].concat());
    let _processes = homes.each_ref().map(|home| {
        let mut command = home.command();
        command.args(FILE);
        let process = start_alone(home, command);
        wait_until("the probe", TEST_TIMEOUT, || {
            run(home, &["health", "--voting"]).code == Some(0)
        });
        process
    });
    wait_until("a group", TEST_TIMEOUT, || {
        run(&homes[0], &["status"]).code == Some(0)
    });
    let export = run(&homes[1], &["export"]);
    let lines = format!(";n2-{}\ncontrollerDLegerSelfId=n1\n", addresses[2]);
    assert!(export.stdout.contains(&lines), "{export:?}");
    assert!(homes[1].path("jRaftController/dledger-n1/data").is_dir());
}

#[test]
fn jraft_keys_are_refused_while_a_peer_runs_java() {
    // Like Java's controller, a NameServer's port does not know our requests.
    let (java, [own, third]) = (Server::start(), free_addresses::<2>());
    let ended = home_of_chart(0, [own, java.address, third]).run(&FILE);
    assert_eq!(ended.code, Some(255));
    assert!(
        ended
            .stderr
            .contains(&format!("{} still runs Java", java.address)),
        "{ended:?}"
    );
}

#[test]
#[ignore = "root: mounts a file read-only"]
fn switch_takes_effect_although_its_file_is_read_only() {
    for mounted in ["map", "map/file"] {
        let home = home_of(0, &free_addresses::<1>(), &[]);
        fs::create_dir(home.path("map")).unwrap();
        fs::rename(home.path("namesrv.properties"), home.path("map/file")).unwrap();
        std::os::unix::fs::symlink("map/file", home.path("namesrv.properties")).unwrap();
        let shell = format!(
            r#"exec unshare --mount sh -c 'mount --bind -o ro {mounted} {mounted} && exec "$0" "$@"' "$0" "$@""#
        );
        let node = Node::of(Server::in_shell(home, &shell));
        let update = |line: &str| node.ask(&Request::new(1009).with_bytes(line));
        let answer = update("enableElectUncleanMaster=true");
        assert!(
            answer.code == 0 && remark(&answer).contains("is not stored"),
            "{answer}"
        );
        assert!(body_text(&node.ask(&Request::new(1010))).contains("UncleanMaster=true"));
        node.server.wait_for_log(&["WARN", "is not stored"]);
        assert_eq!(update("controllerRequestThreadPoolQueueCapacity=5").code, 1);
    }
}

#[test]
fn retry_count_of_0_pauses_elections_and_is_a_problem() {
    let node = Node::start(&[("electMasterMaxRetryCount", "0")]);
    let slave = Member::new("a", 2);
    let [master, mut peer] = form_pair(&node, &Member::new("a", 1), &slave);
    let status = node.command(&["status"]);
    assert!(
        status.code == Some(1) && status.stdout.contains("paused on n0"),
        "{status:?}"
    );
    drop(master);
    wait_until("the close", TEST_TIMEOUT, || {
        node.command(&["status"])
            .stdout
            .contains("no living master")
    });
    ask_all(&mut peer, &[slave.heartbeat(1)]);
    assert_eq!(node.master_of("a"), (Some(1), 1));
    ask_all(
        &mut peer,
        &[Request::new(1009).with_bytes("electMasterMaxRetryCount=3")],
    );
    outlive_master(&node, &slave, &mut peer);
}

#[test]
fn exporter_keys_of_java_open_the_port_for_metrics() {
    let [address] = free_addresses::<1>();
    let node = Node::start(&[
        ("metricsExporterType", "PROM"),
        ("metricsPromExporterHost", "127.0.0.1"),
        ("metricsPromExporterPort", &address.port().to_string()),
    ]);
    assert!(!node.server.log().contains("no effect"));
    assert!(
        get(&format!("http://{address}/metrics"))
            .1
            .contains("rocketmq_controller_term")
    );
}

#[test]
fn command_line_of_mqcontroller_is_accepted_but_a_misspelt_command_is_not() {
    let home = home_of(0, &free_addresses::<1>(), &[]);
    for (line, code) in [
        ("-p", 0),
        ("-h", 0),
        ("--configFile namesrv.properties --printConfigItem", 0),
        (
            "-n 127.0.0.1:9876 -pc namesrv.properties autoCreateTopicEnable=true &",
            0,
        ),
        ("-p stauts", 2),
        ("-p namesrv.properties", 2),
        ("-p namesrv.adminAllow=127.0.0.1", 2),
    ] {
        let args: Vec<_> = ["controller"].into_iter().chain(line.split(' ')).collect();
        let ended = home.run(&args);
        assert_eq!(ended.code, Some(code), "{line}: {ended:?}");
    }
}
