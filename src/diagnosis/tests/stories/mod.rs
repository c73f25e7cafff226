//! Short stories of a few brokers, with all that `status`, `why` and the log say about them.
//!
//! Each test states the codes and verdicts that it expects. Its whole transcript is a file in `snapshots`. After a
//! change of wording, run `UPDATE_MANUAL=1 cargo test --lib stories`, and read the difference.

mod absences;
mod brokers;
mod routes;
mod scene;
mod topics;
