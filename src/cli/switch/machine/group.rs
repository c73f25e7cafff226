//! Switches the master of one broker group. The group is drained first, so that producers stop sending to it.
//! [`Phase::Release`] undoes this at the end, whether the switch succeeds or fails.

use std::collections::BTreeSet;
use std::time::Duration;

use super::error::{Blocked, Error, Risk, Status, Step, all, require, settled, wait_until};
use super::hold::{Claim, suffices};
use super::holds::{Holds, undrain_command};
use super::model::Offsets;
use super::options::{MAX_READ_AGE, Options};
use super::plan::Plan;
use super::request::Request;
use super::task::{Phases, Round};
use super::{checks, guards};
use crate::cli::drain::survey::Survey;
use crate::cli::drain::wait::seconds;
use crate::diagnosis::phrases::shell_word;
use crate::route::kv::drain::Drain;

/// Rate limit for checking that the group's topics are still writable on other groups. For example, if
/// clients poll their routes every 30 s, the check runs every 5 s. Each check is expensive, because it reads
/// all routes.
const SURVEYS_PER_POLL: u32 = 6;
/// Maximum delay between reading the master's consumer retry counters and requesting the election. The master
/// samples these counters every 10 s, so an older reading may be stale.
const MAX_RETRIES_AGE: Duration = Duration::from_secs(10);

#[derive(Clone)]
enum Phase {
    Drain,
    /// Waits until clients have refreshed their routes and stopped sending to the group. Waits even if the
    /// group was already drained, because that may have happened only a moment ago.
    AwaitClients,
    /// Waits until consumers have stopped sending failed messages back to the master for retry. A fixed delay
    /// is not enough: some consumers keep doing so after the broker has left their routes.
    AwaitRetries,
    AwaitSlave,
    /// Final check before the election, because the results of the slow `AwaitSlave` phase may be stale.
    /// Ensures that the group stays drained, the brokers' roles are unchanged, and no new writes put messages
    /// at risk.
    Confirm {
        deadline: Duration,
    },
    Elect {
        controller: String,
        deadline: Duration,
    },
    /// Entered if the election request got no clear response. Asks the controller whether the election has
    /// taken effect. The election request is never resent.
    LookUpElection,
    AwaitRoutes,
    AwaitReplicas,
    LastPoll,
    Release(Status),
    Done(Status),
}

/// The master's state after producers should have stopped sending. The slave must catch up to this state.
struct Baseline {
    offsets: Offsets,
    waits_for_slaves: bool,
    log_end: u64,
    at: Duration,
}

pub(super) struct Switch {
    plan: Plan,
    phase: Phase,
    holds: Holds,
    drained_at: Duration,
    /// Time of the next check that the group's topics are still writable elsewhere. The first check runs
    /// right after draining, because a concurrent command may have drained the only other writable group.
    next_survey_at: Duration,
    baseline: Option<Baseline>,
    /// After a refused election, the checks resume at this time.
    next_attempt_at: Duration,
    /// The NameServers whose broker list does not show the new master after the election.
    outdated: Vec<String>,
}

impl Switch {
    pub(super) fn begin(round: &Round, plan: Plan) -> Self {
        let options = round.options();
        plan.announce(round, "switching");
        announce_drain(round, &plan);
        // Compute the deadline for putting the group back into clients' routes. The master discards an open
        // transaction if it cannot reach the producer for `transaction_lifetime`. Subtract one poll interval,
        // which producers need to discover the group again.
        let hide_limit = match options.force {
            true => Duration::MAX,
            false => {
                round.now()
                    + plan
                        .transaction_lifetime
                        .saturating_sub(options.client_poll())
            }
        };
        let claims = plan.surveys.iter().map(|survey| Claim::New {
            drain: plan.drain,
            earlier_mark: survey.stored_drains.get(&plan.group).cloned(),
            master_epoch: plan.master_epoch,
            hide_limit,
        });
        Self {
            holds: Holds::acquire(round, &plan.group, options.servers.iter().zip(claims)),
            plan,
            phase: Phase::Drain,
            drained_at: round.now(),
            next_survey_at: Duration::ZERO,
            baseline: None,
            next_attempt_at: Duration::ZERO,
            outdated: Vec::new(),
        }
    }

