//! A whole cluster stops and starts again, while a producer sends: NameServers with controllers, a master and a slave.
//!
//! The brokers have their default timers, and the master acknowledges messages alone, as it does by default.

use std::thread::sleep;
use std::time::{Duration, Instant};

use super::brokers::{Brokers, DEFAULT_TIMERS, START_RETRY_PAUSE};
use super::nodes::{Nodes, Program, wait_slowly};
use super::with_release;
use crate::interop::peers::V5_5_1;
use testkit::process::say;

use Part::{Controllers, Master, Slave};
use Step::{Pause, Send, SlowHeartbeat, Start, Stop};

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
