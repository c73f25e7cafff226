//! A whole cluster stops and starts again, while a producer sends: NameServers with controllers, a master and a slave.
//!
//! The brokers have their default timers, and the master acknowledges messages alone, as it does by default.

use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use super::brokers::{Brokers, DEFAULT_TIMERS, START_RETRY_PAUSE};
use super::nodes::{Nodes, Program, wait_slowly};
use super::with_release;
use crate::interop::peers::V5_5_1;
use testkit::process::say;

use Part::{Controllers, Master, Slave};
use Step::{Kill, Pause, Send, SlowHeartbeat, Start, Stop};

/// The brokers are named after their roles before the first stop.
#[derive(Clone, Copy, Debug)]
enum Part {
    Controllers,
    Master,
    Slave,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Sends SIGTERM, and waits for the end.
    Stop(Part),
    Kill(Part),
    Start(Part),
    /// Waits for 50 more acknowledged messages.
    Send,
    /// Waits for the slave's first heartbeat, and delays the next by five seconds. A starting broker does that by
    /// itself if its request for an election overtakes its heartbeat.
    SlowHeartbeat,
    /// In seconds.
    Pause(u64),
}

#[derive(Clone, Copy)]
struct Order {
    name: &'static str,
    controllers: usize,
    has_new_addresses: bool,
    stops: &'static [Step],
    starts: &'static [Step],
    /// The longest log returns only after the election was due, so no controller could keep its messages.
    may_lose_messages: bool,
}

/// No controller learns that the slave lacks the last messages.
const MASTER_STOPS_LAST: &[Step] = &[Stop(Controllers), Stop(Slave), Send, Stop(Master)];

/// The master returns about 7 seconds after its slave, and so before the election is due.
const MOVED_MASTER_IS_LATE: Order = Order {
    name: "moved-master-is-late",
    controllers: 1,
    has_new_addresses: true,
    stops: MASTER_STOPS_LAST,
    starts: &[
        Start(Controllers),
        Start(Slave),
        SlowHeartbeat,
        Pause(2),
        Start(Master),
    ],
    may_lose_messages: false,
};

#[test]
#[ignore = "manual: needs Java and minutes"]
fn moved_master_that_returns_after_its_slave_loses_no_message() {
    restart(MOVED_MASTER_IS_LATE);
}

#[test]
#[ignore = "manual: needs Java and minutes"]
fn moved_master_that_returns_after_its_slave_loses_no_message_under_three_controllers() {
    restart(Order {
        controllers: 3,
        ..MOVED_MASTER_IS_LATE
    });
}

const ALL_START_AT_ONCE: &[Step] = &[Start(Controllers), Start(Slave), Start(Master)];

/// The orders besides those of the two tests above.
const ORDERS: [Order; 7] = [
    Order {
        name: "master-is-late",
        has_new_addresses: false,
        ..MOVED_MASTER_IS_LATE
    },
    Order {
        name: "moved-master-is-early",
        starts: &[Start(Controllers), Start(Master), Pause(3), Start(Slave)],
        ..MOVED_MASTER_IS_LATE
    },
    Order {
        name: "controller-starts-last",
        starts: &[Start(Slave), Start(Master), Start(Controllers)],
        ..MOVED_MASTER_IS_LATE
    },
    Order {
        name: "master-stops-first",
        controllers: 3,
        has_new_addresses: true,
        stops: &[Stop(Master), Send, Stop(Controllers), Send, Stop(Slave)],
        starts: &[Start(Controllers), Start(Master), Pause(6), Start(Slave)],
        may_lose_messages: false,
    },
    Order {
        name: "controllers-stop-last",
        controllers: 3,
        has_new_addresses: false,
        stops: &[Stop(Slave), Send, Stop(Master), Stop(Controllers)],
        starts: ALL_START_AT_ONCE,
        may_lose_messages: false,
    },
    Order {
        name: "all-are-killed",
        controllers: 3,
        has_new_addresses: true,
        stops: &[Kill(Controllers), Kill(Slave), Send, Kill(Master)],
        starts: ALL_START_AT_ONCE,
        may_lose_messages: false,
    },
    Order {
        name: "master-misses-the-election",
        has_new_addresses: false,
        starts: &[Start(Controllers), Start(Slave), Send, Start(Master)],
        may_lose_messages: true,
        ..MOVED_MASTER_IS_LATE
    },
];

