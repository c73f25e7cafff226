//! Route reads from a client on io_uring. A client that makes two system calls for each request is
//! slower than the server, and cannot keep it busy.

use std::iter::Cycle;
use std::net::{Ipv4Addr, TcpStream};
use std::os::fd::AsRawFd;
use std::slice::Chunks;
use std::time::{Duration, Instant};

use crate::raw::FrameCounter;
use crate::requests;
use crate::uring::{Event, Uring};
use testkit::rng::Rng;

#[derive(Clone, Copy)]
pub(crate) enum Pace {
    /// Each connection sends so many requests at once, as soon as it has the responses to the last.
    Busy { depth: usize },
    /// Requests come at random times on random connections.
    PerSecond(f64),
}

pub(crate) struct RingLoad {
    ring: Uring,
    /// For each connection, with the number of its responses.
    counters: Vec<(FrameCounter, usize)>,
    /// The requests of each send, in turn.
    requests: Cycle<Chunks<'static, u8>>,
    pace: Pace,
    rng: Rng,
}

impl RingLoad {
    /// Reads so many `topics` in turn. The connections go to the `ports` in turn.
    pub(crate) fn new(ports: &[u16], connections: usize, pace: Pace, topics: usize) -> Self {
        let connect = |number: usize| {
            let port = ports[number % ports.len()];
            let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
            stream.set_nodelay(true).unwrap();
            stream
        };
        let streams: Vec<_> = (0..connections).map(connect).collect();
        let mut ring = Uring::new(16 * 1024);
        ring.adopt(&streams.iter().map(AsRawFd::as_raw_fd).collect::<Vec<_>>());

        let depth = match pace {
            Pace::Busy { depth } => depth,
            Pace::PerSecond(_) => 1,
        };
        let requests = (0..topics * depth).flat_map(|n| requests::route_of(n % topics));
        let requests = requests.collect::<Vec<_>>().leak();
        Self {
            ring,
            counters: vec![Default::default(); connections],
            requests: requests.chunks(requests.len() / topics).cycle(),
            pace,
            rng: Rng::new(1, 0),
        }
    }

    /// Sends requests for `time`, and waits for all responses. Returns their number.
    pub(crate) fn run(&mut self, time: Duration) -> usize {
        let (start, connections) = (Instant::now(), self.counters.len());
        let (mut sent, mut received, mut due) = (0, 0, Duration::ZERO);
        if let Pace::Busy { depth } = self.pace {
            (0..connections as u32)
                .for_each(|file| self.ring.send(file, self.requests.next().unwrap()));
            sent = connections * depth;
        }
        loop {
            let elapsed = start.elapsed();
            let is_over = elapsed >= time;
            if is_over && received == sent {
                return received;
            }
            if let Pace::PerSecond(rate) = self.pace
                && !is_over
                && due <= elapsed
            {
                self.ring.send(
                    self.rng.below(connections as u64) as u32,
                    self.requests.next().unwrap(),
                );
                sent += 1;
                let uniform = (1 + self.rng.below(1 << 30)) as f64 / f64::from(1 << 30);
                due += Duration::from_secs_f64(uniform.ln().abs() / rate);
            }
            self.ring
                .turn(matches!(self.pace, Pace::Busy { .. }), |ring, event| {
                    let Event::Received(file, bytes @ [_, ..]) = event else {
                        panic!("the server closed a connection");
                    };
                    let (counter, total) = &mut self.counters[file as usize];
                    let responses = counter.count(bytes);
                    received += responses;
                    *total += responses;
                    if let Pace::Busy { depth } = self.pace
                        && total.is_multiple_of(depth)
                        && responses > 0
                        && !is_over
                    {
                        ring.send(file, self.requests.next().unwrap());
                        sent += depth;
                    }
                });
        }
    }
}
