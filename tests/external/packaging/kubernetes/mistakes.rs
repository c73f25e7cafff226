//! Ordinary mistakes and failures, one after the other in the same cluster.

use std::net::{SocketAddr, TcpStream};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;
use std::{fs, thread};

use super::{Cluster, RESTRICT, install};
use crate::interop::CLUSTER;
use crate::interop::broker::Broker;
use crate::interop::peers::{Peers, V5_3_3};
use crate::packaging::programs::program;
use crate::packaging::target;
use testkit::peer::Peer;
use testkit::process::{say, wait_for};
use testkit::request::Request;
use testkit::requests::{get_kv, route, value};
use testkit::rundir::RunDir;

const ROUTE_LIMIT: Duration = Duration::from_secs(60);
const ROLLOUT: &str = "kubectl rollout status --timeout=3m statefulset/nameserver";
const UPDATE_AND_CREATE_TOPIC: i32 = 17;

struct Scene {
    broker: Broker,
    servers: Vec<SocketAddr>,
    cluster: Cluster,
}

#[test]
#[ignore = "manual: needs a Kubernetes cluster of its own"]
fn manifests_survive_ordinary_mistakes() {
    let peers = Peers::prepare(V5_3_3, &target().join("interop")).unwrap();
    let directory = RunDir::new(&target());
    let cluster = Cluster::start(directory.path(), &program("namesrv"));
    let (broker, servers) = install(&cluster, &peers);
    let scene = Scene {
        broker,
        servers,
        cluster,
    };
    let cases: [(_, fn(&Scene)); _] = [
        ("status in a pod", status_needs_no_arguments),
        ("Pod Security", pods_are_restricted),
        ("a third replica", third_replica_keeps_following),
        ("a mistyped key", mistyped_key_stops_only_one_pod),
        ("SIGKILL", tables_survive_sigkill_of_all_containers),
        ("a pod that hangs", lost_pod_is_replaced_while_another_hangs),
    ];
    // A cluster takes minutes to set up, so one run reports all failures.
    let failed = cases.into_iter().filter_map(|(name, case)| {
        say(&format!("   {name}"));
        catch_unwind(AssertUnwindSafe(|| case(&scene)))
            .is_err()
            .then_some(name)
    });
    assert_eq!(Vec::from_iter(failed), [""; 0]);
}

fn has_route(server: &str, topic: &str) -> bool {
    let ask = |stream| Peer::from_stream(stream).try_ask(&route(topic));
    TcpStream::connect(server)
        .and_then(ask)
        .is_ok_and(|response| response.code == 0)
}

/// Runs lines of shell, and checks that meanwhile each new client gets a route.
fn without_failed_read(cluster: &Cluster, lines: &str) {
    thread::scope(|scope| {
        let shell = scope.spawn(|| cluster.shell(lines));
        let mut reads = 0;
        while !shell.is_finished() {
            assert!(has_route("nameserver:9876", CLUSTER), "read {reads} failed");
            reads += 1;
            thread::sleep(Duration::from_millis(100));
        }
        say(&format!("      {reads} reads, none failed"));
    });
}

fn status_needs_no_arguments(Scene { cluster, .. }: &Scene) {
    cluster.shell(
        "kubectl exec nameserver-0 -- namesrv status --wait 1m >status
        grep ^nameserver-1:9876 status",
    );
}

fn pods_are_restricted(Scene { cluster, .. }: &Scene) {
    cluster.shell(&format!(
        "{RESTRICT} --dry-run=server
        kubectl exec nameserver-0 -- touch /tmp/file 2>&1 | grep Read-only
        kubectl logs nameserver-0 >log
        if grep 'cannot be written' log; then exit 1; fi
        grep -o 'cores run on.*' log >engine"
    ));
    let engine = fs::read_to_string(cluster.folder.join("engine")).unwrap();
    say(&format!("      {}", engine.trim()));
}

