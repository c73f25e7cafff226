//! The programs that go into the tests' packages and images. `RELEASE_FILES` names a folder of `packaging/build`,
//! whose programs then replace those that cargo has built.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

pub(super) const ARCH: &str = if cfg!(target_arch = "aarch64") {
    "arm64"
} else {
    "amd64"
};

pub(super) fn release_files() -> Option<PathBuf> {
    env::var_os("RELEASE_FILES").map(|folder| Path::new(env!("CARGO_MANIFEST_DIR")).join(folder))
}

/// The path of `namesrv` or `loadgen`.
pub(super) fn program(name: &str) -> PathBuf {
    match (release_files(), name) {
        (Some(folder), "namesrv") => folder.join(format!("namesrv-{ARCH}")),
        (Some(folder), _) => folder.join(format!("namesrv-{name}-{ARCH}")),
        (None, _) => Path::new(env!("CARGO_BIN_EXE_namesrv")).with_file_name(name),
    }
}

/// Copies a program without its debug symbols.
pub(super) fn copy_program(program: &Path, copy: &Path) {
    let mut strip = Command::new("strip");
    strip.arg("-o").arg(copy).arg(program);
    let is_copied = strip.status().unwrap().success();
    assert!(
        is_copied,
        "{} is missing; run `cargo build` first",
        program.display()
    );
}

/// 17 for a binary that needs glibc 2.17.
pub(super) fn needed_glibc_minor(binary: &Path) -> u32 {
    let output = Command::new("readelf").arg("-V").arg(binary).output();
    let text = String::from_utf8(output.unwrap().stdout).unwrap();
    let versions = text.split("Name: GLIBC_2.").skip(1);
    let minor = |version: &str| version.split(['.', ' ']).next().unwrap().parse().unwrap();
    let newest = versions.map(minor).max();
    newest.unwrap_or_else(|| panic!("{} is missing, or needs no glibc", binary.display()))
}

/// The oldest supported Debian whose C library can load both programs. They may need the host's version of it.
pub(super) fn debian_suite() -> &'static str {
    let programs = ["namesrv", "loadgen"].map(program);
    let built = programs.iter().filter(|path| path.exists());
    match built.map(|path| needed_glibc_minor(path)).max().unwrap() {
        ..=36 => "bookworm",
        37..=41 => "trixie",
        _ => "unstable",
    }
}
