//! A broker that is emptied with `drain --wait` under load, stopped, started and undrained.
//!
//! Goal: no send fails, and every message is consumed. Method: two brokers, and a producer without
//! retries that runs throughout. The consumer first stops, so that the wait has a backlog to show. All
//! messages of the drained broker must have been consumed before it stops.

use std::collections::BTreeSet;
use std::path::Path;
use std::thread;
use std::time::Duration;

use super::{SENDS, create_topics, operate, stored_bytes};
use crate::interop::admin::Admin;
use crate::interop::broker::{Broker, REGISTER_LIMIT};
use crate::interop::client::{Client, Headers};
use crate::interop::peers::Peers;
use crate::interop::probe::STANDARD;
use crate::interop::server::Server;
use crate::interop::step;
use testkit::harness::Home;
use testkit::ports::free_ports;
use testkit::process::{say, wait_for};

const DRAINED: &str = "drained";
/// Clients poll every second, but a busy machine delays them.
const WAIT: [&str; 5] = ["drain", DRAINED, "--wait", "--client-poll", "5s"];
const CONSUME_LIMIT: Duration = Duration::from_secs(90);

pub(crate) fn run(peers: &Peers, directory: &Path) {
    let [port, drained_port, other_port] = free_ports();
    let server = Server::start_with(&[], &directory.join("server"), port, "");
    let address = server.address();
    let mut brokers = [(DRAINED, drained_port), ("other", other_port)].map(|(name, port)| {
        let mut broker = Broker::new(peers, &directory.join(name), port, address);
        broker.name = name.to_owned();
        broker.configure(&[&format!("brokerName={name}")]);
        broker
    });
    thread::scope(|scope| {
        for broker in &mut brokers {
            scope.spawn(|| broker.start(peers));
        }
    });
    let mut admin = Admin::start(peers, &directory.join("admin"), address);
    let strict = peers.with_flags(
        ["-Dsend.retries=0", "-Dlisten.keep=true"]
            .map(String::from)
            .into(),
    );
    let mut client = Client::start(&strict, Headers::Json, directory, &address.to_string());
    let topic = client.topic.clone();
    create_topics(&server, &mut admin, &brokers, &[&topic]);
    let [drained, _other] = &mut brokers;
    let group = format!("{topic}-running");

    step(
        "wait: a backlog is shown, and the timeout keeps the drain",
        || {
            // 40 messages go to each broker, and 20 more after the consumer has left.
            client.send(80);
            client.consume_as(&group, 80);
            wait_for("the brokers have the offsets", REGISTER_LIMIT, || {
                (admin.backlog(&group) == Some(0)).then_some(())
            });
            client.send(40);
            let words = [&WAIT[..], &["--timeout", "8s", &address.to_string()]]
                .concat()
                .join(" ");
            let ended = Home::new().run(&words.split(' ').collect::<Vec<_>>());
            say(&format!("{}{}", ended.stdout, ended.stderr));
            let left = format!("group {group} has 20 messages left: {topic} (20)");
            assert!(
                ended.code == Some(3) && ended.stdout.contains(&left),
                "{ended:?}"
            );
            let list = operate(&["drain", "--list"], &server);
            assert!(list.contains("drained is drained"));
            operate(&["undrain", DRAINED], &server);
        },
    );
    let consumed_earlier = client.sent().len() - 40;
    let mut at_drain = 0;
    step("wait: the broker is emptied under load", || {
        let before = stored_bytes(&mut admin, drained.address);
        client.start_stream();
        client.wait_for_stream(10 * SENDS);
        assert!(stored_bytes(&mut admin, drained.address) > before);
        client.start_consumer();
        let report = operate(&[&WAIT[..], &["--timeout", "2m"]].concat(), &server);
        assert!(report.contains(&format!("has caught up: {group}")));
        at_drain = stored_bytes(&mut admin, drained.address);
    });
    step("wait: it stops, and no message stays behind", || {
        drained.terminate();
        drained.wait_for_end();
        client.wait_for_stream(SENDS);
        let sent = client.progress() as usize;
        wait_for("the stream is consumed so far", CONSUME_LIMIT, || {
            let numbers: BTreeSet<_> = client.consumed_of_stream();
            (0..sent)
                .all(|number| numbers.contains(&number))
                .then_some(())
        });
    });
    step("wait: it starts, and is undrained", || {
        drained.start(peers);
        wait_for("the broker is in the route", REGISTER_LIMIT, || {
            let route = server.probe().route(&topic, STANDARD).body;
            route.contains(DRAINED).then_some(())
        });
        client.wait_for_stream(3 * SENDS);
        assert_eq!(stored_bytes(&mut admin, drained.address), at_drain);
        operate(&["undrain", DRAINED], &server);
        wait_for("it gets messages again", REGISTER_LIMIT, || {
            (stored_bytes(&mut admin, drained.address) > at_drain).then_some(())
        });
        client.wait_for_stream(SENDS);
        client.stop_stream();
        let expected = client.sent().len() - consumed_earlier;
        wait_for("every message is consumed", CONSUME_LIMIT, || {
            let consumed: BTreeSet<_> = client.consumed().into_iter().collect();
            assert!(consumed.is_subset(client.sent()));
            (consumed.len() == expected).then_some(())
        });
        say(&format!(
            "      {} deliveries of {expected} messages",
            client.consumed().len()
        ));
    });
    server.stop();
}
