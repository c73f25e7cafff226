//! Faults with their remedies, and harmless changes. Each begins and ends with a healthy cluster.

use std::net::{Ipv4Addr, SocketAddr};
use std::{fs, mem};

use super::cluster::{Cluster, PAIR};
use super::verdict::Sends;
use crate::controller::nodes::{Program, wait_slowly};
use crate::interop::CLUSTER;
use crate::interop::broker::Broker;

pub(super) type Operation = (&'static str, fn(&mut Cluster));

pub(super) const ALL: [Operation; 19] = [
    ("empty_disk", empty_disk),
    ("uncopied_topic", uncopied_topic),
    ("stop_only_broker", stop_only_broker),
    ("wrong_access_rule", wrong_access_rule),
    ("add_and_retire_group", add_and_retire_group),
    ("replace_slave", replace_slave),
    ("delete_popped_topic", delete_popped_topic),
    ("name_server_twice", name_server_twice),
    ("copy_topics_file", copy_topics_file),
    ("read_only_topic", read_only_topic),
    ("fail_over", fail_over),
    ("depose_master", depose_master),
    ("restart_server", restart_server),
    ("restart_slave", restart_slave),
    ("create_topic", create_topic),
    ("delete_topic", delete_topic),
    ("full_disk", full_disk),
    ("unreachable_address", unreachable_address),
    ("frozen_master", frozen_master),
];

/// The slave keeps the group's queues in the routes while its master loses them.
fn empty_disk(cluster: &mut Cluster) {
    let (name, master) = (cluster.single.name.clone(), cluster.single.address);
    let mut slave = cluster.site.new_broker(&name);
    slave.configure(&["brokerId=1", "brokerRole=SLAVE"]);
    slave.start(&cluster.site.peers);
    cluster.broker_metadata("save", master);
    cluster.expect_no_alarm();

    cluster.single.kill();
    cluster.expect_problem("NO_MASTER", CLUSTER, Sends::Fail);
    cluster.single.delete_store();
    cluster.single.start(&cluster.site.peers);
    cluster.expect_problem("MASTER_LACKS_TOPICS", &name, Sends::Fail);
    cluster.expect_exit("why invoices", 1);
    load_while_drained(cluster, &name, master);

    slave.kill();
    cluster.expect_problem("BROKER_MISSING", &slave.address.to_string(), Sends::Succeed);
    cluster.expect_exit(&format!("forget {}", slave.address), 0);
    cluster.expect_no_alarm();
}

/// A slave of 5.3.3 drops a topic that has an attribute, and some of its other topics.
fn uncopied_topic(cluster: &mut Cluster) {
    let master = cluster.master();
    let [old, new] = [master, 1 - master].map(|index| cluster.pair[index].broker.address);
    let topic = add_topic(cluster, &format!("-b {old} -a +message.type=NORMAL"));
    cluster.broker_metadata("save", old);
    cluster.expect_problem("SLAVE_LACKS_TOPICS", &new.to_string(), Sends::Succeed);

    cluster.pair[master].broker.kill();
    cluster.expect_problem("MASTER_LACKS_TOPICS", PAIR, Sends::Fail);
    load_while_drained(cluster, PAIR, new);
    let copies = |broker: &Broker| {
        broker.logged("SyncTopicConfig Exception") + broker.logged("Update slave topic config")
    };
    let before = copies(&cluster.pair[master].broker);
    cluster.pair[master].broker.start(&cluster.site.peers);
    // If its failed copies leave a new slave without any topic, the third one succeeds along with the
    // static mappings. The next change at the master makes it lose them again, and for good.
    wait_slowly("the slave has tried three copies", || {
        (copies(&cluster.pair[master].broker) >= before + 3).then_some(())
    });
    cluster.mqadmin(&format!("updateTopic -b {new} -t {topic} -r 2 -w 2"));
    cluster.expect_problem("SLAVE_LACKS_TOPICS", &old.to_string(), Sends::Succeed);
    cluster.mqadmin(&format!(
        "updateTopic -b {new} -t {topic} -r 2 -w 2 -a -message.type"
    ));
    cluster.expect_recovery();
}

fn stop_only_broker(cluster: &mut Cluster) {
    stop(&mut cluster.single);
    cluster.expect_problem("TOPIC_LOST", "invoices", Sends::Fail);
    cluster.single.start(&cluster.site.peers);
    cluster.expect_recovery();
}

fn wrong_access_rule(cluster: &mut Cluster) {
    let server = cluster.rng.below(3) as usize;
    let reload = |cluster: &Cluster, range: &str| {
        let nodes = &cluster.site.nodes;
        for node in &nodes.all {
            // A wider list below the old one would be refused.
            let old = fs::read_to_string(node.file()).unwrap();
            let lines = old.split_inclusive('\n');
            let kept = lines.filter(|line| !line.starts_with("namesrv.brokerAllow="));
            fs::write(node.file(), String::from_iter(kept)).unwrap();
        }
        nodes.configure(&format!("namesrv.brokerAllow={range}"));
        nodes.signal(server, "HUP");
    };
    reload(cluster, "192.0.2.0/24");
    cluster.expect_problem("BROKER_REJECTED", "127.0.0.1", Sends::Succeed);
    reload(cluster, "127.0.0.0/8");
    cluster.expect_recovery();
}

fn add_and_retire_group(cluster: &mut Cluster) {
    let name = cluster.new_name("added");
    let mut added = cluster.site.new_broker(&name);
    added.start(&cluster.site.peers);
    cluster.expect_notice("GROUP_EMPTY", &name);
    cluster.broker_metadata("save", cluster.single.address);
    load_while_drained(cluster, &name, added.address);
    cluster.expect_no_alarm();
    retire(cluster, added);
}

fn replace_slave(cluster: &mut Cluster) {
    let (state, slave) = (cluster.wait_for_sync(), 1 - cluster.master());
    let id = state
        .in_sync
        .iter()
        .find(|id| Some(**id) != state.master)
        .unwrap();
    cluster.pair[slave].broker.kill();
    cluster.expect_problem("NO_FAILOVER", PAIR, Sends::Succeed);
    cluster.pair[slave] = cluster.site.new_member();
    cluster.pair[slave].broker.start(&cluster.site.peers);
    let controller = cluster.site.nodes.all[0].controller;
    cluster.mqadmin(&format!(
        "cleanBrokerMetadata -a {controller} -c {CLUSTER} -bn {PAIR} -b {id}"
    ));
    cluster.expect_recovery();
}

/// The broker also deletes the pop retry topic of each group with an offset, but tells no server.
fn delete_popped_topic(cluster: &mut Cluster) {
    let at = format!("-b {}", cluster.single.address);
    let topic = add_topic(cluster, &at);
    let retries = format!("%RETRY%billing_{topic}");
    cluster.mqadmin(&format!("updateSubGroup {at} -g billing"));
    cluster.mqadmin(&format!("updateTopic {at} -t {retries} -r 1 -w 1"));
    cluster.mqadmin(&format!(
        "resetOffsetByTime {at} -g billing -t {topic} -q 0 -o 1 -s 0"
    ));
    remove_topic(cluster, &topic);
    let deletion = format!("delete topic config OK, topic: TopicConfig [topicName={retries},");
    assert_eq!(cluster.single.logged(&deletion), 1);
    restart_server(cluster);
}

fn name_server_twice(cluster: &mut Cluster) {
    let server = &cluster.site.nodes.all[cluster.rng.below(3) as usize];
    let (all, port) = (cluster.site.servers(), server.name_server.port());
    cluster
        .single
        .configure(&[&format!("namesrvAddr={all};localhost:{port}")]);
    stop(&mut cluster.single);
    cluster.single.start(&cluster.site.peers);
    cluster.expect_recovery();
}

/// The copy includes the system topics that are named after the old broker.
fn copy_topics_file(cluster: &mut Cluster) {
    let name = cluster.new_name("single");
    let mut successor = cluster.site.new_broker(&name);
    // A broker stores its system topics only with the next change.
    add_topic(cluster, &format!("-b {}", cluster.single.address));
    successor.copy_topics_of(&cluster.single);
    successor.start(&cluster.site.peers);
    cluster.expect_no_alarm();
    let old = mem::replace(&mut cluster.single, successor);
    retire(cluster, old);
}

fn read_only_topic(cluster: &mut Cluster) {
    let topic = cluster.new_name("archive");
    cluster.mqadmin(&format!("updateTopic -c {CLUSTER} -t {topic} -p 4"));
    cluster.expect_no_alarm();
    cluster.expect_notice("TOPIC_READ_ONLY", &topic);
}

fn fail_over(cluster: &mut Cluster) {
    let master = cluster.master();
    let address = cluster.pair[master].broker.address;
    cluster.pair[master].broker.kill();
    cluster.expect_problem("BROKER_MISSING", &address.to_string(), Sends::Succeed);
    cluster.pair[master].broker.start(&cluster.site.peers);
    cluster.expect_recovery();
}

/// The master reaches the NameServers, but no controller.
fn depose_master(cluster: &mut Cluster) {
    let master = cluster.master();
    let address = cluster.pair[master].broker.address;
    let nodes = cluster.site.nodes.all.iter();
    let ports = nodes.map(|node| node.controller.port()).collect();
    cluster.pair[master].firewall.block_only(ports);
    cluster.expect_problem("MASTER_DEPOSED", &address.to_string(), Sends::Succeed);
    cluster.pair[master].firewall.block_only(Vec::new());
    cluster.expect_recovery();
}

fn restart_server(cluster: &mut Cluster) {
    let (nodes, server) = (&mut cluster.site.nodes, cluster.rng.below(3) as usize);
    if cluster.rng.percent(50) {
        nodes.stop(server);
    } else {
        nodes.kill(server);
    }
    nodes.start(server, Program::Ours);
    cluster.expect_recovery();
}

fn restart_slave(cluster: &mut Cluster) {
    let slave = 1 - cluster.master();
    stop(&mut cluster.pair[slave].broker);
    cluster.expect_problem("NO_FAILOVER", PAIR, Sends::Succeed);
    cluster.pair[slave].broker.start(&cluster.site.peers);
    cluster.expect_recovery();
}

fn create_topic(cluster: &mut Cluster) {
    add_topic(cluster, &format!("-c {CLUSTER}"));
    cluster.expect_no_alarm();
}

fn delete_topic(cluster: &mut Cluster) {
    let added = cluster.topics.iter().find(|it| it.starts_with("topic-"));
    if let Some(topic) = added.cloned() {
        remove_topic(cluster, &topic);
        cluster.expect_no_alarm();
    } else {
        create_topic(cluster);
        delete_topic(cluster);
    }
}

fn full_disk(cluster: &mut Cluster) {
    let name = cluster.new_name("small");
    let mut small = cluster.site.new_broker(&name);
    let disk = small.mount_small_disk();
    small.store_topic("orders");
    small.start(&cluster.site.peers);
    cluster.expect_no_alarm();
    disk.fill_to(94);
    cluster.expect_problem("BROKER_DISK_FULL", &name, Sends::Fail);
    disk.fill_to(80);
    cluster.expect_recovery();
    retire(cluster, small);
}

/// The broker listens only on 127.0.0.1, but announces another address.
fn unreachable_address(cluster: &mut Cluster) {
    let announce = |cluster: &mut Cluster, ip: Ipv4Addr| {
        stop(&mut cluster.single);
        cluster.single.configure(&[&format!("brokerIP1={ip}")]);
        cluster.single.address.set_ip(ip.into());
        cluster.single.start(&cluster.site.peers);
    };
    announce(cluster, Ipv4Addr::new(127, 0, 0, 2));
    let address = cluster.single.address.to_string();
    cluster.expect_problem("BROKER_UNREACHABLE", &address, Sends::Fail);
    cluster.expect_exit("why invoices --probe", 1);
    announce(cluster, Ipv4Addr::LOCALHOST);
    cluster.expect_recovery();
}

fn frozen_master(cluster: &mut Cluster) {
    let name = cluster.single.name.clone();
    cluster.single.signal("STOP");
    cluster.expect_freeze(&name, "invoices");
    cluster.single.signal("CONT");
    cluster.expect_recovery();
}

fn add_topic(cluster: &mut Cluster, options: &str) -> String {
    let topic = cluster.new_name("topic");
    cluster.mqadmin(&format!("updateTopic -t {topic} -r 2 -w 2 {options}"));
    cluster.topics.insert(topic.clone());
    wait_slowly("the topic has routes", || {
        cluster.failed_sends().is_empty().then_some(())
    });
    topic
}

fn remove_topic(cluster: &mut Cluster, topic: &str) {
    cluster.topics.remove(topic);
    cluster.mqadmin(&format!("deleteTopic -c {CLUSTER} -t {topic}"));
}

fn stop(broker: &mut Broker) {
    broker.terminate();
    broker.wait_for_end();
}

/// Follows `docs/brokers.md`, without its pauses for consumers.
fn load_while_drained(cluster: &Cluster, name: &str, master: SocketAddr) {
    cluster.expect_exit(&format!("drain {name} --force"), 0);
    cluster.broker_metadata("load", master);
    cluster.expect_exit(&format!("undrain {name}"), 0);
}

/// Follows `docs/brokers.md`. The broker is killed, as when its container is removed.
fn retire(cluster: &mut Cluster, mut broker: Broker) {
    let name = broker.name.clone();
    cluster.expect_exit(
        &format!("drain {name} --wait --client-poll 2s --timeout 2m"),
        0,
    );
    cluster.expect_exit(&format!("forget {name}"), 1);
    broker.kill();
    cluster.expect_notice("DRAINED_BROKER_GONE", &name);
    cluster.expect_exit(&format!("forget {name}"), 0);
    cluster.expect_exit(&format!("undrain {name}"), 0);
    cluster.expect_no_alarm();
}
