//! The writer of a [`Server`]: the mailbox, batches, the tick, and what is published.

use std::sync::Arc;

use namesrv::route::command::{Change, Command, Effects, Envelope, Origin, Outcome};
use namesrv::route::staging::{split, stage_kv, stage_settings};
use namesrv::wire::pace::{Pace, run_to_end};

use super::setup::{Fact, Fault, Want};
use super::{Batch, Server};

impl Server {
    /// The writer applies up to `most` commands that wait.
    pub fn apply(&mut self, most: usize) {
        if self.mailbox.is_empty() {
            return;
        }
        self.publish();
        if self.setup.fault == Some(Fault::CommandsSwapped) && self.mailbox.len() > 1 {
            self.mailbox.swap(0, 1);
        }
        let mut batch = Batch::default();
        for _ in 0..most {
            let Some(envelope) = self.mailbox.pop_front() else {
                break;
            };
            self.apply_one(envelope, &mut batch);
        }
        self.batch = Some(batch);
        self.wants.push(Want::Publish);
        if self.setup.fault == Some(Fault::AnswerBeforePublish) {
            self.hand_out();
        }
    }

    /// The batch becomes visible, then its outcomes leave.
    pub fn publish(&mut self) {
        let Some(batch) = &mut self.batch else {
            return;
        };
        let effects = std::mem::take(&mut batch.effects);
        self.store();
        self.hand_out();
        self.batch = None;
        self.carry_out(effects);
    }

    /// The writer's tick, `late_ms` later than planned. Removed brokers are dead at once, but stay
    /// visible until the next [`Server::publish`].
    pub fn tick(&mut self, late_ms: u64) {
        self.publish();
        self.seq += 1;
        let told_ms = match self.setup.fault {
            Some(Fault::LateTickBlamed) => 0,
            _ => late_ms,
        };
        let mut effects = Effects::default();
        if self.setup.fault != Some(Fault::TickSkipped) {
            let (now, pace) = (self.now(), Pace::default());
            run_to_end(self.table.tick(now, told_ms, &mut effects, &pace));
        }
        let seq = self.seq;
        self.facts.push(Fact::Ticked { late_ms, seq });
        self.batch = Some(Batch {
            answers: Vec::new(),
            effects,
        });
        self.wants.push(Want::Publish);
    }

    pub(super) fn flush_gone(&mut self, core: usize) {
        while self.mailbox.len() < self.setup.mailbox
            && let Some(envelope) = self.cores[core].gone.pop_front()
        {
            match self.setup.fault {
                Some(Fault::GoneOvertakes) => self.mailbox.push_front(envelope),
                _ => self.mailbox.push_back(envelope),
            }
            self.wants.push(Want::Apply);
        }
    }

    fn apply_one(&mut self, envelope: Envelope, batch: &mut Batch) {
        let origin = envelope.origin;
        let gone = matches!(envelope.command, Command::Gone);
        let (now, pace) = (self.now(), Pace::default());
        let outcome = match envelope.command {
            Command::Persist(change) => self.persist(origin, change),
            command => {
                let envelope = Envelope { origin, command };
                run_to_end(self.table.apply(now, envelope, &mut batch.effects, &pace))
            }
        };
        self.seq += 1;
        let seq = self.seq;
        self.facts.push(Fact::Applied { origin, gone, seq });
        if !gone {
            batch.answers.push((origin, outcome));
        }
    }

    /// Applies a change at once that the real server first writes to a file.
    fn persist(&mut self, origin: Origin, change: Change) -> Outcome {
        let pace = Pace::default();
        let mut refused = match split(change) {
            Ok(change) => {
                let limits = &self.setup.limits;
                let staged = stage_kv(self.table.kv(), [(origin, change)], limits, &pace);
                let staged = run_to_end(staged);
                if let Some(kv) = staged.value {
                    self.table.set_kv(Arc::new(kv));
                }
                staged.refused
            }
            Err(body) => {
                let staged = stage_settings(self.table.settings(), [(origin, body)], &pace);
                let staged = run_to_end(staged);
                if let Some((settings, _)) = staged.value {
                    self.table.set_settings(Arc::new(settings));
                }
                staged.refused
            }
        };
        refused.pop().map_or(Outcome::Done, |(_, outcome)| outcome)
    }

    pub fn store(&mut self) {
        if let Some(snapshot) = self.table.publish() {
            self.past.retain(|s| s.strong_count() > 0);
            self.past.push(Arc::downgrade(&self.published.0));
            self.published.0 = Arc::new(snapshot);
        }
        self.published.1 = self.seq;
    }

    fn hand_out(&mut self) {
        let Some(batch) = &mut self.batch else {
            return;
        };
        for (origin, outcome) in std::mem::take(&mut batch.answers) {
            self.cores[origin.core].inbox.push_back((origin, outcome));
            self.wants.push(Want::Deliver(origin.core));
        }
    }

    fn carry_out(&mut self, effects: Effects) {
        self.events.extend(effects.events);
        self.notices.extend(effects.notices);
        for conn in effects.close {
            self.facts.push(Fact::OrderedClose { conn });
            self.wants.push(Want::Expire(conn));
        }
    }
}
