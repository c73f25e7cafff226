//! The command line. It starts the server, or runs a subcommand as a client of running servers.

mod addresses;
mod args;
mod controller;
mod diff;
mod drain;
mod forget;
mod operations;
mod output;
mod probe;
mod status;
mod suggest;
mod switch;
mod why;

use std::ffi::OsString;

use chrono::{TimeDelta, Utc};
use serde_json::json;

pub use self::args::{Cli, Command};
use self::output::{DONE, Format, PROBLEM, print_account, print_json};
use crate::rt;
use crate::server::health::readiness;
use crate::server::remote::client::Identity;
use crate::server::start::{FAILED, Inherited, Inputs, Review, check, start};
use crate::server::tls::client_tls;
use crate::server::{complain, say};
use crate::settings::controller::{NO_PEERS, Program};
use crate::settings::print;

/// Time zone of the timestamps that `-p` prints. The output imitates Java's log, which uses GMT+8.
const JAVA_LOG_UTC_OFFSET_HOURS: i64 = 8;

/// Runs the program; returns its exit code.
pub fn main(args: impl Iterator<Item = OsString>) -> i32 {
    rt::avoid_huge_pages();
    let inherited = Inherited::take();
    let (options, operation) = match operations::parse(args) {
        Ok(parsed) => parsed,
        Err(message) => {
            // Ignore a failure to print the help or usage error: the reader may have closed the pipe.
            let _ = message.print();
            return message.exit_code();
        }
    };
    let result = match &options.command {
        Some(Command::Health) => return check_health(&options),
        Some(Command::Diff { all, servers }) => compare(&options, servers, *all),
        None if let Some(operation) = operation => {
            operation.run(&options, || read_settings(&options))
        }
        None if options.print => print_as_java(&options),
        None if options.check => return check(inputs(&options), options.warnings().collect()),
        None => start(inputs(&options), options.warnings().collect(), inherited),
    };
    result.unwrap_or_else(|problems| {
        problems.iter().for_each(|problem| complain(problem));
        FAILED
    })
}

fn check_health(options: &Cli) -> i32 {
    let response = match read_settings(options).and_then(Review::into_settings) {
        Ok(settings) => readiness::ask(&settings),
        Err(problems) => Err(problems.join("\n")),
    };
    match (options.format, response.as_deref()) {
        (Format::Json, response) => {
            let reason = response.err().map(|reason| reason.trim_end());
            print_json(&json!({"isReady": reason.is_none(), "reason": reason}));
        }
        (Format::Text, Ok(text)) => say(text.trim_end()),
        (Format::Text, Err(reason)) => complain(reason.trim_end()),
    }
    response.map_or(PROBLEM, |_| DONE)
}

/// Runs `namesrv diff` with the TLS settings and the account from the configuration.
fn compare(options: &Cli, servers: &[String], all: bool) -> Result<i32, Vec<String>> {
    let settings = read_settings(options)?.with_credentials().into_settings()?;
    let servers = options.servers(servers, &settings).map_err(|e| vec![e])?;
    let tls = client_tls(&settings).map_err(|problem| vec![problem])?;
    let identity = Identity::new(tls, &settings.accounts);
    print_account(&identity);
    Ok(diff::run(&servers, &identity, all, options.format))
}

fn print_as_java(options: &Cli) -> Result<i32, Vec<String>> {
    let mut review = read_settings(options)?;
    review
        .problems
        .retain(|problem| !problem.ends_with(NO_PEERS));
    let settings = review.into_settings()?;
    let now = Utc::now() + TimeDelta::hours(JAVA_LOG_UTC_OFFSET_HOURS);
    let stamp = now.format("%Y-%m-%d %H:%M:%S").to_string();
    say(print::java_fields(&settings, &stamp).trim_end());
    Ok(0)
}

fn read_settings(options: &Cli) -> Result<Review, Vec<String>> {
    let inputs = inputs(options);
    Ok(inputs.settings(&inputs.read_file()?))
}

fn inputs(options: &Cli) -> Inputs {
    Inputs {
        file: options.config_file.clone(),
        defines: options.defines(),
        program: match options.is_controller {
            true => Program::ControllerAlone,
            false => Program::NameServer,
        },
    }
}
