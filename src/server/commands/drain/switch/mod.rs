//! `namesrv controller switch`: makes a slave the master while its group is drained.
//!
//! `plan` reads every party and may refuse, `steps` waits and elects, and `marks` sets and deletes
//! the drains. Every path from the first drain leads through [`Marks::remove`].

mod controllers;
mod guards;
mod marks;
mod member;
mod pace;
mod plan;
mod polls;
mod steps;

use std::io;
use std::time::{Duration, Instant};

use self::controllers::Controllers;
use self::guards::Guards;
use self::marks::Marks;
use self::pace::Pace;
use self::plan::Plan;
use self::steps::{Failure, Steps};
use super::{Order, RESPONSE_LIMIT, print};
use crate::route::kv::drain::Drain;
use crate::server::complain;
use crate::server::process::escape::printable;
use crate::server::remote::client::{Client, Identity};
use crate::settings::controller::Peer;

/// Exit status: the command has elected nobody, and has left no drain.
const NOT_SWITCHED: i32 = 1;
/// Exit status: the election was or may have been held, but a step failed. No drain is left.
/// A wrong command line has 2.
const UNCONFIRMED: i32 = 4;
/// Exit status: a drain of this command is or may be left.
const DRAIN_LEFT: i32 = 3;

/// The operator's command line.
pub(crate) struct Switch<'a> {
    pub(crate) broker: &'a str,
    /// The controller's id of the new master.
    pub(crate) to: Option<i64>,
    pub(crate) force: bool,
    /// Topics whose sends may fail or lose their order.
    pub(crate) accepted: &'a [String],
    /// The longest time in which a client reads its routes again.
    pub(crate) client_poll: Duration,
    /// A master that acknowledges messages alone must store nothing for this time.
    pub(crate) quiet_time: Duration,
    /// The limit of each wait.
    pub(crate) timeout: Duration,
    pub(crate) servers: &'a [String],
    pub(crate) controllers: &'a [Peer],
    pub(crate) identity: &'a Identity,
    /// The arguments that give `namesrv undrain` the same settings.
    pub(crate) settings_args: &'a [String],
}

impl Switch<'_> {
    /// Returns the status of the process.
    pub(crate) fn run(&self) -> i32 {
        self.try_run().unwrap_or_else(|reason| {
            complain(&printable(&format!("nothing was changed: {reason}")));
            NOT_SWITCHED
        })
    }

    fn try_run(&self) -> Result<i32, String> {
        let (controllers, guards) = (Controllers::new(self), Guards::new(self));
        let Some(plan) = Plan::make(self, &controllers, &guards)? else {
            return Ok(0);
        };
        let pace = Pace::catch_signals(self.client_poll)
            .map_err(|error| format!("signals cannot be caught: {error}"))?;
        let Plan { old, new, .. } = &plan;
        print(&format!("switching {} from {old} to {new}", self.broker));
        for warning in &plan.warnings {
            print(&format!("warning: {warning}"));
        }
        let marks = Marks::new(self, &plan.surveys);
        let steps = Steps {
            switch: self,
            plan: &plan,
            controllers: &controllers,
            guards: &guards,
            marks: &marks,
            pace,
            surveyed_at: Instant::now().into(),
        };
        let result = steps.run();
        let (status, outdated) = self.report(&plan, result);
        Ok(match marks.remove(&outdated) {
            Ok(()) => status,
            Err(left) => {
                complain(&printable(&left));
                DRAIN_LEFT
            }
        })
    }

    /// Says who is the master. Returns the exit status, and the servers that must keep the drain.
    fn report(&self, plan: &Plan, result: Result<(), Failure>) -> (i32, Vec<String>) {
        let (broker, new) = (self.broker, &plan.new);
        let fail = |text: String| complain(&printable(&text));
        match result {
            Ok(()) => {
                print(&format!("{new} is the master of {broker}"));
                print(&format!(
                    "warning: {broker} has no failover until a slave is in sync again; \
                     `namesrv controller status` shows that"
                ));
                (0, Vec::new())
            }
            Err(Failure::NotElected(reason)) => {
                fail(format!("{broker} was not switched: {reason}"));
                (NOT_SWITCHED, Vec::new())
            }
            Err(Failure::Unknown(reason)) => {
                fail(format!(
                    "{new} may have been elected: {reason}. Check with mqadmin getSyncStateSet"
                ));
                (UNCONFIRMED, Vec::new())
            }
            Err(Failure::Elected { reason, outdated }) => {
                fail(format!(
                    "{new} was elected, but the switch is not complete: {reason}"
                ));
                (UNCONFIRMED, outdated)
            }
        }
    }

    fn order(&self, drain: Option<Drain>) -> Order<'_> {
        Order {
            broker: self.broker,
            drain,
            force: self.force,
            wait: None,
        }
    }

    /// Asks a NameServer or a broker over a new connection.
    fn ask<T>(
        &self,
        addr: &str,
        ask: impl FnOnce(&mut Client) -> io::Result<T>,
    ) -> Result<T, String> {
        let client = Client::connect(addr, Instant::now() + RESPONSE_LIMIT, self.identity);
        let result = client.and_then(|mut client| ask(&mut client));
        result.map_err(|error| format!("{addr} cannot be read: {error}"))
    }
}
