//! The controller, which elects the master of each broker group: its port, its thread, and its
//! replicated log. The rules are in [`crate::controller`].

mod calls;
mod decide;
mod dispatch;
mod frames;
mod java_store;
mod limits;
mod link;
mod node;
mod notices;
mod outbox;
mod peers;
mod port;
mod queue;
mod replica;
mod report;
mod socket;
mod thread;
mod tls_mismatch;
mod transport;

pub(super) use thread::Controller;