    pub(super) fn status(&self) -> Step<Status> {
        match self.phase {
            Phase::Done(status) => Ok(status),
            _ => Err(Blocked::Pending),
        }
    }

    fn next_phase(&mut self, round: &Round) -> Step<Phase> {
        let options = round.options();
        Ok(match self.phase.clone() {
            Phase::Drain => self
                .holds
                .require_acquired()
                .map(|()| Phase::AwaitClients)?,
            Phase::AwaitClients => {
                self.check_plan(round)?;
                self.check_other_groups(round)?;
                self.holds
                    .require_served(round, options.client_leave_time(self.plan.drain))?;
                match self.plan.drain {
                    Drain::Hidden => Phase::AwaitRetries,
                    Drain::ReadOnly => Phase::AwaitSlave,
                }
            }
            Phase::AwaitRetries => {
                self.check_plan(round)?;
                self.check_other_groups(round)?;
                let groups = self.retrying_groups(round)?;
                require(groups.is_empty(), || Error::HasRetries(groups.clone()))?;
                Phase::AwaitSlave
            }
            Phase::AwaitSlave => {
                wait_until(round.now() >= self.next_attempt_at)?;
                self.check_plan(round)?;
                self.check_other_groups(round)?;
                self.check_slave(round)?;
                let read_at = round.sent_at(|request| matches!(request, Request::Retries(..)));
                Phase::Confirm {
                    deadline: read_at + MAX_RETRIES_AGE,
                }
            }
            Phase::Confirm { deadline } => match self.confirm(round, deadline) {
                Err(Blocked::Retryable(error)) => self.check_again(round, error)?,
                result => result?,
            },
            Phase::Elect {
                controller,
                deadline,
            } => self.elect(round, controller, deadline)?,
            Phase::LookUpElection => {
                let master = round.group(&self.plan.group)?.master_broker_id;
                require(master == Some(self.plan.new.id), || Error::ElectionNotShown)?;
                Phase::AwaitRoutes
            }
            Phase::AwaitRoutes => {
                self.check_routes(round)?;
                match self.plan.needed_replicas {
                    0 | 1 => Phase::LastPoll,
                    _ => Phase::AwaitReplicas,
                }
            }
            Phase::AwaitReplicas => {
                checks::enough_replicas(round.group(&self.plan.group)?, self.plan.needed_replicas)?;
                Phase::LastPoll
            }
            Phase::LastPoll => self
                .await_last_poll(round)
                .map(|()| Phase::Release(Status::Success))?,
            Phase::Release(status) => Phase::Done(self.holds.report(round)?.max(status)),
            Phase::Done(_) => return Err(Blocked::Pending),
        })
    }

    fn enter(&mut self, round: &Round, phase: Phase) {
        let (options, Plan { group, new, .. }) = (round.options(), &self.plan);
        match phase {
            Phase::AwaitClients => round.progress(&format!(
                "waiting {} for clients to poll their routes{}",
                seconds(options.client_leave_time(self.plan.drain)),
                match self.plan.drain {
                    Drain::Hidden => ", and for consumers to leave",
                    Drain::ReadOnly => "",
                }
            )),
            Phase::AwaitRetries => {
                round.progress("waiting until the master has stored no retry for a minute")
            }
            Phase::AwaitSlave => {
                round.progress(&format!("waiting until {new} has all messages and offsets"))
            }
            Phase::Elect { .. } => round.progress(&format!("electing {new}")),
            Phase::AwaitRoutes => {
                round.progress("waiting until every NameServer has the new master")
            }
            Phase::AwaitReplicas => {
                round.progress("waiting until the new master has enough slaves to accept messages")
            }
            Phase::LastPoll => {
                round.print(format!("{new} is the master of {group}"));
                round.print(format!(
                    "warning: {group} has no failover until a slave is in sync again; \
                     `{}` shows that",
                    options.status_command()
                ));
                self.holds.begin_last_poll(round);
            }
            Phase::Release(_) => self.holds.release(&self.outdated),
            Phase::Drain | Phase::Confirm { .. } | Phase::LookUpElection | Phase::Done(_) => {}
        }
        self.phase = phase;
    }

