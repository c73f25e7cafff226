//! The HTTP interface: health checks, metrics, JSON pages and the status page.

mod brokers;
mod clients;
mod controller;
mod evict;
mod history;
mod incidents;
mod json;
mod metrics;
mod reports;
mod router;
pub(super) mod server;
mod slots;
mod status;
mod subjects;
mod topics;
