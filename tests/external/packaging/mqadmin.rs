//! The build target `with-mqadmin`. Tests use no image registry, so its base is a Debian with the
//! user, variables and folders of Apache's image, the real jars, and this machine's Java.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::packaging::image::{
    GRACE, READY_LIMIT, START_LIMIT, WITH_LOADGEN, build_with, check_probes,
};
use crate::packaging::loadgen::check_loadgen;
use crate::packaging::podman::{Container, debian, podman, podman_succeeds};
use testkit::harness::target;
use testkit::java::Jars;
use testkit::ports::free_ports;
use testkit::process::wait_for;
use testkit::rundir::RunDir;

const LIKE_APACHES: &str = r#"
ENV ROCKETMQ_HOME=/home/rocketmq/rocketmq-5.3.3
RUN useradd --uid 3000 --user-group --create-home rocketmq
WORKDIR $ROCKETMQ_HOME/bin
RUN echo 'exec java -cp "/jars/*" org.apache.rocketmq.tools.command.MQAdminStartup "$@"' >mqadmin \
 && echo 'exit 1' >mqnamesrv && chmod +x * && ln -s /jdk/bin/java /usr/bin/
USER rocketmq
"#;

#[test]
#[ignore = "containers: needs root, podman and Java"]
fn second_image_runs_mqadmin_beside_our_server() {
    let jars = Jars::prepare("5.3.3", &target().join("interop")).unwrap();
    let directory = RunDir::new(&target());
    let folder = directory.path();
    let base = format!("localhost/namesrv-test-apache:{}", std::process::id());
    let recipe = format!("FROM {}{LIKE_APACHES}", debian().unwrap());
    fs::write(folder.join("Containerfile"), recipe).unwrap();
    podman_succeeds(&[
        "build",
        "--layers=false",
        "--network=host",
        "--tag",
        &base,
        folder.to_str().unwrap(),
    ]);
    let image = build_with(
        &[
            "--target=with-mqadmin",
            WITH_LOADGEN,
            &format!("--build-arg=apache={base}"),
        ],
        folder,
    );

    let [port] = free_ports();
    let mut args = mount_java();
    args.extend([
        format!("--volume={}:/jars:ro", jars.lib().display()),
        format!("--env=JAVA_OPT=-DbindAddress=127.0.0.1 -DlistenPort={port}"),
        format!("--health-cmd=sh mqadmin topicList -n 127.0.0.1:{port}"),
        image.clone(),
    ]);
    args.extend(
        [
            "sh",
            "-c",
            "exec /home/rocketmq/rocketmq-4.9.4/bin/mqnamesrv",
        ]
        .map(String::from),
    );
    let mut server = Container::start("mqadmin", &folder.join("output.log"), &args);
    server.wait_for_line("The Name Server boot success.", START_LIMIT);
    assert_eq!(server.shell("pidof namesrv"), "1\n");
    wait_for("mqadmin passes", READY_LIMIT, || {
        server.is_healthy().then_some(())
    });
    // mqadmin also exits with 0 when it fails.
    server.shell(&format!(
        "sh mqadmin updateKvConfig -n 127.0.0.1:{port} -s n -k k -v from-mqadmin \
         && grep from-mqadmin ~/namesrv/kvConfig.json"
    ));
    check_probes(&server, port);
    server.terminate();
    assert_eq!(server.wait_for_end(GRACE).code(), Some(0));
    check_loadgen(&[&image], "true");
    podman(&["rmi", &image, &base]);
}

fn mount_java() -> Vec<String> {
    let found = Command::new("sh").args(["-c", "command -v java"]).output();
    let java = fs::canonicalize(String::from_utf8(found.unwrap().stdout).unwrap().trim()).unwrap();
    let up = |path: &Path, levels| path.ancestors().nth(levels).unwrap().display().to_string();
    let jdk = up(&java, 2);
    // Debian's JDK has links to its settings in /etc.
    let settings = fs::canonicalize(format!("{jdk}/conf/net.properties")).unwrap();
    vec![
        format!("--volume={jdk}:/jdk:ro"),
        format!("--volume={0}:{0}:ro", up(&settings, 1)),
    ]
}
