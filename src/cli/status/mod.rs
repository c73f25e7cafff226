//! `namesrv status`: reports the state of all NameServers and controllers. The exit code gives their overall
//! health.

mod cluster;
mod compare;
pub(super) mod report;
mod server;

use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use clap::builder::PossibleValuesParser;

use super::addresses::are_unnamed;
use super::args::Cli;
use super::drain::wait::parse_time;
use super::output::{self, DONE, Format, Report as _};
use super::suggest::SettingsArgs;
use crate::server::health::checks::table;
use crate::server::remote::client::Identity;
use crate::settings::Settings;
use cluster::Cluster;
use report::Verdict;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A broker of 5.x scans its whole timer wheel for each probe.
const PROBE_INTERVAL: Duration = Duration::from_secs(3);
/// Delay before rechecking a disagreement between NameServers. They can differ briefly while a change
/// propagates, so a disagreement is reported only if the recheck confirms it.
const RECHECK_DELAY: Duration = Duration::from_millis(300);

#[derive(Debug, Args)]
pub(super) struct StatusOptions {
    /// Addresses of all NameServers (namesrv or Java). Defaults to -n, then NAMESRV_ADDR, then the local
    /// server
    #[arg(value_name = "HOST:PORT")]
    pub(super) servers: Vec<String>,
    /// Wait up to this time, such as 90s or 10m, until all is well
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    wait: Option<Duration>,
    /// Do not fail for the health check with this code, such as BROKER_MISSING. May be repeated
    #[arg(
        long,
        value_name = "CODE",
        value_delimiter = ',',
        ignore_case = true,
        hide_possible_values = true
    )]
    #[arg(value_parser = PossibleValuesParser::new(table::all().map(|check| check.code)))]
    ignore: Vec<String>,
    /// Treat the notice with this code as a problem, such as BROKER_STOPPED. May be repeated
    #[arg(
        long,
        value_name = "CODE",
        value_delimiter = ',',
        ignore_case = true,
        hide_possible_values = true
    )]
    #[arg(value_parser = PossibleValuesParser::new(table::all().map(|check| check.code)))]
    fail_on: Vec<String>,
    /// Also connect to each broker, and check its address, its disk and its slaves
    #[arg(long)]
    probe: bool,
}

impl StatusOptions {
    /// Runs `namesrv status`, prints the report, and returns the exit code.
    pub(super) fn run(
        &self,
        servers: &[String],
        settings: &Settings,
        identity: &Identity,
        options: &Cli,
    ) -> i32 {
        let (format, settings_args) = (options.format, SettingsArgs::of(options));
        let started_at = Instant::now();
        let members = settings.parse_options().controller.members;
        let controllers = members.map(|members| members.all).unwrap_or_default();
        let read = || Cluster::read(servers, &controllers, identity, format == Format::Json);
        // A suggested command that changes something must not name the local server alone.
        let named = match are_unnamed(&self.servers, options.namesrv_addr.as_deref(), settings) {
            true => &[],
            false => servers,
        };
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
            let verdict = Verdict::new(cluster, &self.ignore, &self.fail_on, |text| {
                settings_args.complete(text, named)
            });
            if verdict.exit_code() == DONE || remaining.is_zero() {
                return output::print(&verdict, format);
            }
            drop(verdict);
            thread::sleep(interval.min(remaining));
        }
    }
}
