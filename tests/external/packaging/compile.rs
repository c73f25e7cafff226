//! The image builds from the sources alone. A Debian with this machine's toolchain and crates stands
//! in for the official image of Rust.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;

use crate::interop::probe::{Probe, SUCCESS};
use crate::packaging::image::{GRACE, START_LIMIT};
use crate::packaging::loadgen::check_loadgen;
use crate::packaging::podman::{Container, debian, podman, podman_succeeds};
use crate::packaging::target;
use testkit::ports::free_ports;
use testkit::rundir::RunDir;

const CHECKOUT: &str = env!("CARGO_MANIFEST_DIR");

const LIKE_RUSTS: &str = "
RUN apt-get update -qq && apt-get install -qq -y --no-install-recommends gcc libc6-dev
ENV PATH=/rust/bin:/usr/bin CARGO_HOME=/cargo CARGO_NET_OFFLINE=true
";

#[test]
fn image_compiles_with_the_toolchain_of_the_checkout() {
    let toolchain = include_str!("../../../rust-toolchain.toml");
    let version = toolchain.split('"').nth(1).unwrap();
    let recipe = include_str!("../../../packaging/Containerfile");
    assert!(
        recipe.contains(&format!("/rust:{version}-")),
        "set `ARG rust` in packaging/Containerfile to Rust {version}"
    );
}

#[test]
#[ignore = "manual: needs root and podman, and compiles a release"]
fn image_builds_from_the_sources() {
    let base = debian().unwrap();
    let directory = RunDir::new(&target());
    let folder = directory.path();
    let rust = format!("localhost/namesrv-test-rust:{}", std::process::id());
    let image = format!("localhost/namesrv-test-compiled:{}", std::process::id());
    let build = ["build", "--pull-never", "--layers=false", "--network=host"];
    let recipe = format!("FROM {base}{LIKE_RUSTS}");
    fs::write(folder.join("Containerfile"), recipe).unwrap();
    podman_succeeds(&[&build[..], &["--tag", &rust, folder.to_str().unwrap()]].concat());

    shell("cargo fetch --locked");
    let toolchain = shell("rustc --print sysroot");
    let crates = shell(r#"echo "${CARGO_HOME:-$HOME/.cargo}/registry""#);
    let options = [
        "--format=docker",
        &format!("--volume={toolchain}:/rust:ro"),
        &format!("--volume={crates}:/cargo/registry:ro"),
        &format!("--build-arg=rust={rust}"),
        &format!("--build-arg=base={base}"),
        &format!("--tag={image}"),
        &format!("--file={CHECKOUT}/packaging/Containerfile"),
        CHECKOUT,
    ];
    podman_succeeds(&[&build[..], &options].concat());

    let [port] = free_ports();
    let args = [
        format!("--env=JAVA_OPT=-DbindAddress=127.0.0.1 -DlistenPort={port}"),
        image.clone(),
    ];
    let mut server = Container::start("compiled", &folder.join("output.log"), &args);
    server.wait_for_line("The Name Server boot success.", START_LIMIT);
    let mut probe = Probe::connect(SocketAddr::from(([127, 0, 0, 1], port)));
    assert_eq!(probe.put_kv("image", "key", "compiled").code, SUCCESS);
    assert_eq!(probe.kv("image", "key").ext["value"], "compiled");
    // The compiler and the sources stay in their stage.
    server.shell("! command -v cc && test ! -e /checkout");
    server.terminate();
    assert!(server.wait_for_end(GRACE).success());
    check_loadgen(&[&image], "true");
    podman(&["rmi", &image, &rust]);
}

/// Runs a line of shell in the checkout, and returns its output.
fn shell(line: &str) -> String {
    let mut sh = Command::new("sh");
    let output = sh.args(["-c", line]).current_dir(CHECKOUT).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}
