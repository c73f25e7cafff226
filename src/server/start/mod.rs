//! Starts and stops the server: command line, checks of the machine, threads, signals.

mod alone;
mod assemble;
mod boot;
mod checks;
pub mod cli;
mod controller_cli;
mod inputs;
#[cfg(test)]
mod limits_tests;
mod operations;
mod pages;
mod port;
mod reload;
mod restore;
mod run;
mod switch_cli;

pub use boot::main;
