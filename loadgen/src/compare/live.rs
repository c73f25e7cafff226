//! Measures two servers one after the other, in separate runs. This is the fallback when the module `paired`
//! cannot measure both at once.
//!
//! A round is four short runs with the same options. The order alternates between A B B A and B A A B, so
//! that a drift in the machine's speed affects both servers alike.
//!
//! Each run starts a new server process. Speed can vary as much between processes of one program as between
//! programs. Reusing a process would bias every run in the same way, whereas fresh processes average out. If
//! a server needs minutes to warm up, as a JVM does, use `--keep-servers` and `--warm-rounds`.

use crate::compare::ratio::{Round, open_rows};
use crate::compare::{
    Outcome, Runs, SIDE_OPTIONS, Setup, check_verdict, open_loop, primary, write_json,
};
use crate::console;
use crate::host;
use crate::judge::pauses::Pauses;
use crate::judge::verdict::Verdict;
use crate::report::metric::value;
use crate::report::result::RunResult;
use crate::report::text::verdict;
use crate::run::Target;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Loop {
    /// The load that the user has specified.
    Given,
    AddedOpen,
}

struct Servers<'a> {
    setup: &'a Setup<'a>,
    /// The servers A and B that all runs reuse with `--keep-servers`. `None` without that option.
    kept: [Option<Target>; 2],
}

pub(super) fn runs(setup: &Setup<'_>, adds_open_loop: bool) -> Outcome<Runs> {
    let args = setup.args;
    let keep = |side: usize| {
        args.keep_servers
            .then(|| Target::named_by(SIDE_OPTIONS[side], &args.options_of(side)))
    };
    let kept = [keep(0).transpose()?, keep(1).transpose()?];
    let mut servers = Servers { setup, kept };
    for number in 1..=args.warm_rounds as usize {
        for side in order(number) {
            // Only wrong responses fail a warm-up run. Saturation is acceptable while a server is cold.
            let result = servers.run(side, Loop::Given)?;
            if result.verdict == Verdict::WrongAnswers {
                check_verdict(&result, format!("warm-up: {}", verdict(&result)))?;
            }
        }
    }
    let deadline = host::now() + args.time_limit.unwrap_or_default().0;
    until_decided(
        setup,
        || host::now() < deadline,
        |number| {
            let given = round(&mut servers, number, Loop::Given)?;
            let open = adds_open_loop.then(|| round(&mut servers, number, Loop::AddedOpen));
            Ok((given, open.transpose()?))
        },
    )
}

/// Measures rounds until the comparison has a verdict or time runs out.
fn until_decided(
    setup: &Setup<'_>,
    has_time: impl Fn() -> bool,
    mut measure: impl FnMut(usize) -> Outcome<(Round, Option<Round>)>,
) -> Outcome<Runs> {
    let (args, mut runs) = (setup.args, Runs::default());
    let primary = primary(&args.primary, &args.options);
    loop {
        let number = runs.rounds.len() + 1;
        let (given, open) = measure(number)?;
        runs.rounds.push(given);
        runs.open_rounds.extend(open);
        // This also fails early if the runs lack the deciding metrics.
        let rows = runs.compare(&primary, args.min_effect)?;
        let has_minimum = number >= args.rounds as usize;
        setup.show_progress(&format!("round {number}"), has_minimum.then_some(&rows));
        if has_minimum && (open_rows(&rows).is_empty() || !has_time()) {
            return Ok(runs);
        }
    }
}

const fn order(number: usize) -> [usize; 4] {
    [[1, 0, 0, 1], [0, 1, 1, 0]][number % 2]
}

fn round(servers: &mut Servers<'_>, number: usize, load: Loop) -> Outcome<Round> {
    let (args, mut round) = (servers.setup.args, Round::default());
    for (index, side) in order(number).into_iter().enumerate() {
        let prefix = if load == Loop::Given { "" } else { "open-" };
        let name = format!("{prefix}round{number}-{}{}", index + 1, ["a", "b"][side]);
        let mut result = servers.measure(side, &name, load)?;
        result.void = servers.setup.jvms.void_of_runs(side);
        if let Some(folder) = &args.out {
            write_json(&folder.join(name + ".json"), &result)?;
        }
        round[side].push(result);
    }
    Ok(round)
}

