//! Reads the tables of other NameServers, Java's or ours, over the normal protocol: to fill an
//! empty server, to compare several, to drain a broker, and for `clusterTest`.
//!
//! Invariant: only `drain` sends a request that changes the other server, and no request keeps a
//! broker alive there.

pub(crate) mod client;
pub(crate) mod copy;
pub(crate) mod diff;
pub(crate) mod drain;
pub(crate) mod follower;
mod kv;
mod routes;
pub(crate) mod upstream;
pub(crate) mod why;
