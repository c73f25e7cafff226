//! A change costs what has changed. The work is counted in the slices of the examination of topics.

use super::server::Server;
use crate::route::kv::ORDER_TOPIC_CONFIG;

fn slices(server: &mut Server) -> usize {
    let present = server.begin_round();
    std::iter::from_fn(|| server.monitor.examine_topics(&present).then_some(())).count()
}

#[test]
fn death_and_return_cost_the_same_in_a_cluster_ten_times_as_large() {
    let topics_of = |group| Vec::from_iter((0..320).map(|number| format!("t{group}-{number}")));
    let [small, large] = [10, 100].map(|groups| {
        let mut server = Server::new(48 << 20);
        (0..groups).for_each(|group| server.register(group, 0, &topics_of(group), 6));
        (0..5).for_each(|group| server.register(group, 1, &[""; 0], 6));
        server.round();
        (0..5).for_each(|group| server.kill(group, 0));
        let death = slices(&mut server);
        (0..5).for_each(|group| server.register(group, 0, &topics_of(group), 6));
        death + slices(&mut server)
    });
    assert!(small >= 10 && large <= small + 2, "{small} and {large}");
}

#[test]
fn new_retry_topic_and_unchanged_registration_examine_no_ordered_topic() {
    let mut server = Server::new(48 << 20);
    let mut topics = Vec::from_iter((0..500).map(|number| format!("t{number}")));
    topics
        .iter()
        .for_each(|topic| server.set_kv(ORDER_TOPIC_CONFIG, topic, Some("b0:4;b1:4")));
    (0..5).for_each(|group| server.register(group, 0, &topics, 6));
    assert!(slices(&mut server) > 0);
    topics.push("%RETRY%g".to_owned());
    (0..5).for_each(|group| server.register(group, 0, &topics, 6));
    server.set_kv(ORDER_TOPIC_CONFIG, "t0", Some("b0:4"));
    assert_eq!(slices(&mut server), 0);
}
