//! Switches and drains behind a real proxy in cluster mode, and what `drain --wait` reads from real brokers.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use std::{fs, thread};

use serde_json::Value;

use super::cluster::{Cluster, GROUP, TOPICS};
use super::{Clients, UNPAUSED, connect_traffic, start_traffic, with_small_cluster};
use crate::controller::nodes::{LIMIT, exchange, wait_slowly};
use crate::interop::peers::V5_3_3;
use crate::interop::proxy::{Proxy, grpc_client};
use crate::interop::shell::Shell;
use testkit::peer::Peer;
use testkit::process::say;
use testkit::request::Request;

const UPDATE_AND_CREATE_TOPIC: i32 = 17;
const UPDATE_CONSUMER_OFFSET: i32 = 15;
const GET_BROKER_EPOCH_CACHE: i32 = 1007;
/// Only a short-lived producer uses this topic, so nothing else refreshes its route in the proxy.
const RARE_TOPIC: &str = "rare";
/// Longer than a client poll.
const WATCH_TIME: Duration = Duration::from_secs(35);

#[test]
#[ignore = "manual: needs Java and twenty minutes"]
fn four_switches_and_a_drain_behind_a_proxy_lose_nothing() {
    // gRPC consumers pop, and the checkpoints of a pop are timed messages.
    with_small_cluster(V5_3_3, &["timerWheelEnable=true"], |cluster, directory| {
        let proxy = Proxy::start(V5_3_3, directory, &cluster.servers);
        let remoting = connect_traffic(&proxy.remoting, directory, V5_3_3, TOPICS[1]);
        let mut clients = Clients([remoting, start_grpc(&proxy, directory)]);
        clients.ask("send sync async keyed");
        for _ in 0..4 {
            wait_for_sends(&mut clients.0[0]);
            assert_eq!(cluster.switch(UNPAUSED).code, Some(0));
            say(&clients.ask("counts").join("\n"));
        }
        create_topic(cluster, RARE_TOPIC, "");
        wait_for_sends(&mut clients.0[0]);
        let mut run_job = || {
            let brokers = clients.0[0].ask(&format!("job {RARE_TOPIC} 20"), LIMIT);
            brokers.iter().filter(|name| *name == GROUP).count()
        };
        assert!(run_job() > 0);
        assert_eq!(cluster.drain("--wait").code, Some(0));

        let at_exit = log_end(cluster.master());
        let late_messages = run_job();
        thread::sleep(WATCH_TIME);
        let late_bytes = log_end(cluster.master()) - at_exit;
        say(&format!(
            "after the drain, {GROUP} stored {late_bytes} bytes, and {late_messages} of the job's 20 messages"
        ));
        clients.stop_and_check(|_| false);
        assert_eq!((late_messages, late_bytes), (0, 0));
    });
}

#[test]
#[ignore = "manual: needs Java and minutes"]
fn proxy_counts_only_while_it_runs() {
    with_small_cluster(V5_3_3, &[], |cluster, directory| {
        let proxy = Proxy::start(V5_3_3, directory, &cluster.servers);
        let wait_for_exit_code = |code| {
            wait_slowly("the dry run changes its result", || {
                thread::sleep(Duration::from_secs(2));
                Some(cluster.dry_run("")).filter(|it| it.code == Some(code))
            })
        };
        let refusal = wait_for_exit_code(1).stderr;
        for choice in ["--accept-skipped-broadcasts", UNPAUSED] {
            assert!(refusal.contains(choice), "{refusal}");
            let accepted = cluster.dry_run(choice);
            assert_eq!(accepted.code, Some(0), "{accepted:?}");
        }
        drop(proxy);
        assert!(!wait_for_exit_code(0).stdout.contains("prox"));
        let ended = cluster.drain("--wait --client-poll 1s");
        assert!(ended.code == Some(0) && !ended.stdout.contains("prox"));
    });
}

