//! Which slave wins when one of them has lost the leader.

use super::cluster::{ALL, Cluster, connection};
use super::node::beat;
use crate::controller::{BrokerId, Heartbeat, Options};

const AT_FOLLOWER: &[usize] = &[1];

/// Broker 2 has the better priority and this offset, and reaches only a follower. Broker 3 has the offset 100.
struct Scene {
    cluster: Cluster,
    offset: i64,
    can_use_relay: bool,
}

impl Scene {
    fn new(offset: i64, can_use_relay: bool) -> Self {
        Self {
            cluster: Cluster::new(3),
            offset,
            can_use_relay,
        }
    }

    /// Ends after `seconds`, or at a failover. Returns the master.
    fn run(&mut self, seconds: u64, nodes_of_master: &[usize]) -> Option<BrokerId> {
        let slaves = [(2, self.offset, 1, AT_FOLLOWER), (3, 100, 2, ALL)];
        for _ in 0..10 * seconds {
            for (id, max_offset, priority, nodes) in slaves {
                let beat = Heartbeat {
                    max_offset,
                    priority,
                    ..beat("a", id)
                };
                for node in nodes {
                    self.cluster.beat(*node, beat, connection(id));
                }
            }
            if self.can_use_relay {
                self.cluster.poll(connection(2).through(1));
            }
            self.cluster.run(100, &[(1, nodes_of_master)]);
            if self.cluster.master() != Some(1) {
                break;
            }
        }
        self.cluster.master()
    }

    fn kill_master(&mut self) -> Option<BrokerId> {
        self.cluster.close(1, ALL);
        self.run(1, &[])
    }
}

#[test]
fn relayed_slave_wins_only_with_a_longer_log_and_if_the_leader_can_serve_it() {
    for (offset, can_use_relay, cut_s, winner) in [
        (100, true, 60, 3),
        (100, false, 5, 3),
        (101, true, 60, 2),
        // The slave may still be looking for the relay.
        (101, false, 35, 2),
        (101, false, 41, 3),
    ] {
        let mut scene = Scene::new(offset, can_use_relay);
        assert_eq!(scene.run(cut_s, ALL), Some(1));
        assert_eq!(
            scene.kill_master(),
            Some(winner),
            "{offset} {can_use_relay} {cut_s}"
        );
    }
}

#[test]
fn unserved_slave_wins_if_it_is_the_only_one_in_sync() {
    let mut scene = Scene::new(100, false);
    let change = scene.cluster.leader.change_set("a", &[1, 2]);
    assert_eq!(scene.cluster.leader.send(&change).code, 0);
    scene.run(60, ALL);
    assert_eq!(scene.kill_master(), Some(2));
}

#[test]
fn unclean_election_takes_the_longest_log_even_of_an_unserved_slave() {
    let mut scene = Scene::new(101, false);
    let leader = &mut scene.cluster.leader;
    leader.rules.set_options(Options {
        elect_unclean_master: true,
        ..Options::default()
    });
    assert_eq!(leader.send(&leader.change_set("a", &[1])).code, 0);
    scene.run(60, ALL);
    assert_eq!(scene.kill_master(), Some(2));
}

#[test]
fn master_does_not_yield_to_a_slave_that_has_lost_the_leader_with_it() {
    for (set, can_use_relay, master) in [
        (&[1, 2, 3][..], false, 3),
        (&[1, 2, 3], true, 2),
        (&[1, 2], false, 1),
    ] {
        let mut scene = Scene::new(101, can_use_relay);
        let leader = &mut scene.cluster.leader;
        // A change to the same set is refused.
        leader.send(&leader.change_set("a", set));
        // The slave's last heartbeat reaches the leader a little later than the master's.
        scene
            .cluster
            .run(900, &[(1, AT_FOLLOWER), (2, ALL), (3, ALL)]);
        assert_eq!(scene.run(60, AT_FOLLOWER), Some(master), "{set:?}");
    }
}