impl Servers<'_> {
    /// Runs the load on server A (`side` 0) or B.
    fn run(&mut self, side: usize, load: Loop) -> Outcome<RunResult> {
        let args = self.setup.args;
        let options = match load {
            Loop::Given => args.options_of(side),
            Loop::AddedOpen => open_loop::options(&args.options_of(side)),
        };
        let target = match &mut self.kept[side] {
            Some(target) => target,
            None => &mut Target::named_by(SIDE_OPTIONS[side], &options)?,
        };
        self.setup.inspect(side, target);
        target.run(options, true, None)
    }

    /// Measures a server once. A run that ends without a verdict is retried up to `--retries` times.
    fn measure(&mut self, side: usize, name: &str, load: Loop) -> Outcome<RunResult> {
        let args = self.setup.args;
        let mut needed = args.named_metrics().filter(|_| load == Loop::Given);
        let mut retries = 0..args.retries;
        loop {
            let pauses = Pauses::watch();
            let result = self.run(side, load)?;
            if pauses.have_spoiled(result.verdict, &result.options) {
                self.setup.count_repeat()?;
                continue;
            }
            let why = format!("{name}: {}", verdict(&result));
            if !args.output.quiet {
                console::log(&why);
            }
            if result.verdict == Verdict::Unclear && retries.next().is_some() {
                continue;
            }
            check_verdict(&result, why)?;
            return match needed.find(|path| value(&result, path).is_none()) {
                None => Ok(result),
                Some(path) => Err(format!("runs with these options have no `{path}`").into()),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use std::cell::Cell;

    use clap::{Args, Command, FromArgMatches};

    use super::*;
    use crate::compare::CompareArgs;
    use crate::compare::ratio::{Word, overall};
    use crate::plan::request::Op;
    use crate::report::metric::example;

    /// Compares two fake servers, and returns the number of rounds and the verdict. The servers
    /// take turns being slower by the factor `noise`. Time runs out after `time_for_rounds` rounds.
    fn decide(noise: f64, time_for_rounds: usize) -> (usize, Word) {
        let matches = CompareArgs::augment_args(Command::new("compare")).get_matches_from([
            "compare",
            "--rounds=4",
            "--quiet",
            "--primary=server.cpu_per_request_us",
        ]);
        let args = CompareArgs::from_arg_matches(&matches).unwrap();
        let done = Cell::new(0);
        let measure = |number: usize| {
            done.set(number);
            let round = [number, number + 1].map(|index| {
                let mut run = example();
                run.server.as_mut().unwrap().cpu_per_request_us = Some([1.0, noise][index % 2]);
                vec![run]
            });
            Ok((round, None))
        };
        let runs =
            until_decided(&Setup::new(&args), || done.get() < time_for_rounds, measure).unwrap();
        (
            runs.rounds.len(),
            overall(&runs.compare(&args.primary, 0.05).unwrap()),
        )
    }

    #[test]
    fn the_p99_of_the_open_loop_decides_with_a_margin_of_a_half() {
        let of = |p99_of_b: u64| {
            let open = [1000, p99_of_b].map(|p99_us| {
                let mut run = example();
                let route = run.requests.get_mut(&Op::Route).unwrap();
                route.without_stalls.as_mut().unwrap().p99_us = p99_us;
                vec![run]
            });
            let runs = Runs {
                rounds: vec![[vec![example()], vec![example()]]; 3],
                open_rounds: vec![open; 3],
            };
            overall(
                &runs
                    .compare(&["server.cpu_per_request_us".to_owned()], 0.05)
                    .unwrap(),
            )
        };
        assert_eq!(
            [600, 1200, 1300].map(of),
            [Word::Faster, Word::NoDifference, Word::Slower]
        );
    }

    #[test]
    fn rounds_are_added_until_they_tell_or_the_time_is_over() {
        assert_eq!(decide(1.001, 99), (4, Word::NoDifference));
        assert_eq!(decide(1.03, 99), (5, Word::NoDifference));
        assert_eq!(decide(1.3, 6), (6, Word::CannotTell));
        assert_eq!(decide(1.3, 0), (4, Word::CannotTell));
    }
}
