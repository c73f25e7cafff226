//! CPU time for reading the route of a topic on 2,500 broker names, as old producers do with `TBW102`,
//! beside a raw server that sends as many bytes. Rounds are short and shuffled, as in `paths`.

use std::path::Path;
use std::time::Duration;

use crate::load::Load;
use crate::servers::{Kind, Server};
use crate::{cpu_us, median, requests, secure};
use testkit::harness::binary;
use testkit::rng::Rng;

const NAME: &str = "wide route of 2,500 broker names";
const BROKER_NAMES: usize = 2500;
const CONNECTIONS: usize = 16;
/// Each round of the other benchmarks becomes this many shorter ones.
const PARTS: u32 = 6;

/// Prints the table if its name contains `word`. `base` is another build of this server.
pub(crate) fn print(word: &str, rounds: usize, time: Duration, home: &Path, base: Option<&str>) {
    if !NAME.contains(word) {
        return;
    }
    secure::make_certificate(home, false);
    let mut builds = vec![
        ("io_uring", binary(), "io_uring"),
        ("epoll", binary(), "epoll"),
    ];
    builds.extend(base.map(|base| ("base on io_uring", base, "io_uring")));
    let with_load = |name, server: Server| {
        let load = Load::of_routes(server.port, None, CONNECTIONS);
        (name, server, load, Vec::new())
    };
    let mut all = Vec::from_iter(builds.into_iter().map(|(name, binary, io)| {
        let server = Server::start_build(binary, home, io, "0-0");
        requests::fill(server.port, BROKER_NAMES);
        with_load(name, server)
    }));
    let bytes = all[0].2.answer_bytes;
    all.push(with_load(
        "raw",
        Server::start(Kind::Raw(bytes), home).unwrap(),
    ));
    let mut rng = Rng::new(std::process::id().into(), 0);
    let mut order: Vec<_> = all.iter_mut().collect();
    for _ in 0..rounds * PARTS as usize {
        for last in (1..order.len()).rev() {
            order.swap(last, rng.below(last as u64 + 1) as usize);
        }
        for (_, server, load, results) in &mut order {
            // The other servers have taken the caches.
            load.run(time / PARTS / 10);
            results.push(cpu_us(server, load, time / PARTS));
        }
    }
    println!("\n| {NAME}, {bytes} bytes | CPU, us | this : raw |");
    println!("|---|--:|--:|");
    let raw = &all[all.len() - 1].3;
    for (name, _, _, results) in &all {
        let mut ratios = Vec::from_iter(results.iter().zip(raw).map(|(own, raw)| own / raw));
        let (us, ratio) = (median(&mut results.clone()), median(&mut ratios));
        println!("| {name} | {us:.1} | {ratio:.2} |");
    }
}
