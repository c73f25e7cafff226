//! The binaries of a release, for both architectures. Building them takes an hour on two CPUs.
//! It needs the tools that `packaging/build` names, and Debian's
//! `qemu-user-static` and `libc6-arm64-cross`.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::interop::probe::{Probe, SUCCESS};
use crate::packaging::programs::needed_glibc_minor;
use crate::packaging::target;
use testkit::ports::free_ports;
use testkit::process::Process;
use testkit::rundir::RunDir;

const LIMIT: Duration = Duration::from_secs(60);

#[test]
#[ignore = "manual: builds releases for two architectures"]
fn binaries_run_and_need_only_an_old_c_library() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/build");
    for (arch, cpu) in [("amd64", "x86_64"), ("arm64", "aarch64")] {
        assert!(Command::new(script).arg(arch).status().unwrap().success());
        let binary = target().join(format!("dist/namesrv-{arch}"));
        let loadgen = target().join(format!("dist/namesrv-loadgen-{arch}"));
        for program in [&binary, &loadgen] {
            assert!(needed_glibc_minor(program) <= 17, "{program:?}");
        }
        let emulate = |program: &Path| {
            let mut qemu = Command::new(format!("qemu-{cpu}-static"));
            qemu.args(["-L", &format!("/usr/{cpu}-linux-gnu")])
                .arg(program);
            qemu
        };
        assert!(
            emulate(&loadgen)
                .arg("--version")
                .status()
                .unwrap()
                .success()
        );

        let home = RunDir::new(&target());
        let [port] = free_ports();
        let mut command = emulate(&binary);
        command
            .args([&format!("-DlistenPort={port}"), "-DbindAddress=127.0.0.1"])
            .arg(format!("-Duser.home={}", home.path().display()));
        let mut server = Process::start(arch, command, &home.path().join("output.log"));
        server.wait_for_line("The Name Server boot success.", LIMIT);
        let mut probe = Probe::connect(SocketAddr::from(([127, 0, 0, 1], port)));
        assert_eq!(probe.put_kv("binaries", "key", arch).code, SUCCESS);
        assert_eq!(probe.kv("binaries", "key").ext["value"], arch);
        server.terminate();
        assert!(server.wait_for_end(LIMIT).success());
    }
}
