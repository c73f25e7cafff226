//! The image replaces Apache's. It is started in each of the usual ways, with only the name of the
//! image changed. Settings that any user may add choose the port.

use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::interop::broker::{Broker, REGISTER_LIMIT};
use crate::interop::peers::{Peers, V5_3_3};
use crate::interop::probe::Probe;
use crate::interop::route::ClusterInfo;
use crate::packaging::loadgen::check_loadgen;
use crate::packaging::podman::{Container, debian, podman, podman_succeeds};
use crate::packaging::programs::{copy_program, program};
use crate::packaging::target;
use testkit::ports::free_ports;
use testkit::process::wait_for;
use testkit::rundir::RunDir;

pub(super) const START_LIMIT: Duration = Duration::from_secs(30);
/// A server that begins with empty tables is ready after 30 s.
pub(super) const READY_LIMIT: Duration = Duration::from_secs(60);
/// The shortest time that a chart gives a container to stop.
pub(super) const GRACE: Duration = Duration::from_secs(10);

pub(super) const WITH_LOADGEN: &str = "--build-arg=loadgen=loadgen";

/// A community chart starts Java itself, without Apache's scripts.
const CHART_SCRIPT: &str = r#"
java -version || exit 1
cd "$ROCKETMQ_HOME/bin" && ls -l "$(readlink -f "$(which java)")"
java $JAVA_OPT -server -XX:+UseG1GC -Xms600M -Xmx600M -cp ".:$ROCKETMQ_HOME/lib/*:" \
  org.apache.rocketmq.namesrv.NamesrvStartup
"#;

/// The line that Apache's TLS guide adds to `runserver.sh`.
const RUNSERVER: &str = r#"JAVA_OPT="${JAVA_OPT} -Dtls.server.mode=enforcing""#;
const KV_TABLES: &str = r#"{"configTable":{"n":{"k":"from-java"}}}"#;

/// One way to start the image.
struct Way {
    name: &'static str,
    /// Where the volume for the logs is mounted.
    logs: &'static str,
    /// Options for `podman run`.
    options: Vec<String>,
    command: &'static [&'static str],
    /// The command that stops it, if not SIGTERM.
    stop: Option<&'static str>,
}

#[test]
#[ignore = "containers: needs root, podman and Java"]
fn image_takes_the_place_of_apaches() {
    let peers = &Peers::prepare(V5_3_3, &target().join("interop")).unwrap();
    let base = debian().unwrap();
    let directory = RunDir::new(&target());
    let image = build(base, directory.path());
    let ports = free_ports::<9>();
    let ways = ways(ports, directory.path());
    let mut servers = Vec::new();
    for (way, port) in ways.iter().zip(ports) {
        let server = start(way, &image, directory.path());
        servers.push((way, port, server));
    }
    for (_, port, server) in &mut servers {
        let line = "The Name Server boot success. serializeType=JSON, address 127.0.0.1";
        server.wait_for_line(&format!("{line}:{port}"), START_LIMIT);
    }

    let addresses = ports.map(|port| format!("127.0.0.1:{port}"));
    let [port] = free_ports();
    let first = SocketAddr::from(([127, 0, 0, 1], ports[0]));
    let mut broker = Broker::new(peers, &directory.path().join("broker"), port, first);
    broker.configure(&[&format!("namesrvAddr={}", addresses.join(";"))]);
    broker.start(peers);
    for (way, port, server) in servers {
        let mut probe = Probe::connect(SocketAddr::from(([127, 0, 0, 1], port)));
        wait_for(
            &format!("the broker is known: {}", way.name),
            REGISTER_LIMIT,
            || {
                let info = ClusterInfo::parse(&probe.cluster_info().body);
                (info.brokers.get(&broker.name) == Some(&broker.group())).then_some(())
            },
        );
        wait_for("the health check passes", READY_LIMIT, || {
            server.is_healthy().then_some(())
        });
        // The tables outlive the container.
        server.shell("mountpoint /home/rocketmq/namesrv && test -w /home/rocketmq/namesrv");
        check_probes(&server, port);
        if way.name == "root" {
            assert_eq!(probe.kv("n", "k").ext["value"], "from-java");
            server.shell("mqcontroller -p | grep configStorePath=/root/controller/");
        }
        server.shell("jps | grep -x '[0-9]* NamesrvStartup'");
        let refusal = server.try_shell("sh mqadmin topicList").unwrap_err();
        assert!(refusal.contains("--target with-mqadmin"), "{refusal}");
        match way.stop {
            // Fails if the server has ended when the first command returns.
            Some(command) => assert!(server.try_shell(command).is_err(), "it still runs"),
            None => server.terminate(),
        }
        let status = server.wait_for_end(GRACE);
        assert_eq!(status.code(), Some(0), "{}", way.name);
        let log = directory
            .path()
            .join(way.name)
            .join("rocketmqlogs/namesrv.log");
        let log = fs::read_to_string(log).unwrap();
        assert!(log.contains(&broker.name), "{}: {log}", way.name);
        let console = directory.path().join(format!("{}.log", way.name));
        let console = fs::read_to_string(console).unwrap();
        assert!(!console.contains("user.home"), "{}: {console}", way.name);
        assert_eq!(
            console.contains("warning: tls.server.mode in "),
            way.name == "own-runserver",
            "{console}"
        );
    }
    broker.kill();
    check_loadgen(&[&image], "true");
    podman(&["rmi", &image]);
}

