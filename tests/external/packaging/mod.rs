//! What is installed: the container image and the packages, in roots of Debian without an image
//! registry.
//!
//! - The image takes the place of Apache's in each way in which compose files, charts and the
//!   operator start it, with a real broker (`image.rs`).
//! - The files of a release are made and verified, and its packages installed, upgraded and removed
//!   below systemd (`packages.rs`).
//! - The binaries of both architectures are built and started, only if asked for (`binaries.rs`).
//! - The guide for Kubernetes is followed in a cluster, only if asked for (`kubernetes.rs`).
//!
//! Needs root, and Debian's packages `podman`, `runc`, `mmdebstrap`, `rpm`, `jq` and `openssh-client`. What is missing is
//! said as `skipped: <why>`, and the test passes; with `PACKAGING=required` it fails instead.

mod binaries;
mod image;
mod kubernetes;
mod packages;
mod podman;

use testkit::harness::target;

/// Says why something is not tested; that is a failure where everything must be.
fn skip(why: &str) {
    let is_required = std::env::var("PACKAGING").as_deref() == Ok("required");
    assert!(!is_required, "{why}");
    testkit::process::say(&format!("skipped: {why}"));
}
