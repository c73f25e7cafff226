//! A BrokerContainer whose brokers get only the changes of the broker list (106).
//!
//! Its brokers register over one connection, and share one table, which the container fills from its polls.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use super::{FLAGS, LIMIT, write_broker_settings, write_container_settings};
use crate::interop::static_topic::{count_lists, register_other, register_others};
use crate::interop::step;
use testkit::harness::{Server, target, wait_until};
use testkit::java::{Jars, program_log};
use testkit::ports::free_ports;
use testkit::process::{Process, poll};
use testkit::rundir::RunDir;

const MAIN: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/external/versions/Container.java"
);
/// In this time, the rotation repeats a twentieth of the list, so it cannot hide missed changes all over that list.
const CHANGE_LIMIT: Duration = Duration::from_secs(30);

/// Addresses by `NAME/ID`.
type Table = BTreeMap<String, String>;

#[test]
#[ignore = "java, extra: a real BrokerContainer polls for a minute"]
fn brokers_of_a_container_of_5_5_1_merge_partial_lists() {
    let (directory, cache) = (RunDir::new(&target()), target().join("interop"));
    let home = directory.path();
    let jars = Jars::of_artifact("rocketmq-container", "5.5.1", &cache).unwrap();
    jars.make_home(home);
    let [metrics_port] = free_ports();
    let metrics_address = format!("127.0.0.1:{metrics_port}");
    let server = Server::with(&[("namesrv.metricsAddress", &metrics_address)]);
    let (mut others, addresses) = register_others(server.address);
    let keys = (0..).map(|number| format!("other-{number}/0"));
    let mut expected = Table::from_iter(keys.zip(addresses));

    let members = [("a", 0), ("b", 0), ("c", 1)];
    let mut brokers = Vec::from(members.map(|(name, id)| {
        let address = write_broker_settings(home, &server, name, id);
        expected.insert(format!("{name}/{id}"), address.to_string());
        address
    }));
    write_container_settings(home, &server, &members.map(|(name, _)| name));
    let mut java = jars.java(None, MAIN, 512, home, &FLAGS);
    java.args(["-c", "container.properties"]);
    let mut container = Process::start("container", java, &home.join("output.log"));
    container.also_log(program_log(home));
    step("container: each broker gets the whole list", || {
        await_tables(home, &brokers, &expected, LIMIT);
    });

    // A poll before the container's first registration gets a full list.
    let full_lists = count_lists(metrics_port, "full");
    let mut move_others = |subnet, expected: &mut Table| {
        // The last one is new.
        for number in (0..=600).step_by(60) {
            let address = register_other(&mut others, number, subnet);
            expected.insert(format!("other-{number}/0"), address);
        }
    };
    step("container: each broker learns of new addresses", || {
        move_others(2, &mut expected);
        await_tables(home, &brokers, &expected, CHANGE_LIMIT);
    });
    step("container: the first broker leaves", || {
        let removed = brokers.remove(0);
        fs::write(home.join(format!("remove-{}", removed.port())), "").unwrap();
        wait_until("the broker is removed", LIMIT, || {
            !read_tables(home).contains_key(&removed)
        });
    });
    step("container: the others learn of new addresses", || {
        // A broker never removes a name from its table, so `a` stays there.
        move_others(3, &mut expected);
        await_tables(home, &brokers, &expected, CHANGE_LIMIT);
    });
    assert_eq!(count_lists(metrics_port, "full"), full_lists);
    assert!(count_lists(metrics_port, "changes") >= 2);
}

/// The table of each broker in the container. There is none until all have started.
fn read_tables(home: &Path) -> BTreeMap<SocketAddr, Table> {
    let file = fs::read(home.join("tables.json"));
    file.map_or_default(|json| serde_json::from_slice(&json).unwrap())
}

fn await_tables(home: &Path, brokers: &[SocketAddr], expected: &Table, limit: Duration) {
    let wanted = BTreeMap::from_iter(brokers.iter().map(|broker| (*broker, expected.clone())));
    poll(limit, || (read_tables(home) == wanted).then_some(()));
    assert_eq!(read_tables(home), wanted);
}
