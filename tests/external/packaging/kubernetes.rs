//! Follows `docs/kubernetes.md` in a real cluster of one node, with a real broker and real clients.
//!
//! It needs Debian's `containerd`, `containernetworking-plugins` and
//! `iptables`, and Kubernetes in the `PATH`. This command installs it in `DIR/bin`:
//!
//! ```text
//! micromamba create -p DIR -c conda-forge kubernetes-{client,node,server} etcd coredns
//! ```

mod mistakes;

use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, fs, thread};

use nix::sched::{CloneFlags, unshare};

use crate::interop::broker::{Broker, REGISTER_LIMIT};
use crate::interop::client::{Client, Headers};
use crate::interop::peers::{Peers, V5_3_3};
use crate::interop::probe::Probe;
use crate::packaging::podman::{debian, podman_succeeds};
use crate::packaging::{image, target};
use testkit::peer::Peer;
use testkit::process::{Process, say, wait_for};
use testkit::request::Request;
use testkit::rundir::RunDir;

const GUIDE: &str = include_str!("../../../docs/kubernetes.md");
const RESTRICT: &str = "kubectl label --warnings-as-errors namespace default pod-security.kubernetes.io/enforce=restricted";
const LIMIT: Duration = Duration::from_secs(300);

#[test]
#[ignore = "manual: needs a Kubernetes cluster of its own, and the program of the last release in RELEASED_NAMESRV"]
fn guide_installs_and_upgrades_without_a_failed_send() {
    let peers = Peers::prepare(V5_3_3, &target().join("interop")).unwrap();
    let directory = RunDir::new(&target());
    let cluster = Cluster::start(directory.path(), &last_release());
    follow_guide(&cluster, &peers);
}

#[test]
#[ignore = "manual: needs a Kubernetes cluster of its own, and the program of the last release in RELEASED_NAMESRV"]
fn controllers_of_the_guide_keep_their_state_through_an_upgrade_and_a_full_restart() {
    let directory = RunDir::new(&target());
    let cluster = Cluster::start(directory.path(), &last_release());
    cluster.shell(RESTRICT);
    cluster.shell(commands("Install controllers"));
    cluster.shell(commands("Upgrade controllers"));
    let succeed = |request: Request| {
        let request = request.with("clusterName", "c").with("brokerName", "a");
        wait_for("the leader agrees", LIMIT, || {
            let servers = addresses("brokers in controller mode").split(';');
            let streams = servers.filter_map(|server| TcpStream::connect(server).ok());
            let mut answers = streams.filter_map(|it| Peer::from_stream(it).try_ask(&request).ok());
            answers.find(|answer| answer.code == 0)
        })
    };
    succeed(
        Request::new(1013)
            .with("appliedBrokerId", "1")
            .with("registerCheckCode", "127.0.0.1:1;1"),
    );
    // The first one goes back to the last release, and the second one upgrades again.
    for change in [
        "rollout undo statefulset/controller",
        "rollout undo statefulset/controller",
        "delete pods -l app=controller",
    ] {
        cluster.shell(&format!(
            "kubectl {change}; kubectl rollout status statefulset/controller"
        ));
        succeed(Request::new(1004));
    }
    cluster.shell(
        r#"kubectl logs controller-0 >log
        if grep 'cannot be written' log; then exit 1; fi
        kubectl exec controller-0 -- namesrv controller drop-peer absent 2>&1 | tee dropped
        grep absent dropped
        if grep 'can stop the controllers' dropped; then exit 1; fi
        kubectl scale statefulset/controller --replicas=1
        kubectl wait --for=delete --timeout=2m pod/controller-1 pod/controller-2
        kubectl exec controller-0 -- namesrv status >status || code=$?
        cat status
        test "$code $(grep -c '^  controller[12] .*: no response' status)" = '2 2'"#,
    );
}

fn last_release() -> PathBuf {
    env::var_os("RELEASED_NAMESRV")
        .expect("RELEASED_NAMESRV")
        .into()
}

/// Installs the NameServers, and gives them a broker and an order topic. Also returns their addresses.
fn install(cluster: &Cluster, peers: &Peers) -> (Broker, Vec<SocketAddr>) {
    cluster.shell(commands("Install"));
    let servers = addresses("brokers, `mqadmin`");
    let resolve = |server: &str| server.to_socket_addrs().unwrap().next().unwrap();
    let each: Vec<SocketAddr> = servers.split(';').map(resolve).collect();
    let mut broker = Broker::new(peers, &cluster.folder.join("broker"), 10911, each[0]);
    broker.configure(&[&format!("namesrvAddr={servers}")]);
    broker.start(peers);
    for &server in &each {
        let mut probe = Probe::connect(server);
        wait_for("the broker is known", REGISTER_LIMIT, || {
            let brokers = probe.cluster_info().body;
            brokers.contains(&broker.name).then_some(())
        });
        probe.put_kv("ORDER_TOPIC_CONFIG", "ordered", "broker:4");
    }
    (broker, each)
}

