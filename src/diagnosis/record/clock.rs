//! Moves the times of the record when the wall clock is set, so that they are true by the new clock.

use std::sync::Arc;

use super::Record;
use super::past::Closed;
use crate::diagnosis::incident::{Cause, Incident};

/// When this process started, and when the last one ended by its own clock.
#[derive(Clone, Copy)]
pub(crate) struct Start {
    pub(crate) time: i64,
    pub(crate) last_ran: Option<i64>,
}

/// How the times move.
#[derive(Clone, Copy)]
pub(crate) struct Step {
    /// For those of this process. Negative if the clock is set back.
    pub(super) ms: i64,
    /// The times of earlier processes end here, and move by `earlier_ms`.
    earlier_until: i64,
    earlier_ms: i64,
}

impl Start {
    /// The clock of the last process may have been right, as when a host boots with a wrong one. So its times move
    /// back only as far as they must, to lie before this start.
    fn overlap_ms(self) -> i64 {
        (self.last_ran).map_or(0, |last_ran| (last_ran + 1 - self.time).max(0))
    }

    /// The step for a record that was just restored, if it needs one.
    pub(crate) fn first_step(self) -> Option<Step> {
        let step = Step {
            ms: 0,
            earlier_until: self.last_ran?,
            earlier_ms: -self.overlap_ms(),
        };
        (step.earlier_ms < 0).then_some(step)
    }

    /// Follows a step of the wall clock.
    pub(crate) fn step(&mut self, ms: i64) -> Step {
        let overlap_ms = self.overlap_ms();
        self.time += ms;
        Step {
            ms,
            earlier_until: self.last_ran.map_or(i64::MIN, |it| it - overlap_ms),
            earlier_ms: overlap_ms - self.overlap_ms(),
        }
    }
}

impl Step {
    pub(crate) fn apply(self, time: i64) -> i64 {
        match time <= self.earlier_until {
            true => time + self.earlier_ms,
            false => (time + self.ms).max(self.earlier_until + self.earlier_ms),
        }
    }

    pub(crate) fn move_incident(self, incident: &mut Incident) {
        incident.began = self.apply(incident.began);
        incident.outage_began = incident.outage_began.map(|it| self.apply(it));
        if let Cause::Gone(_, time) = &mut incident.cause {
            *time = self.apply(*time);
        }
    }
}

impl Record {
    /// Reads the whole record, and has the file written anew.
    pub(crate) fn follow_step(&mut self, step: Step) {
        let open = &mut self.open;
        for subjects in &mut open.subjects {
            subjects.change_all(|subject| {
                let mut incidents = subject.incidents.to_vec();
                incidents.iter_mut().for_each(|it| step.move_incident(it));
                subject.incidents = self.lists.share(incidents);
            });
        }
        (open.left_topics).change_all(|it| it.time = step.apply(it.time));
        open.brokers.follow_step(step);
        let coverage = &mut open.coverage;
        coverage.began = step.apply(coverage.began);
        for time in [
            &mut coverage.brokers_dropped,
            &mut coverage.topics_dropped,
            &mut self.unseen_since,
            &mut self.counted_due,
        ] {
            *time = time.map(|it| step.apply(it));
        }
        let moved = |mut closed: Closed| {
            step.move_incident(Arc::make_mut(&mut closed.incident));
            Arc::make_mut(&mut closed.end).time = step.apply(closed.end.time);
            closed
        };
        self.past.gap = self.past.gap.take().map(moved);
        self.past.rebuild(|all| all.into_iter().map(moved));
        self.repeats.follow_step(step);
    }
}
