//! Measures what clients miss while the NameServer restarts. After it has stopped, every topic is
//! read again and again until its route has exactly the brokers that live.
//!
//! The reads have a thread and a connection of their own. They are judged after each round, so that
//! judging does not delay the next read.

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

/// Reads that wait for their responses at the same time.
const IN_FLIGHT: usize = 64;
/// The pause before the next attempt to connect, and between two rounds at least.
const PAUSE: Duration = Duration::from_millis(1);
/// The milestones of a topic after a restart, in the order of the flags of [`judge`].
const MILESTONES: [Milestone; 3] = [
    Milestone::TopicAnswered,
    Milestone::TopicComplete,
    Milestone::TopicClean,
];

/// A topic, the response to a read of its route, and the times of that request and response.
type RouteRead = (u32, Answer, Nanos, Nanos);

/// Measures until every route is as before the restart, or until `end`. Routes that are not as
/// before by then count as if they were so at `end`.
pub fn measure(run: &Run, stopped_at: Nanos, end: Nanos) -> Findings {
    let mut findings = Findings::default();
    let mut open: Vec<u32> = (0..run.plan.topology.topics.len() as u32).collect();
    let mut reached = vec![[None; MILESTONES.len()]; open.len()];
    while !open.is_empty() && host::now() < end {
        let began = Instant::now();
        let mut reads = Vec::new();
        // An error means that the server is not there yet, or not any more.
        let _ = read_routes(run, &open, end, &mut reads);
        for read in reads {
            let reached = &mut reached[read.0 as usize];
            for (at, is_right) in reached.iter_mut().zip(judge(run, &read)) {
                *at = is_right.then(|| at.unwrap_or(read.3));
            }
            // Otherwise a core that wakes meanwhile waits for the end of this thread's time slice.
            thread::yield_now();
        }
        open.retain(|topic| reached[*topic as usize].contains(&None));
        // The server and the tool have two thirds of the time for the load. Late changes need not be
        // measured as exactly as early ones.
        let since_stop = Duration::from_nanos(host::now() - stopped_at);
        let pause = (2 * began.elapsed()).max(PAUSE).max(since_stop / 100);
        thread::sleep(pause.min(time_until(end)));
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

/// Whether a topic has a route, which has all live brokers and no other.
fn judge(run: &Run, (topic, answer, sent, arrived): &RouteRead) -> [bool; MILESTONES.len()] {
    let truth = run.truth(*sent, *arrived);
    let (topology, is_found) = (&run.plan.topology, answer.code == response::SUCCESS);
    let Ok(shown) = read_route(&truth, *topic, answer.code, &answer.body) else {
        return [is_found, false, false];
    };
    let lives = |broker: u32| run.state.down_from(broker).is_none();
    let groups = &topology.topic(*topic).groups;
    let mut members = groups.iter().flat_map(|group| topology.members(*group));
    // Without any broker that lives, the right response is that the topic does not exist.
    let is_answered = is_found || !members.any(lives);
    let mut groups = groups.iter();
    let is_complete = groups.all(|group| check_missing(&truth, *group, &shown).is_ok());
    let is_clean = shown.iter().copied().all(lives);
    [true, is_complete, is_clean].map(|is_right| is_answered && is_right)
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
        let mut requests = Vec::new();
        for topic in topics {
            let (request, opaque) = (Request::Route(*topic), *topic as i32);
            encode_signed(
                &mut requests,
                &run.plan,
                &run.access,
                &request,
                Op::RouteCheck,
                opaque,
            )
            .map_err(io::Error::other)?;
        }
        // With a shorter timeout a slow server would be asked for the first topics again and again.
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
        let judge_code = |code| {
            let answer = Answer {
                opaque: 0,
                code,
                changed: None,
                master_addr: None,
                body: Bytes::new(),
            };
            judge(
                &run,
                &(run.plan.topology.member_topic(1), answer, 1000, 1100),
            )
        };
        assert_eq!(judge_code(response::TOPIC_NOT_EXIST), [false; 3]);
        for broker in [2, 3] {
            run.state.leaving(broker, 500);
            run.state.left(broker, 5000);
        }
        assert_eq!(judge_code(response::TOPIC_NOT_EXIST), [true; 3]);
        assert_eq!(judge_code(response::SYSTEM_BUSY), [false; 3]);
    }
}
