//! Route reads on 1, 2, 4 and more cores while the writer publishes 100 changes a second, and the
//! writer's share of a mass start.
//!
//! `cargo bench -p namesrv --profile release --bench cores -- --help` lists the options. The speed of a virtual
//! machine changes within seconds, so each round measures every size, and a gain is the median of the
//! rounds' ratios.
#![allow(
    clippy::unwrap_used,
    reason = "a measurement ends with any unexpected answer"
)]

mod cluster;
mod in_memory;
mod measure;
mod processes;
mod sockets;

use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;

use in_memory::Tables;
use measure::{Rates, Window, median};
use processes::Process;

/// Two cores must read this many times as fast as one, unless two processes cannot either.
const LEAST_GAIN: f64 = 1.8;
/// Then the cores must have this share of the processes' gain. The rest is left to noise.
const LEAST_SHARE_OF_PROCESSES: f64 = 0.97;

/// The server's allocator, because cores free what the writer has allocated.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Parser)]
struct Options {
    /// Measure the real server on half of the CPUs, with the load and its writer on the others
    #[arg(long)]
    sockets: bool,
    #[arg(long, default_value = "15")]
    rounds: NonZeroUsize,
    /// Length of each measurement
    #[arg(long, default_value_t = 500)]
    millis: u64,
    /// Be one of the independent processes, on this CPU
    #[arg(long, hide = true)]
    child: Option<usize>,
    /// Cargo passes this
    #[arg(long, hide = true)]
    bench: bool,
}

impl Options {
    fn window(&self) -> Window {
        Window::after_warm_up(Duration::from_millis(self.millis))
    }

    /// Returns the results by size and round. The order of the sizes is reversed in every second round.
    fn alternate<T>(&self, sizes: usize, mut measure: impl FnMut(usize) -> T) -> Vec<Vec<T>> {
        let mut results: Vec<Vec<T>> = (0..sizes).map(|_| Vec::new()).collect();
        let mut order: Vec<usize> = (0..sizes).collect();
        for _ in 0..self.rounds.get() {
            order
                .iter()
                .for_each(|index| results[*index].push(measure(*index)));
            order.reverse();
        }
        results
    }
}

fn main() -> ExitCode {
    let options = Options::parse();
    if let Some(cpu) = options.child {
        processes::serve(cpu);
        return ExitCode::SUCCESS;
    }
    let cpus = namesrv::rt::usable_cpus().unwrap();
    assert!(cpus.len() >= 2, "this benchmark needs two CPUs");
    let has_passed = match options.sockets {
        true => {
            print_with_sockets(&options, &cpus);
            true
        }
        false => print_without_sockets(&options, &cpus),
    };
    let share = sockets::writers_share_of_mass_start(cpus[0], cpus[1]);
    println!(
        "\nThe writer has {:.0} % of the CPU time of a mass start, so more cores can make it at most {:.1} times \
         as fast as one CPU.",
        share * 100.0,
        1.0 / share
    );
    ExitCode::from(u8::from(!has_passed))
}

/// 1, 2, 4 and so on.
fn sizes(most: usize) -> Vec<usize> {
    (0..=most.ilog2()).map(|power| 1 << power).collect()
}

/// The median of a figure's ratios to that of one core in the same round.
fn gain<T>(rounds: &[T], of_one: &[T], figure: impl Fn(&T) -> f64) -> f64 {
    median(
        rounds
            .iter()
            .zip(of_one)
            .map(|(many, one)| figure(many) / figure(one)),
    )
}

/// Prints a row for each size. Each round has a further figure, from which `last_cell` makes a column.
fn print_table(
    last_title: &str,
    results: &[Vec<(Rates, f64)>],
    last_cell: impl Fn(&[(Rates, f64)]) -> f64,
) {
    println!("| cores | route reads a second | changes a second | gain | {last_title} |");
    println!("|--:|--:|--:|--:|--:|");
    for (power, rounds) in results.iter().enumerate() {
        println!(
            "| {} | {:.0} | {:.0} | {:.2} | {:.2} |",
            1 << power,
            median(rounds.iter().map(|(rates, _)| rates.reads_per_s)),
            median(rounds.iter().map(|(rates, _)| rates.changes_per_s)),
            gain(rounds, &results[0], |(rates, _)| rates.reads_per_s),
            last_cell(rounds)
        );
    }
}

/// Returns whether two cores have gained enough.
fn print_without_sockets(options: &Options, cpus: &[usize]) -> bool {
    let sizes = sizes(cpus.len());
    let mut tables = Tables::new();
    let used = cpus.iter().take(sizes[sizes.len() - 1]);
    let mut apart: Vec<_> = used.copied().map(Process::start).collect();
    let results = options.alternate(sizes.len(), |index| {
        let cores = sizes[index];
        let shared = tables.measure(&cpus[..cores], options.window());
        (
            shared,
            processes::measure(&mut apart[..cores], options.window()),
        )
    });
    let gain_apart = |rounds: &[(Rates, f64)]| gain(rounds, &results[0], |(_, apart)| *apart);
    print_table("gain of independent processes", &results, gain_apart);
    let reached = gain(&results[1], &results[0], |(rates, _)| rates.reads_per_s);
    let needed = LEAST_GAIN.min(LEAST_SHARE_OF_PROCESSES * gain_apart(&results[1]));
    let word = if reached >= needed {
        "Passed"
    } else {
        "FAILED"
    };
    println!("\n{word}: two cores read {reached:.2} times as fast as one, and need {needed:.2}.");
    reached >= needed
}

fn print_with_sockets(options: &Options, cpus: &[usize]) {
    let (server_cpus, load_cpus) = cpus.split_at(cpus.len() / 2);
    let start = |cores: usize| sockets::Bench::start(&server_cpus[..cores], load_cpus[0]);
    let mut benches: Vec<_> = sizes(server_cpus.len()).into_iter().map(start).collect();
    let results = options.alternate(benches.len(), |index| {
        benches[index].measure(load_cpus, options.window())
    });
    print_table("busy share of the cores", &results, |rounds| {
        median(rounds.iter().map(|(_, busy)| *busy))
    });
}
