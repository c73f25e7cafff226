//! The differential test: the Java NameServer and ours get the same requests, and must answer
//! the same.
//!
//! `answers_of_java` sends random sequences of operations to both servers over several connections,
//! one request at a time. It compares every answer, and after every operation all tables. Each
//! accepted difference is a rule of `support/oracle/rules.rs`, and the run prints how often each rule was
//! needed. After any other difference, the test removes operations as long as the difference
//! remains, and prints the rest as steps that can be pasted into `support/regressions.rs`. The sequences
//! of that file run first. `odd_requests` sends malformed and unusual requests, one at a time;
//! `excuse.rs` has their accepted differences.
//!
//! - `DIFF_OPS=100000` and `DIFF_CASES=30000` make the tests longer.
//! - `DIFF_SEED=7` makes other random requests. The same seed makes the same ones.
//! - `DIFF_VERSION=5.5.0` or `4.9.4` compares with another release. `old.rs` says what cannot be
//!   compared with 4.9.4. Only `answers_of_java` works with them.
//! - `DIFF_FROM=114` leaves out the sequences or cases before number 114.
//!
//! Deliberately absent: notifications to brokers (905), because no broker listens here; concurrent
//! requests; limits.

mod canon;
mod cases;
mod compare;
mod config;
mod connected;
mod dialect;
mod dice;
mod excuse;
mod json;
mod odd;
mod old;
mod self_test;
mod sequence;
mod servers;
mod tables;

use std::collections::BTreeMap;
use std::time::Instant;

use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngSeed, TestRunner};

use crate::differential::dialect::Dialect;
use crate::differential::sequence::{End, Sequence, Tally};
use crate::differential::servers::Servers;
use testkit::harness::target;
use testkit::java::{Jars, is_installed};
use testkit::process::say;
use testkit::regressions;
use testkit::rundir::RunDir;
use testkit::workload::{Op, sequences};

/// Largest number of steps in a sequence. With more, tables would fill up and shrinking would take
/// long.
const SEQUENCE: usize = 80;

/// Cases are independent, so several failures are shown before the run ends.
const MOST_SHOWN: usize = 60;

#[test]
#[ignore = "java: compares with the Java NameServer; DIFF_OPS=100000 runs longer, DIFF_VERSION=5.5.0 or 4.9.4 chooses the release"]
fn answers_of_java() {
    let (jars, dialect) = prepare();
    let (ops, seed) = (number("DIFF_OPS", 2_000), number("DIFF_SEED", 1));
    let directory = RunDir::new(&target());
    let start = Instant::now();
    let mut servers = Servers::start(jars, directory.path());
    let mut runner = TestRunner::new(Config {
        rng_seed: RngSeed::Fixed(seed),
        ..Config::default()
    });
    let strategy = sequences(SEQUENCE);
    let from = number("DIFF_FROM", 1);
    let (mut tally, mut count) = (Tally::default(), 0);
    let mut kept = regressions::sequences().into_iter().map(|(_, ops)| ops);
    if !dialect.is_5() && from <= 1 {
        let end = Sequence::new(&mut servers, dialect, 0, &mut tally).expire();
        assert_eq!(end, Ok(End::Clean), "expiry after two minutes");
    }
    while tally.operations < ops {
        count += 1;
        // sequences that failed once come first
        let sequence = match kept.next() {
            Some(ops) => ops,
            None => strategy.new_tree(&mut runner).unwrap().current(),
        };
        if count < from {
            continue;
        }
        match Sequence::new(&mut servers, dialect, count, &mut tally).run(&sequence) {
            Ok(End::Clean) => {}
            Ok(End::Dirty) => {
                tally.restarts += 1;
                servers.restart();
            }
            Err(reason) => {
                say(&format!(
                    "sequence {count} of seed {seed}: {reason}\nshrinking"
                ));
                let (reason, steps) = shrink(&mut servers, dialect, sequence, reason, count);
                let list: String = steps
                    .iter()
                    .map(|op| format!("        Op::{op:?},\n"))
                    .collect();
                panic!("seed {seed}, sequence {count}: {reason}\n    vec![\n{list}    ]");
            }
        }
    }
    report(&tally, count, seed, dialect, start);
}

