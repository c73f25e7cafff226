//! Does the I/O for the state machine of a switch. Sends each of the machine's requests on its own thread and
//! connection, and feeds responses, signals and the time back into the machine.

mod brokers;
mod controllers;
mod servers;

use std::net::IpAddr;
use std::slice;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use std::{fs, io};

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use super::machine::Machine;
use super::machine::error::Error;
use super::machine::options::{Options, parse_ip};
use super::machine::request::{Action, Event, Request, Response};
use crate::cli::drain::coverage::Unnamed;
use crate::cli::drain::owner::Drains;
use crate::cli::drain::survey::Survey;
use crate::cli::drain::{RESPONSE_TIMEOUT, metadata, proxies};
use crate::cli::output::{print_error, print_line};
use crate::server::process::threads;
use crate::server::remote::client::{Client, Identity, read_info, resolve};

const TICK: Duration = Duration::from_millis(20);

struct Driver {
    options: Options,
    identity: Identity,
    began: Instant,
    /// Index in `options.controllers` of the controller that last responded as the leader.
    leader: AtomicUsize,
}

/// Runs the switch to its end, and returns the exit code of the process.
pub(super) fn run(options: Options, identity: Identity) -> Result<i32, String> {
    let has_signal =
        catch_signals().map_err(|error| format!("signals cannot be caught: {error}"))?;
    let mut machine = Machine::new(options.clone());
    let driver = Arc::new(Driver {
        options,
        identity,
        began: Instant::now(),
        leader: AtomicUsize::new(0),
    });
    let (sender, events) = mpsc::channel();
    loop {
        let event = match has_signal.swap(false, Relaxed) {
            true => Event::Interrupt,
            false => events.recv_timeout(TICK).unwrap_or(Event::Tick),
        };
        for action in machine.step(event, driver.began.elapsed()) {
            match action {
                Action::Send(id, request) => {
                    let (driver, sender) = (Arc::clone(&driver), sender.clone());
                    let respond = move |result| drop(sender.send(Event::Response(id, result)));
                    let fail = respond.clone();
                    if let Err(error) =
                        threads::spawn("namesrv-switch", move || respond(driver.send(&request)))
                    {
                        fail(Err(Error::NoThread(error.to_string())));
                    }
                }
                Action::Print(line) => print_line(&line),
                Action::PrintError(line) => print_error(&line),
                Action::Exit(status) => return Ok(status.exit_code()),
            }
        }
    }
}

