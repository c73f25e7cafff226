//! The command line. It starts the server, or runs a subcommand as a client of running servers.

mod addresses;
mod args;
mod context;
mod controller;
mod diff;
mod drain;
mod forget;
mod health;
mod help;
mod incidents;
mod named;
mod names;
mod operations;
mod output;
mod probe;
mod shared_options;
mod status;
mod suggest;
mod switch;
mod why;

use std::ffi::OsString;

use chrono::{TimeDelta, Utc};

use self::args::Cli;
use self::context::Checked;
use crate::rt;
use crate::server::start::{FAILED, Inherited, check, start};
use crate::server::{complain, say};
use crate::settings::controller::NO_PEERS;
use crate::settings::print;

/// Time zone of the timestamps that `-p` prints. The output imitates Java's log, which uses GMT+8.
const JAVA_LOG_UTC_OFFSET_HOURS: i64 = 8;

/// Runs the program; returns its exit code.
pub fn main(args: impl Iterator<Item = OsString>) -> i32 {
    rt::avoid_huge_pages();
    let inherited = Inherited::take();
    let (options, command) = match operations::parse(args) {
        Ok(parsed) => parsed,
        Err(message) => {
            // Ignore a failure to print the help or usage error: the reader may have closed the pipe.
            let _ = message.print();
            return message.exit_code();
        }
    };
    let result = match command {
        Some(command) => command.run(&options),
        None if options.print => print_as_java(&options),
        None if options.check => return check(options.inputs(), options.warnings().collect()),
        None => start(options.inputs(), options.warnings().collect(), inherited),
    };
    result.unwrap_or_else(|problems| {
        problems.iter().for_each(|problem| complain(problem));
        FAILED
    })
}

fn print_as_java(options: &Cli) -> Checked<i32> {
    let mut review = options.read_settings()?;
    review
        .problems
        .retain(|problem| !problem.ends_with(NO_PEERS));
    let settings = review.into_settings()?;
    let now = Utc::now() + TimeDelta::hours(JAVA_LOG_UTC_OFFSET_HOURS);
    let stamp = now.format("%Y-%m-%d %H:%M:%S").to_string();
    say(print::java_fields(&settings, &stamp).trim_end());
    Ok(0)
}