fn follow_guide(cluster: &Cluster, peers: &Peers) {
    cluster.shell(RESTRICT);
    let (_broker, each) = install(cluster, peers);
    let start = |headers| {
        Client::start(
            peers,
            headers,
            &cluster.folder,
            addresses("producers, consumers"),
        )
    };
    let [mut running, mut starting] = [Headers::Json, Headers::Binary].map(start);
    running.start_stream();
    let mut producers = 0;
    thread::scope(|scope| {
        let upgrade = scope.spawn(|| {
            cluster.shell("echo waitSecondsForService=44 >>tuning/kubernetes.properties");
            cluster.shell(commands("Upgrade"));
        });
        while !upgrade.is_finished() {
            starting.send(1);
            producers += 1;
        }
    });
    say(&format!("      {producers} new producers, none failed"));
    running.stop_stream();
    running.consume_everything();
    starting.consume_everything();

    for (pod, server) in each.iter().enumerate() {
        cluster.shell(&format!(
            "kubectl logs nameserver-{pod} | grep -E 'restored what brokers|copied the tables'"
        ));
        let order = Probe::connect(*server).kv("ORDER_TOPIC_CONFIG", "ordered");
        assert_eq!(order.ext["value"], "broker:4");
        let mut probe = Probe::connect(*server);
        assert!(probe.config().body.contains("waitSecondsForService=44"));
        assert_eq!(probe.set_config("waitSecondsForService=43").code, 0);
    }
    // The broker has found both new pods.
    starting.send_first(1);
    for &server in &each {
        let mut probe = Probe::connect(server);
        wait_for("a new topic is known", REGISTER_LIMIT, || {
            let topics = probe.all_topics().body;
            topics.contains(&starting.own_topic).then_some(())
        });
    }
    cluster.shell("kubectl delete pods -l app=nameserver; sleep 2; kubectl rollout status statefulset/nameserver");
    for server in each {
        let order = Probe::connect(server).kv("ORDER_TOPIC_CONFIG", "ordered");
        assert_eq!(order.ext["value"], "broker:4");
    }
}

/// The first block of commands below this heading of the guide.
fn commands(heading: &str) -> &'static str {
    let (_, section) = GUIDE.split_once(&format!("## {heading}\n")).unwrap();
    between(section, "```sh\n", "```")
}

/// The value of `namesrvAddr` that the guide gives to these peers.
fn addresses(peers: &str) -> &'static str {
    between(GUIDE, &format!("| {peers} | `"), "`")
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let (_, rest) = text.split_once(start).unwrap();
    rest.split_once(end).unwrap().0
}

struct Cluster {
    folder: PathBuf,
    process: Option<Process>,
}

impl Cluster {
    /// The manifests install `first_server`. Also moves this thread into the network of the cluster.
    fn start(folder: &Path, first_server: &Path) -> Self {
        let images = save_images(folder, first_server);
        unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS).unwrap();
        let script = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/external/packaging/cluster"
        );
        let mut command = Command::new(script);
        command.arg(folder).arg(images);
        let mut process = Process::start("cluster", command, &folder.join("cluster.log"));
        process.also_log(folder.join("retry.log"));
        process.wait_for_line("The cluster is ready.", LIMIT);
        let cluster = Self {
            folder: folder.to_owned(),
            process: Some(process),
        };
        // The guide edits these files.
        cluster.shell(concat!("cp -r '", env!("CARGO_MANIFEST_DIR"), "/tuning' ."));
        // This cluster has no storage class.
        cluster.shell(
            r#"for name in a b c d e; do
              mkdir -m 777 "$HOME/$name"
              printf '%s\n' 'apiVersion: v1' 'kind: PersistentVolume' "metadata: { name: $name }" \
                "spec: { capacity: { storage: 2Gi }, accessModes: [ReadWriteOnce], hostPath: { path: $HOME/$name } }" |
                kubectl apply -f -
            done"#,
        );
        cluster
    }

    /// Runs lines of shell, and panics if one fails.
    fn shell(&self, lines: &str) {
        let mut command = Command::new("sh");
        command
            .args(["-exc", lines])
            .env("HOME", &self.folder)
            .env("KUBECONFIG", self.folder.join("kubeconfig"))
            .current_dir(&self.folder);
        let log = self.folder.join("kubectl.log");
        let status = Process::start("kubectl", command, &log).wait_for_end(LIMIT);
        assert!(status.success(), "{}", fs::read_to_string(log).unwrap());
    }
}

impl Drop for Cluster {
    /// Sends SIGTERM, so that the script can remove its cgroups.
    fn drop(&mut self) {
        if let Some(process) = self.process.take() {
            process.terminate();
            process.end_within(LIMIT);
        }
    }
}

/// Writes an archive with the images before and after an upgrade, and the image that holds a pod's namespaces.
fn save_images(folder: &Path, first_server: &Path) -> PathBuf {
    let pause = "localhost/namesrv-test-pause:1";
    let (old, new) = ("localhost/namesrv:VERSION", "localhost/namesrv:NEW_VERSION");
    let base = debian().unwrap();
    let first_image =
        image::build_around(first_server, &[&format!("--build-arg=base={base}")], folder);
    podman_succeeds(&["tag", &first_image, old]);
    // This build takes over the first one's name.
    let image = image::build(base, folder);
    podman_succeeds(&["tag", &image, new]);
    let recipe = format!("FROM {base}\nCMD exec sleep infinity");
    fs::write(folder.join("Containerfile"), recipe).unwrap();
    podman_succeeds(&["build", "--tag", pause, folder.to_str().unwrap()]);
    let archive = folder.join("images.tar");
    let output = format!("--output={}", archive.display());
    podman_succeeds(&["save", "--multi-image-archive", &output, pause, old, new]);
    podman_succeeds(&["rmi", &image, pause, old, new]);
    archive
}