#[test]
#[ignore = "java: compares with the Java NameServer"]
fn odd_requests() {
    let (jars, dialect) = prepare();
    // 4.9.4 mends odd text and registers nulls, and 5.5.0 reads odd JSON by other rules.
    assert_eq!(
        dialect.number(),
        "5.3.3",
        "only one release can be compared"
    );
    let (cases, seed) = (number("DIFF_CASES", 600), number("DIFF_SEED", 1));
    let from = number("DIFF_FROM", 1);
    let directory = RunDir::new(&target());
    let mut servers = Servers::start(jars, directory.path());
    let (mut rules, mut differences) = (BTreeMap::new(), Vec::new());
    for case in from..from + cases {
        let found = [
            odd::run(&mut servers, dialect, seed, case, &mut rules),
            config::run(&servers, dialect, seed, case, &mut rules),
        ];
        differences.extend(found.into_iter().flatten());
        if differences.len() >= MOST_SHOWN {
            break;
        }
    }
    say(&format!(
        "{cases} odd requests of seed {seed} against Java {}",
        dialect.number()
    ));
    for (rule, count) in rules {
        say(&format!("{count:>10}  {rule}"));
    }
    assert!(
        differences.is_empty(),
        "unexplained differences:\n{}",
        differences.join("\n")
    );
}

/// Removes operations as long as the difference remains.
fn shrink(
    servers: &mut Servers,
    dialect: Dialect,
    mut ops: Vec<Op>,
    mut reason: String,
    number: u64,
) -> (String, Vec<Op>) {
    let (mut piece, mut count, mut dirty) = (ops.len().div_ceil(2), 0, true);
    while piece > 0 {
        let mut at = 0;
        while at < ops.len() {
            let mut fewer = ops.clone();
            fewer.drain(at..(at + piece).min(ops.len()));
            count += 1;
            if dirty {
                servers.restart();
            }
            let mut tally = Tally::default();
            let number = number + 1_000_000 * count;
            let end = Sequence::new(servers, dialect, number, &mut tally).run(&fewer);
            dirty = end != Ok(End::Clean);
            match end {
                Err(new) if kind(&new) == kind(&reason) => (ops, reason) = (fewer, new),
                Err(new) => {
                    say(&format!("another difference: {new}"));
                    at += piece;
                }
                Ok(_) => at += piece,
            }
        }
        piece /= 2;
    }
    (reason, ops)
}

/// The server and the request of a difference. While a sequence is shrunk, this must stay the same,
/// so that the result shows the difference that was found.
fn kind(reason: &str) -> Option<&str> {
    let at = reason.find(" answers ")?;
    let start = reason[..at].rfind(' ')?;
    reason.get(start..at + " answers 105".len())
}

fn report(tally: &Tally, count: u64, seed: u64, dialect: Dialect, start: Instant) {
    say(&format!(
        "{} operations in {count} sequences of seed {seed} against Java {}: {} answers compared, \
         {} restarts, {:.0} s",
        tally.operations,
        dialect.number(),
        tally.answers,
        tally.restarts,
        start.elapsed().as_secs_f64()
    ));
    say("   answers    tables  rule");
    for (rule, (answers, tables)) in &tally.rules {
        say(&format!("{answers:>10}{tables:>10}  {rule:?}"));
    }
    say(&format!(
        "not comparable: {} operations; not answered by this Java: {}",
        tally.left_out, tally.silences
    ));
}

fn prepare() -> (Jars, Dialect) {
    assert!(is_installed("java"), "java is missing");
    let number = std::env::var("DIFF_VERSION").unwrap_or_else(|_| "5.3.3".to_owned());
    let dialect = Dialect::of(&number).unwrap_or_else(|| panic!("release {number} is not known"));
    let jars = Jars::prepare(dialect.number(), &target().join("interop"));
    (jars.unwrap(), dialect)
}

fn number(name: &str, default: u64) -> u64 {
    let text = std::env::var(name).ok();
    text.and_then(|text| text.parse().ok()).unwrap_or(default)
}