#[test]
#[ignore = "manual: needs Java and a quarter of an hour; ORDER=all-are-killed runs one order"]
fn whole_cluster_restarts_in_many_orders() {
    let wanted = std::env::var("ORDER").ok();
    let mut orders = Vec::from(ORDERS);
    orders.retain(|order| wanted.as_ref().is_none_or(|name| name == order.name));
    assert!(!orders.is_empty(), "no order is called {wanted:?}");
    // Each order has its own thread, so the others print their figures after a failure too.
    let fails = |order: Order| thread::spawn(move || restart(order)).join().is_err();
    let failed: Vec<_> = orders
        .into_iter()
        .filter(|it| fails(*it))
        .map(|it| it.name)
        .collect();
    assert!(failed.is_empty(), "{failed:?}");
}

struct Cluster {
    nodes: Nodes,
    brokers: Brokers,
    master: usize,
}

impl Cluster {
    fn broker_index(&self, part: Part) -> Option<usize> {
        match part {
            Controllers => None,
            Master => Some(self.master),
            Slave => Some(1 - self.master),
        }
    }

    fn take(&mut self, step: Step) {
        say(&format!("   {step:?}"));
        let nodes = 0..self.nodes.all.len();
        match step {
            Stop(part) => match self.broker_index(part) {
                Some(index) => {
                    self.brokers.all[index].terminate();
                    self.brokers.all[index].wait_for_end();
                }
                None => nodes.for_each(|index| self.nodes.stop(index)),
            },
            Kill(part) => match self.broker_index(part) {
                Some(index) => self.brokers.all[index].kill(),
                None => nodes.for_each(|index| self.nodes.kill(index)),
            },
            Start(part) => match self.broker_index(part) {
                Some(index) => self.brokers.all[index].signal("CONT"),
                None => nodes.for_each(|index| self.nodes.start(index, Program::Ours)),
            },
            Send => self.brokers.wait_for_messages(),
            SlowHeartbeat => {
                let slave = &self.brokers.all[1 - self.master];
                wait_slowly("the slave is heard", || {
                    self.nodes.all[0].reported_offset(slave.address)
                });
                slave.signal("STOP");
                sleep(START_RETRY_PAUSE);
                slave.signal("CONT");
            }
            Pause(seconds) => sleep(Duration::from_secs(seconds)),
        }
    }

    fn restart(&mut self, order: Order) {
        order.stops.iter().for_each(|step| self.take(*step));
        if order.has_new_addresses {
            (0..2).for_each(|index| self.brokers.move_to_new_address(index, &self.nodes));
        }
        self.brokers.restart_frozen();

        let first_start = Instant::now();
        order.starts.iter().for_each(|step| self.take(*step));
        let last_start = Instant::now();
        self.brokers.wait_for_acknowledgements(1);
        let (wait, total_wait) = (last_start.elapsed(), first_start.elapsed());

        self.brokers.wait_for_sync(&self.nodes);
        self.brokers.stop_producer();
        let acknowledged = self.brokers.acknowledged();
        let lost = self.brokers.lost_messages().len();
        say(&format!(
            "{} (controllers: {}): {lost} of {acknowledged} acknowledged messages are lost; a send succeeded \
             {wait:.1?} after the last start, and {total_wait:.1?} after the first",
            order.name, order.controllers
        ));
        assert!(lost == 0 || order.may_lose_messages, "{lost} are lost");
    }
}

/// Restarts a new cluster, prints the figures, and checks that no message is lost.
fn restart(order: Order) {
    with_release(V5_5_1, |peers, directory| {
        let mut nodes = Nodes::new(peers, directory, order.controllers);
        nodes.start_all(Program::Ours);
        let servers = nodes.list(|node| node.name_server);
        let settings = [&DEFAULT_TIMERS[..], &["allAckInSyncStateSet=false"]].concat();
        let brokers = Brokers::start_with(peers, directory, &nodes, &servers, &settings);
        let mut cluster = Cluster {
            master: brokers.wait_for_sync(&nodes),
            nodes,
            brokers,
        };
        cluster.restart(order);
    });
}
