//! Starts and stops the server: settings, checks of the machine, threads, signals.

mod alone;
mod assemble;
mod boot;
mod checks;
mod cpus;
mod inputs;
mod java_data;
mod java_options;
mod jraft;
#[cfg(test)]
mod limits_tests;
mod port;
mod reload;
mod restore;
mod run;

pub(crate) use boot::{check, start};
pub(crate) use inputs::{Inputs, Review};
pub(crate) use port::Inherited;
pub(crate) use run::FAILED;