    /// Checks that it is still safe to continue the switch. Fails, for example, if another election was held
    /// or the chosen slave is no longer in sync.
    fn check_plan(&self, round: &Round) -> Step {
        round.check_interrupt()?;
        let limit = round.options().max_hidden_time();
        if self.plan.drain == Drain::Hidden && round.now() >= self.drained_at + limit {
            return Err(Blocked::Fatal(Error::HiddenTooLong(limit)));
        }
        self.holds.require_unbroken(round)?;
        let (group, new) = (round.group(&self.plan.group)?, &self.plan.new);
        if group.master_epoch != self.plan.master_epoch {
            return Err(Blocked::Fatal(Error::OtherElection(
                group.master().cloned(),
            )));
        }
        require(group.candidates().any(|slave| slave.id == new.id), || {
            Error::NotInSync(new.clone())
        })
    }

    /// Fails if a topic of the drained group is no longer writable on any other group. Does nothing before
    /// `next_survey_at`.
    fn check_other_groups(&mut self, round: &Round) -> Step {
        if round.began < self.next_survey_at {
            return Ok(());
        }
        let group = &self.plan.group;
        let servers = round.options().servers.iter().zip(&self.plan.surveys);
        let undrained = servers.filter(|(_, survey)| !survey.stored_drains.contains_key(group));
        let mut surveys = all(undrained.map(|(server, _)| {
            let mut stored_drains = round.drains(server)?.stored_drains.clone();
            stored_drains.remove(group);
            let (server, group, drained_together) = (server.clone(), group.clone(), Vec::new());
            round
                .get::<Survey>(Request::Survey {
                    server,
                    group,
                    drained_together,
                    stored_drains,
                })
                .cloned()
        }))?;
        self.next_survey_at = round.now() + round.options().client_poll() / SURVEYS_PER_POLL;
        self.refuse_unless_forced(
            round,
            guards::topic_risk(
                round,
                group,
                &mut surveys,
                &self.plan.topics,
                &self.plan.surveys[0].cluster,
            ),
        )
    }

    fn refuse_unless_forced(&self, round: &Round, risk: Option<Risk>) -> Step {
        guards::refuse_unless_forced(round, Some(&self.plan.group), Vec::from_iter(risk))
    }

