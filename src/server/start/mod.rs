//! Starts and stops the server: command line, checks of the machine, threads, signals.

mod boot;
mod checks;
pub mod cli;
mod fill;
mod inputs;
#[cfg(test)]
mod limits_tests;
mod operations;
mod port;
mod reread;
mod run;

pub use boot::main;
