//! Drains or undrains brokers on one NameServer.
//!
//! The safety check is optimistic. Each command reads the drains again after its write, and repeats its survey if
//! there are new ones. A server orders all writes, so the last of several concurrent commands sees all the others.

use std::collections::BTreeSet;
use std::io;
use std::time::Instant;

use super::owner::{self, Drains};
use super::survey::{StoredDrains, Survey, read_stored_drains};
use super::{DrainSpec, RESPONSE_TIMEOUT, describe};
use crate::route::kv::drain::{Drain, NAMESPACE};
use crate::route::kv::lease;
use crate::server::remote::client::{Client, Identity};

pub(super) struct Change<'a> {
    spec: DrainSpec<'a>,
    /// All steps share one connection, because a load balancer could send a new one to another server.
    client: Client,
    /// Assumes the latest known drains of other brokers, but not this change.
    pub(super) survey: Survey,
    /// The drains just before this command has sent its own.
    before: Option<Drains>,
}

impl<'a> Change<'a> {
    /// Brings `survey` up to date, because the slowest server may have taken long. So most conflicts are found
    /// before a client can see them.
    pub(super) fn prepare(
        spec: DrainSpec<'a>,
        server: &str,
        survey: Survey,
        identity: &Identity,
    ) -> io::Result<Self> {
        let mut client = Client::connect(server, Instant::now() + RESPONSE_TIMEOUT, identity)?;
        client.stall_timeout = Some(RESPONSE_TIMEOUT);
        let drains = read_stored_drains(&mut client)?;
        let mut change = Self {
            spec,
            client,
            survey,
            before: None,
        };
        change.update_survey(drains)?;
        Ok(change)
    }

    fn update_survey(&mut self, drains: StoredDrains) -> io::Result<()> {
        if self.spec.drain.is_none() {
            // Nothing may delay or fail an undrain, so it keeps its first survey.
            self.survey.stored_drains = drains;
        } else if drains != self.survey.stored_drains {
            let survey = Survey::read_assuming(self.spec, &mut self.client, drains);
            self.client.stall_timeout = Some(RESPONSE_TIMEOUT);
            self.survey = survey?;
        }
        Ok(())
    }

    /// The brokers that a switch has drained, or all if the server cannot tell.
    pub(super) fn drained_by_switch(&mut self) -> Vec<String> {
        let mut brokers = self.spec.brokers.to_vec();
        if let Ok(drains) = Drains::read(&mut self.client) {
            brokers.retain(|name| drains.owners.contains_key(name));
        }
        brokers
    }

    /// Returns a status text for each broker, such as "is no longer drained".
    ///
    /// If `controller switch` had drained a broker, also deletes that command's `Owner` record. This keeps a
    /// switch from undoing the operator's change.
    pub(super) fn apply(&mut self) -> io::Result<Vec<String>> {
        let (client, DrainSpec { brokers, drain, .. }) = (&mut self.client, self.spec);
        let (records, mut entries) = (owner::read_records(client)?, Vec::new());
        for broker in brokers {
            entries.push((NAMESPACE, &**broker, drain.map(Drain::value)));
            if records.contains_key(broker) {
                entries.push((lease::NAMESPACE, broker, None));
            }
        }
        let expired = match brokers.iter().any(|it| records.contains_key(it)) {
            true => owner::read_expired(client)?,
            false => BTreeSet::new(),
        };
        self.before = drain.map(|_| Drains::read(client)).transpose()?;
        owner::write_entries(client, &entries)?;
        if drain.is_some() {
            self.verify()?;
        }
        let status = |broker: &String| {
            let state = match drain {
                Some(drain) => describe(drain),
                None if self.survey.stored_drains.contains_key(broker) => "is no longer drained",
                None => "was not drained",
            };
            let note = match self.survey.cluster.brokers.contains_key(broker) {
                true => "",
                false => " (it is not registered there)",
            };
            let replaced = match expired.contains(broker) {
                true => " (a switch had left it read-only, with an expired lease)",
                false => "",
            };
            [state, note, replaced].concat()
        };
        Ok(brokers.iter().map(status).collect())
    }

    fn verify(&mut self) -> io::Result<()> {
        let mut drains = read_stored_drains(&mut self.client)?;
        for broker in self.spec.brokers {
            if drains.remove(broker).as_deref() != self.spec.drain.map(Drain::value) {
                return Err(io::Error::other(
                    "another command has changed this drain meanwhile",
                ));
            }
            // The survey finds no risk in a broker that is drained already, so that must have held until the write.
            let was_drained =
                (self.before.as_ref()).is_some_and(|it| it.stored_drains.contains_key(broker));
            if was_drained && let Some(mode) = self.survey.stored_drains.get(broker) {
                drains.insert(broker.clone(), mode.clone());
            }
        }
        self.update_survey(drains)
    }

    /// Restores each broker's earlier drain or its absence, unless another command has changed it since.
    pub(super) fn undo(&mut self) -> io::Result<()> {
        let Some(before) = &self.before else {
            return Ok(());
        };
        let (now, mut result) = (Drains::read(&mut self.client)?, Ok(()));
        for broker in self.spec.brokers {
            if now.owners.contains_key(broker) {
                result = Err(io::Error::other("a switch is using it"));
            } else if now.effective(broker) == self.spec.drain {
                // The write has ended the lease of a switch, and no group may stay hidden without one.
                let owner = before.owners.get(broker);
                let record = owner.map(|it| it.without_lease(Drain::ReadOnly).text());
                let values = match record.as_deref() {
                    None => vec![(NAMESPACE, before.effective(broker).map(Drain::value))],
                    record => vec![
                        (NAMESPACE, Some(Drain::ReadOnly.value())),
                        (lease::NAMESPACE, record),
                    ],
                };
                owner::write(&mut self.client, broker, &values)?;
            }
        }
        result
    }
}
