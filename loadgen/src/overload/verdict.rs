//! The verdict of the scenario `overload`. The server may refuse requests for a while, so the usual
//! limits on slow and refused requests do not apply.

use super::{DEFAULT_MULTIPLE, fitting_multiple};
use crate::judge::lag::LagReport;
use crate::judge::measure::{Findings, Interval, Latencies, Milestone};
use crate::judge::run::Run;
use crate::judge::tally::RECOVERY_TIME;
use crate::judge::verdict::{Machine, Verdict};
use crate::options::Options;
use crate::plan::deaths::Death;
use crate::plan::request::Op;
use crate::report::extended::{Failures, Overload, ScarceCpu};
use crate::units::{SECOND, Time, latency_text, meaning};

/// A run that reaches less than this share of `--overload` proves too little.
const LEAST_REACHED_SHARE: f64 = 0.8;
/// If the host and other programs take more CPU time than this, they may have caused a delay.
const MOST_TAKEN_SHARE: f64 = 0.1;
/// If the work without lists fills more of the server's CPU time, reads must queue up, because the
/// server must also read each poll and refuse it.
const MOST_OTHERS_SHARE: f64 = 0.8;

pub(crate) fn figures(run: &Run, cpu: Option<ScarceCpu>) -> Overload {
    let deaths = || (0..run.plan.topology.groups).filter_map(|group| run.plan.death(group));
    let [before, during, recovering, after] = run.tally.failed.each_ref().map(Failures::of);
    let fitting = (cpu.as_ref()).map(|cpu| fitting_multiple(cpu.lists_share, cpu.others_share));
    Overload {
        wanted_multiple: run.extra.overload.or(fitting).unwrap_or(DEFAULT_MULTIPLE),
        cpu,
        dead_masters: deaths().count() as u64,
        new_masters: deaths().filter(|death| *death == Death::Replaced).count() as u64,
        before,
        during,
        recovering,
        after,
    }
}

pub(crate) struct Evidence<'a> {
    pub(crate) options: &'a Options,
    pub(crate) total: &'a Interval,
    pub(crate) findings: &'a Findings,
    pub(crate) machine: &'a Machine,
    pub(crate) overload: &'a Overload,
    pub(crate) lag: &'a LagReport,
}

