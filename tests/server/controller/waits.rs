//! `status`, `why` and the pages name each wait that keeps messages from being lost, and the way out.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::{Member, Node, ask_all, form_pair, leader_of, remark};
use crate::observe::cluster::registration;
use testkit::harness::{TEST_TIMEOUT, wait_until};
use testkit::peer::Peer;
use testkit::ports::refusing_address;
use testkit::request::Request;

const PAGE: (&str, &str) = ("namesrv.adminAddress", "127.0.0.1:0");
const ELECT_MASTER_FAILED: i32 = 2012;
const TIMEOUT_MS: u64 = 4000;
const HEARTBEAT_PAUSE: Duration = Duration::from_millis(200);

fn heartbeat(id: i64, offset: u128, timeout_ms: u64) -> Request {
    let request = Member::new("a", id).heartbeat_with_timeout(1, timeout_ms);
    request.set("maxOffset", &offset.to_string())
}

/// The routes of the topic `t` keep the master of `a` while the returned connection is open.
fn register_master(node: &Node) -> Peer {
    let mut master = node.server.connect();
    master.ask(&registration("a", 0, 1, &["t"]));
    master
}

/// Calls `beat` until the command, the page of the groups and `why` have all these words.
fn wait_for_words(node: &Node, words: &[&str], mut beat: impl FnMut()) {
    wait_until(words[0], 2 * TEST_TIMEOUT, || {
        beat();
        sleep(HEARTBEAT_PAUSE);
        let has_words = |text: &str| words.iter().all(|it| text.contains(it));
        let fails_with_words = || {
            let status = node.command(&["status"]);
            status.code == Some(1) && has_words(&status.stdout)
        };
        has_words(&node.page("/controller-groups"))
            && has_words(&node.page("/why?topic=t"))
            && fails_with_words()
    });
}

#[test]
#[ignore = "waits: for the timeouts of brokers"]
fn silent_master_stays_while_its_slave_copies_and_then_while_it_has_no_successor() {
    let node = Node::start(&[PAGE]);
    let [mut master, mut slave] = form_pair(&node, &Member::new("a", 1), &Member::new("a", 2));
    let (_route, start) = (register_master(&node), Instant::now());
    ask_all(&mut master, &[heartbeat(1, 0, TIMEOUT_MS)]);
    wait_for_words(&node, &["broker 2 still grows", "electMaster"], || {
        ask_all(
            &mut slave,
            &[heartbeat(2, start.elapsed().as_millis(), TIMEOUT_MS)],
        );
    });
    drop(slave);
    let words = [
        "no slave is both alive and in sync",
        "enableElectUncleanMaster",
    ];
    wait_for_words(&node, &words, || {
        ask_all(
            &mut node.connect(),
            &[Member::new("other", 1).heartbeat(-1)],
        );
    });
    assert_eq!(node.master_of("a"), (Some(1), 1));
}

#[test]
#[ignore = "waits: a slave lags for 20 seconds"]
fn slave_that_lags_is_refused_and_does_not_replace_its_master() {
    let node = Node::start(&[PAGE]);
    let [mut master, mut slave] = form_pair(&node, &Member::new("a", 1), &Member::new("a", 2));
    let _route = register_master(&node);
    wait_for_words(
        &node,
        &["lags by at least 2", "enableElectUncleanMaster"],
        || {
            ask_all(&mut master, &[heartbeat(1, 100, 600_000)]);
            ask_all(&mut slave, &[heartbeat(2, 99, 600_000)]);
        },
    );
    let refusal = node.ask(&Member::new("a", 2).elect().with("designateElect", "true"));
    assert_eq!(refusal.code, ELECT_MASTER_FAILED);
    assert!(remark(&refusal).contains("lags by at least"), "{refusal}");
    drop(master);
    wait_until("the way out", TEST_TIMEOUT, || {
        ask_all(&mut slave, &[heartbeat(2, 99, 600_000)]);
        let status = node.command(&["status"]).stdout;
        status.contains("only the brokers of the sync-state set [1]")
    });
    assert_eq!(node.master_of("a"), (None, 2));
}

