//! Everything that changes the tables: the writer, the files behind it, and the notices that it
//! sends to brokers.

pub(super) mod disk;
pub(super) mod files;
pub(super) mod notify;
pub(super) mod saver;
pub(super) mod tables;
pub(super) mod writer;
