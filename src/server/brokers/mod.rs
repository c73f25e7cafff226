//! Requests that this server sends to brokers: notices and probes. They run on tokio, go only to the
//! addresses that brokers have registered, and are not signed.

pub(super) mod dial;
mod probes;
pub(super) mod sender;
pub(super) mod thread;
