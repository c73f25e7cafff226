//! The rules of the health checks of brokers and of the server. Each returns [facts](fact::Fact). The monitor runs
//! them on the broker names that have changed, and a request on all. The rule of a topic's checks is in
//! `monitor/verdict.rs`.

pub(crate) mod assessment;
pub(crate) mod brokers;
mod departures;
mod doubts;
pub(crate) mod fact;
pub(crate) mod lockdown;
pub(crate) mod routes;
mod server;
mod shortfalls;
mod topics;
