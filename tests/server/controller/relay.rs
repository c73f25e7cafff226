//! Followers relay for the brokers that the leader cannot hear.

use std::thread::sleep;
use std::time::{Duration, Instant};

use super::{
    Member, NOT_LEADER, Node, ask_all, ask_many, connect_from, field, form_pair, get_group,
    leader_of,
};
use testkit::harness::{TEST_TIMEOUT, wait_until};
use testkit::peer::Peer;
use testkit::request::Request;

const LEADER: usize = 0;
const ALL: &[usize] = &[0, 1, 2];
const SYSTEM_BUSY: i32 = 2;
const NO_PERMISSION: i32 = 16;
const HEARTBEAT_PAUSE: Duration = Duration::from_millis(200);
/// Several exchanges among the controllers.
const EXCHANGES: Duration = Duration::from_secs(2);
/// The timeout of the brokers. A failover that takes much less was caused by a close.
const LONG_TIMEOUT_MS: u64 = 600_000;

/// A broker with its connections, by the index of the node.
struct Broker {
    member: Member,
    timeout_ms: u64,
    peers: [Option<Peer>; 3],
}

/// The first node is the leader. Brokers connect from 127.0.0.2.
struct Scene {
    nodes: Vec<Node>,
    brokers: Vec<Broker>,
}

impl Scene {
    /// Each group has a master and a slave in sync, which reach all nodes. They are in `brokers` in that order.
    fn new(groups: &[&str], timeout_ms: u64) -> Self {
        let nodes = Node::group::<3>(&[]);
        wait_until("a group", TEST_TIMEOUT, || {
            nodes[0].command(&["status"]).code == Some(0)
        });
        let leader = leader_of(&nodes.each_ref());
        let mut nodes = Vec::from(nodes);
        nodes.swap(LEADER, leader);
        let mut scene = Self {
            nodes,
            brokers: Vec::new(),
        };
        for name in groups {
            let members = [1, 2].map(|id| Member::new(name, id));
            let _first_connections = form_pair(&scene.nodes[LEADER], &members[0], &members[1]);
            for member in members {
                let peers = [0, 1, 2].map(|node| Some(connect_from(2, scene.nodes[node].address)));
                scene.brokers.push(Broker {
                    member,
                    timeout_ms,
                    peers,
                });
            }
            scene.beat();
        }
        scene
    }

    /// Closes the broker's other connections.
    fn keep_only(&mut self, broker: usize, nodes: &[usize]) {
        for node in ALL.iter().filter(|node| !nodes.contains(node)) {
            self.brokers[broker].peers[*node] = None;
        }
    }

    fn beat(&mut self) {
        for Broker {
            member,
            timeout_ms,
            peers,
        } in &mut self.brokers
        {
            for peer in peers.iter_mut().flatten() {
                ask_all(peer, &[member.heartbeat_with_timeout(-1, *timeout_ms)]);
            }
        }
    }

    fn beat_until(&mut self, what: &str, mut is_done: impl FnMut(&mut Self) -> bool) {
        wait_until(what, TEST_TIMEOUT, || {
            self.beat();
            sleep(HEARTBEAT_PAUSE);
            is_done(self)
        });
    }

    fn beat_for(&mut self, duration: Duration) {
        let start = Instant::now();
        self.beat_until("time has passed", |_| start.elapsed() >= duration);
    }

    fn peer(&mut self, broker: usize, node: usize) -> &mut Peer {
        self.brokers[broker].peers[node].as_mut().unwrap()
    }

    fn names_itself(&mut self, broker: usize, node: usize) -> bool {
        let answer = self.peer(broker, node).ask(&Request::new(1005));
        field(&answer, "controllerLeaderAddress") == Some(&self.nodes[node].address.to_string())
    }

    /// Leaves the broker only this node, and waits until that node serves it.
    fn isolate_at(&mut self, broker: usize, node: usize) {
        self.keep_only(broker, &[node]);
        self.beat_until("the node serves the broker", |scene| {
            scene.names_itself(broker, node)
        });
    }

    fn await_master(&mut self, name: &str, master: (Option<i64>, i64)) {
        self.beat_until("the failover", |scene| {
            scene.nodes[LEADER].master_of(name) == master
        });
    }

