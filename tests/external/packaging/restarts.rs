//! The packaged service below a real systemd: its port stays open across restarts, and closes when no
//! server will respond.

use std::fs;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::thread;

use crate::interop::CLUSTER;
use crate::interop::broker::{Broker, REGISTER_LIMIT};
use crate::interop::peers::{Peers, V5_5_0};
use crate::interop::probe::{Probe, STANDARD, SUCCESS};
use crate::interop::shell::Shell;
use crate::packaging::packages::with_service;
use crate::packaging::podman::Container;
use crate::packaging::target;
use testkit::harness::{TEST_TIMEOUT, cores, wait_until};
use testkit::peer::Peer;
use testkit::ports::free_ports;
use testkit::process::{say, wait_for};
use testkit::requests::{no_route, route};

const SETTINGS: &str = "/etc/rocketmq/namesrv.properties";
const RESTART: &str = "systemctl restart namesrv";
/// Returns when systemd has started the next process.
const KILL: &str = r#"
pid=$(systemctl show --value -p MainPID namesrv) && kill -9 "$pid" &&
timeout 30 sh -c "while kill -0 $pid || ! systemctl is-active namesrv; do sleep 0.05; done"
"#;
/// The dynamic loader refuses the program then, with status 1.
const NEED_NEWER_LIBC: &str = r"sed -i.good 's/GLIBC_2\.17/GLIBC_2.99/' /usr/bin/namesrv";

fn set_cores(machine: &Container, count: usize) {
    machine.shell(&format!(
        "sed -i /^namesrv.cores=/d {SETTINGS} && echo namesrv.cores={} >>{SETTINGS}",
        cores(count)
    ));
}

/// Calls `restart`, and checks that meanwhile no connection is refused.
pub(super) fn without_refusal(address: SocketAddr, restart: impl FnOnce() + Send) {
    thread::scope(|scope| {
        let restart = scope.spawn(restart);
        wait_until("the end of the restart", 2 * TEST_TIMEOUT, || {
            let answer = Peer::connect(address).ask(&route("missing"));
            assert_eq!(answer, no_route("missing"));
            restart.is_finished()
        });
    });
}

fn wait_for_refusal(address: SocketAddr) {
    wait_until("the port refuses connections", TEST_TIMEOUT, || {
        TcpStream::connect(address).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
    });
}

/// The service runs before and after this.
pub(super) fn check_port(machine: &Container, address: SocketAddr) {
    set_cores(machine, 3);
    without_refusal(address, || drop(machine.shell(RESTART)));
    set_cores(machine, 1);
    machine.shell(
        r#"pid=$(systemctl show --value -p MainPID namesrv) && kill -9 "$pid" &&
        timeout 30 sh -c "while kill -0 $pid; do sleep 0.05; done""#,
    );
    assert_eq!(Probe::connect(address).cluster_info().code, SUCCESS);

    let spoil_settings = format!("echo orderMessageEnable=perhaps >>{SETTINGS}");
    let repair_settings = format!("sed -i /perhaps/d {SETTINGS}");
    let spoil_folder = |parent| format!("cd {parent} && mv namesrv good && touch namesrv");
    let repair_folder = |parent| format!("cd {parent} && rm namesrv && mv good namesrv");
    for (spoil, repair) in [
        (&*spoil_settings, &*repair_settings),
        ("chmod -x /usr/bin/namesrv", "chmod +x /usr/bin/namesrv"),
        (NEED_NEWER_LIBC, "mv /usr/bin/namesrv.good /usr/bin/namesrv"),
        // systemd cannot prepare these folders: statuses 238 and 240.
        (&spoil_folder("/var/lib"), &repair_folder("/var/lib")),
        (&spoil_folder("/var/log"), &repair_folder("/var/log")),
    ] {
        machine.shell(&format!("{spoil} && ! {RESTART}"));
        wait_for_refusal(address);
        machine.shell(&format!("{repair} && {RESTART}"));
    }
    machine.shell("systemctl stop namesrv");
    wait_for_refusal(address);
    machine.shell("systemctl start namesrv");
}

#[test]
#[ignore = "manual: needs Java, root, podman and minutes"]
fn starting_clients_see_no_error_over_20_restarts() {
    let peers = Peers::prepare(V5_5_0, &target().join("interop")).unwrap();
    with_service(|machine, address, directory| {
        let [port] = free_ports();
        let mut broker = Broker::new(&peers, &directory.join("broker"), port, address);
        broker.start(&peers);
        let mut probe = Probe::connect(address);
        wait_for("the broker is known", REGISTER_LIMIT, || {
            (probe.route(CLUSTER, STANDARD).code == SUCCESS).then_some(())
        });
        drop(probe);
        let mut clients = Shell::start(&peers, "clients", &directory.join("clients"), &[]);
        clients.ask(&format!("starts {address} {CLUSTER}"), TEST_TIMEOUT);
        // A JVM that loads its classes may miss a deadline by itself.
        let mut known = wait_for_starts(&mut clients).len();
        let mut failures_during = |command, rounds| {
            for round in 0..rounds {
                set_cores(machine, [2, 4, 1][round % 3]);
                machine.shell(command);
                wait_for_starts(&mut clients);
            }
            // The folder stays if the test fails.
            let journal = machine.shell("journalctl -u namesrv -o short-precise");
            fs::write(directory.join("journal.log"), journal).unwrap();
            let mut report = wait_for_starts(&mut clients);
            let failures = report.split_off(known);
            known += failures.len();
            say(&format!(
                "      {} starts so far, {} new failures",
                report[0],
                failures.len()
            ));
            failures
        };
        assert_eq!(failures_during(RESTART, 20), Vec::<String>::new());
        // A killed process takes the requests with it that it has not answered yet.
        let mut failures = failures_during(KILL, 5);
        failures.retain(|failure| !failure.contains("RemotingSendRequestException"));
        assert_eq!(failures, Vec::<String>::new());
    });
}

/// Waits until more clients have started. Returns their number so far, followed by the failures.
fn wait_for_starts(clients: &mut Shell) -> Vec<String> {
    let count = |report: &[String]| report[0].parse::<u32>().unwrap();
    let wanted = count(&clients.ask("started", TEST_TIMEOUT)) + 20;
    wait_for("20 more clients have started", TEST_TIMEOUT, || {
        let report = clients.ask("started", TEST_TIMEOUT);
        (count(&report) >= wanted).then_some(report)
    })
}
