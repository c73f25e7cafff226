//! The shipped loadgen finds the server that is shipped with it.

use std::assert_matches;
use std::process::Command;

use serde_json::Value;

use crate::packaging::podman::{RUNTIME, ULIMITS};

/// Runs a small load in a new container. `args` are podman's options and the image. The shell
/// command `install` must put `namesrv-loadgen` on the PATH.
pub(super) fn check_loadgen(args: &[&str], install: &str) {
    let script = format!(
        "{{ {install} && namesrv-loadgen --brokers=4 --clients=4 --poll=100ms --warmup=0 \
         --duration=2s --json=/tmp/run.json; }} >&2; code=$?; cat /tmp/run.json; exit $code"
    );
    let output = Command::new("podman")
        .args(RUNTIME)
        // On the host's network, loadgen would test any server that listens on port 9876.
        .args([
            "run",
            "--rm",
            "--network=none",
            "--pull=never",
            "--timeout=120",
        ])
        .args(ULIMITS)
        .args(args)
        .args(["sh", "-c", &script])
        .output()
        .unwrap();
    // Exit codes 3 and 5 depend on the machine's speed. A wrong response gives 4.
    assert_matches!(
        output.status.code(),
        Some(0 | 3 | 5),
        "{install}: {output:?}"
    );
    let result: Value = serde_json::from_slice(&output.stdout).unwrap();
    let throughput = result["requests"]["route"]["answered_per_s"].as_f64();
    assert!(throughput > Some(0.0), "{result}");
}
