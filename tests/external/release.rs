//! Both programs can be installed.
//!
//! All builds use the debug profile and the workspace's compiled dependencies. Their programs go
//! to other folders, so that they replace none that is under test.

use std::assert_matches;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use testkit::harness::{Home, target};

const INSTALL: &str = "cargo install --debug --locked --root .";

/// A folder outside the checkout.
fn outside() -> Home {
    let home = Home::below(&std::env::temp_dir());
    let toolchain = include_str!("../../rust-toolchain.toml");
    fs::write(home.path("rust-toolchain.toml"), toolchain).unwrap();
    home
}

/// Runs lines of bash and returns their output.
fn run(home: &Home, script: &str) -> String {
    let mut bash = Command::new("bash");
    // Build scripts run again if they see the variables that cargo and `.ci/timed` have set for this test.
    bash.env_remove("RUSTC_BOOTSTRAP");
    for (name, _) in std::env::vars() {
        if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") {
            bash.env_remove(name);
        }
    }
    let output = bash
        .args(["-euxo", "pipefail", "-c", script])
        .current_dir(home.path(""))
        .env("checkout", env!("CARGO_MANIFEST_DIR"))
        .env("version", env!("CARGO_PKG_VERSION"))
        .env("CARGO_BUILD_BUILD_DIR", target())
        .env("CARGO_TARGET_DIR", home.path("target"))
        // As for the dependencies of the workspace, or they are built again.
        .env("CARGO_PROFILE_DEV_DEBUG", "0")
        .env("CARGO_INCREMENTAL", "0")
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stderr}");
    String::from_utf8(output.stdout).unwrap()
}

fn assert_small_load_is_served(home: &Home, loadgen: &str, server: &Path) {
    let output = Command::new(home.path(loadgen))
        .args("--brokers=4 --clients=4 --poll=100ms --warmup=0 --duration=2s".split(' '))
        .args(["--json=run.json", "--server"])
        .arg(server)
        .current_dir(home.path(""))
        .output()
        .unwrap();
    // Exit codes 3 and 5 depend on the machine's speed. A wrong response gives 4.
    assert_matches!(output.status.code(), Some(0 | 3 | 5), "{output:?}");
    let result: serde_json::Value = serde_json::from_str(&home.read("run.json")).unwrap();
    let rate = result["requests"]["route"]["answered_per_s"].as_f64();
    assert!(rate > Some(0.0), "{result}");
}

/// Lists crates with their features.
fn cargo_tree(arguments: &[&str]) -> String {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--frozen", "--no-dedupe", "--format= {p} [{f}]"])
        .args(arguments)
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The server's dependency tree when cargo builds `packages`. Each line begins with its depth, and build
/// dependencies are included.
fn server_dependencies(packages: &str) -> Vec<String> {
    let text = cargo_tree(&[packages, "--edges=no-dev", "--prefix=depth"]);
    let tree = text
        .split("\n\n")
        .find(|tree| tree.starts_with("0 namesrv "));
    tree.unwrap().lines().map(str::to_owned).collect()
}

#[test]
fn server_has_the_same_features_with_and_without_loadgen() {
    let [alone, with_loadgen] = ["--package=namesrv", "--workspace"].map(server_dependencies);
    assert!(
        alone == with_loadgen,
        "`cargo build` would compile the server again. Add the missing features of \
         these crates to the feature `server` in Cargo.toml: {:#?}",
        &BTreeSet::from_iter(&with_loadgen) - &BTreeSet::from_iter(&alone)
    );
}

#[test]
fn plain_cargo_builds_both_programs_and_runs_the_server() {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--frozen", "--no-deps", "--format-version=1"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .unwrap();
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let defaults = metadata["workspace_default_members"].as_array().unwrap();
    let packages = metadata["packages"].as_array().unwrap().iter();
    let built = packages.filter(|package| defaults.contains(&package["id"]));
    assert_eq!(
        BTreeSet::from_iter(built.map(|it| (it["name"].as_str(), it["default_run"].as_str()))),
        [(Some("loadgen"), None), (Some("namesrv"), Some("namesrv"))].into()
    );
}

#[test]
fn tests_reuse_the_build_of_the_server() {
    let server = cargo_tree(&["--package=namesrv", "--edges=no-dev", "--prefix=none"]);
    let tests = cargo_tree(&["--workspace", "--prefix=none"]);
    let changed = &BTreeSet::from_iter(server.lines()) - &BTreeSet::from_iter(tests.lines());
    assert!(
        changed.is_empty(),
        "The workspace enables more features of these crates, so cargo would compile the server \
         again. Add them to the feature `server` in Cargo.toml: {changed:#?}"
    );
}

#[test]
#[ignore = "release, extra: builds both programs"]
fn programs_install_from_their_packages() {
    let home = outside();
    // The installation verifies the packages. Without `--touch`, cargo would take their files for
    // older than its last build.
    let files = run(
        &home,
        r#"cargo package --manifest-path "$checkout/Cargo.toml" --workspace --locked \
             --allow-dirty --no-verify
           for name in namesrv loadgen; do
             tar --touch -xvf "target/package/$name-$version.crate"
             mv "$name-$version" $name
           done"#,
    );
    for file in files.lines() {
        let is_source = [".rs", ".html", ".css", ".js"]
            .iter()
            .any(|end| file.ends_with(end));
        let is_at_top = file.matches('/').count() == 1;
        assert!(is_source || is_at_top, "{file} is in a package");
    }
    let library = r#"--config 'patch.crates-io.namesrv.path="namesrv"'"#;
    run(&home, &format!("{INSTALL} --offline --path namesrv"));
    run(
        &home,
        &format!("{INSTALL} --offline --path loadgen {library}"),
    );
    assert_small_load_is_served(&home, "bin/loadgen", &home.path("bin/namesrv"));
}

/// Installs the last commit, without uncommitted changes.
#[test]
#[ignore = "manual: builds both programs"]
fn programs_install_from_git() {
    let home = outside();
    run(
        &home,
        &format!(r#"{INSTALL} --git "file://$checkout" namesrv loadgen"#),
    );
    assert_small_load_is_served(&home, "bin/loadgen", &home.path("bin/namesrv"));
}
