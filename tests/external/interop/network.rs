//! A network whose firewall a test may change. Needs root, `ip` and `iptables`.

use std::process::Command;

use nix::sched::{CloneFlags, unshare};

/// Gives this thread, and the threads and processes that it starts, a network of their own.
pub(crate) fn enter_own_network() {
    unshare(CloneFlags::CLONE_NEWNET).unwrap();
    run_command("ip link set lo up");
}

pub(crate) fn run_command(command: &str) {
    let words: Vec<&str> = command.split(' ').collect();
    let status = Command::new(words[0]).args(&words[1..]).status();
    assert!(status.unwrap().success(), "{command}");
}