#[test]
#[ignore = "containers: needs root and podman"]
fn image_builds_from_the_server_binary_alone() {
    let directory = RunDir::new(&target());
    let base = format!("--build-arg=base={}", debian().unwrap());
    // The build itself runs `namesrv --version`.
    let image = build_with(&[&base], directory.path());
    podman(&["rmi", &image]);
}

/// Each usual probe finds the server's process and port, and no others.
pub(super) fn check_probes(server: &Container, port: u16) {
    // The brackets keep a pattern from matching the probe itself.
    server.shell(
        "ps aux | grep '[N]amesrvStartup' && ps -ef | grep '[j]ava' && pgrep -f '[m]qnamesrv' \
         && ! pgrep -f '[C]ontrollerStartup'",
    );
    let [closed] = free_ports();
    server.shell(&format!(
        r#"for probe in 'echo >/dev/tcp/localhost/$0' 'nc -z localhost $0' 'lsof -nP -i :$0' \
             'netstat -ltn | grep ":$0 "' 'ss -ltn | grep ":$0 "'; do
             echo "$probe"; bash -c "$probe" {port} && ! bash -c "$probe" {closed} || exit 1
           done"#
    ));
}

/// Builds the small image from the file in `packaging`.
pub(crate) fn build(base: &str, directory: &Path) -> String {
    build_with(
        &[&format!("--build-arg=base={base}"), WITH_LOADGEN],
        directory,
    )
}

pub(super) fn build_with(options: &[&str], directory: &Path) -> String {
    build_around(&program("namesrv"), options, directory)
}

/// Builds an image with this binary as its server.
pub(super) fn build_around(server: &Path, options: &[&str], directory: &Path) -> String {
    let tag = directory.file_name().unwrap().display();
    let image = format!("localhost/namesrv-test:{tag}");
    let sources = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging");
    let copy = Command::new("cp")
        .args(["-r", sources])
        .arg(directory)
        .status();
    assert!(copy.unwrap().success());
    copy_program(server, &directory.join("namesrv"));
    copy_program(&program("loadgen"), &directory.join("loadgen"));
    let common = [
        "--pull-never",
        "--format=docker",
        "--layers=false",
        "--network=host",
        &format!("--tag={image}"),
        "--build-arg=binary=namesrv",
        // With a finished binary, the build must not need the compiler's image.
        "--build-arg=rust=localhost/namesrv-test-absent",
        &format!("--file={sources}/Containerfile"),
        directory.to_str().unwrap(),
    ];
    podman_succeeds(&[&["build"], options, &common].concat());
    image
}