/// The broker does not know the third server, which therefore learns new topics only by following.
fn third_replica_keeps_following(
    Scene {
        cluster, broker, ..
    }: &Scene,
) {
    cluster.shell(&format!(
        "kubectl scale statefulset/nameserver --replicas=3; {ROLLOUT}
        kubectl get pod nameserver-2 -o jsonpath={{.status.podIP}}:9876 >third"
    ));
    let third = fs::read_to_string(cluster.folder.join("third")).unwrap();
    for (round, pod) in [0, 1, 0].into_iter().enumerate() {
        without_failed_read(
            cluster,
            &format!("kubectl delete pod nameserver-{pod}; {ROLLOUT}"),
        );
        let topic = format!("round-{round}");
        let create = Request::new(UPDATE_AND_CREATE_TOPIC)
            .with("topic", &topic)
            .with("defaultTopic", "TBW102")
            .with("readQueueNums", "1")
            .with("writeQueueNums", "1")
            .with("perm", "6")
            .with("topicFilterType", "SINGLE_TAG");
        assert_eq!(Peer::connect(broker.address).ask(&create).code, 0);
        wait_for("the third server has the new topic", ROUTE_LIMIT, || {
            has_route(&third, &topic).then_some(())
        });
    }
}

fn mistyped_key_stops_only_one_pod(Scene { cluster, .. }: &Scene) {
    cluster.shell(
        "kubectl scale statefulset/nameserver --replicas=2
        kubectl wait --for=delete --timeout=1m pod/nameserver-2",
    );
    let lines = format!(
        r#"echo namesrv.adminAlow=127.0.0.1 >>tuning/kubernetes.properties
        kubectl apply -k tuning
        timeout 90 sh -c 'until kubectl logs nameserver-1 | grep "unknown key"; do sleep 2; done'
        sed -i /adminAlow/d tuning/kubernetes.properties
        kubectl apply -k tuning; {ROLLOUT}"#
    );
    without_failed_read(cluster, &lines);
}

/// Kills the containers' processes from the node, as the OOM killer does.
const KILL_ALL: &str = r#"
for id in $(kubectl get pods -o jsonpath='{.items[*].status.containerStatuses[0].containerID}'); do
  pids="$pids $(grep -ls "${id#*//}" /proc/[0-9]*/cgroup | cut -d/ -f3)"
done
kill -9 $pids
kubectl wait pods --all --timeout=2m --for=jsonpath='{.status.containerStatuses[0].restartCount}=1'
kubectl wait pods --all --timeout=2m --for=condition=Ready
"#;

fn tables_survive_sigkill_of_all_containers(
    Scene {
        cluster,
        broker,
        servers,
    }: &Scene,
) {
    let namesrv = "kubectl exec nameserver-0 -- namesrv -n 'nameserver-0:9876;nameserver-1:9876'";
    let name = &broker.name;
    cluster.shell(&format!(
        "{namesrv} status --wait 1m; {namesrv} drain --force {name}"
    ));
    // A frozen broker cannot bring the routes back.
    broker.signal("STOP");
    cluster.shell(KILL_ALL);
    let have_routes = servers
        .iter()
        .all(|server| has_route(&server.to_string(), CLUSTER));
    broker.signal("CONT");
    assert!(have_routes);
    for &server in servers {
        let order = Peer::connect(server).ask(&get_kv("ORDER_TOPIC_CONFIG", "ordered"));
        assert_eq!(order, value("broker:4"));
    }
    cluster.shell(&format!(
        "{namesrv} drain --list >drains; grep {name} drains; {namesrv} undrain {name}"
    ));
}

/// A finalizer keeps the pod in Terminating, as a lost node does.
fn lost_pod_is_replaced_while_another_hangs(Scene { cluster, .. }: &Scene) {
    cluster.shell(
        r#"kubectl patch pod nameserver-0 -p '{"metadata": {"finalizers": ["example.com/hang"]}}'
        kubectl delete pod nameserver-0 --wait=false
        kubectl delete pod nameserver-1
        kubectl wait pod/nameserver-1 --timeout=1m --for=create
        kubectl wait pod/nameserver-1 --timeout=2m --for=condition=Ready"#,
    );
    wait_for("clients get routes again", ROUTE_LIMIT, || {
        has_route("nameserver:9876", CLUSTER).then_some(())
    });
}