impl Evidence<'_> {
    /// The verdict and its reasons, most important first.
    pub(crate) fn decide(&self) -> (Verdict, Vec<String>) {
        let wrong = self
            .findings
            .faults
            .iter()
            .filter(|(fault, _)| fault.is_wrong());
        let wrong = wrong.map(|(fault, count)| format!("{count} times {}", meaning(fault)));
        let mut reasons: Vec<_> = wrong.map(|why| (Verdict::WrongAnswers, why)).collect();
        let doubt = self.lag.doubt();
        let advice = doubt
            .is_some()
            .then(|| self.lag.smaller_cluster(self.options));
        reasons.extend(
            doubt
                .into_iter()
                .chain(advice)
                .map(|why| (Verdict::Unclear, why)),
        );
        let is_right = reasons.is_empty();
        let misses = [
            (Verdict::Saturated, self.late_failures()),
            (Verdict::Slow, self.slow_reads(self.explained_reads())),
            (Verdict::Slow, self.late_masters()),
        ];
        if misses.iter().any(|(_, why)| why.is_some()) {
            reasons.extend(self.other_cause().map(|why| (Verdict::Unclear, why)));
        }
        let gaps = [
            (Verdict::Unclear, self.doubtful_reads()),
            (Verdict::Unclear, self.mild_overload()),
            (Verdict::Unclear, self.remaining_dead().filter(|_| is_right)),
        ];
        let found = misses.into_iter().chain(gaps);
        reasons.extend(found.filter_map(|(verdict, why)| Some((verdict, why?))));
        let verdict = reasons.first().map_or(Verdict::Ok, |(verdict, _)| *verdict);
        (verdict, reasons.into_iter().map(|(_, why)| why).collect())
    }

    fn late_failures(&self) -> Option<String> {
        let (failed, limit) = (self.overload.after.total(), Time(RECOVERY_TIME));
        (failed > 0).then(|| {
            format!(
                "{failed} requests were refused or timed out more than {limit} after the overload"
            )
        })
    }

    /// The number of slow route reads that stalls or the tool's lag may explain.
    fn explained_reads(&self) -> u64 {
        let reads = self.total.ops.get(&Op::Route);
        reads.map_or(0, |of| of.slow_by_stalls + of.slow_by_tool + of.doubtful)
    }

    /// The limit on slow reads, if it is missed only with the explained ones.
    fn doubtful_reads(&self) -> Option<String> {
        let (miss, explained) = (self.slow_reads(0)?, self.explained_reads());
        self.slow_reads(explained).is_none().then(|| {
            format!(
                "{miss}, but stalls or the tool's lag may explain {explained}: use a quieter machine, or {}",
                self.lag.smaller_cluster(self.options)
            )
        })
    }

    /// The overload is also judged alone, so that a long run cannot dilute it.
    fn slow_reads(&self, excused: u64) -> Option<String> {
        let limit = self.options.slow;
        let judge = |when: &str, reads: &Latencies, refused: u64| {
            let times = reads.0.iter_recorded();
            let slow = times.filter(|time| time.value_iterated_to() * 1000 >= limit.0);
            let slow: u64 = slow.map(|time| time.count_at_value()).sum();
            let all = reads.0.len();
            ((slow.saturating_sub(excused) + refused) * 100 > all).then(|| {
                format!(
                    "of {all} route reads {when}, {slow} took {limit} or longer and {refused} were \
                     refused; the limit is 1 %"
                )
            })
        };
        let [_, during, _] = &self.total.periods;
        let all = &self.total.ops.get(&Op::Route)?.with_stalls;
        let refused = self.overload.phases().map(|phase| phase.refused_routes);
        judge(
            "during the overload",
            during,
            self.overload.during.refused_routes,
        )
        .or_else(|| judge("in the run", all, refused.iter().sum()))
    }

    fn reached(&self, milestone: Milestone) -> u64 {
        self.findings
            .milestones
            .get(&milestone)
            .map_or(0, |times| times.0.len())
    }

    fn late_masters(&self) -> Option<String> {
        let (seen, all) = (
            self.reached(Milestone::ChangeVisible),
            self.overload.new_masters,
        );
        if seen < all {
            return Some(format!("only {seen} of {all} new masters became visible"));
        }
        let last_us = self
            .findings
            .milestones
            .get(&Milestone::ChangeVisible)?
            .0
            .max();
        let (last, limit) = (latency_text(last_us as f64), self.options.visible_within);
        (last_us * 1000 > limit.0).then(|| {
            format!("a new master was visible only after {last}; --visible-within is {limit}")
        })
    }

    /// A cause outside the server that may explain a missed limit.
    fn other_cause(&self) -> Option<String> {
        let machine = self.machine;
        let reads = self.total.ops.get(&Op::Route);
        let late_us = reads.map_or(0, |reads| reads.send_delay.0.value_at_quantile(0.99));
        let taken = machine.stolen_share + machine.other_programs_share.unwrap_or(0.0);
        if self.overload.cpu.is_some() && taken > MOST_TAKEN_SHARE {
            return Some(format!(
                "the host and other programs took {:.0} % of the CPU time: use a quieter machine",
                taken * 100.0
            ));
        }
        // The same share as the limit on slow reads, halved.
        let has_delayed_reads =
            reads.is_some_and(|of| of.slow_by_tool * 200 > of.with_stalls.0.len());
        if self.lag.has_been_behind()
            || has_delayed_reads
            || late_us * 1000 > self.options.slow.0 / 2
        {
            let smaller = self.lag.smaller_cluster(self.options);
            return Some(format!(
                "the tool could not keep up: use more --cores, or {smaller}"
            ));
        }
        let cpu = self.overload.cpu.as_ref()?;
        (cpu.others_share > MOST_OTHERS_SHARE * cpu.granted_share).then(|| {
            "the server needs nearly all of its CPU time without lists: use more --brokers, or a lower \
             --overload"
                .to_owned()
        })
    }

    fn mild_overload(&self) -> Option<String> {
        let wanted = self.overload.wanted_multiple;
        match &self.overload.cpu {
            _ if self.total.periods[1].0.is_empty() => {
                Some("no route read was due during the overload: use more --clients".to_owned())
            }
            None => (wanted > 0.0).then(|| {
                "the CPU time of full lists could not be measured: use more --brokers, or a longer \
                 --warmup and --lose-after"
                    .to_owned()
            }),
            Some(cpu) => (cpu.reached_multiple < LEAST_REACHED_SHARE * wanted).then(|| {
                format!(
                    "full lists needed only {:.2} times the server's CPU time, instead of {wanted} times: \
                     use more --brokers or a quieter machine, or give the tool real-time priority",
                    cpu.reached_multiple
                )
            }),
        }
    }

    /// A dead broker that stays beyond its limit is a wrong response. A short run ends before that.
    fn remaining_dead(&self) -> Option<String> {
        let (gone, all) = (
            self.reached(Milestone::BrokerGone),
            self.overload.dead_masters,
        );
        let options = self.options;
        let stay = options
            .removal_window
            .0
            .max(options.broker_timeout() + options.expiry_window.0);
        let last_death = options.first_loss() + options.lose_spread.0;
        let needed = Time(last_death + stay + options.watch.0 + SECOND);
        (gone < all).then(|| {
            format!(
                "only {gone} of {all} dead masters were seen to leave before the run ended; their \
                 limits need --duration={needed}"
            )
        })
    }
}
