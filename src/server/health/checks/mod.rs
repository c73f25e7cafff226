//! Health checks: their table, and their results. `outage` and `assessment` evaluate them.

pub(crate) mod finding;
pub(crate) mod table;
