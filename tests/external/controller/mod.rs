//! The controller with real brokers, admin tools and Java's controller.
//!
//! Goal: no failover loses an acknowledged message, and a cluster can switch between Java's
//! controller and ours while it runs. The tests cover
//! - failovers under kills and freezes (`failover.rs`);
//! - partial partitions (`partitions.rs`);
//! - restarts of the whole cluster (`restarts.rs`);
//! - lost, copied and shortened stores, and cleaned ids (`disks.rs`);
//! - the switch from Java and back, with its usual mistakes (`switch.rs`);
//! - planned switches of a master under all kinds of sends (`planned`);
//! - the verdict of `namesrv status` after random operations (`health`);
//! - the lockdown and the rotations of `SECURITY.md` (`lockdown.rs`);
//! - stores that one program writes and the other reads (`store.rs`);
//! - the commands of mqadmin, and a controller without a NameServer (`admin.rs`).
//!
//! `differential.rs` compares the responses with Java's. It, one short failover and one planned switch are in the
//! group `java`. The partitions have a group of their own.
//!
//! Each of the others needs a JDK and Maven, and takes minutes. `FAILOVERS=100` makes `failover.rs` longer.
//!
//! ```text
//! .ci/group manual --test external -- controller::
//! ```

mod admin;
mod brokers;
mod differential;
mod disks;
mod failover;
mod health;
mod lockdown;
mod nodes;
mod partitions;
mod planned;
mod restarts;
mod store;
mod switch;

use std::path::Path;

use crate::interop::peers::{Peers, Release};
use testkit::harness::target;
use testkit::rundir::RunDir;

/// Runs a test with the Java programs of a release, and a directory of its own.
fn with_release(release: Release, run: impl FnOnce(&Peers, &Path)) {
    let peers = Peers::prepare(release, &target().join("interop")).unwrap();
    // Otherwise each server spends seconds on an RSA key when it starts.
    let peers = peers.with_flags(vec!["-Dtls.server.mode=disabled".to_owned()]);
    let directory = RunDir::new(&target());
    run(&peers, directory.path());
}
