//! Times route reads while the same server receives and applies large registrations. A thread-per-core server
//! that yields too seldom in such work is as fast as ever for each kind of request alone.
//!
//! The large broker shares no topic with the simulated cluster, so the routes that clients read stay the same.

use std::io::{self, ErrorKind, Write};
use std::mem::take;
use std::time::Duration;

use namesrv::wire::codes::response;

use super::connection::Connection;
use super::driver::{Driver, random_order};
use super::load::{MAX_IN_FLIGHT, SETTLE_TIME, count_for, time_after_joins};
use super::samples::{Measurement, PhaseResult, quantile, subtract_neighbour};
use crate::compare::Stop;
use crate::compare::paired_metrics::Phase;
use crate::drive::inbound::Inbound;
use crate::drive::outbound::WRITE_BYTES;
use crate::host;
use crate::options::Options;
use crate::plan::encode::outside_registration;
use crate::plan::request::Op;
use crate::units::{Nanos, Time};

const PHASE: Phase = Phase::DuringRegistration;
const TOPICS: u32 = 10_000;
/// The id of each large registration, which no other request has.
const OPAQUE: i32 = i32::MAX;
/// The mean time between two reads, as a multiple of the slower server's median latency for single reads. So
/// the reads leave most of the CPU time to the registration.
const READ_SPACING: Nanos = 8;
/// How often the large broker's socket is checked while the thread has nothing to write.
const POLL: Nanos = 50_000;

/// The number of the large broker. It is the master of a group after those of the cluster.
pub(super) fn number(options: &Options) -> u32 {
    options
        .brokers
        .next_multiple_of(options.replicas.min(options.brokers))
}

#[derive(Default)]
pub(super) struct LargeBroker {
    /// Two registrations that differ in one topic. They are encoded once, and sent in turn.
    frames: Vec<Vec<u8>>,
    /// The report's note if a server has not accepted a registration. The phase is left out from then on.
    pub(super) refusal: Option<String>,
}

enum Failure {
    /// The server of this side has not accepted a large registration.
    Refused(usize, io::Error),
    Fatal(Stop),
}

impl From<Stop> for Failure {
    fn from(stop: Stop) -> Self {
        Self::Fatal(stop)
    }
}

impl LargeBroker {
    /// Runs the phase, and adds it to the `measurements` of the other phases.
    pub(super) fn measure(
        &mut self,
        driver: &mut Driver<'_>,
        measurements: &mut [Measurement; 2],
    ) -> Result<(), Stop> {
        if self.refusal.is_some() {
            return Ok(());
        }
        if self.frames.is_empty() {
            self.frames = encode(driver)?;
        }
        let [a, b] = measurements
            .each_ref()
            .map(|it| quantile(&it[&Phase::Reads].samples, 0.5));
        match self.alternate(driver, a.max(b) * READ_SPACING) {
            Ok(()) => {
                for (measurement, mut samples) in
                    measurements.iter_mut().zip(take(&mut driver.samples))
                {
                    subtract_neighbour(&mut samples);
                    measurement.insert(
                        PHASE,
                        PhaseResult {
                            samples,
                            ..PhaseResult::default()
                        },
                    );
                }
            }
            Err(Failure::Refused(side, why)) => {
                self.refusal = Some(format!(
                    "Not measured: `during_registration.*`, because server {} did not accept a \
                     registration of {TOPICS} topics ({why}).",
                    ["A", "B"][side]
                ));
            }
            Err(Failure::Fatal(stop)) => return Err(stop),
        }
        Ok(())
    }

