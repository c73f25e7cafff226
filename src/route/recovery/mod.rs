//! Tables outside the process: the saved file, and copies from other NameServers. `table::restore`
//! and `table::follow` put them into the tables.

pub mod compare;
pub mod file;
pub(crate) mod footprint;
pub(crate) mod format1;
pub mod import;
pub mod saved;
