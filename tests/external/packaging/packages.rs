//! The files of a release. The Debian and the RPM package are installed, started, upgraded and removed
//! below systemd.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::interop::probe::{Probe, STANDARD, SUCCESS};
use crate::interop::route::ClusterInfo;
use crate::packaging::loadgen::check_loadgen;
use crate::packaging::podman::{Container, debian};
use crate::packaging::programs::{ARCH, copy_program, needed_glibc_minor, program};
use crate::packaging::{restarts, target};
use testkit::ports::free_ports;
use testkit::process::wait_for;
use testkit::rundir::RunDir;

pub(super) const BOOT_LIMIT: Duration = Duration::from_secs(60);
const REGISTER_BROKER: i64 = 103;

const CHANGELOG: &str = "# Changelog

## 0.10.0

### What you gain

- A [page](docs/a.md#b) and a
  [site](https://example.org).
- More.

## 0.9.0

The first release.
";

/// The commands of one kind of package.
struct Format {
    name: &'static str,
    install: &'static str,
    /// Repeats an upgrade to 0.10.0 that has failed.
    retry: &'static str,
    remove: &'static str,
}

/// rpm does not know Debian's own packages, so it cannot check dependencies there.
const FORMATS: [Format; 2] = [
    Format {
        name: "deb",
        install: "dpkg -i",
        retry: "dpkg --configure namesrv",
        remove: "dpkg -r namesrv",
    },
    Format {
        name: "rpm",
        // A plugin of rpm 4.20 makes namespaces, which an ordinary container may not.
        install: "rpm -U --nodeps --noplugins",
        retry: "rpm -U --nodeps --noplugins --replacepkgs /packages/0.10.0/*.rpm",
        remove: "rpm -e --nodeps namesrv",
    },
];

#[test]
#[ignore = "containers: needs root and podman"]
fn releases_are_installed_upgraded_and_removed() {
    with_machine(&["0.9.0", "0.10.0"], |machine, directory| {
        let volume = format!("--volume={}/0.10.0:/release:ro", directory.display());
        let fresh_debian = [&volume, debian().unwrap()];
        for format in FORMATS {
            existing_folder_is_unchanged(&format, machine);
            check(&format, machine);
            check_loadgen(
                &fresh_debian,
                &format!("{} /release/*.{}", format.install, format.name),
            );
        }
        // The server is not on the PATH here, so loadgen must find it in its own folder.
        let unpack = "tar -xf /release/*-linux-* && ln -s /namesrv-0.10.0/namesrv-loadgen /usr/bin";
        check_loadgen(&fresh_debian, unpack);
    });
}

#[test]
#[ignore = "containers: needs rpmbuild"]
fn packages_take_loadgen_from_a_cargo_build_or_an_archive() {
    for name in ["loadgen", "namesrv-loadgen"] {
        let directory = RunDir::new(&target());
        // Any small binary will do, because only the file names matter.
        for file in ["namesrv", name] {
            fs::copy("/bin/true", directory.path().join(file)).unwrap();
        }
        let script = r#""$0" namesrv "$1" && dpkg-deb -c *.deb | grep /usr/bin/namesrv-loadgen"#;
        let packages = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/packages");
        succeeds(
            Command::new("sh")
                .args(["-c", script, packages, ARCH])
                .current_dir(directory.path()),
        );
    }
}

/// Fails unless release 0.10.0 has the alert rules, the dashboards, and manifests that name its image.
const CHECK_DEPLOY_ARCHIVE: &str = r#"
grep deploy.tar.gz SHA256SUMS | sha256sum --check
tar -xf namesrv-0.10.0-deploy.tar.gz
cd namesrv-0.10.0/tuning
ls kubernetes.properties prometheus/alerts.yml grafana/nameserver.json grafana/controller.json
grep 'image: example.com:5000/namesrv:0.10.0$' kubernetes.yaml
grep 'image: example.com:5000/namesrv:0.10.0$' kubernetes-controller.yaml
grep 'newTag: "0.10.0"' kustomization.yaml
! grep localhost/namesrv *.yaml
"#;

#[test]
#[ignore = "containers: needs jq"]
fn a_release_has_its_notes_and_manifests_with_its_image() {
    let directory = RunDir::new(&target());
    let folder = directory.path().join("0.10.0");
    fs::create_dir(&folder).unwrap();
    succeeds(
        release_command(directory.path(), "0.10.0")
            .env("IMAGE", "example.com:5000/namesrv")
            .env("SOURCE_URL", "https://example.com/v0.10.0"),
    );
    assert_eq!(
        fs::read_to_string(folder.join("notes.md")).unwrap(),
        "### What you gain\n\n\
         - A [page](https://example.com/v0.10.0/docs/a.md#b) and a [site](https://example.org).\n\
         - More.\n"
    );
    succeeds(
        Command::new("sh")
            .args(["-exc", CHECK_DEPLOY_ARCHIVE])
            .current_dir(&folder),
    );
}

#[test]
#[ignore = "containers: needs bash"]
fn a_release_needs_notes_and_an_image_without_a_tag() {
    let directory = RunDir::new(&target());
    for (version, image, expected) in [
        ("0.11.0", "namesrv", "has no text under"),
        ("0.10.0", "namesrv:0.10.0", "without a tag"),
    ] {
        let mut command = release_command(directory.path(), version);
        let output = command.env("IMAGE", image).output().unwrap();
        assert!(!output.status.success(), "{output:?}");
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
#[ignore = "containers: needs ssh-keygen"]
fn preflight_rejects_a_wrong_tag_missing_notes_and_an_unusable_key() {
    let (directory, version) = (RunDir::new(&target()), env!("CARGO_PKG_VERSION"));
    let keys = "ssh-keygen -q -N '' -f key && ssh-keygen -q -N secret -f locked && touch empty";
    let mut shell = Command::new("sh");
    succeeds(shell.args(["-c", keys]).current_dir(directory.path()));
    let (tag, notes) = (format!("v{version}"), format!("## {version}\n\n- News.\n"));
    for (tag, changelog, key, problem) in [
        (&*tag, &*notes, "key", ""),
        ("", &notes, "key", ""),
        ("", "## Unreleased\n\n- News.\n", "key", ""),
        ("v0.0.1", &notes, "key", "is not the version"),
        (
            &tag,
            &format!("## Unreleased\n\n{notes}"),
            "key",
            "first section",
        ),
        (
            &tag,
            &format!("## {version}\n\n## 0.0.1\n- Old.\n"),
            "key",
            "first section",
        ),
        (&tag, &notes, "empty", "SIGNING_KEY"),
        (&tag, &notes, "locked", "SIGNING_KEY"),
        (&tag, &notes, "key.pub", "SIGNING_KEY"),
    ] {
        fs::write(directory.path().join("changelog"), changelog).unwrap();
        let output = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/preflight"))
            .arg(tag)
            .envs([("CHANGELOG", "changelog"), ("SIGNING_KEY", key)])
            .current_dir(directory.path())
            .output()
            .unwrap();
        assert_eq!(output.status.success(), problem.is_empty(), "{output:?}");
        assert!(
            String::from_utf8_lossy(&output.stderr).contains(problem),
            "{output:?}"
        );
        assert!(!problem.is_empty() || output.stdout == format!("{version}\n").as_bytes());
    }
}

/// Runs a test with a Debian that has these releases in `/packages`, and with a folder of its own.
fn with_machine(versions: &[&str], run: impl FnOnce(&Container, &Path)) {
    let base = debian().unwrap();
    let directory = RunDir::new(&target());
    let key = directory.path().join("key");
    succeeds(
        Command::new("ssh-keygen")
            .args(["-q", "-N", "", "-f"])
            .arg(key),
    );
    for version in versions {
        release(directory.path(), version);
    }
    let machine = boot(base, directory.path());
    run(&machine, directory.path());
    machine.stop();
    machine.wait_for_end(BOOT_LIMIT);
}

/// The same with the Debian package installed, and its service running at the given address.
pub(super) fn with_service(run: impl FnOnce(&Container, SocketAddr, &Path)) {
    with_machine(&["0.9.0"], |machine, directory| {
        machine.shell("dpkg -i /packages/0.9.0/*.deb");
        run(machine, enable(machine), directory);
    });
}

/// Starts the installed service on a free port, and returns once it accepts connections.
pub(super) fn enable(machine: &Container) -> SocketAddr {
    let [port] = free_ports();
    machine.shell(&format!(
        "printf 'listenPort={port}\\nbindAddress=127.0.0.1\\n' >>/etc/rocketmq/namesrv.properties"
    ));
    machine.shell("systemctl enable --now namesrv");
    SocketAddr::from(([127, 0, 0, 1], port))
}

/// The commands by which people verify a release that they install by hand.
const VERIFY: &str = r#"
echo "release $(cat ../key.pub)" >allowed_signers
ssh-keygen -Y verify -f allowed_signers -I release -n file -s SHA256SUMS.sig <SHA256SUMS &&
sha256sum --check SHA256SUMS
"#;

/// Fails if an archive would be unpacked outside of a folder of its own.
const UNPACK: &str = "! ls *.tar.gz | xargs -n 1 tar -tf 2>&1 | grep -v ^namesrv-";

/// Makes all files of a release in a folder named after it.
fn release(directory: &Path, version: &str) {
    let folder = directory.join(version);
    fs::create_dir(&folder).unwrap();
    let mut programs = vec![("namesrv", folder.join(format!("namesrv-{ARCH}")))];
    // The scripts must also work without loadgen, and an upgrade must add it.
    if version != "0.9.0" {
        programs.push(("loadgen", folder.join(format!("namesrv-loadgen-{ARCH}"))));
    }
    for (name, copy) in &programs {
        copy_program(&program(name), copy);
    }
    succeeds(release_command(directory, version).env("SIGNING_KEY", "key"));
    for script in [VERIFY, UNPACK] {
        succeeds(Command::new("sh").args(["-c", script]).current_dir(&folder));
    }
    let minors = programs.iter().map(|(_, copy)| needed_glibc_minor(copy));
    let minor = minors.max().unwrap();
    let depends = format!("dpkg-deb --field *.deb Depends | grep -F 'libc6 (>= 2.{minor})'");
    succeeds(
        Command::new("sh")
            .args(["-c", &depends])
            .current_dir(&folder),
    );
    let bill = fs::read_to_string(folder.join(format!("namesrv-{version}.cdx.json"))).unwrap();
    assert!(bill.contains("pkg:cargo/rustls@"), "{bill}");
    // Only loadgen depends on this crate.
    assert!(bill.contains("pkg:cargo/hdrhistogram@"), "{bill}");
}

/// Writes [`CHANGELOG`], and prepares the script for the binaries in the folder named after the version.
fn release_command(directory: &Path, version: &str) -> Command {
    fs::write(directory.join("changelog"), CHANGELOG).unwrap();
    let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/release"));
    // The paths are relative, as in the workflow.
    command.args([version, version]).current_dir(directory);
    command.env("CHANGELOG", "changelog");
    command
}

pub(super) fn succeeds(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
}

/// Starts a container with Debian and systemd.
pub(super) fn boot(base: &str, packages: &Path) -> Container {
    let args = [
        "--systemd=always".to_owned(),
        // systemd needs this to mount folders for a service that may not see most others.
        "--cap-add=SYS_ADMIN".to_owned(),
        "--security-opt=seccomp=unconfined".to_owned(),
        // On Ubuntu, podman's AppArmor profile denies all mounts.
        "--security-opt=apparmor=unconfined".to_owned(),
        format!("--volume={}:/packages:ro", packages.display()),
        base.to_owned(),
        "/sbin/init".to_owned(),
    ];
    let machine = Container::start("systemd", &packages.join("systemd.log"), &args);
    wait_for("systemd runs", BOOT_LIMIT, || {
        let state = machine.try_shell("systemctl is-system-running").ok()?;
        ["running", "degraded"]
            .contains(&state.trim())
            .then_some(())
    });
    machine
}

impl Format {
    fn install_command(&self, version: &str) -> String {
        format!("{} /packages/{version}/*.{}", self.install, self.name)
    }
}

/// Leaves the machine without any of the package's folders.
fn existing_folder_is_unchanged(format: &Format, machine: &Container) {
    let clean = "dpkg --purge namesrv && rm -rf /etc/rocketmq /var/lib/namesrv /var/log/namesrv";
    machine.shell(&format!("{clean} && mkdir -m 755 /etc/rocketmq"));
    machine.shell(&format.install_command("0.9.0"));
    assert_eq!(
        machine.shell("stat -c '%U:%G %a' /etc/rocketmq"),
        "root:root 755\n"
    );
    machine.shell(&format!("{} && {clean}", format.remove));
}

/// Installs 0.10.0 over a running server that has a mistyped key, and then corrects that.
fn failed_check_keeps_the_old_process(format: &Format, machine: &Container, address: SocketAddr) {
    let pid = || machine.shell("systemctl show -p MainPID namesrv");
    let (old_pid, unit) = (pid(), machine.shell("systemctl cat namesrv"));
    let refuses = |command: &str, problem: &str| {
        let result = machine.try_shell(&format!("{command} 2>&1"));
        assert_eq!(pid(), old_pid, "{result:?}");
        // rpm's exit code after a failed scriptlet depends on its version.
        assert!(result.is_err() || format.name == "rpm", "{result:?}");
        let (Ok(output) | Err(output)) = result;
        assert!(
            output.contains(problem) && output.contains("was not restarted"),
            "{output}"
        );
    };
    machine.shell("echo namesrv.adminAlow=127.0.0.1 >>/etc/rocketmq/namesrv.properties");
    refuses(
        &format.install_command("0.10.0"),
        "unknown key namesrv.adminAlow",
    );
    machine.shell("sed -i /adminAlow/d /etc/rocketmq/namesrv.properties");
    if format.name == "deb" {
        // The user may read this file, but the service's sandbox hides it.
        machine.shell(
            r"touch /home/hidden && cd /etc/systemd/system && mkdir namesrv.service.d &&
            printf '%s\n' [Service] Environment=FILE=/home/hidden ExecStart= \
              'ExecStart = /usr/bin/namesrv \' '# a comment' '-c $FILE' >namesrv.service.d/own.conf",
        );
        refuses(
            "dpkg --configure namesrv",
            "\"/home/hidden\" cannot be read",
        );
        machine.shell("rm -r /etc/systemd/system/namesrv.service.d && systemctl daemon-reload");
    }
    assert_eq!(machine.shell("systemctl cat namesrv"), unit);
    restarts::without_refusal(address, || drop(machine.shell(format.retry)));
    assert_ne!(pid(), old_pid);
}

/// An administrator forbids packages to stop or restart services.
fn policy_keeps_the_old_process(machine: &Container) {
    let pid = || machine.shell("systemctl show -p MainPID namesrv");
    let old_pid = pid();
    machine.shell(
        r"printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d && chmod +x /usr/sbin/policy-rc.d",
    );
    let install = "dpkg -i /packages/0.10.0/*.deb";
    for command in [install, "dpkg -r namesrv", install] {
        machine.shell(command);
        assert_eq!(pid(), old_pid, "{command}");
    }
    machine.shell("rm /usr/sbin/policy-rc.d");
}

fn check(format: &Format, machine: &Container) {
    machine.shell(&format.install_command("0.9.0"));
    let [port] = free_ports();
    let report = machine.shell(&format!(
        "runuser -u namesrv -- namesrv --check -c /etc/rocketmq/namesrv.properties \
         -DbindAddress=127.0.0.1 -DlistenPort={port} --log /var/log/namesrv/namesrv.log"
    ));
    assert!(!report.contains("cannot be written"), "{report}");
    machine
        .shell("bash -c '. /usr/share/bash-completion/completions/namesrv && complete -p namesrv'");
    machine.shell("! systemctl is-enabled namesrv && ! systemctl is-active namesrv");
    let address = enable(machine);
    let mut probe = Probe::connect(address);
    let broker = [
        ("brokerName", "kept"),
        ("brokerAddr", "10.0.0.1:10911"),
        ("clusterName", "packages"),
        ("brokerId", "0"),
        ("haServerAddr", "10.0.0.1:10912"),
    ];
    assert_eq!(probe.ask(REGISTER_BROKER, STANDARD, &broker).code, SUCCESS);
    assert_eq!(probe.put_kv("packages", "key", "kept").code, SUCCESS);
    assert_eq!(
        probe
            .set_config("deleteTopicWithBrokerRegistration=true")
            .code,
        SUCCESS
    );
    let user = machine.shell("ps -o user= -C namesrv");
    assert_eq!(user.trim(), "namesrv");

    failed_check_keeps_the_old_process(format, machine, address);
    let mut probe = Probe::connect(address);
    let info = ClusterInfo::parse(&probe.cluster_info().body);
    assert!(info.brokers.contains_key("kept"), "{info:?}");
    assert_eq!(probe.kv("packages", "key").ext["value"], "kept");
    assert!(
        probe
            .config()
            .body
            .contains("deleteTopicWithBrokerRegistration=true")
    );
    machine.shell("systemctl is-active namesrv && namesrv-loadgen --version");
    // Both packages have the same unit.
    if format.name == "deb" {
        restarts::check_port(machine, address);
        policy_keeps_the_old_process(machine);
    }

    machine.shell(format.remove);
    machine.shell("! systemctl is-active namesrv && ! ls /usr/bin/namesrv*");
}
