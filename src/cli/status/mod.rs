//! `namesrv status`: reports the state of all NameServers and controllers. The exit code gives their overall
//! health.

mod cluster;
mod compare;
mod demands;
mod report;
pub(super) mod sections;
mod server;

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use clap::builder::PossibleValuesParser;
use clap::{Arg, Args};

use super::context::{Checked, Context};
use super::drain::wait::parse_time;
use super::output::{self, DONE, Format, Report as _, print_error};
use super::suggest::SettingsArgs;
use crate::diagnosis::checks::table;
use cluster::Cluster;
use report::Verdict;
use sections::{Entry, abridge};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A broker of 5.x scans its whole timer wheel for each probe.
const PROBE_INTERVAL: Duration = Duration::from_secs(3);
/// Delay before rechecking a disagreement between NameServers. They can differ briefly while a change
/// propagates, so a disagreement is reported only if the recheck confirms it.
const RECHECK_DELAY: Duration = Duration::from_millis(300);

/// Makes `--ignore` and `--fail-on` take the codes of health checks.
fn take_check_codes(arg: Arg) -> Arg {
    if !matches!(arg.get_id().as_str(), "ignore" | "fail_on") {
        return arg;
    }
    let codes = PossibleValuesParser::new(table::all().map(|check| check.code));
    arg.value_name("CODE")
        .value_delimiter(',')
        .ignore_case(true)
        .hide_possible_values(true)
        .value_parser(codes)
}

#[derive(Debug, Args)]
#[command(mut_args(take_check_codes))]
pub(super) struct StatusOptions {
    /// Addresses of all NameServers (namesrv or Java). Defaults to -n, then NAMESRV_ADDR, then the local
    /// server
    #[arg(value_name = "HOST:PORT")]
    servers: Vec<String>,
    /// Wait up to this time, such as 90s or 10m, until all is well. Prints each change to standard error
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    wait: Option<Duration>,
    /// Do not fail for the health check with this code, such as BROKER_MISSING. May be repeated
    #[arg(long)]
    ignore: Vec<String>,
    /// Treat the notice with this code as a problem, such as BROKER_STOPPED. Also fails if that check
    /// cannot run. May be repeated
    #[arg(long)]
    fail_on: Vec<String>,
    /// Also connect to each broker, and check its address, its disk and its slaves
    #[arg(long)]
    probe: bool,
}

impl StatusOptions {
    /// Runs `namesrv status`, prints the report, and returns the exit code.
    pub(super) fn run(&self, context: &Context<'_>) -> Checked<i32> {
        let servers = &*context.servers_or_local(&self.servers)?;
        let (identity, options) = (context.admin()?, context.options);
        let (format, settings_args) = (options.format, SettingsArgs::of(options));
        let started_at = Instant::now();
        let members = context.settings.controller.members();
        let controllers = members.map_or_default(|members| members.all);
        let read = || Cluster::read(servers, &controllers, identity, format == Format::Json);
        // A suggested command that changes something must not name the local server alone.
        let named = match context.has_named_servers(&self.servers) {
            true => servers,
            false => &[],
        };
        let demanded = demands::checks(&self.fail_on, &self.ignore);
        let mut shown = BTreeSet::new();
        let interval = if self.probe {
            PROBE_INTERVAL
        } else {
            POLL_INTERVAL
        };
        loop {
            let mut cluster = read();
            if !cluster.disagreements.is_empty() && cluster.has_all_responses() {
                // Close our connections before reading again, or the servers would count them as clients.
                cluster.servers.clear();
                thread::sleep(RECHECK_DELAY);
                let earlier = std::mem::replace(&mut cluster, read()).disagreements;
                cluster
                    .disagreements
                    .retain(|subject, _| earlier.contains_key(subject));
            }
            if self.probe {
                cluster.probe_brokers(identity);
            }
            let remaining = self
                .wait
                .unwrap_or_default()
                .saturating_sub(started_at.elapsed());
            let skipped = demands::skipped(&demanded, &cluster);
            let mut verdict = Verdict::new(cluster, &self.ignore, &self.fail_on, |text| {
                settings_args.complete(text, named)
            });
            // No wait makes up for a missing option.
            let is_futile = !self.probe
                && demanded.iter().any(|check| demands::needs_probe(check))
                && skipped.iter().any(|finding| !verdict.is_ignored(finding));
            verdict.findings.0.extend(skipped);
            if verdict.exit_code() == DONE || remaining.is_zero() || is_futile {
                return Ok(output::print(&verdict, format));
            }
            let pending = verdict.pending();
            print_changes("no longer", &shown - &pending);
            print_changes("waiting", &pending - &shown);
            shown = pending;
            drop(verdict);
            thread::sleep(interval.min(remaining));
        }
    }
}

fn print_changes(label: &str, entries: BTreeSet<Entry>) {
    for line in abridge(entries) {
        print_error(&format!("{label}: {line}"));
    }
}
