//! What an operator sees of a running server: health, metrics, tables, log.

mod alerts;
mod broker_lists;
pub(crate) mod browser;
mod clients;
pub(crate) mod cluster;
mod conflicts;
mod dashboards;
mod debug_log;
mod figures;
mod health;
mod history;
mod http;
mod incidents;
mod lag;
mod list;
mod log;
mod metrics;
mod operator;
mod outage;
mod page;
mod prometheus;
mod released;
pub(crate) mod site;
mod subjects;
mod tables;
mod why;
mod zones;
