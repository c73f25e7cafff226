//! Keeps one broker group drained while its master changes. Runs one [`Hold`] task per NameServer.

use std::time::Duration;

use super::error::{Error, Status, Step, all, require};
use super::hold::{Claim, Goal, Hold, Outcome};
use super::options::{MAX_READ_AGE, Options};
use super::task::{Round, Task};
use crate::cli::drain::wait::seconds;
use crate::diagnosis::phrases::shell_word;

pub(super) struct Holds {
    group: String,
    tasks: Vec<Task<Hold>>,
}

impl Holds {
    pub(super) fn acquire<'a>(
        round: &Round,
        group: &str,
        claims: impl Iterator<Item = (&'a String, Claim)>,
    ) -> Self {
        let tasks =
            claims.map(|(server, claim)| round.spawn(group, Hold::new(server, group, claim)));
        Self {
            group: group.to_owned(),
            tasks: tasks.collect(),
        }
    }

    pub(super) fn advance(&mut self) {
        self.tasks.iter_mut().for_each(Task::advance);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Hold> {
        self.tasks.iter().map(|task| &task.state)
    }

    pub(super) fn require_acquired(&self) -> Step {
        all(self.iter().map(Hold::require_acquired)).map(drop)
    }

    /// Checks that the group is still drained on every NameServer. Also fails if another `namesrv switch` is
    /// about to undrain the group.
    pub(super) fn require_unbroken(&self, round: &Round) -> Step {
        all(self.iter().map(Hold::require_unbroken))?;
        self.require_served(round, Duration::ZERO)
    }

    /// Checks that the group has stayed drained on every NameServer for at least `time`.
    pub(super) fn require_served(&self, round: &Round, time: Duration) -> Step {
        let periods = all(self.iter().map(|hold| hold.served(round.began)))?;
        let is_served = periods
            .iter()
            .all(|period| period.end - period.start >= time);
        require(is_served, || Error::ClientsMayBeStale)
    }

    /// Renews the leases that keep the group out of each NameServer's routes.
    ///
    /// Returns the deadline for requesting the election. After the deadline, the group may no longer be
    /// drained: a lease has expired, or our view of a NameServer is older than `MAX_READ_AGE`.
    pub(super) fn renew(&mut self, round: &Round) -> Step<Duration> {
        let expiries = all(self
            .tasks
            .iter_mut()
            .map(|task| task.state.renew(round.began)))?;
        let periods = all(self.iter().map(|hold| hold.served(round.began)))?;
        let checks = periods.iter().map(|period| period.end + MAX_READ_AGE);
        Ok(checks.chain(expiries).min().unwrap_or_default())
    }

    /// Keeps the group read-only for one more route poll interval after the election. This lets producers
    /// learn the new master's address first. Otherwise they could see writable queues
    /// (`fetchPublishMessageQueues`) and send to the old master.
    pub(super) fn begin_last_poll(&mut self, round: &Round) {
        let time = seconds(round.options().one_poll());
        round.progress(&format!(
            "waiting {time} for clients to learn the new master"
        ));
        self.restart_last_poll();
    }

    pub(super) fn restart_last_poll(&mut self) {
        self.tasks
            .iter_mut()
            .for_each(|task| task.state.set_goal(Goal::ReadOnly));
    }

    /// Starts to undrain the group. Skips the `outdated` NameServers, which do not list the new master yet.
    pub(super) fn release(&mut self, outdated: &[String]) {
        for Task { state: hold, .. } in &mut self.tasks {
            hold.set_goal(match outdated.contains(&hold.server) {
                true => Goal::Leave,
                false => Goal::Release,
            });
        }
    }

    /// Waits for each NameServer's undrain to succeed or fail, and prints the outcomes. Returns `DrainLeft`
    /// if this command may have left the group drained on any NameServer.
    pub(super) fn report(&self, round: &Round) -> Step<Status> {
        let (group, mut left) = (&self.group, Vec::new());
        for (hold, outcome) in self.iter().zip(all(self.iter().map(Hold::outcome))?) {
            let server = &*hold.server;
            round.print(match outcome {
                Outcome::Untouched => format!("{server}: the earlier drain of {group} {outcome}"),
                _ => format!("{server}: {group} {outcome}"),
            });
            if let Some(record) = &hold.record
                && matches!(outcome, Outcome::Left | Outcome::Unknown(_))
            {
                left.push((server, record.earlier_mark.is_some()));
            }
        }
        if left.is_empty() {
            return Ok(Status::Success);
        }
        round.print_error(format!(
            "the drain of {group} is left on {}. When each shows the right master (mqadmin clusterList -n {}), run: {}",
            Vec::from_iter(left.iter().map(|(server, _)| *server)).join(", "),
            shell_word(left[0].0),
            undrain_command(round.options(), group, &left)
        ));
        Ok(Status::DrainLeft)
    }
}

/// Returns a shell command that cleans up after a switch that left `group` drained.
///
/// `servers` holds `(NameServer address, was already drained)`. Where an operator had already drained the
/// group, the command runs `drain` instead of `undrain`.
pub(super) fn undrain_command(options: &Options, group: &str, servers: &[(&str, bool)]) -> String {
    let commands = [("undrain", false), ("drain", true)].map(|(verb, had_drain)| {
        let chosen = servers.iter().filter(|server| server.1 == had_drain);
        let addresses = Vec::from_iter(chosen.map(|server| server.0.to_owned()));
        (!addresses.is_empty()).then(|| options.settings_args.command(&[verb, group], &addresses))
    });
    Vec::from_iter(commands.into_iter().flatten()).join("; ")
}
