//! The short life of a topic with the oldest and the newest releases, which `interop` does not cover.

use std::fs;
use std::path::Path;
use std::time::Duration;

use testkit::harness::{Server, cores, target, wait_until};
use testkit::java::Jars;
use testkit::ports::free_ports;
use testkit::process::Process;
use testkit::requests::route;
use testkit::rundir::RunDir;

const LIMIT: Duration = Duration::from_secs(120);
const ADMIN: &str = "org.apache.rocketmq.tools.command.MQAdminStartup";
const CLIENT: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/external/versions/RoundTrip.java"
);
const FLAGS: [&str; 4] = [
    "-Drocketmq.broker.diskSpaceWarningLevelRatio=0.99",
    "--add-exports=java.base/jdk.internal.ref=ALL-UNNAMED",
    "--add-opens=java.base/java.nio=ALL-UNNAMED",
    "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED",
];

#[test]
#[ignore = "manual: downloads four releases, and runs their programs"]
fn brokers_clients_and_mqadmin_of_old_and_new_releases_work() {
    for release in ["4.2.0", "4.7.1", "5.0.0", "5.5.1"] {
        live(release, "broker", "BrokerStartup");
    }
}

#[test]
#[ignore = "manual: runs a BrokerContainer"]
fn a_broker_in_a_container_works() {
    live("5.3.3", "container", "BrokerContainerStartup");
}

/// Writes `broker.properties` and `container.properties`, and returns the broker's address.
fn write_settings(home: &Path, server: &Server) -> String {
    let [port, container_port] = free_ports();
    let (folder, server) = (home.display(), server.address);
    let common = format!("namesrvAddr={server}\nbindAddress=127.0.0.1\n");
    let broker = format!(
        "{common}brokerClusterName=c\nbrokerName=b\nbrokerId=0\nlistenPort={port}\nbrokerIP1=127.0.0.1\n\
         brokerIP2=127.0.0.1\nstorePathRootDir={folder}/store\nmappedFileSizeCommitLog=16777216\n\
         mapedFileSizeCommitLog=16777216\nwaitTimeMillsInSendQueue=5000\n"
    );
    let container = format!(
        "{common}listenPort={container_port}\nbrokerConfigPaths={folder}/broker.properties\n"
    );
    fs::write(home.join("broker.properties"), broker).unwrap();
    fs::write(home.join("container.properties"), container).unwrap();
    format!("127.0.0.1:{port}")
}

fn live(release: &str, module: &str, class: &str) {
    let (directory, cache) = (RunDir::new(&target()), target().join("interop"));
    let home = directory.path();
    let [brokers, tools] = [module, "tools"]
        .map(|name| Jars::of_artifact(&format!("rocketmq-{name}"), release, &cache).unwrap());
    brokers.make_home(home);
    let server = Server::with(&[("namesrv.cores", &cores(7))]);
    let address = write_settings(home, &server);
    let start = |jars: &Jars, main: &str, args: &str, log: &str| {
        let mut java = jars.java(None, main, 256, home, &FLAGS);
        java.args(args.split(' '))
            .env("NAMESRV_ADDR", server.address.to_string());
        Process::start(main, java, &home.join(log))
    };
    let expect = |main: &str, args: &str, wanted: &str| {
        start(&tools, main, args, "tool.log").wait_for_end(LIMIT);
        let output = fs::read_to_string(home.join("tool.log")).unwrap();
        fs::remove_file(home.join("tool.log")).unwrap();
        assert!(output.contains(wanted), "{release}, {args}: {output}");
    };
    let has_route = |topic| server.connect().ask(&route(topic)).code == 0;

    let main = format!("org.apache.rocketmq.{module}.{class}");
    let broker = start(
        &brokers,
        &main,
        &format!("-c {module}.properties"),
        "broker.log",
    );
    wait_until("the broker registers", LIMIT, || has_route("b"));
    expect(ADMIN, "updateTopic -c c -t orders -r 1 -w 1", "success");
    wait_until("the topic has a route", LIMIT, || has_route("orders"));
    expect(ADMIN, "topicRoute -t orders", &address);
    expect(CLIENT, "orders hello", "received hello");
    broker.kill();
    wait_until("the broker leaves", LIMIT, || !has_route("orders"));
}