    /// Repeats a broker's poll until it succeeds, and returns the master's id and epoch.
    fn poll(&mut self, broker: usize, node: usize) -> (i64, i64) {
        let (request, mut state) = (get_group(&self.brokers[broker].member.name), None);
        self.beat_until("a response to the poll", |scene| {
            let answer = scene.peer(broker, node).ask(&request);
            let number = |key| field(&answer, key).map(|text| text.parse().unwrap());
            state = number("masterBrokerId").zip(number("masterEpoch"));
            state.is_some()
        });
        state.unwrap()
    }

    /// The node no longer gets heartbeats, because it would not respond to them.
    fn freeze(&mut self, node: usize) -> Vec<Peer> {
        self.nodes[node].server.signal("STOP");
        let brokers = self.brokers.iter_mut();
        brokers
            .filter_map(|broker| broker.peers[node].take())
            .collect()
    }
}

#[test]
#[ignore = "waits: for elections"]
fn masters_that_reach_one_controller_each_stay_and_change_their_sets() {
    let mut scene = Scene::new(&["a", "b", "c"], LONG_TIMEOUT_MS);
    scene.beat_for(EXCHANGES);
    assert!(!scene.names_itself(2, 1));
    assert_eq!(scene.peer(2, 1).ask(&get_group("b")).code, NOT_LEADER);

    for node in ALL {
        scene.isolate_at(2 * node, *node);
    }
    for (node, name) in ["a", "b", "c"].into_iter().enumerate() {
        let master = Member::new(name, 1);
        ask_all(scene.peer(2 * node, node), &[master.change_set(1, &[1], 2)]);
        let mut second_connection = connect_from(2, scene.nodes[node].address);
        ask_all(&mut second_connection, &[master.change_set(1, &[1, 2], 3)]);
        assert_eq!(scene.nodes[LEADER].master_of(name), (Some(1), 1));
    }

    let [of_leader, of_tool] = [0, 1].map(|node| scene.nodes[node].ask(&Request::new(1005)));
    let of_broker = scene.peer(2, 1).ask(&Request::new(1005));
    for (key, answer) in [
        ("controllerLeaderAddress", &of_tool),
        ("controllerLeaderId", &of_broker),
    ] {
        assert_eq!(field(answer, key), field(&of_leader, key));
    }
    assert_eq!(field(&of_broker, "isLeader"), Some("false"));
    for request in [
        Request::new(1006).with_bytes(r#"["b"]"#),
        Member::new("b", 2).elect().with("designateElect", "true"),
        Request::new(1011).with("brokerName", "b"),
    ] {
        assert_eq!(
            scene.peer(2, 1).ask(&request).code,
            NOT_LEADER,
            "{request:?}"
        );
    }

    // A broker that starts in the same BrokerContainer shares the connection, and so has the follower's address too.
    ask_all(scene.peer(2, 1), &[Member::new("new", 1).claim_id()]);

    let problem = [
        "cannot hear the master of 2 broker names",
        "served by n",
        "Check the network",
    ];
    scene.nodes[LEADER].server.wait_for_log(&problem);
    let status = scene.nodes[LEADER].command(&["status"]);
    assert!(
        problem.iter().all(|words| status.stdout.contains(words)),
        "{status:?}"
    );

    let has_logged_end = |scene: &mut Scene| {
        let log = scene.nodes[LEADER].server.log();
        log.contains("no longer misses a master")
    };
    assert!(!has_logged_end(&mut scene));
    for master in [2, 4] {
        scene.brokers[master].peers[LEADER] = Some(connect_from(2, scene.nodes[LEADER].address));
    }
    scene.beat_until("the log says that the problem has ended", has_logged_end);
}

#[test]
#[ignore = "waits: for elections"]
fn slave_that_reaches_only_a_follower_is_elected_and_learns_that_by_polling() {
    let mut scene = Scene::new(&["a", "b"], LONG_TIMEOUT_MS);
    scene.isolate_at(1, 2);
    scene.keep_only(0, &[]);
    scene.await_master("a", (Some(2), 2));
    assert_eq!(scene.poll(1, 2), (2, 2));
}

#[test]
#[ignore = "waits: for elections"]
fn follower_relays_the_death_of_a_master() {
    let mut scene = Scene::new(&["a", "b"], LONG_TIMEOUT_MS);
    // For 10 seconds after a stall of its own, a follower takes no close for a death. So the master dies repeatedly.
    wait_until("the failover", 3 * TEST_TIMEOUT, || {
        scene.brokers[0].peers[1] = Some(connect_from(2, scene.nodes[1].address));
        scene.isolate_at(0, 1);
        scene.keep_only(0, &[]);
        scene.beat_for(EXCHANGES);
        scene.nodes[LEADER].master_of("a") == (Some(2), 2)
    });
}

#[test]
#[ignore = "waits: for a broker's timeout"]
fn master_is_replaced_when_its_only_controller_is_cut_off() {
    let mut scene = Scene::new(&["a", "b"], 6000);
    scene.isolate_at(0, 1);
    let _open_connections = scene.freeze(1);
    scene.await_master("a", (Some(2), 2));
}

#[test]
#[ignore = "waits: for elections"]
fn master_that_reaches_only_a_follower_outlasts_the_leader() {
    let mut scene = Scene::new(&["a", "b"], LONG_TIMEOUT_MS);
    scene.isolate_at(0, 1);
    // The next leader is the other node that has lost the master.
    let answer = scene.nodes[2].ask(&Request::new(1005));
    let address = format!(":{}", scene.nodes[2].address);
    let mut peers = field(&answer, "peers").unwrap().split(';');
    let id = peers.find_map(|peer| peer.strip_suffix(&address)).unwrap();
    ask_all(
        &mut scene.nodes[LEADER].connect(),
        &[Request::new(30005).with("peerId", id)],
    );
    let _open_connections = scene.freeze(LEADER);
    scene.beat_until("the next leader", |scene| scene.nodes[2].is_leader());
    scene.beat_for(2 * EXCHANGES);
    assert_eq!(scene.poll(0, 1), (1, 1));
}

#[test]
#[ignore = "waits: for elections and a broker's timeout"]
fn master_that_reaches_only_the_leader_keeps_its_timeout_when_that_stops() {
    const TIMEOUT_MS: u64 = 12_000;
    let mut scene = Scene::new(&["a", "b"], TIMEOUT_MS);
    scene.keep_only(0, &[LEADER]);
    // By then, both followers take the master for dead, even after a stall of their own.
    scene.beat_for(Duration::from_millis(TIMEOUT_MS));
    let stopped_at = Instant::now();
    let _open_connections = scene.freeze(LEADER);
    scene.beat_until("the failover", |scene| {
        let mut others = scene.nodes[1..].iter();
        others.any(|node| node.is_leader() && node.master_of("a") == (Some(2), 2))
    });
    // Without its timeout, the master lasts only for an election and one query.
    assert!(stopped_at.elapsed() > Duration::from_millis(TIMEOUT_MS * 2 / 3));
}

#[test]
#[ignore = "waits: for the timeout of a forwarded request"]
fn follower_refuses_a_request_for_which_the_leader_has_no_response() {
    let mut scene = Scene::new(&["a", "b"], LONG_TIMEOUT_MS);
    scene.isolate_at(0, 1);
    assert_eq!(scene.poll(0, 1), (1, 1));
    let _open_connections = scene.freeze(LEADER);
    let asked_at = Instant::now();
    assert_eq!(scene.peer(0, 1).ask(&get_group("a")).code, NOT_LEADER);
    // A follower that does not forward refuses at once, and after 3 seconds a broker has given up.
    let waited = asked_at.elapsed();
    assert!((2000..3000).contains(&waited.as_millis()), "{waited:?}");
}

#[test]
#[ignore = "waits: for elections"]
fn status_warns_of_a_master_that_only_the_leader_hears() {
    const WARNING: &str = "hears the master of 1 broker name: a. Do not stop n";
    let mut scene = Scene::new(&["a", "b"], LONG_TIMEOUT_MS);
    let status = |scene: &Scene| scene.nodes[2].command(&["status"]);
    scene.keep_only(0, &[LEADER, 1]);
    scene.beat_for(EXCHANGES);
    scene.beat_until("one follower that misses a master is no problem", |scene| {
        status(scene).code == Some(0)
    });
    scene.keep_only(0, &[LEADER]);
    scene.beat_until("the warning", |scene| {
        let status = status(scene);
        status.code == Some(1) && status.stdout.contains(WARNING)
    });
    scene.brokers[0].peers[2] = Some(connect_from(2, scene.nodes[2].address));
    scene.beat_until("the warning ends", |scene| status(scene).code == Some(0));
}

#[test]
#[ignore = "waits: for elections"]
fn relayed_broker_must_pass_the_leaders_own_access_rules() {
    let mut scene = Scene::new(&["a", "b"], LONG_TIMEOUT_MS);
    scene.isolate_at(0, 1);
    assert_eq!(scene.poll(0, 1), (1, 1));
    let leader = &scene.nodes[LEADER].server;
    let file = leader.home.path("namesrv.properties");
    let settings = leader.home.read("namesrv.properties");
    std::fs::write(file, format!("{settings}\nnamesrv.brokerAllow=127.0.0.1\n")).unwrap();
    leader.signal("HUP");
    wait_until("the refusal", TEST_TIMEOUT, || {
        scene.peer(0, 1).ask(&get_group("a")).code == NO_PERMISSION
    });
    (scene.nodes[LEADER].server).wait_for_log(&["GET_REPLICA_INFO", "127.0.0.2"]);
}

#[test]
#[ignore = "waits: for elections"]
fn follower_refuses_a_request_that_is_too_large_for_the_relay() {
    let mut scene = Scene::new(&["a", "b"], LONG_TIMEOUT_MS);
    scene.isolate_at(0, 1);
    let request = get_group("a").with("padding", &"x".repeat(4096));
    assert_eq!(scene.peer(0, 1).ask(&request).code, SYSTEM_BUSY);
    assert_eq!(scene.poll(0, 1), (1, 1));
}

#[test]
#[ignore = "alone, extra: on a busy machine, 5,000 brokers cost a debug build the leader's lease"]
fn all_masters_of_5000_brokers_lose_the_leader_at_once() {
    let scene = Scene::new(&[], LONG_TIMEOUT_MS);
    let names: Vec<_> = (0..2500).map(|number| format!("g{number}")).collect();
    let [masters, slaves] =
        [1, 2].map(|id| Vec::from_iter(names.iter().map(|name| Member::new(name, id))));
    let beat = |peer: &mut Peer, brokers: &[Member]| {
        ask_many(peer, brokers.iter().map(|it| it.heartbeat(-1)))
    };
    let [mut of_masters, mut of_slaves] =
        [(); 2].map(|()| Vec::from_iter(scene.nodes.iter().map(Node::connect)));
    ask_many(
        &mut of_masters[LEADER],
        masters.iter().chain(&slaves).map(Member::claim_id),
    );
    for node in ALL {
        beat(&mut of_masters[*node], &masters);
        beat(&mut of_slaves[*node], &slaves);
    }
    let start = |master: &Member| [master.elect(), master.change_set(1, &[1, 2], 1)];
    ask_many(&mut of_masters[LEADER], masters.iter().flat_map(start));
    let leadership = || {
        scene.nodes[LEADER]
            .server
            .log()
            .matches("the controllers have a leader")
            .count()
    };
    let leaderships = leadership();

    let mut to_follower = of_masters.remove(1);
    drop(of_masters);
    let mut unserved = names;
    wait_until("all masters are served", TEST_TIMEOUT, || {
        beat(&mut to_follower, &masters);
        of_slaves.iter_mut().for_each(|peer| beat(peer, &slaves));
        let polls: Vec<_> = unserved
            .iter()
            .take(1000)
            .map(|name| get_group(name).binary_frame())
            .collect();
        to_follower.send(&polls.concat());
        let answers = to_follower.answers(polls.len());
        if answers.iter().all(|(_, answer)| answer.code == 0) {
            assert!(
                answers
                    .iter()
                    .all(|(_, answer)| field(answer, "masterEpoch") == Some("1"))
            );
            unserved.drain(..polls.len());
        }
        unserved.is_empty()
    });
    assert!(scene.nodes[LEADER].is_leader());
    assert_eq!(leadership(), leaderships);
}
