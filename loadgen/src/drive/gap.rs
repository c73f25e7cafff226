//! Measures how long routes are unavailable or wrong during a NameServer restart. Every topic is
//! polled until its route has exactly the live brokers.
//!
//! The polling has its own thread and connection. Each round first reads all routes that have not
//! recovered, and only then verifies the responses, so that verification does not delay a read.

use std::io;
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use namesrv::wire::codes::response;

use crate::drive::inbound::Answer;
use crate::drive::probe::{exchange, wrap};
use crate::host;
use crate::judge::answers::{check_missing, read_route};
use crate::judge::measure::{Findings, Milestone};
use crate::judge::run::Run;
use crate::judge::{Fault, Finding};
use crate::plan::encode::encode_signed;
use crate::plan::request::{Op, Request};
use crate::units::Nanos;

/// Maximum number of pipelined route reads.
const IN_FLIGHT: usize = 64;
/// Minimum pause between two rounds of route reads. Each round makes one connection attempt.
const PAUSE: Duration = Duration::from_millis(1);
/// The stages in which a topic's route recovers after a server restart. [`reached_milestones`]
/// returns one flag for each, in this order.
const MILESTONES: [Milestone; 3] = [
    Milestone::TopicAnswered,
    Milestone::TopicComplete,
    Milestone::TopicClean,
];

/// One completed route read: (topic index, response, send time, arrival time).
type RouteRead = (u32, Answer, Nanos, Nanos);

/// Polls all routes after a server restart, and returns how long each took to recover, measured from
/// `stopped_at`. Polling stops at `end`. A route that is still wrong is recorded as recovering at `end`.
pub(crate) fn measure(run: &Run, stopped_at: Nanos, end: Nanos) -> Findings {
    let mut findings = Findings::default();
    let mut open: Vec<u32> = (0..run.plan.topology.topics.len() as u32).collect();
    let mut reached = vec![[None; MILESTONES.len()]; open.len()];
    while !open.is_empty() && host::now() < end && !run.is_cut_short() {
        let began = Instant::now();
        let mut reads = Vec::new();
        // Ignore errors, which are expected while the server is down. The next iteration retries.
        let _ = read_routes(run, &open, end, &mut reads);
        for read in reads {
            let reached = &mut reached[read.0 as usize];
            for (at, is_correct) in reached.iter_mut().zip(reached_milestones(run, &read)) {
                *at = is_correct.then(|| at.unwrap_or(read.3));
            }
            // Yield, so that a load thread on this CPU need not wait for the end of our time slice.
            thread::yield_now();
        }
        open.retain(|topic| reached[*topic as usize].contains(&None));
        // Sleep for at least twice as long as this round took, to leave CPU time for generating
        // load. Poll less often as the outage goes on, because a precision of 1% is enough.
        let since_stop = Duration::from_nanos(host::now() - stopped_at);
        let pause = (2 * began.elapsed()).max(PAUSE).max(since_stop / 100);
        thread::sleep(pause.min(time_until(end)));
    }
    if !open.is_empty() && host::now() < end {
        // The run was cut short, so the time of the recovery is unknown.
        return findings;
    }
    match run.back_at() {
        Some(back_at) => findings.reach(Milestone::ServerBack, stopped_at, back_at),
        None => findings.fault(Finding::new(Fault::Away, "no route read was answered")),
    }
    for reached in reached {
        for (milestone, at) in MILESTONES.into_iter().zip(reached) {
            findings.reach(milestone, stopped_at, at.unwrap_or(end));
        }
    }
    findings
}

/// Checks one route response, and returns three flags: the topic has a route, the route has all
/// live brokers, and the route has no dead brokers.
fn reached_milestones(
    run: &Run,
    (topic, answer, sent, arrived): &RouteRead,
) -> [bool; MILESTONES.len()] {
    let truth = run.truth(*sent, *arrived);
    let (topology, is_found) = (&run.plan.topology, answer.code == response::SUCCESS);
    let Ok(shown) = read_route(&truth, *topic, answer.code, &answer.body) else {
        return [is_found, false, false];
    };
    let lives = |broker: u32| run.state.down_from(broker).is_none();
    let groups = &topology.topic(*topic).groups;
    let mut members = groups.iter().flat_map(|group| topology.members(*group));
    // If all of a topic's brokers are dead, `TOPIC_NOT_EXIST` is correct.
    let is_answered = is_found || !members.any(lives);
    let mut groups = groups.iter();
    let is_complete = groups.all(|group| check_missing(&truth, *group, &shown).is_ok());
    let is_clean = shown.iter().copied().all(lives);
    [true, is_complete, is_clean].map(|is_correct| is_answered && is_correct)
}

fn read_routes(
    run: &Run,
    topics: &[u32],
    end: Nanos,
    reads: &mut Vec<RouteRead>,
) -> io::Result<()> {
    let socket = TcpStream::connect(run.addr)?;
    let mut stream = wrap(&socket, &run.access)?;
    for topics in topics.chunks(IN_FLIGHT) {
        let requests = topics.iter().map(|it| (Request::Route(*it), *it as i32));
        let requests = encode_signed(&run.plan, &run.access, Op::RouteCheck, requests)?;
        // Use the longest possible read timeout. Each timeout restarts the polling at the first
        // topic, so a short one could keep us from ever reaching the last topics.
        socket.set_read_timeout(Some(time_until(end).max(PAUSE)))?;
        let sent = host::now();
        exchange(&mut stream, &requests, topics.len(), |answer| {
            let arrived = host::now();
            run.server_answers(arrived);
            reads.push((answer.opaque as u32, answer, sent, arrived));
        })?;
    }
    Ok(())
}

fn time_until(end: Nanos) -> Duration {
    Duration::from_nanos(end.saturating_sub(host::now()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use bytes::Bytes;

    use super::*;
    use crate::options::Options;
    use crate::plan::Plan;

    #[test]
    fn a_topic_without_living_brokers_is_complete_when_it_is_gone() {
        let options = Options::parse(["--brokers=4", "--topics=20"]).unwrap();
        let run = Run::new(Plan::new(options), ([127, 0, 0, 1], 1).into());
        for broker in 0..4 {
            run.state.registering(broker, 100);
            run.state.registered(broker, 200);
        }
        let milestones_for = |code| {
            let answer = Answer {
                opaque: 0,
                code,
                changed: None,
                master_addr: None,
                body: Bytes::new(),
            };
            reached_milestones(
                &run,
                &(run.plan.topology.member_topic(1), answer, 1000, 1100),
            )
        };
        assert_eq!(milestones_for(response::TOPIC_NOT_EXIST), [false; 3]);
        for broker in [2, 3] {
            run.state.leaving(broker, 500);
            run.state.left(broker, 5000);
        }
        assert_eq!(milestones_for(response::TOPIC_NOT_EXIST), [true; 3]);
        assert_eq!(milestones_for(response::SYSTEM_BUSY), [false; 3]);
    }
}
