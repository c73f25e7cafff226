//! Whether this server is ready and has headroom, and the threads that run the [diagnosis](crate::diagnosis).

mod costly_lists;
pub(super) mod memory;
pub(super) mod own_checks;
pub(super) mod periodic_log;
pub(crate) mod readiness;
mod record_file;
pub(super) mod recorder;
pub(super) mod shedding;
pub(super) mod usage;
pub(super) mod watchdog;
