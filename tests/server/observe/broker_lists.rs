//! The metrics of broker lists (106), the notice about their bandwidth, and lists after a stall.

use std::ops::Range;
use std::thread::sleep;
use std::time::Duration;

use serde_json::Value;

use crate::net::brokers::register;
use crate::observe::site::Site;
use testkit::harness::TEST_TIMEOUT;
use testkit::peer::Peer;
use testkit::process::wait_for;
use testkit::request::Request;
use testkit::requests::CLUSTER_INFO;

const LISTS: &str = "rocketmq_nameserver_broker_lists_total";
const BYTES: &str = "rocketmq_nameserver_broker_list_bytes_total";

/// Returns the bytes of all responses.
fn poll(peer: &mut Peer, count: usize) -> usize {
    peer.send(&Request::new(CLUSTER_INFO).json_frame().repeat(count));
    (0..count).map(|_| peer.read_frame().unwrap().len()).sum()
}

#[test]
fn lists_and_their_bytes_are_counted_by_kind() {
    let site = Site::with(&[("namesrv.brokerLists", "changes")]);
    let (mut broker, mut tool) = (site.server.connect(), site.server.connect());
    register(&mut broker, 0..50);
    for (kind, peer, count) in [("changes", &mut broker, 3), ("full", &mut tool, 40)] {
        let bytes = poll(peer, count);
        site.reaches(LISTS, &[("kind", kind)], count as f64);
        site.reaches(BYTES, &[("kind", kind)], bytes as f64);
    }
}

/// A connection with `brokers`, or a tool's if there are none, which polls with this version number.
fn poller(site: &Site, brokers: Range<usize>, version: i32) -> (Peer, Vec<u8>) {
    let mut peer = site.server.connect();
    register(&mut peer, brokers);
    (
        peer,
        Request::new(CLUSTER_INFO)
            .with_version(version)
            .json_frame(),
    )
}

/// Lets each peer poll as often as its weight says, until the page has the notice. Returns its causes.
fn causes_of_costly_lists(site: &Site, pollers: &mut [(usize, (Peer, Vec<u8>))]) -> String {
    let causes = || {
        let notices = site.json("/status")["notices"].clone();
        let mut texts = notices.as_array()?.iter().filter_map(Value::as_str);
        let found =
            texts.find_map(|text| text.split_once("Mbit/s, on average over the last minute. "));
        found.map(|(_, causes)| causes.to_owned())
    };
    assert_eq!(causes(), None);
    // The mean includes the time of the registrations, so a busy machine needs long.
    wait_for("the notice", 4 * TEST_TIMEOUT, || {
        for _ in 0..10 {
            for (weight, (peer, request)) in &mut *pollers {
                peer.send(&request.repeat(*weight));
                (0..*weight).for_each(|_| _ = peer.read_frame().unwrap());
            }
        }
        causes()
    })
}

/// The sentences without their percentages, which depend on the moment of the sample.
fn without_shares(causes: &str) -> Vec<&str> {
    let parts = causes.split(" % goes to ").skip(1);
    parts
        .map(|part| part.trim_end_matches(|c: char| c.is_ascii_digit() || c == ' '))
        .collect()
}

const VOUCH: &str = "which are not known to merge partial lists. If a release passes the checks in \
    docs/reference/broker-lists.md, add it to namesrv.brokerListReleases.";

#[test]
#[ignore = "heavy: reads full lists until the page has taken a sample"]
fn notice_about_costly_lists_names_the_releases_with_the_most_bytes() {
    let site = Site::with(&[("namesrv.brokerListReleases", "5.6.1")]);
    // The brokers of 5.3.3 and 5.6.1 get changes, although they are the most and poll most often.
    let mut pollers = [
        (20, poller(&site, 0..3000, 479)),
        (20, poller(&site, 3000..4994, 535)),
        (12, poller(&site, 4994..4995, 611)),
        (8, poller(&site, 4995..4996, 412)),
        (2, poller(&site, 4996..4997, i32::MAX)),
        (2, poller(&site, 4997..4998, i32::MIN)),
        (1, poller(&site, 4998..4999, 533)),
        (1, poller(&site, 4999..5000, 553)),
        (6, poller(&site, 0..0, 573)),
    ];
    let causes = causes_of_costly_lists(&site, &mut pollers);
    let brokers = format!(
        "brokers of 5.9.9, 5.0.0-SNAPSHOT, a release other than 5.x and 2 more, {VOUCH} \
         Replace each snapshot with a release."
    );
    let tools = "tools, and to brokers that have not registered yet or are not written in Java.";
    assert_eq!(without_shares(&causes), [&*brokers, tools]);
}

#[test]
#[ignore = "heavy: reads full lists until the page has taken a sample"]
fn notice_about_costly_lists_names_the_setting_and_no_small_cause() {
    let remove = "brokers. Remove namesrv.brokerLists=full to send them only what has changed.";
    let both = format!("brokers of 5.6.0, {VOUCH} Also remove namesrv.brokerLists=full.");
    let short = "brokers, because the list is short. Set namesrv.brokerLists=changes to send them only what has changed.";
    for (lists, brokers, version, expected) in [
        ("full", 1000, 479, remove),
        ("full", 1000, 533, &both),
        ("auto", 200, 533, short),
    ] {
        let site = Site::with(&[("namesrv.brokerLists", lists)]);
        let mut pollers = [
            (40, poller(&site, 0..brokers, version)),
            (1, poller(&site, 0..0, version)),
        ];
        let causes = causes_of_costly_lists(&site, &mut pollers);
        assert_eq!(without_shares(&causes), [expected]);
    }
}

#[test]
#[ignore = "waits: a broker does not poll for half a minute"]
fn a_gap_between_polls_restarts_the_list_unless_the_server_has_stalled() {
    let sites = [(); 2].map(|()| Site::start());
    let mut brokers = sites.each_ref().map(|site| {
        let mut broker = site.server.connect();
        register(&mut broker, 0..500);
        assert!(poll(&mut broker, 1) > 32 << 10);
        broker
    });
    sites[1].server.signal("STOP");
    sleep(Duration::from_secs(31));
    // One poll waits out the stall in the socket, and one follows the core's next sweep.
    brokers[1].send(&Request::new(CLUSTER_INFO).json_frame());
    sites[1].server.signal("CONT");
    assert!(brokers[1].read_frame().unwrap().len() < 4096);
    sleep(Duration::from_secs(1));
    assert!(poll(&mut brokers[1], 1) < 4096);
    assert!(poll(&mut brokers[0], 1) > 32 << 10);
}
