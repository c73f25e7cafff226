//! The files in `RELEASE_FILES` and the image `RELEASE_IMAGE`, as users get them.

use std::env;
use std::process::Command;

use crate::interop::probe::{Probe, SUCCESS};
use crate::packaging::loadgen::check_loadgen;
use crate::packaging::packages::{BOOT_LIMIT, boot, enable, succeeds};
use crate::packaging::podman::{RUNTIME, ULIMITS, debian};
use crate::packaging::programs::{ARCH, needed_glibc_minor, program, release_files};
use crate::packaging::target;
use testkit::rundir::RunDir;

const VERSION: &str = env!("CARGO_PKG_VERSION");

#[test]
#[ignore = "manual: needs root, podman, and the files of a release; set RELEASE_FILES=target/dist"]
fn published_packages_and_archive_serve() {
    let files = release_files().expect("RELEASE_FILES names the folder of packaging/release");
    for name in ["namesrv", "loadgen"] {
        assert!(needed_glibc_minor(&program(name)) <= 17, "{name}");
    }
    let directory = RunDir::new(&target());
    let fetch = format!(
        r#"cp "$0"/*{VERSION}* "$0"/SHA256SUMS* . && sha256sum --check SHA256SUMS &&
           ssh-keygen -Y check-novalidate -n file -s SHA256SUMS.sig <SHA256SUMS"#
    );
    let mut shell = Command::new("sh");
    succeeds(
        shell
            .args(["-c", &fetch])
            .arg(files)
            .current_dir(directory.path()),
    );

    let base = debian().unwrap();
    let volume = format!("--volume={}:/packages:ro", directory.path().display());
    for install in [
        format!("dpkg -i /packages/*_{ARCH}.deb"),
        format!(
            "rpm -U --nodeps --noplugins /packages/*.{}.rpm",
            env::consts::ARCH
        ),
    ] {
        let machine = boot(base, directory.path());
        machine.shell(&install);
        assert!(machine.shell("namesrv --version").contains(VERSION));
        let mut probe = Probe::connect(enable(&machine));
        assert_eq!(probe.put_kv("published", "key", "value").code, SUCCESS);
        machine.stop();
        machine.wait_for_end(BOOT_LIMIT);
        check_loadgen(&[&volume, base], &install);
    }
    let unpack = format!(
        "tar -xf /packages/*-linux-{ARCH}.tar.gz && ln -s /namesrv-{VERSION}/namesrv-loadgen /usr/bin"
    );
    check_loadgen(&[&volume, base], &unpack);
}

#[test]
#[ignore = "manual: needs root, podman, and the image of a release; set RELEASE_IMAGE"]
fn published_image_serves() {
    let image = env::var("RELEASE_IMAGE").expect("RELEASE_IMAGE names the image");
    let output = Command::new("podman")
        .args(RUNTIME)
        .args(["run", "--rm", "--network=none", "--pull=never"])
        .args(ULIMITS)
        .args([&image, "namesrv", "--version"])
        .output()
        .unwrap();
    assert!(
        String::from_utf8_lossy(&output.stdout).contains(VERSION),
        "{output:?}"
    );
    check_loadgen(&[&image], "true");
}
