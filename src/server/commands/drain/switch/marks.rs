//! The drains of a switch. It sets and deletes a mark only on the servers that had none.

use super::Switch;
use super::pace::Obstacle;
use crate::route::kv::drain::Drain;
use crate::server::commands::drain::survey::{Survey, read_marks};
use crate::server::commands::drain::{change, print};
use crate::server::process::escape::printable;
use crate::server::process::threads::on_each;
use crate::server::say;

pub(super) struct Marks<'a> {
    switch: &'a Switch<'a>,
    /// The servers without an earlier drain.
    own: Vec<(&'a str, &'a Survey)>,
    drained_before: Vec<&'a str>,
}

impl<'a> Marks<'a> {
    pub(super) fn new(switch: &'a Switch<'a>, surveys: &'a [Survey]) -> Self {
        let servers = switch.servers.iter().map(String::as_str).zip(surveys);
        let (earlier, own): (Vec<_>, _) =
            servers.partition(|(_, survey)| survey.marks.contains_key(switch.broker));
        Self {
            switch,
            own,
            drained_before: earlier.into_iter().map(|(server, _)| server).collect(),
        }
    }

    pub(super) fn set(&self) -> Result<(), String> {
        if self.own.is_empty() {
            return Ok(());
        }
        let Switch {
            broker, identity, ..
        } = *self.switch;
        let undrain = self.undrain_command(self.own.iter().map(|(server, _)| *server));
        // Unlike `print`, this keeps the command's backslashes.
        say(&printable(&format!(
            "draining {broker}. If this process is killed, run: {undrain}"
        )));
        let order = self.switch.order(Some(Drain::ReadOnly));
        let results = on_each(&self.own, |(server, survey)| {
            let result = change(order, server, survey, identity).map(drop);
            result.map_err(|error| format!("{server} did not take the drain: {error}"))
        });
        results.into_iter().collect()
    }

    /// Checks that every server still has a drain.
    pub(super) fn check(&self) -> Result<(), Obstacle> {
        let servers = self.switch.servers;
        let drains = on_each(servers, |server| self.read(server));
        if let Some(at) = drains.iter().position(|drain| *drain == Ok(None)) {
            let reason = format!("{} no longer has the drain", servers[at]);
            return Err(Obstacle::Final(reason));
        }
        Ok(drains.into_iter().try_for_each(|drain| drain.map(drop))?)
    }

    /// Reads again what the switch's own drains take from producers.
    pub(super) fn survey_own(&self) -> Result<Vec<Survey>, String> {
        let order = self.switch.order(Some(Drain::ReadOnly));
        let surveys = on_each(&self.own, |(server, _)| {
            self.switch
                .ask(server, |client| Survey::read_undrained(order, client))
        });
        surveys.into_iter().collect()
    }

    fn read(&self, server: &str) -> Result<Option<Drain>, String> {
        let marks = self.switch.ask(server, read_marks)?;
        Ok(marks
            .get(self.switch.broker)
            .map(|mark| Drain::of_mark(mark)))
    }

    /// Deletes the switch's own marks, except on `outdated` servers, which would send producers to
    /// the old master. The error says what is left.
    pub(super) fn remove(&self, outdated: &[String]) -> Result<(), String> {
        let broker = self.switch.broker;
        for server in &self.drained_before {
            print(&format!(
                "{server}: the earlier drain of {broker} was not touched"
            ));
        }
        let results = on_each(&self.own, |(server, survey)| {
            let is_outdated = outdated.iter().any(|other| other == server);
            self.remove_at(server, survey, is_outdated)
        });
        let mut left = Vec::new();
        for ((server, _), result) in self.own.iter().zip(results) {
            left.extend(result.is_err().then_some(*server));
            let state = result.map_or_else(|state| state, str::to_owned);
            print(&format!("{server}: {broker} {state}"));
        }
        if left.is_empty() {
            return Ok(());
        }
        Err(format!(
            "the drain of {broker} is left on {}. When mqadmin clusterList shows the right master \
             there, run: {}",
            left.join(", "),
            self.undrain_command(left.iter().copied())
        ))
    }

    /// Returns the state of the broker, to follow its name.
    fn remove_at(
        &self,
        server: &str,
        survey: &Survey,
        is_outdated: bool,
    ) -> Result<&'static str, String> {
        let failed = |error: String| format!("may still be drained: {error}");
        match self.read(server).map_err(failed)? {
            None => Ok("is not drained"),
            Some(Drain::Hidden) => Ok("was hidden by somebody else meanwhile, and stays so"),
            Some(Drain::ReadOnly) if is_outdated => {
                Err("stays drained, because this server lacks the new master".to_owned())
            }
            Some(Drain::ReadOnly) => {
                change(
                    self.switch.order(None),
                    server,
                    survey,
                    self.switch.identity,
                )
                .map_err(|error| failed(error.to_string()))?;
                Ok("is no longer drained")
            }
        }
    }

    fn undrain_command(&self, servers: impl Iterator<Item = &'a str>) -> String {
        let settings = self.switch.settings_args.iter().map(String::as_str);
        let words = ["namesrv", "undrain", self.switch.broker].into_iter();
        let words: Vec<_> = words.chain(servers).chain(settings).map(quote).collect();
        words.join(" ")
    }
}

/// Makes one word for a shell.
fn quote(word: &str) -> String {
    match word
        .chars()
        .all(|c| c.is_alphanumeric() || "-_.:/=".contains(c))
    {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}
