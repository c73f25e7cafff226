//! The commands that `why` gives for a topic's permission and read queues.

use std::iter::empty;

use serde_json::{Value, json};

use super::server::{Server, registration};
use crate::diagnosis::present::Present;
use crate::diagnosis::why::{Query, Sources, explain};
use crate::route::command::Command;
use crate::route::kv::ORDER_TOPIC_CONFIG;
use crate::session::client_stats::Report;
use crate::wire::model::QueueShape;
use crate::wire::pace::run_to_end;

/// Read queues, write queues, permission, system flag, and whether the topic is ordered.
type Config = (i32, i32, i32, i32, bool);

/// Each group has the topic with one of `configs`.
fn server_with(topic: &str, configs: &[Config]) -> Server {
    let mut server = Server::new(1 << 24);
    for (group, config) in configs.iter().enumerate().rev() {
        let (read_queues, write_queues, perm, topic_sys_flag, is_ordered) = *config;
        let shape = QueueShape {
            read_queues,
            write_queues,
            perm,
            topic_sys_flag,
        };
        let mut registration = registration(group, 0, 1, empty());
        registration.body.topics.push(topic, shape, is_ordered);
        server.apply((group, 0), Command::Register(Box::new(registration)));
    }
    server
}

fn why(server: &mut Server, topic: &str, limit: Option<usize>) -> Value {
    explained(&server.round(), topic, limit)
}

pub(super) fn explained(present: &Present, topic: &str, limit: Option<usize>) -> Value {
    let query = Query {
        topic: topic.to_owned(),
        zone: None,
        limit,
    };
    let sources = Sources {
        incidents: Vec::new(),
        broker_incidents: Vec::new(),
        actions: Vec::new(),
        clients: Report::new([], 0),
        hides_senders: false,
    };
    json!(run_to_end(explain(present, &query, sources)))
}

#[track_caller]
fn assert_updates(configs: &[Config], expected: &[(usize, &str)]) {
    let command =
        |(group, options): &(_, _)| format!("mqadmin updateTopic -b h{group}:0 -t t {options}");
    let expected = Vec::from_iter(expected.iter().map(command));
    let why = why(&mut server_with("t", configs), "t", None);
    assert_eq!(why["commands"], json!(expected));
}

#[test]
fn each_master_keeps_its_queue_counts_and_flags() {
    assert_updates(
        &[
            (16, 16, 4, 0, false),
            (4, 2, 5, 3, false),
            (8, 0, 4, 0, false),
        ],
        &[
            (0, "-r 16 -w 16 -p 6 -o false"),
            (1, "-r 4 -w 2 -p 7 -o false -u true -s true"),
        ],
    );
}

#[test]
fn repaired_topic_has_write_queues_and_consumers_read_them_all() {
    for config in [
        (4, 8, 4, 0, false),
        (8, 0, 6, 0, false),
        (8, 8, 2, 0, false),
    ] {
        assert_updates(&[config], &[(0, "-r 8 -w 8 -p 6 -o false")]);
    }
    let (sound, read_only) = ((4, 4, 6, 0, false), (4, 4, 4, 0, false));
    assert_updates(
        &[sound, (2, 16, 6, 0, false), read_only],
        &[(1, "-r 16 -w 16 -p 6 -o false")],
    );
    assert_updates(&[sound, read_only], &[]);
}

#[test]
fn ordered_topic_keeps_its_flag_and_its_order_conf() {
    let update = "mqadmin updateTopic -b h0:0 -t t -r 8 -w 8 -p 6 -o true";
    let mut server = server_with("t", &[(8, 8, 4, 0, true)]);
    let delete = "mqadmin deleteKvConfig -s ORDER_TOPIC_CONFIG -k t";
    assert_eq!(
        why(&mut server, "t", None)["commands"],
        json!([update, delete])
    );

    let mut server = server_with("t", &[(4, 8, 6, 0, false), (4, 4, 6, 0, false)]);
    server.set_kv(ORDER_TOPIC_CONFIG, "t", Some("b1:2;b0:6"));
    let restore = "mqadmin updateKvConfig -s ORDER_TOPIC_CONFIG -k t -v 'b1:2;b0:6'";
    assert_eq!(
        why(&mut server, "t", None)["commands"],
        json!([update, restore])
    );
}

#[test]
fn shell_runs_no_part_of_a_topic_name() {
    let topic = "a|b'$(c)";
    let why = why(&mut server_with(topic, &[(1, 1, 4, 0, false)]), topic, None);
    let expected = r"mqadmin updateTopic -b h0:0 -t 'a|b'\''$(c)' -r 1 -w 1 -p 6 -o false";
    assert_eq!(why["commands"], json!([expected]));
}

#[track_caller]
fn assert_no_commands(why: &Value, reason: &str) {
    assert_eq!(why["commands"], json!([]));
    assert!(why["reasons"].to_string().contains(reason), "{why}");
}

#[test]
fn wide_topic_gets_all_commands_or_none() {
    let mut server = server_with("t", &[(4, 4, 4, 0, false); 101]);
    let reason = "the 101 commands that namesrv why --json lists";
    assert_no_commands(&why(&mut server, "t", Some(20)), reason);
    let all = why(&mut server, "t", Some(usize::MAX));
    assert_eq!(all["commands"].as_array().unwrap().len(), 101);
}

#[test]
fn no_command_is_given_while_the_order_flag_is_unknown() {
    let mut server = server_with("t", &[(8, 8, 4, 0, true)]);
    server.restart(1000);
    assert_no_commands(&why(&mut server, "t", None), "Ask again");

    // With brokerPermission=2, a broker registers each topic as write-only, and without its flags.
    let mut server = Server::new(1 << 20);
    let mut registration = registration(0, 0, 1, empty());
    let shape = QueueShape {
        read_queues: 8,
        write_queues: 8,
        perm: 2,
        topic_sys_flag: 0,
    };
    registration.body.topics = Default::default();
    for topic in ["t", "b0"] {
        registration.body.topics.push(topic, shape, false);
    }
    server.apply((0, 0), Command::Register(Box::new(registration)));
    assert_no_commands(&why(&mut server, "t", None), "brokerPermission: b0.");
}
