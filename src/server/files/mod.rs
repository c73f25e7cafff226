//! Reads and writes the files that outlive the process.

pub(super) mod atomic;
pub(super) mod config;
mod kv_times;
pub(super) mod tables_load;
pub(super) mod tables_path;
pub(super) mod tables_save;
