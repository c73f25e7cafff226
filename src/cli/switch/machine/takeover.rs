//! Returns a broker group to service after another `switch` process has left it drained. Typically that
//! process was killed.
//!
//! We first record ourselves as the drain's owner. If the other process is still running, it notices the new
//! owner and aborts.
//!
//! We then wait for an election in flight, and until the NameServers have the controller's master. If clients may
//! lack that master's address, the drain lasts for one more client poll.

use std::time::Duration;

use super::checks;
use super::error::{Blocked, Error, Status, Step, wait_until};
use super::hold::Claim;
use super::holds::Holds;
use super::options::{MAX_READ_AGE, Options};
use super::task::{Phases, Round};

/// Time allowed for the controller to commit an election. The other `switch` process may have just requested
/// an election, so we add this delay before looking up the group's master.
const COMMIT_TIME: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
enum Phase {
    Acquire,
    /// Waits until the other `switch` process can no longer trigger an election. That process may not have
    /// noticed yet that we have taken over its group.
    AwaitOtherSwitch,
    AwaitMaster,
    LastPoll,
    Release,
    Done(Status),
}

pub(super) struct Takeover {
    group: String,
    holds: Holds,
    phase: Phase,
}

impl Takeover {
    pub(super) fn begin(round: &Round, group: &str, servers: &[String]) -> Self {
        round.print(format!(
            "ending the drain of {group} that another switch has recorded"
        ));
        let claims = servers.iter().map(|server| (server, Claim::Takeover));
        Self {
            group: group.to_owned(),
            holds: Holds::acquire(round, group, claims),
            phase: Phase::Acquire,
        }
    }

    pub(super) fn status(&self) -> Step<Status> {
        match self.phase {
            Phase::Done(status) => Ok(status),
            _ => Err(Blocked::Pending),
        }
    }

    fn await_master(&mut self, round: &Round) -> Step<Phase> {
        let group = round.group(&self.group)?;
        let master = checks::registered_master(round, &self.group, group)?;
        checks::enough_replicas(group, round.config(&master.addr)?.needed_replicas)?;
        let clients_know_master = self
            .holds
            .iter()
            .flat_map(|hold| &hold.record)
            .all(|record| record.master_epoch == Some(group.master_epoch));
        if clients_know_master {
            return Ok(self.release());
        }
        self.holds.begin_last_poll(round);
        Ok(Phase::LastPoll)
    }

    fn release(&mut self) -> Phase {
        self.holds.release(&[]);
        Phase::Release
    }
}

impl Phases for Takeover {
    fn decide(&mut self, round: &Round) -> Step {
        self.phase = match self.phase {
            Phase::Acquire => self
                .holds
                .require_acquired()
                .map(|()| Phase::AwaitOtherSwitch)?,
            Phase::AwaitOtherSwitch => {
                wait_until(round.now() >= round.phase_began + MAX_READ_AGE + COMMIT_TIME)?;
                Phase::AwaitMaster
            }
            Phase::AwaitMaster => self.await_master(round)?,
            Phase::LastPoll => {
                self.holds
                    .require_served(round, round.options().one_poll())?;
                self.release()
            }
            Phase::Release => Phase::Done(self.holds.report(round)?),
            Phase::Done(_) => return Err(Blocked::Pending),
        };
        Ok(())
    }

    fn fail(&mut self, round: &Round, error: Error) {
        let group = &self.group;
        round.print_error(format!(
            "the drain of {group} is left: {error}. Run this command again later"
        ));
        self.phase = Phase::Done(Status::DrainLeft);
    }

    fn timeout(&self, options: &Options, error: &Error) -> Option<Duration> {
        match self.phase {
            Phase::AwaitMaster => Some(options.timeout),
            Phase::LastPoll => Some(options.clients_timeout(options.one_poll(), error)),
            _ => None,
        }
    }

    fn advance_children(&mut self) {
        self.holds.advance();
    }
}
