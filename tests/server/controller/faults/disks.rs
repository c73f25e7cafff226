//! Small file systems that a test can fill or slow down.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sched::{CloneFlags, unshare};

use crate::net::link::on_thread;
use testkit::harness::Home;

pub(super) struct Disk(PathBuf);

impl Disk {
    pub(super) fn path(&self) -> &str {
        self.0.to_str().unwrap()
    }

    /// The variables with which a program obeys [`Self::delay_syncs`].
    pub(super) fn environment(&self) -> [(&str, PathBuf); 2] {
        let library = self.0.with_file_name("slow_sync.so");
        if !library.exists() {
            let source = self.0.with_file_name("slow_sync.c");
            fs::write(&source, include_str!("slow_sync.c")).unwrap();
            testkit::preload::compile(&source, &[], &library);
        }
        [
            ("LD_PRELOAD", library),
            ("SYNC_DELAY_FILE", self.0.with_extension("delay")),
        ]
    }

    pub(super) fn delay_syncs(&self, delay_ms: u64) {
        fs::write(self.0.with_extension("delay"), delay_ms.to_string()).unwrap();
    }

    pub(super) fn fill(&self) {
        let mut filler = File::options();
        let mut filler = filler
            .create(true)
            .append(true)
            .open(self.0.join("filler"))
            .unwrap();
        let error =
            std::iter::repeat_with(|| filler.write_all(&[0; 1 << 16])).find_map(Result::err);
        assert_eq!(error.unwrap().kind(), ErrorKind::StorageFull);
    }

    pub(super) fn free(&self) {
        let _ = fs::remove_file(self.0.join("filler"));
    }
}

/// Only `test` and the threads and processes that it starts see the disks. They outlast a server.
pub(super) fn with_disks<const N: usize>(test: impl FnOnce([Disk; N]) + Send) {
    let mount = |args: &[&str], path: &Path| {
        let status = Command::new("mount").args(args).arg(path).status();
        assert!(status.unwrap().success(), "cannot mount {}", path.display());
    };
    let home = Home::new();
    on_thread(|| {
        unshare(CloneFlags::CLONE_NEWNS).unwrap();
        mount(&["--make-rprivate"], Path::new("/"));
        test(std::array::from_fn(|number| {
            let path = home.path(&format!("disk{number}"));
            fs::create_dir(&path).unwrap();
            mount(&["-t", "tmpfs", "-o", "size=32m", "disk"], &path);
            Disk(path)
        }));
    });
}
