//! What must hold for each server of a fleet at each moment.

use namesrv::route::Now;
use namesrv::route::snapshot::Snapshot;

use super::broker::{Broker, CLUSTER, Moment, PERIOD_MS};
use super::host::TICK_MS;
use super::{Fleet, STEP_MS};

/// How long a topic stays after its broker has registered without it.
const TOPIC_GRACE_MS: u64 = 120_000;

impl Fleet {
    pub(super) fn check(&self) -> Result<(), String> {
        for (index, host) in self.hosts.iter().enumerate() {
            let Some((tables, now)) = host.serving(self.now_ms) else {
                continue;
            };
            for broker in &self.brokers {
                let checked = self.check_broker(broker, tables, now);
                let checked = checked.and_then(|()| self.check_topics(broker, tables, now));
                checked.map_err(|why| format!("server {index}, {}: {why}", broker.addr))?;
            }
        }
        Ok(())
    }

    fn check_broker(&self, broker: &Broker, tables: &Snapshot, now: Now) -> Result<(), String> {
        let Some(entry) = tables.live(CLUSTER, &broker.addr) else {
            let is_needed = broker.died.is_none() && self.must_know(broker.born_ms, tables, now);
            return fail_if(is_needed, "the server is ready without it");
        };
        if let Some(heard_ms) = entry.live.heard_ms() {
            let is_younger = now.mono_ms - heard_ms < self.now_ms - broker.heard_ms;
            fail_if(is_younger, "it looks younger than it is")?;
        }
        // Its own timeout, and one grace period. A tick notices the end of each.
        let limit_ms = 2 * (broker.timeout_ms + TICK_MS);
        let is_late = broker
            .died
            .is_some_and(|died| self.untroubled_ms(died) > limit_ms);
        fail_if(is_late, "it is still shown after its death")
    }

    fn check_topics(&self, broker: &Broker, tables: &Snapshot, now: Now) -> Result<(), String> {
        if broker.id != 0 || broker.died.is_some() {
            return Ok(());
        }
        for topic in &broker.topics {
            let is_shown = || {
                let mut queues = tables.queues_of(&topic.name);
                queues.any(|(group, _)| *group.name == broker.name)
            };
            let (is_wrong, why) = if topic.is_deleted {
                let is_late = |since| self.untroubled_ms(since) > TOPIC_GRACE_MS + TICK_MS;
                (
                    topic.unlisted.is_some_and(is_late) && is_shown(),
                    "after its deletion it is still shown:",
                )
            } else {
                (
                    self.must_know(topic.registering_since_ms, tables, now) && !is_shown(),
                    "the server is ready without",
                )
            };
            if is_wrong {
                return Err(format!("{why} {}", topic.name));
            }
        }
        Ok(())
    }

    /// Whether the server is ready, and something has been registered for a period since `since_ms`.
    fn must_know(&self, since_ms: u64, tables: &Snapshot, now: Now) -> bool {
        self.now_ms > since_ms + PERIOD_MS && tables.is_ready(now.mono_ms)
    }

    fn untroubled_ms(&self, since: Moment) -> u64 {
        (self.now_ms - since.now_ms).saturating_sub(self.trouble_ms - since.trouble_ms + STEP_MS)
    }
}

fn fail_if(is_wrong: bool, why: &str) -> Result<(), String> {
    if is_wrong {
        Err(why.to_owned())
    } else {
        Ok(())
    }
}
