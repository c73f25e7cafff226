//! A server that lacks CPU time sheds lists, and does not blame its peers for its own lag.

use namesrv::connection::EndReason;
use namesrv::wire::codes::request::GET_TOPICS_BY_CLUSTER;
use testkit::request::Request;
use testkit::requests::route;

use super::crowd::{Crowd, frame, v2};

#[test]
fn a_starved_server_serves_all_routes_and_some_lists() {
    let mut crowd = Crowd::new(None);
    crowd.add_route("t", 1000);
    let list = Request::new(GET_TOPICS_BY_CLUSTER).with("cluster", "DefaultCluster");
    let served_of_200 = |crowd: &mut Crowd, request: &Request| {
        let peers = [(); 200].map(|()| crowd.connect());
        peers
            .iter()
            .for_each(|conn| crowd.send(*conn, &frame(request)));
        crowd.pass(2000);
        let codes = peers.map(|conn| crowd.peers[&conn].codes());
        assert!(codes.iter().all(|codes| matches!(codes[..], [0 | 2])));
        codes.iter().filter(|codes| codes[0] == 0).count()
    };
    crowd.starved_ms = 0..u64::MAX;
    assert_eq!(served_of_200(&mut crowd, &route("t")), 200);
    let lists = served_of_200(&mut crowd, &list);
    assert!((1..200).contains(&lists), "{lists}");
    crowd.starved_ms = 0..0;
    assert_eq!(served_of_200(&mut crowd, &list), 200);
}

#[test]
fn slow_consumers_are_evicted_only_after_the_server_has_caught_up() {
    let mut crowd = Crowd::new(v2(32));
    crowd.add_route("wide", 540_000);
    for (starved_ms, should_evict) in [(0..u64::MAX, false), (0..0, true)] {
        crowd.starved_ms = starved_ms;
        for _ in 0..6 {
            crowd.add_slow_consumers(10, &frame(&route("wide").in_zone("z")));
            crowd.pass(1000);
        }
        assert_eq!(crowd.ended(EndReason::Memory) > 0, should_evict);
    }
}
