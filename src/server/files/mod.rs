//! Reads and writes the files that outlive the process.

pub(super) mod atomic;
pub(super) mod config;
pub(super) mod tables_load;
pub(super) mod tables_save;
