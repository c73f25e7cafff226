//! The folder of one test, for logs, stores and configurations. It is kept if the test fails.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use crate::process::say;

/// In the target directory, named after the process, with a number.
pub struct RunDir(PathBuf);

static NEXT_NUMBER: AtomicU32 = AtomicU32::new(0);

impl RunDir {
    /// Also removes the folders of earlier failed runs that have ended.
    pub fn new(target: &Path) -> Self {
        let all = target.join("tmp/interop");
        for old in fs::read_dir(&all).into_iter().flatten().flatten() {
            let name = old.file_name();
            let process = name.to_str().and_then(|name| name.split('-').next());
            if !process.is_some_and(|process| Path::new("/proc").join(process).exists()) {
                // Another run may be doing the same.
                let _ = fs::remove_dir_all(old.path());
            }
        }
        let number = NEXT_NUMBER.fetch_add(1, Ordering::Relaxed);
        let own = all.join(format!("{}-{number}", std::process::id()));
        fs::create_dir_all(&own).unwrap();
        say(&format!("   files in {}", own.display()));
        Self(own)
    }

    pub fn path(&self) -> &Path {
        &self.0
    }
}

/// Processes that the test has started in this folder are dropped first, so none of them still writes.
impl Drop for RunDir {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            fs::remove_dir_all(&self.0).unwrap();
        }
    }
}
