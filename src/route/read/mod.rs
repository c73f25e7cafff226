//! Writes the bodies of responses, and the lists of the status page, from a snapshot.

pub(crate) mod audience;
pub(crate) mod demand;
#[cfg(feature = "server")]
pub(crate) mod digest;
pub(crate) mod inventory;
pub mod lists;
mod order;
pub mod overview;
pub(crate) mod purpose;
mod queue_text;
pub(crate) mod recent;
pub mod route;
pub(crate) mod route_digests;
mod sharing;
pub(crate) mod silent;
