//! The table of health checks, and their results. The module `rules` decides them.

pub(crate) mod finding;
pub(crate) mod lists;
pub(crate) mod table;
