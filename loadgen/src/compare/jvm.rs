//! Declares a comparison void if one of its servers is a cold JVM.

use std::cell::OnceCell;

use crate::compare::CompareArgs;
use crate::drive::jvm::{self, WARMUP};
use crate::options::Options;
use crate::report::comparison::code_span;
use crate::run::Target;
use crate::units::Nanos;

pub(super) struct ColdJvms<'a> {
    args: &'a CompareArgs,
    /// For A and B, decided by the first process of each.
    is_cold: [OnceCell<bool>; 2],
}

impl<'a> ColdJvms<'a> {
    pub(super) fn new(args: &'a CompareArgs) -> Self {
        Self {
            args,
            is_cold: Default::default(),
        }
    }

    /// Checks server A (`side` 0) or B before its first load.
    pub(super) fn inspect(&self, side: usize, target: &Target) {
        let args = self.args;
        self.is_cold[side].get_or_init(|| {
            let pid = target.server_pid([args.a_pid, args.b_pid][side]);
            let is_kept = args.keep_servers || !target.server.is_ours();
            let is_cold = jvm::stays_cold(pid, self.warmup(is_kept));
            if is_cold && !args.output.quiet {
                jvm::warn(["A", "B"][side], &self.missing_options());
            }
            is_cold
        });
    }

    fn is_cold(&self, side: usize) -> bool {
        self.is_cold[side].get() == Some(&true)
    }

    /// The field `void` for the result files of server A (`side` 0) or B.
    pub(super) fn void_of_runs(&self, side: usize) -> Option<String> {
        self.is_cold(side).then(jvm::void_reason_of_run)
    }

    /// Says why the comparison is void, and names the right command. Returns `None` if no JVM was cold.
    pub(super) fn note(&self) -> Option<String> {
        let finding = match [0, 1].map(|side| self.is_cold(side)) {
            [false, false] => return None,
            [true, false] => "A is a cold JVM",
            [false, true] => "B is a cold JVM",
            [true, true] => "A and B are cold JVMs",
        };
        let words: Vec<String> = std::env::args().collect();
        let command = shlex::try_join(words.iter().map(String::as_str)).unwrap_or_default();
        let command = code_span(&format!("{command} {}", self.missing_options()));
        Some(jvm::void_reason(finding, &format!("run {command}")))
    }

    /// The time for which a process gets load before its first measurement.
    fn warmup(&self, is_kept: bool) -> Nanos {
        let rounds = if is_kept { self.args.warm_rounds } else { 0 };
        self.round_time()
            .saturating_mul(rounds.into())
            .saturating_add(self.args.options.warmup.0)
    }

    /// A round loads each server twice.
    fn round_time(&self) -> Nanos {
        let Options {
            warmup, duration, ..
        } = self.args.options;
        let time = self
            .args
            .kept_pair_time
            .map_or(warmup.0 + duration.0, |it| it.0);
        2 * time.max(1)
    }

    /// The number of warm-up rounds that fill [`WARMUP`].
    fn needed_rounds(&self) -> u64 {
        WARMUP
            .0
            .saturating_sub(self.warmup(false))
            .div_ceil(self.round_time())
    }

    fn missing_options(&self) -> String {
        // A controller never forgets a group, so its process serves only one run.
        match self.args.options.has_controller() {
            true => jvm::warmup_option(),
            false => format!("--keep-servers --warm-rounds {}", self.needed_rounds()),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args, Command, FromArgMatches};

    use super::*;
    use crate::units::SECOND;

    fn parse(words: &str) -> CompareArgs {
        let command = CompareArgs::augment_args(Command::new("compare")).args_override_self(true);
        let line = format!("compare --warmup=200ms --duration=2500ms {words}");
        CompareArgs::from_arg_matches(&command.get_matches_from(line.split(' ')))
            .expect("valid options")
    }

    #[test]
    fn a_jvm_is_warm_after_enough_load_and_the_advice_supplies_it() {
        let is_warm = |args: &CompareArgs, cpu_s| {
            jvm::will_be_warm(
                cpu_s * SECOND,
                ColdJvms::new(args).warmup(args.keep_servers),
            )
        };
        for (words, cpu_s, expected) in [
            ("--keep-servers", 59, false),
            ("--keep-servers", 60, true),
            ("--warm-rounds=20", 3, false),
            ("--keep-servers --warm-rounds=18", 3, false),
            ("--keep-servers --warm-rounds=20", 3, true),
            ("--keep-servers --warm-rounds=20 --duration=1s", 3, false),
            ("--warmup=2m", 3, true),
            ("--scenario=controller-failover", 3, false),
        ] {
            let args = parse(words);
            assert_eq!(is_warm(&args, cpu_s), expected, "{words}");
            let advised = format!("{words} {}", ColdJvms::new(&args).missing_options());
            assert!(is_warm(&parse(&advised), 0), "{advised}");
        }
    }
}