    fn retrying_groups<'a>(&mut self, round: &'a Round) -> Step<&'a BTreeSet<String>> {
        guards::retrying_groups(round, &self.plan.old, &mut self.plan.subscriptions)
    }

    fn check_slave(&mut self, round: &Round) -> Step {
        let (options, old, new) = (round.options(), &self.plan.old.addr, &self.plan.new.addr);
        let Some(baseline) = &self.baseline else {
            self.baseline = Some(Baseline {
                waits_for_slaves: round.config(old)?.waits_for_slaves,
                offsets: round.offsets(old)?.clone(),
                log_end: round.log_end(old)?,
                at: round.now(),
            });
            return self.check_slave(round);
        };
        self.check_writes(round)?;
        checks::offsets_copied(&baseline.offsets, round.offsets(old)?, round.offsets(new)?)?;
        // If the old master replicates asynchronously, require `quiet_time` without writes. The election does
        // not fence that master, so it could acknowledge messages that the new master never gets.
        if !baseline.waits_for_slaves && round.now() < baseline.at + options.quiet_time {
            settled(self.refuse_unless_forced(round, Some(Risk::NotQuiet(options.quiet_time))))??;
        }
        checks::topics_copied(round.topics(old)?, round.topics(new)?)?;
        checks::registered(round, &self.plan.group, &self.plan.new)?;
        self.check_unnamed_servers(round)?;
        self.check_consumers(round)?;
        // Check that the slave has the master's whole commit log. Read the master's end offset first, so that
        // a slave that keeps up passes even under continuous writes.
        let wanted = round.log_end(&self.plan.old.addr)?;
        let missing = wanted.saturating_sub(round.log_end(&self.plan.new.addr)?);
        require(missing == 0, || Error::LacksMessages(missing))
    }

    /// Repeats the search for NameServers that the user has left out, because one that was down may have returned.
    fn check_unnamed_servers(&self, round: &Round) -> Step {
        let (listed, named) = (&self.plan.name_servers, &round.options().servers);
        if listed.iter().all(|server| named.contains(server)) {
            return Ok(());
        }
        let request = Request::Undrained {
            listed: listed.clone(),
            group: self.plan.group.clone(),
            drain: self.plan.drain,
        };
        checks::all_named(round, request)
    }

    /// Aborts the switch if an election could lose a consumer's retry.
    fn check_consumers(&mut self, round: &Round) -> Step {
        let (options, consumers) = (round.options(), round.consumers(&self.plan.old.addr)?);
        if let Some(warning) = guards::go_warning(options, consumers, &self.plan.topics) {
            round.warn(Some(&self.plan.group), &warning);
        }
        let retrying = self.retrying_groups(round)?;
        let risk = if options.given_pause.is_none() && self.plan.drain == Drain::ReadOnly {
            let topics = round.topics(&self.plan.old.addr)?;
            let groups = guards::groups_to_pause(consumers, topics, retrying);
            (!groups.is_empty()).then_some(Risk::NewConsumers(groups))
        } else {
            (!retrying.is_empty()).then(|| Risk::Retries(retrying.clone()))
        };
        self.refuse_unless_forced(round, risk)
    }

    /// Aborts the switch if producers still write to the master although it is drained. Applies only to
    /// asynchronous replication, where a write during the election could be lost.
    fn check_writes(&self, round: &Round) -> Step {
        let Some(baseline) = self.baseline.as_ref().filter(|it| !it.waits_for_slaves) else {
            return Ok(());
        };
        let has_grown = round.log_end(&self.plan.old.addr)? != baseline.log_end;
        self.refuse_unless_forced(round, has_grown.then_some(Risk::Writes))
    }

    fn confirm(&mut self, round: &Round, deadline: Duration) -> Step<Phase> {
        let drained_until = self.holds.renew(round)?;
        self.check_plan(round)?;
        self.check_writes(round)?;
        Ok(Phase::Elect {
            controller: round
                .leader(std::slice::from_ref(&self.plan.group))?
                .peer
                .address
                .clone(),
            deadline: deadline
                .min(drained_until)
                .min(round.first_sent_at() + MAX_READ_AGE),
        })
    }

    /// Prints `error` and returns to `AwaitSlave`, to repeat the checks before the election. Fails instead if
    /// these checks have already taken longer than `--timeout`.
    fn check_again(&self, round: &Round, error: Error) -> Step<Phase> {
        let timeout = round.options().timeout;
        if self
            .baseline
            .as_ref()
            .is_some_and(|baseline| round.now() >= baseline.at + timeout)
        {
            return Err(Blocked::Fatal(Error::TimedOut(timeout, error.into())));
        }
        round.progress(&format!("  {error}"));
        Ok(Phase::AwaitSlave)
    }

    fn elect(&mut self, round: &Round, controller: String, deadline: Duration) -> Step<Phase> {
        let request = Request::Elect {
            controller,
            cluster: self.plan.cluster.clone(),
            group: self.plan.group.clone(),
            id: self.plan.new.id,
            deadline,
        };
        match settled(round.perform(request))? {
            Ok(()) => Ok(Phase::AwaitRoutes),
            Err(error @ Error::Stale) => self.check_again(round, error),
            Err(error @ Error::NotElectable(_)) => {
                self.next_attempt_at = round.now() + round.options().retry_interval();
                self.check_again(round, error)
            }
            Err(error @ Error::ControllerRefused(_)) => Err(Blocked::Fatal(error)),
            Err(error) => {
                round.progress(&format!("  the result is unknown: {error}"));
                Ok(Phase::LookUpElection)
            }
        }
    }

    fn check_routes(&mut self, round: &Round) -> Step {
        let servers = &round.options().servers;
        let check = |server: &String| {
            let has_master =
                checks::has_master(round.broker_list(server)?, &self.plan.group, &self.plan.new);
            require(has_master, || Error::LacksNewMaster(server.clone()))
        };
        self.outdated = servers
            .iter()
            .filter(|server| check(server).is_err())
            .cloned()
            .collect();
        all(servers.iter().map(check)).map(drop)
    }

    fn await_last_poll(&mut self, round: &Round) -> Step {
        // Clients need one full poll interval to learn of the new master. Restart that timer if any
        // NameServer stops listing the new master. This can happen when a NameServer restarts and loads old
        // routes from disk.
        settled(self.check_routes(round))?.inspect_err(|_| self.holds.restart_last_poll())?;
        match self.check_other_groups(round) {
            Err(Blocked::Fatal(_)) => {
                let warning = "the drain ends early, because a topic has lost its other groups";
                round.warn(Some(&self.plan.group), warning);
                Ok(())
            }
            result => {
                result.and_then(|()| self.holds.require_served(round, round.options().one_poll()))
            }
        }
    }
}