    fn alternate(&self, driver: &mut Driver<'_>, spacing: Nanos) -> Result<(), Failure> {
        let options = &driver.cluster.plan.options;
        driver.enable_timestamps();
        let mut links = [Link::open(driver, 0)?, Link::open(driver, 1)?];
        let mut register_with_both = |driver: &mut Driver<'_>, turn: u32| {
            let frame = &self.frames[turn as usize % 2];
            random_order()
                .into_iter()
                .try_for_each(|side| links[side].register(driver, frame, spacing))
        };
        // The first registration creates the topics, and serves as the warm-up.
        register_with_both(driver, 1)?;
        driver.receive_until(host::now() + time_after_joins(options))?;
        driver.samples = Default::default();
        count_for(options.duration.0 * PHASE.percent() / 100)
            .try_for_each(|turn| register_with_both(driver, turn))
    }
}

fn encode(driver: &Driver<'_>) -> Result<Vec<Vec<u8>>, Stop> {
    let plan = driver.cluster.plan;
    let (access, broker) = (driver.access, number(&plan.options));
    let topics = Vec::from_iter((0..TOPICS).map(|topic| format!("large-{topic:05}")));
    let frame = |changes| outside_registration(plan, access, broker, &topics, changes, OPAQUE);
    (0..2)
        .map(|changes| frame(changes).map_err(Stop::other))
        .collect()
}

/// The large broker's connection to one server. It never blocks, so that the reads leave on time.
struct Link {
    side: usize,
    connection: Connection,
    inbound: Inbound,
}

impl Link {
    fn open(driver: &Driver<'_>, side: usize) -> Result<Self, Failure> {
        let refused = |error| Failure::Refused(side, error);
        let handshake_timeout = Duration::from_secs(5);
        let connection =
            Connection::open(driver.servers[side].addr, driver.access, handshake_timeout)
                .map_err(refused)?;
        connection.socket.set_nonblocking(true).map_err(refused)?;
        Ok(Self {
            side,
            connection,
            inbound: Inbound::default(),
        })
    }

    /// Sends a registration, and reads routes at random times until the server has accepted it.
    fn register(
        &mut self,
        driver: &mut Driver<'_>,
        frame: &[u8],
        spacing: Nanos,
    ) -> Result<(), Failure> {
        let side = self.side;
        let refused = |error| Failure::Refused(side, error);
        let bytes = self.connection.encrypt(frame).map_err(refused)?;
        let limit = Op::Register.time_limit(&driver.cluster.plan.options);
        let (mut unsent, began) = (&bytes[..], host::now());
        let mut next_read = began;
        while !self.is_accepted().map_err(refused)? {
            let written = self.write(unsent).map_err(refused)?;
            unsent = &unsent[written..];
            let now = host::now();
            if driver.pauses.has_timed_out(began, limit) {
                let why = format!("no response within {}", Time(limit));
                return Err(refused(io::Error::other(why)));
            }
            if now >= next_read && driver.in_flight() < MAX_IN_FLIGHT {
                let number = driver.samples[side].len() + driver.in_flight();
                let read = driver.encode(driver.cluster.next_call(PHASE, number as u32))?;
                next_read =
                    driver.send_tracking_neighbour(side, &read)? + fastrand::u64(..=2 * spacing);
            }
            driver.receive_until(if written > 0 {
                now
            } else {
                next_read.min(now + POLL)
            })?;
        }
        driver.drain()?;
        Ok(driver.receive_until(host::now() + SETTLE_TIME)?)
    }

    fn write(&mut self, unsent: &[u8]) -> io::Result<usize> {
        if unsent.is_empty() {
            return Ok(0);
        }
        match self
            .connection
            .socket
            .write(&unsent[..unsent.len().min(WRITE_BYTES)])
        {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(0),
            written => written,
        }
    }

    fn is_accepted(&mut self) -> io::Result<bool> {
        let mut buffer = [0; 4096];
        let (mut input, _) = match self.connection.receive(&mut buffer) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
            received => received?,
        };
        let answer = self.inbound.next(&mut input, |_| None);
        match answer.map_err(io::Error::other)?.map(|answer| answer.code) {
            None => Ok(false),
            Some(response::SUCCESS) => Ok(true),
            Some(code) => Err(io::Error::other(format!("response code {code}"))),
        }
    }
}
