//! Which slave wins when one of them has lost the leader.

use super::cluster::{ALL, Cluster, connection};
use super::node::{beat, designate};
use crate::controller::{BrokerId, Heartbeat, Options, Wait};

const AT_FOLLOWER: &[usize] = &[1];

/// Broker 2 has the better priority and this offset, and reaches only a follower. Broker 3 has the offset 100.
struct Scene {
    cluster: Cluster,
    offset: i64,
}

impl Scene {
    fn new(offset: i64) -> Self {
        Self {
            cluster: Cluster::new(3),
            offset,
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
fn relayed_slave_wins_only_with_a_longer_log() {
    for (offset, cut_s, winner) in [(100, 5, 3), (100, 60, 3), (101, 5, 2), (101, 60, 2)] {
        let mut scene = Scene::new(offset);
        assert_eq!(scene.run(cut_s, ALL), Some(1));
        assert_eq!(scene.kill_master(), Some(winner), "{offset} {cut_s}");
    }
}

#[test]
fn relayed_slave_wins_if_it_is_the_only_one_in_sync() {
    let mut scene = Scene::new(100);
    let change = scene.cluster.leader.change_set("a", &[1, 2]);
    assert_eq!(scene.cluster.leader.send(&change).code, 0);
    scene.run(60, ALL);
    assert_eq!(scene.kill_master(), Some(2));
}

#[test]
fn unclean_election_takes_the_longest_log_even_of_a_relayed_slave() {
    let mut scene = Scene::new(101);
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
fn election_waits_for_a_slave_whose_follower_cannot_relay() {
    for is_repaired in [true, false] {
        let mut scene = Scene::new(101);
        scene.cluster.followers[0].relays_nothing = true;
        scene.run(60, ALL);
        scene.kill_master();
        assert_eq!(scene.run(60, &[]), Some(1));
        let leader = &mut scene.cluster.leader;
        assert_eq!(leader.wait(), Some(Wait::MemberAtPeer { member: 2 }));
        if is_repaired {
            scene.cluster.followers[0].relays_nothing = false;
            assert_eq!(scene.run(2, &[]), Some(2));
        } else {
            assert_eq!(leader.send(&designate("a", 3)).code, 0);
        }
    }
}

#[test]
fn winner_that_has_not_stored_its_epoch_shows_its_role_by_a_write_or_a_slave() {
    for writes in [true, false] {
        let mut scene = Scene::new(101);
        scene.run(10, ALL);
        assert_eq!(scene.kill_master(), Some(2));
        let beat = Heartbeat {
            epoch: 1,
            max_offset: 101 + i64::from(writes),
            ..beat("a", 2)
        };
        scene.cluster.beat(1, beat, connection(2));
        scene.cluster.run(100, &[(3, ALL)]);
        let leader = &mut scene.cluster.leader;
        if !writes {
            assert_eq!(leader.send(&leader.change_set("a", &[2, 3])).code, 0);
        }
        assert_eq!(leader.wait(), None);
    }
}

#[test]
fn winner_that_has_not_learned_its_role_is_reported() {
    let mut scene = Scene::new(101);
    scene.run(10, ALL);
    assert_eq!(scene.kill_master(), Some(2));
    for (epoch, wait) in [(1, Some(Wait::MasterLacksRole { master: 2 })), (2, None)] {
        let beat = Heartbeat {
            epoch,
            ..beat("a", 2)
        };
        scene.cluster.beat(1, beat, connection(2));
        scene.cluster.run(100, &[(3, ALL)]);
        assert_eq!(scene.cluster.leader.wait(), wait);
    }
}