impl Phases for Switch {
    fn decide(&mut self, round: &Round) -> Step {
        self.next_phase(round).map(|phase| self.enter(round, phase))
    }

    fn fail(&mut self, round: &Round, error: Error) {
        let Plan { group, new, .. } = &self.plan;
        let (status, line) = match self.phase {
            Phase::LookUpElection => (
                Status::Unconfirmed,
                format!(
                    "{new} may have been elected: {error}. Check with mqadmin getSyncStateSet -a {} -b {}",
                    shell_word(
                        round
                            .options()
                            .controllers
                            .first()
                            .map_or("", |it| &it.address)
                    ),
                    shell_word(group)
                ),
            ),
            Phase::AwaitRoutes | Phase::AwaitReplicas | Phase::LastPoll => (
                Status::Unconfirmed,
                format!("{new} was elected, but the switch is not complete: {error}"),
            ),
            _ => (
                Status::NotSwitched,
                format!("{group} was not switched: {error}"),
            ),
        };
        round.print_error(line);
        self.enter(round, Phase::Release(status));
    }

    fn timeout(&self, options: &Options, error: &Error) -> Option<Duration> {
        match self.phase {
            Phase::AwaitClients => {
                Some(options.clients_timeout(options.client_leave_time(self.plan.drain), error))
            }
            Phase::AwaitRetries => Some(options.retries_timeout()),
            Phase::AwaitSlave
            | Phase::LookUpElection
            | Phase::AwaitRoutes
            | Phase::AwaitReplicas => Some(options.timeout),
            Phase::LastPoll => Some(options.clients_timeout(options.one_poll(), error)),
            _ => None,
        }
    }

    fn advance_children(&mut self) {
        self.holds.advance();
    }
}

fn announce_drain(round: &Round, plan: &Plan) {
    let (options, group) = (round.options(), &plan.group);
    let surveys = options.servers.iter().zip(&plan.surveys);
    let servers = Vec::from_iter(surveys.filter_map(|(server, survey)| {
        let stored = survey.stored_drains.get(group);
        (!suffices(stored, plan.drain)).then_some((&**server, stored.is_some()))
    }));
    if servers.is_empty() {
        return;
    }
    // Tell the user how to rerun the command if it is killed. After the election, a plain rerun would switch
    // back to the old master. So add `--to`, unless `--away-from` or `--to-host` already prevents that.
    let again = match options.away_from().or_else(|| options.target_host()) {
        Some(_) => String::new(),
        None if options.is_for_one_group() => format!(" with --to {}", plan.new.id),
        None => format!(" for {group} with --to {}", plan.new.id),
    };
    let undrain = undrain_command(options, group, &servers);
    round.print(format!(
        "draining {group}. If this process is killed, run it again{again}, or run: {undrain}"
    ));
}
