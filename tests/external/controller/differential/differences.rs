//! The requests to which the two controllers respond differently on purpose.

use std::thread;
use std::time::Duration;

use testkit::request::Request;

use super::side::{Side, about, change_set, claim, clean, configure, elect, heartbeat};

/// Requests that succeed on both, a last request, a field of its response or its code, and the
/// values of Java and ours.
type Case = (Vec<Request>, Request, &'static str, [&'static str; 2]);

/// Broker 1 is master, and both others are in sync.
fn with_master(name: &str, more: impl IntoIterator<Item = Request>) -> Vec<Request> {
    let members = (1..=3).flat_map(|id| [claim(name, id, 0), heartbeat(name, id, -1, 0)]);
    let roles = [
        elect(name, 1, false),
        change_set(name, 1, [1, 1], &[1, 2, 3]),
    ];
    members.chain(roles).chain(more).collect()
}

fn cases() -> [Case; 14] {
    let first = |name| claim(name, 1, 0);
    let far_ahead = [
        // The master's heartbeat expires within a millisecond.
        heartbeat("offset", 1, 1, 0).with("heartbeatTimeoutMills", "-1"),
        heartbeat("offset", 2, 1, 3 << 30),
        heartbeat("offset", 3, 1, 0),
    ];
    [
        (
            vec![first("gap"), claim("gap", 3, 0)],
            about(1012, "gap"),
            "nextBrokerId",
            ["3", "4"],
        ),
        (
            vec![first("zero")],
            claim("zero", 0, 0),
            "code",
            ["0", "2014"],
        ),
        (
            vec![first("stranger")],
            elect("stranger", 5, false),
            "code",
            ["0", "2012"],
        ),
        (
            vec![first("typo")],
            elect("typo", 1, false).with("brokerId", "l"),
            "code",
            ["2004", "1"],
        ),
        (
            with_master("silent", [claim("silent", 4, 0)]),
            change_set("silent", 1, [1, 2], &[1, 4]),
            "code",
            ["2006", "0"],
        ),
        (
            with_master("depose", []),
            elect("depose", -1, true),
            "code",
            ["2004", "2012"],
        ),
        (
            with_master("flag", [clean("flag", "3", true)]),
            about(1004, "flag"),
            "code",
            ["2008", "0"],
        ),
        (
            with_master("cluster", []),
            clean("cluster", "2", false).with("clusterName", "D"),
            "code",
            ["0", "2009"],
        ),
        (
            vec![first("again"), clean("again", "", true)],
            about(1012, "again"),
            "nextBrokerId",
            ["1", "2"],
        ),
        (
            with_master(
                "cleaned",
                [claim("cleaned", 4, 0), clean("cleaned", "4", false)],
            ),
            change_set("cleaned", 1, [1, 2], &[1, 4]),
            "code",
            ["2003", "0"],
        ),
        (
            with_master("copy", []),
            about(1003, "copy")
                .with("brokerId", "2")
                .with("brokerAddress", "<4>"),
            "code",
            ["0", "2010"],
        ),
        (
            vec![heartbeat("lost", 2, 4, 0)],
            first("lost"),
            "code",
            ["0", "2014"],
        ),
        (
            with_master("old", [heartbeat("old", 2, 4, 0)]),
            elect("old", 3, true),
            "code",
            ["0", "2010"],
        ),
        (
            with_master("offset", far_ahead),
            elect("offset", 2, false),
            "masterBrokerId",
            ["3", "2"],
        ),
    ]
}

pub(super) fn check(sides: &mut [Side; 2]) {
    for (index, side) in sides.iter_mut().enumerate() {
        assert_eq!(
            side.ask(0, &configure("notifyBrokerRoleChanged=false"))
                .code,
            0
        );
        for (steps, last, field, expected) in cases() {
            for step in &steps {
                // Java closes the connection of a broker that has expired.
                let id: i64 = step.field("brokerId").map_or(0, |id| id.parse().unwrap());
                assert_eq!(side.ask(100 + id, step).code, 0, "side {index}: {step:?}");
            }
            thread::sleep(Duration::from_millis(2));
            let response = side.ask(0, &last);
            let found = response.ext.get(field).cloned();
            let found = found.unwrap_or_else(|| response.code.to_string());
            assert_eq!(found, expected[index], "side {index}: {last:?}");
            side.ask(0, &clean(last.field("brokerName").unwrap(), "", true));
        }
        assert_eq!(
            side.ask(0, &configure("notifyBrokerRoleChanged=true")).code,
            0
        );
    }
}