#[test]
#[ignore = "manual: needs Java and minutes"]
fn drain_finds_ordered_growing_and_dropped_topics() {
    const WAIT: &str = "--wait --accept v4 --client-poll 3s --timeout 12s";
    let [dropped, kept] = TOPICS;
    with_small_cluster(V5_3_3, &[], |cluster, directory| {
        create_topic(cluster, "fifo", "+message.type=FIFO");
        let mut client = start_traffic(cluster, directory, V5_3_3, kept);
        client.ask(&format!("job {dropped} 16"), LIMIT);
        // The master shows only the subscriptions of the last heartbeat, which lack the dropped topic.
        for (member, topic) in [("old", dropped), ("first", kept), ("second", kept)] {
            client.ask(&format!("join {member} {topic}"), LIMIT);
        }
        let offset = Request::new(UPDATE_CONSUMER_OFFSET)
            .with("consumerGroup", "mixed")
            .with("topic", dropped)
            .with("queueId", "0")
            .with("commitOffset", "0");
        ask(cluster.master(), &offset);
        let refused = cluster.drain("");
        assert!(refused.code == Some(1) && refused.stderr.contains("queues: fifo."));
        let accepted = cluster.drain("--accept fifo");
        assert!(accepted.stdout.contains("ordered topics: fifo."));
        let ended = cluster.drain(WAIT);
        assert_eq!(ended.code, Some(3));
        // A backlog in the other topic can cause that timeout too.
        let progress = ended.stdout.lines().rfind(|it| it.contains("group mixed"));
        assert!(progress.unwrap().contains(&format!("{dropped} (8)")));

        client.ask("leave old", LIMIT);
        let ended = cluster.drain("--wait --client-poll 3s --timeout 2m");
        let unread = format!("has read these topics: {dropped} (8)");
        assert!(ended.code == Some(3) && ended.stderr.contains(&unread));
        let ended = cluster.drain("--wait --accept v4 --client-poll 3s --timeout 2m");
        let skipped =
            format!("no longer subscribes: group mixed has 8 messages left: {dropped} (8)");
        assert!(ended.code == Some(0) && ended.stdout.contains(&skipped));

        client.ask("send pinned", LIMIT);
        let ended = cluster.drain(WAIT);
        let cause = format!("the drain stays: these topics still grow: {kept}");
        assert!(ended.code == Some(3) && ended.stderr.contains(&cause));
    });
}

fn start_grpc(proxy: &Proxy, directory: &Path) -> Shell {
    let (source, home) = (directory.join("GrpcTraffic.java"), directory.join("grpc"));
    fs::write(&source, include_str!("GrpcTraffic.java")).unwrap();
    let command = grpc_client(source.to_str().unwrap(), &home);
    let mut shell = Shell::start_command(command, "gRPC clients", &home);
    shell.ask(&format!("connect {} {}", proxy.grpc, TOPICS[0]), LIMIT);
    shell
}

/// A gRPC producer does not learn the broker of a send, but it follows a route sooner than this one.
fn wait_for_sends(remoting: &mut Shell) {
    let command = format!("stored {GROUP}");
    let mut stored = || remoting.ask(&command, LIMIT)[0].parse::<u32>().unwrap();
    let wanted = stored() + 30;
    wait_slowly("the producer uses the group", || {
        (stored() >= wanted).then_some(())
    });
}

fn ask(broker: SocketAddr, request: &Request) -> Vec<u8> {
    let response = exchange(&mut Peer::connect(broker), request).unwrap();
    assert_eq!(response.code, 0, "{response:?}");
    response.body
}

fn create_topic(cluster: &Cluster, topic: &str, attributes: &str) {
    let request = Request::new(UPDATE_AND_CREATE_TOPIC)
        .with("topic", topic)
        .with("defaultTopic", "TBW102")
        .with("readQueueNums", "4")
        .with("writeQueueNums", "4")
        .with("perm", "6")
        .with("topicFilterType", "SINGLE_TAG")
        .with("order", "false")
        .with("attributes", attributes);
    for master in [cluster.master(), cluster.brokers[2].address] {
        ask(master, &request);
    }
    cluster.wait_for_routes(topic);
}

fn log_end(broker: SocketAddr) -> u64 {
    let body = ask(broker, &Request::new(GET_BROKER_EPOCH_CACHE));
    let body: Value = serde_json::from_slice(&body).unwrap();
    body["maxOffset"].as_u64().unwrap()
}
