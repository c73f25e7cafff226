//! Instruction-count gates of the pure half: how much work it does for what the server does most.
//!
//! ```text
//! cargo bench -p namesrv --bench icount --no-default-features              all gates
//! cargo bench -p namesrv --bench icount --no-default-features -- routes    the gates of one world
//! UPDATE=1 cargo bench -p namesrv --bench icount --no-default-features     accept what is counted now
//! ```
//!
//! Counts are valgrind's (`callgrind`), so neither the machine's load nor its speed moves them. A
//! gate fails when its count is more than 3 % above the one in `benches/accepted.json`, which
//! changes only in a commit that says why. Where the instructions of one gate go:
//!
//! ```text
//! valgrind --tool=callgrind --collect-atstart=no --toggle-collect=icount::counted \
//!     --callgrind-out-file=out target/release/build/namesrv/…/out/icount-… --world routes route/16/standard
//! callgrind_annotate out
//! ```
//!
//! This program starts itself again under valgrind, once for each [`worlds::WORLDS`]; there each
//! gate is one call of [`measured`], and the set-up around it is not counted. It does by itself
//! what a framework would do because the set-up is the expensive part: a table of a million
//! entries is built once and serves all gates that need it.
//!
//! Deliberately absent: wall-clock time, which is `loadgen`'s, and everything with a socket.

mod callgrind;
mod fixture;
mod verdict;
mod worlds;

use std::hint::black_box;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use callgrind::Count;
use worlds::WORLDS;

/// First argument of the program that valgrind runs.
const WORLD_FLAG: &str = "--world";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    if let [flag, world, ..] = &args[..]
        && flag == WORLD_FLAG
    {
        worlds::run(world);
        return ExitCode::SUCCESS;
    }
    // cargo itself adds `--bench`.
    let wanted: Vec<String> = args.into_iter().filter(|a| !a.starts_with("--")).collect();
    if !has_known_cpu() {
        println!("skipped: the accepted counts are those of x86-64 with AVX2");
        return ExitCode::SUCCESS;
    }
    match count_all(&wanted) {
        Ok(counts) => verdict::judge(&counts, !wanted.is_empty()),
        Err(error) => {
            eprintln!("icount: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the work of one gate.
pub(crate) fn measured<R>(work: impl FnOnce() -> R) -> R {
    let (mut work, mut result) = (Some(work), None);
    counted(&mut || result = work.take().map(|work| black_box(work())));
    result.expect("the work has run")
}

/// Valgrind counts only this function, and finds it by its name. The name of a generic function would
/// contain its types.
#[inline(never)]
fn counted(work: &mut dyn FnMut()) {
    black_box(work)();
    // Valgrind would not see the end of this function after a tail call.
    black_box(());
}

/// Libraries choose their code by the features of the CPU. Valgrind hides all differences between
/// CPUs except whether there is AVX2.
fn has_known_cpu() -> bool {
    #[cfg(target_arch = "x86_64")]
    return std::arch::is_x86_feature_detected!("avx2");
    #[cfg(not(target_arch = "x86_64"))]
    return false;
}

/// Counts the wanted worlds, or all. Runs as many at once as there are CPUs.
fn count_all(wanted: &[String]) -> Result<Vec<Count>, String> {
    let is_wanted = |name: &&str| wanted.is_empty() || wanted.iter().any(|w| w == name);
    let names: Vec<&str> = WORLDS
        .iter()
        .map(|(name, _)| *name)
        .filter(is_wanted)
        .collect();
    if names.is_empty() {
        return Err(format!("there is no world {}", wanted.join(", ")));
    }
    let next = AtomicUsize::new(0);
    let work = || {
        let mut done = Vec::new();
        while let Some(name) = names.get(next.fetch_add(1, Ordering::Relaxed)) {
            done.push((*name, callgrind::count(name)));
        }
        done
    };
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let mut done: Vec<_> = thread::scope(|scope| {
        let threads: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
        let results = threads.into_iter().map(|t| t.join().unwrap_or_default());
        results.flatten().collect()
    });
    done.sort_by_key(|(name, _)| names.iter().position(|n| n == name));
    let mut counts = Vec::new();
    for (_, result) in done {
        counts.extend(result?);
    }
    Ok(counts)
}
