//! The subcommands that an operator sends to running NameServers.

pub(super) mod controller;
pub(super) mod diff;
pub(super) mod drain;
pub(super) mod why;
