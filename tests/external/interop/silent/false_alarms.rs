//! Short pauses, packet loss and stalls of the server mark no master.

use std::thread::sleep;
use std::time::{Duration, Instant};

use testkit::harness::{Server, wait_until};
use testkit::process::say;

use super::{RECOMMENDED, seconds, start_master, wait_for_perm};
use crate::interop::network::{enter_own_network, run_command};
use crate::interop::with_ours;

const LOSS: &str = "INPUT -m statistic --mode random --probability 0.05 -j DROP";

#[test]
#[ignore = "manual: needs Java, root and twelve minutes"]
fn ten_rough_minutes_mark_nobody() {
    with_ours(|_, peers, directory| {
        enter_own_network();
        let server = Server::with(&[RECOMMENDED]);
        let brokers =
            [0, 1].map(|at| start_master(&peers[at], directory, &format!("b{at}"), &server, &[]));
        run_command(&format!("iptables -A {LOSS}"));
        let (start, mut pauses) = (Instant::now(), 0);
        while start.elapsed() < seconds(600) {
            let broker = &brokers[pauses as usize % 2];
            broker.signal("STOP");
            sleep(seconds(3));
            pauses += 1;
            if pauses % 11 == 0 {
                server.signal("STOP");
                broker.signal("CONT");
                sleep(seconds([2, 7, 15][pauses as usize % 3]));
                server.signal("CONT");
            } else {
                broker.signal("CONT");
            }
            sleep(Duration::from_millis(1000 + pauses * 700 % 3000));
        }
        run_command(&format!("iptables -D {LOSS}"));
        let log = server.log();
        assert!(!log.contains("masters are marked"), "{log}");
        say(&format!(
            "no mark in {pauses} pauses and {} stalls",
            pauses / 11
        ));

        // Both are still watched: a cut of their ports is noticed, and so is its end.
        for broker in &brokers {
            wait_for_perm(&server, broker, 6, seconds(40));
            let cut = format!("INPUT -p tcp --dport {} -j DROP", broker.address.port());
            sleep(seconds(5));
            run_command(&format!("iptables -A {cut}"));
            broker.signal("STOP");
            let marked = format!("away from them brokers={}", broker.name);
            wait_until("a mark", seconds(30), || {
                server.log().replace('"', "").contains(&marked)
            });
            run_command(&format!("iptables -D {cut}"));
            broker.signal("CONT");
            wait_for_perm(&server, broker, 6, seconds(5));
        }
    });
}
