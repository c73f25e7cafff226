//! Which repeated registrations skip the writer. In a mass start, its queue is seconds long.

use testkit::answer::read_answers;
use testkit::node::Node;
use testkit::request::Request;
use testkit::requests::Broker;

fn member(id: i64, zone: &str) -> Request {
    let addr = &format!("10.0.0.{id}:10911");
    let request = Broker { name: "b", addr }.register(1, &["t", "u"]);
    request
        .set("brokerId", &id.to_string())
        .with("enableActingMaster", "true")
        .with("__ZONE_NAME", zone)
}

/// Whether the repeated registration of `first` reaches the writer after `second` has joined.
fn is_applied_again(first: &Request, second: &Request) -> bool {
    let mut node = Node::new(&[], true);
    let (one, other) = (node.connect(), node.connect());
    for (conn, request) in [(one, first), (other, second), (one, first)] {
        let response = node.send(conn, &request.json_frame(), 0);
        assert_eq!(read_answers(&response).unwrap()[0].1.code, 0);
    }
    node.commands == 3
}

#[test]
fn a_member_with_a_higher_id_leaves_a_repeated_registration_unchanged() {
    assert!(!is_applied_again(&member(0, "z"), &member(1, "z")));
    assert!(!is_applied_again(&member(1, "z"), &member(2, "z")));
}

#[test]
fn a_new_lowest_id_or_zone_makes_it_count_again() {
    assert!(is_applied_again(&member(2, "z"), &member(1, "z")));
    assert!(is_applied_again(&member(0, "z"), &member(1, "other")));
}