#[test]
#[ignore = "waits: for elections"]
fn follower_that_cannot_connect_to_the_leader_fails_the_status_and_can_delay_an_election() {
    let nodes = Node::group::<3>(&[PAGE]);
    wait_until("a group", TEST_TIMEOUT, || {
        nodes[0].command(&["status"]).code == Some(0)
    });
    let index = leader_of(&nodes.each_ref());
    let mut nodes = Vec::from(nodes);
    let leader = nodes.remove(index);
    let home = nodes.remove(0).server.kill();
    let settings = home.read("namesrv.properties");
    let (right, wrong) = (leader.address.to_string(), refusing_address().to_string());
    fs::write(
        home.path("namesrv.properties"),
        settings.replace(&right, &wrong),
    )
    .unwrap();
    let follower = Node::in_home(home);
    wait_until("the problem", TEST_TIMEOUT, || {
        let status = leader.command(&["status"]);
        status.code == Some(1) && status.stdout.contains("cannot connect to the leader")
    });

    let _route = register_master(&leader);
    let mut slave = follower.connect();
    ask_all(&mut slave, &[heartbeat(2, 0, 600_000)]);
    drop(form_pair(
        &leader,
        &Member::new("a", 1),
        &Member::new("a", 2),
    ));
    let words = [
        "waits for broker 2",
        "only other controllers hear",
        "electMaster",
    ];
    wait_for_words(&leader, &words, || {
        ask_all(&mut slave, &[heartbeat(2, 0, 600_000)]);
    });
}

#[test]
#[ignore = "waits: for the controller's reports"]
fn broker_that_has_lost_its_tail_waits_until_the_other_id_is_cleaned() {
    let (node, member) = (Node::start(&[PAGE]), Member::new("a", 1));
    let mut peers = form_pair(&node, &member, &Member::new("a", 2));
    let _route = register_master(&node);
    for (id, peer) in (1..).zip(&mut peers) {
        ask_all(peer, &[heartbeat(id, 50, TIMEOUT_MS)]);
    }
    drop(peers);
    let mut returned = node.connect();
    wait_until("the group has no master", TEST_TIMEOUT, || {
        ask_all(&mut returned, &[Member::new("other", 1).heartbeat(-1)]);
        node.master_of("a").0.is_none()
    });
    let words = ["lost the end of its log", "cleanBrokerMetadata -b 2"];
    wait_for_words(&node, &words, || {
        ask_all(&mut returned, &[heartbeat(1, 30, TIMEOUT_MS)]);
        assert_eq!(returned.ask(&member.elect()).code, ELECT_MASTER_FAILED);
    });
    wait_until("the log names the wait", TEST_TIMEOUT, || {
        ask_all(&mut returned, &[heartbeat(1, 30, TIMEOUT_MS)]);
        let log = node.server.log();
        log.lines()
            .any(|it| it.contains("NO_ELECTED_MASTER") && it.contains(words[0]))
    });
    let clean = member.request(1011).with("brokerControllerIdsToClean", "2");
    let beat = heartbeat(1, 30, TIMEOUT_MS);
    ask_all(&mut returned, &[clean, beat, member.elect()]);
    assert_eq!(node.master_of("a"), (Some(1), 3));
}

#[test]
#[ignore = "waits: for the controller's reports"]
fn status_names_the_copy_of_a_living_broker_and_its_remedy() {
    let (node, member) = (Node::start(&[]), Member::new("a", 1));
    let [mut master, _slave] = form_pair(&node, &member, &Member::new("a", 2));
    let registration = member.request(1003).with("brokerId", "1");
    let registration = registration.with("brokerAddress", "127.0.0.2:10911");
    let server = node.server.address.to_string();
    wait_until("the problem", TEST_TIMEOUT, || {
        assert_eq!(node.ask(&registration).code, 2010);
        ask_all(&mut master, &[member.heartbeat(1)]);
        let status = node.server.home.run(&["status", "-n", &server]);
        let words = ["BROKER_CONFLICT", "127.0.0.2:10911", "brokerIdentity"];
        status.code == Some(1) && words.iter().all(|it| status.stdout.contains(it))
    });
}
