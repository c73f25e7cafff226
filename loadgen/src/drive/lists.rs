//! Handles broker list responses: counts full and partial lists, and tracks the view of the cluster
//! that each simulated broker builds from them.

use std::sync::atomic::Ordering::Relaxed;

use namesrv::wire::codes::response;

use super::core::Core;
use crate::judge::merged::ListKind;
use crate::judge::{Case, Fault, Finding};

impl Core {
    /// Counts a broker list response, and applies it to the receiving broker's view of the cluster. Returns
    /// whether the response was also verified. Only partial lists are verified here, and the caller must
    /// verify the rest.
    pub(super) fn take_list(&mut self, slot: usize, case: &Case) -> bool {
        if case.code != response::SUCCESS {
            return false;
        }
        let conn = &mut self.conns[slot];
        let kind = conn.inbound.list_kind();
        conn.has_whole_list = kind != ListKind::Incomplete;
        self.run
            .tally
            .count_list(kind, case.body.len() as u64, case.sent.is_measured);
        let truth = self.run.truth(case.sent.at, case.arrived);
        if kind == ListKind::Full {
            if slot < self.brokers.len() {
                self.tables.replace(slot, &truth, &case.body);
            }
            self.last_list = Some(case.body.clone());
            return false;
        }
        let checked = match conn.has_registered {
            true => self.tables.merge(slot, &truth, kind, &case.body),
            false => Err(Finding::new(
                Fault::Wrong,
                "a partial list on a connection where no broker has registered",
            )),
        };
        self.recorder.findings.read += u64::from(case.sent.is_measured);
        match checked {
            Ok(None) => {}
            Ok(Some(brokers)) => self.note_listed(case, brokers),
            Err(Finding { fault, detail }) => {
                self.run
                    .has_unknown_entry
                    .fetch_or(fault == Fault::Wrong, Relaxed);
                self.recorder
                    .fault(fault, format!("{}: {detail}", case.sent.op.title()));
            }
        }
        true
    }

    pub(super) fn note_listed(&mut self, case: &Case, brokers: u32) {
        let duration = self.run.plan.options.duration;
        (self.recorder.findings).note_listed(case.arrived, brokers, duration);
    }
}