fn ways(ports: [u16; 9], directory: &Path) -> [Way; 9] {
    let settings = |port| format!("listenPort={port}\nbindAddress=127.0.0.1\n");
    // The stop takes a second, so a command that does not wait for its end is noticed.
    let options = "-Xms1g -Dcom.sun.management.jmxremote -DbindAddress=127.0.0.1 \
                   -DenableShutdownGracefully=true -DshutdownWaitTimeSeconds=1";
    let variable = |name: &str, port| format!("--env={name}={options} -DlistenPort={port}");
    let file = |content: &str, inside: &str| {
        let file = directory.join(Path::new(inside).file_name().unwrap());
        fs::write(&file, content).unwrap();
        format!("--volume={}:{inside}:ro", file.display())
    };
    [
        Way {
            name: "compose",
            logs: "/home/rocketmq/logs",
            options: vec![variable("JAVA_OPT", ports[0])],
            command: &["sh", "mqnamesrv"],
            stop: None,
        },
        Way {
            name: "helm",
            logs: "/home/rocketmq/logs",
            options: vec![
                "--entrypoint=/bin/sh".to_owned(),
                file(&settings(ports[1]), "/home/rocketmq/config/namesrv.p"),
            ],
            command: &["-c", "./mqnamesrv -c /home/rocketmq/config/namesrv.p"],
            stop: None,
        },
        Way {
            name: "operator",
            logs: "/root/logs",
            options: vec![variable("JAVA_OPT_EXT", ports[2])],
            command: &[],
            stop: None,
        },
        Way {
            name: "community-chart",
            logs: "/home/rocketmq/logs",
            options: vec![
                "--entrypoint=sh".to_owned(),
                file(CHART_SCRIPT, "/start.sh"),
                variable("JAVA_OPT", ports[3]),
            ],
            command: &["/start.sh"],
            stop: Some("./mqshutdown namesrv && pidof namesrv"),
        },
        Way {
            name: "other-release",
            logs: "/home/rocketmq/logs",
            options: vec![variable("JAVA_OPT", ports[4])],
            // Some guides have a spare word here, which the health check must bear too.
            command: &[
                "sh",
                "-c",
                "exec /home/rocketmq/rocketmq-4.9.4/bin/mqnamesrv autoCreateTopicEnable=true",
            ],
            stop: Some("/opt/rocketmq-5.1.4/bin/mqshutdown namesrv && pidof namesrv"),
        },
        Way {
            name: "openshift",
            logs: "/home/rocketmq/logs",
            options: vec![
                "--read-only".to_owned(),
                "--user=1000650000:0".to_owned(),
                variable("JAVA_OPT", ports[5]),
            ],
            command: &["-DbindAddress=127.0.0.1"],
            stop: None,
        },
        Way {
            name: "own-runserver",
            logs: "/home/rocketmq/logs",
            options: vec![
                file(RUNSERVER, "/home/rocketmq/rocketmq-4.9.4/bin/runserver.sh"),
                // Without this key, the protection in that script would stop the start.
                variable("JAVA_OPT_EXT", ports[6])
                    + " -Duser.home=/home/rocketmq -Dtls.server.mode=permissive",
            ],
            command: &["mqnamesrv"],
            stop: Some("cd / && mqshutdown namesrv && pidof namesrv"),
        },
        Way {
            name: "relative-path",
            logs: "/home/rocketmq/logs",
            options: vec![file(&settings(ports[7]), "/opt/rocketmq-5.3.3/conf/n.conf")],
            command: &["sh", "-c", "cd .. && bin/mqnamesrv -c conf/n.conf"],
            stop: None,
        },
        Way {
            name: "root",
            logs: "/root/logs",
            options: vec![
                "--user=0".to_owned(),
                file(KV_TABLES, "/root/namesrv/kvConfig.json"),
                variable("JAVA_OPT", ports[8]),
                "--env=JAVA_OPT_EXT=-Duser.home=/root".to_owned(),
            ],
            command: &["sh", "mqnamesrv"],
            stop: None,
        },
    ]
}

fn start(way: &Way, image: &str, directory: &Path) -> Container {
    let logs = directory.join(way.name);
    fs::create_dir(&logs).unwrap();
    // The user of the container does not exist on this machine.
    fs::set_permissions(&logs, Permissions::from_mode(0o777)).unwrap();
    let mut args = way.options.clone();
    args.push(format!("--volume={}:{}", logs.display(), way.logs));
    args.push(image.to_owned());
    args.extend(way.command.iter().map(|&word| word.to_owned()));
    Container::start(
        way.name,
        &directory.join(format!("{}.log", way.name)),
        &args,
    )
}
