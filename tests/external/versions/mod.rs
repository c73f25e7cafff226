//! The short life of a topic with the oldest and the newest releases, which `interop` does not cover.

mod container;

use std::fs;
use std::net::SocketAddr;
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

/// Writes `NAME.properties`, and returns the broker's address.
fn write_broker_settings(home: &Path, server: &Server, name: &str, id: u32) -> SocketAddr {
    let [port] = free_ports();
    let (folder, server) = (home.display(), server.address);
    let role = if id == 0 { "ASYNC_MASTER" } else { "SLAVE" };
    let settings = format!(
        "namesrvAddr={server}\nbindAddress=127.0.0.1\nbrokerClusterName=c\nbrokerName={name}\nbrokerId={id}\n\
         brokerRole={role}\nlistenPort={port}\nbrokerIP1=127.0.0.1\nbrokerIP2=127.0.0.1\n\
         storePathRootDir={folder}/store-{name}\nmappedFileSizeCommitLog=16777216\n\
         mapedFileSizeCommitLog=16777216\nwaitTimeMillsInSendQueue=5000\n"
    );
    fs::write(home.join(format!("{name}.properties")), settings).unwrap();
    ([127, 0, 0, 1], port).into()
}

/// Writes `container.properties`, for a container with these brokers.
fn write_container_settings(home: &Path, server: &Server, names: &[&str]) {
    let ([port], server) = (free_ports(), server.address);
    let file = |name| format!("{}/{name}.properties", home.display());
    let files = Vec::from_iter(names.iter().map(file)).join(":");
    let settings = format!(
        "namesrvAddr={server}\nbindAddress=127.0.0.1\nlistenPort={port}\nbrokerConfigPaths={files}\n"
    );
    fs::write(home.join("container.properties"), settings).unwrap();
}

fn live(release: &str, module: &str, class: &str) {
    let (directory, cache) = (RunDir::new(&target()), target().join("interop"));
    let home = directory.path();
    let [brokers, tools] = [module, "tools"]
        .map(|name| Jars::of_artifact(&format!("rocketmq-{name}"), release, &cache).unwrap());
    brokers.make_home(home);
    let server = Server::with(&[("namesrv.cores", &cores(7))]);
    let address = write_broker_settings(home, &server, "broker", 0).to_string();
    write_container_settings(home, &server, &["broker"]);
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
    wait_until("the broker registers", LIMIT, || has_route("broker"));
    expect(ADMIN, "updateTopic -c c -t orders -r 1 -w 1", "success");
    wait_until("the topic has a route", LIMIT, || has_route("orders"));
    expect(ADMIN, "topicRoute -t orders", &address);
    expect(CLIENT, "orders hello", "received hello");
    broker.kill();
    wait_until("the broker leaves", LIMIT, || !has_route("orders"));
}
