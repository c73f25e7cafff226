//! A small file system for a broker's store, which a test can fill. Needs root.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sched::{CloneFlags, unshare};
use rustix::fs::{FallocateFlags, fallocate, statvfs};

pub(crate) struct Disk(PathBuf);

impl Disk {
    /// Only the calling thread, and the threads and processes that it starts later, see the disk.
    pub(crate) fn mount(path: &Path) -> Self {
        fs::create_dir_all(path).unwrap();
        unshare(CloneFlags::CLONE_NEWNS).expect("needs root");
        let mount = |args: &[&str], path: &Path| {
            let status = Command::new("mount").args(args).arg(path).status();
            assert!(status.unwrap().success(), "cannot mount {}", path.display());
        };
        mount(&["--make-rprivate"], Path::new("/"));
        mount(&["-t", "tmpfs", "-o", "size=512m", "disk"], path);
        Self(path.to_owned())
    }

    /// Grows or shrinks a file until the usage is half a percent below `percent`. Brokers round it up.
    pub(crate) fn fill_to(&self, percent: u64) {
        let filler = File::options()
            .create(true)
            .append(true)
            .open(self.0.join("filler"));
        let (filler, disk) = (filler.unwrap(), statvfs(&self.0).unwrap());
        let wanted_bytes = disk.f_blocks * disk.f_frsize * (2 * percent - 1) / 200;
        let used_bytes = (disk.f_blocks - disk.f_bfree) * disk.f_frsize;
        let length = wanted_bytes + filler.metadata().unwrap().len() - used_bytes;
        filler.set_len(length).unwrap();
        fallocate(&filler, FallocateFlags::empty(), 0, length).unwrap();
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}