impl Driver {
    fn send(&self, request: &Request) -> Result<Response, Error> {
        let deadline = request.deadline();
        match request {
            Request::Resolve(name) => Ok(ips_of(name).into()),
            Request::BrokerList(server) => self.ask(server, read_info),
            Request::Drains(server) => self.ask(server, Drains::read),
            Request::Survey {
                server,
                group,
                drained_together,
                stored_drains,
            } => self.ask(server, |client| {
                Survey::read_assuming(
                    self.options
                        .drain_spec(slice::from_ref(group), drained_together),
                    client,
                    stored_drains.clone(),
                )
            }),
            Request::Proxies(server, groups) => self.ask(server, |client| {
                proxies::detect(client, read_info, groups, &self.identity)
            }),
            Request::Probe { server, key } => {
                servers::probe(server, key, &self.identity).map(Into::into)
            }
            Request::Unnamed { listed, key } => {
                servers::find_unnamed(listed, &self.options.servers, key, &self.identity)
                    .map(Into::into)
            }
            Request::Undrained {
                listed,
                group,
                drain,
            } => {
                let named = &self.options.servers;
                Unnamed::find_undrained(
                    listed,
                    named,
                    &self.identity,
                    slice::from_ref(group),
                    *drain,
                )
                .map(Into::into)
                .map_err(|error| Error::UnnamedServers(error.to_string()))
            }
            Request::SetDrain {
                server,
                group,
                drain,
                record,
                ..
            } => self.ask(server, |client| {
                self.check_deadline(deadline)?;
                servers::set_drain(client, group, *drain, record.as_ref())
            }),
            Request::SetOwner {
                server,
                group,
                record,
                ..
            }
            | Request::Renew {
                server,
                group,
                record,
            } => self.ask(server, |client| {
                self.check_deadline(deadline)?;
                servers::set_record(client, server, group, record)
            }),
            Request::Groups(names) => controllers::ask_leader(
                &self.options.controllers,
                &self.leader,
                names,
                &self.identity,
            )
            .map(Into::into),
            Request::CheckPermission(controller) => {
                self.ask(controller, controllers::check_permission)
            }
            Request::Elect {
                controller,
                cluster,
                group,
                id,
                ..
            } => self.ask(controller, |client| {
                self.check_deadline(deadline)?;
                controllers::elect(client, cluster, group, *id)
            }),
            Request::TransferLeadership {
                controller,
                successors,
            } => self.ask(controller, |client| {
                controllers::transfer_leadership(client, successors)
            }),
            Request::Config(broker) => self.ask(broker, brokers::config),
            Request::Topics(broker) => self.ask(broker, metadata::topics),
            Request::LogEnd(broker) => self.ask(broker, brokers::log_end),
            Request::Offsets(broker) => self.ask(broker, brokers::offsets),
            Request::Consumers(broker) => self.ask(broker, brokers::consumers),
            Request::Retries(broker, subscriptions) => self.ask(broker, |client| {
                brokers::retrying_groups(client, subscriptions)
            }),
        }
    }

    /// Connects to `addr`, and calls `ask` with the connection. I/O errors become [`Error::Unreadable`]. To
    /// return a different [`Error`], `ask` can wrap it in an `io::Error`.
    fn ask<T: Into<Response>>(
        &self,
        addr: &str,
        ask: impl FnOnce(&mut Client) -> io::Result<T>,
    ) -> Result<Response, Error> {
        let client = Client::connect(addr, Instant::now() + RESPONSE_TIMEOUT, &self.identity);
        let result = client.and_then(|mut client| ask(&mut client));
        let unreadable = |error: io::Error| Error::Unreadable {
            addr: addr.to_owned(),
            cause: error.to_string(),
        };
        result
            .map(Into::into)
            .map_err(|error| error.downcast().unwrap_or_else(unreadable))
    }

    /// Fails with [`Error::Stale`] if the deadline for sending a request has passed. Call this after
    /// connecting, because connecting can take seconds.
    fn check_deadline(&self, deadline: Option<Duration>) -> io::Result<()> {
        match deadline.is_some_and(|deadline| self.began.elapsed() > deadline) {
            true => Err(io::Error::other(Error::Stale)),
            false => Ok(()),
        }
    }
}

/// Returns the IP addresses of a host, or an empty list if this machine cannot resolve its name.
pub(super) fn ips_of(name: &str) -> Vec<IpAddr> {
    if let Some(ip) = parse_ip(name) {
        return vec![ip];
    }
    let addrs = resolve(&format!("{name}:1"), RESPONSE_TIMEOUT).unwrap_or_default();
    addrs.iter().map(|addr| addr.ip().to_canonical()).collect()
}

fn catch_signals() -> io::Result<Arc<AtomicBool>> {
    let (has_signal, hangup) = (Arc::default(), (!is_hangup_ignored()).then_some(SIGHUP));
    for signal in [SIGINT, SIGTERM].into_iter().chain(hangup) {
        signal_hook::flag::register(signal, Arc::clone(&has_signal))?;
    }
    Ok(has_signal)
}

/// Whether this process ignores SIGHUP, as it does under `nohup`. If so, we must not install a handler for
/// it. A handler would interrupt the switch when the terminal closes.
fn is_hangup_ignored() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (SIGHUP - 1)) != 0)
}
