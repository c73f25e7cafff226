//! Forbids io_uring, as the default profile of containers does.

use std::env;

use nix::libc;
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule, apply_filter,
};

/// Forbids io_uring for this thread, and for the threads and processes that it starts later.
pub fn refuse_io_uring() {
    refuse(&[
        libc::SYS_io_uring_setup,
        libc::SYS_io_uring_enter,
        libc::SYS_io_uring_register,
    ]);
}

/// The same for any system calls.
pub fn refuse(calls: &[i64]) {
    refuse_matching(calls, &[]);
}

/// The same for Unix sockets, as systemd's `RestrictAddressFamilies` can.
pub fn refuse_unix_sockets() {
    let family = libc::AF_UNIX as u64;
    let is_unix = SeccompCondition::new(0, SeccompCmpArgLen::Dword, SeccompCmpOp::Eq, family);
    let rule = SeccompRule::new(vec![is_unix.unwrap()]).unwrap();
    refuse_matching(&[libc::SYS_socket], &[rule]);
}

fn refuse_matching(calls: &[i64], rules: &[SeccompRule]) {
    let filter = SeccompFilter::new(
        calls.iter().map(|call| (*call, rules.to_vec())).collect(),
        SeccompAction::Allow,
        SeccompAction::Errno(libc::EPERM as u32),
        env::consts::ARCH.try_into().unwrap(),
    );
    let filter: BpfProgram = filter.unwrap().try_into().unwrap();
    apply_filter(&filter).unwrap();
}
