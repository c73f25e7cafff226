//! When a rollout may go on to the next node.

use super::cluster::{Cluster, THREE};
use crate::server::controller::replica::{State, Voting};

#[tokio::test]
async fn first_node_of_a_rollout_passes_unless_it_would_replace_javas_state() {
    for (has_store, java_peers, expected) in [
        (false, &[][..], Voting::InNewGroup),
        (true, &["n1", "n2"], Voting::AwaitsPeers),
        (false, &["n2"], Voting::No),
    ] {
        let cluster = Cluster::new(&THREE);
        if has_store {
            cluster.run_java("n0", 1, &["a"]);
        }
        cluster.respond_as_java(java_peers);
        cluster.start(&["n0"]);
        cluster.advises("n0", State::Waiting, "waits for n1").await;
        assert_eq!(cluster.status("n0").voting, expected);
    }
}

#[tokio::test]
#[ignore = "waits: for elections"]
async fn voter_without_a_majority_passes_and_its_replaced_peer_does_not() {
    let cluster = Cluster::running(&THREE).await;
    cluster.stop(&["n2"]).await;
    cluster.replace_disks(&["n1"]).await;
    for (id, expected) in [("n0", Voting::AwaitsPeers), ("n1", Voting::No)] {
        cluster
            .advises(id, State::Running, "n1 (it has lost its store)")
            .await;
        assert_eq!(cluster.status(id).voting, expected);
    }
    cluster.start(&["n2"]);
    let votes = async || (cluster.status("n1").voting == Voting::Yes).then_some(());
    cluster.until("a vote", votes).await;
    cluster.stop(&["n0"]).await;
    cluster.add("second").await;
}
