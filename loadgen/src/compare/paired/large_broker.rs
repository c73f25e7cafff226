//! Times route reads while the same server receives and applies large registrations. A thread-per-core server
//! that yields too seldom in such work is as fast as ever for each kind of request alone.
//!
//! The large broker shares no topic with the simulated cluster, so the routes that clients read stay the same.

use std::io::{self, ErrorKind, Write};
use std::time::Duration;

use namesrv::wire::codes::response;

use super::connection::Connection;
use super::driver::{Driver, await_input, random_order};
use super::load::run_phase;
use super::samples::{Measurement, PhaseResult};
use crate::compare::Stop;
use crate::compare::paired_metrics::Phase;
use crate::drive::inbound::Inbound;
use crate::host;
use crate::options::Options;
use crate::plan::encode::outside_registration;
use crate::plan::request::Op;
use crate::units::{Nanos, Time};

const PHASE: Phase = Phase::DuringRegistration;
const TOPICS: u32 = 10_000;
/// The id of each large registration, which no other request has.
const OPAQUE: i32 = i32::MAX;
/// The longest pause between two reads. So the reads leave most of the CPU time to the registration.
const MAX_READ_PAUSE: Nanos = 400_000;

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
    /// Runs the phase, and adds it to the `measurement` of the other phases.
    pub(super) fn measure(
        &mut self,
        driver: &mut Driver<'_>,
        measurement: &mut Measurement,
    ) -> Result<(), Stop> {
        if self.refusal.is_some() {
            return Ok(());
        }
        if self.frames.is_empty() {
            self.frames = encode(driver)?;
        }
        match self.alternate(driver) {
            Ok(results) => drop(measurement.0.insert(PHASE, results)),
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

    /// The first registration of the warm-up creates the topics.
    fn alternate(&self, driver: &mut Driver<'_>) -> Result<[PhaseResult; 2], Failure> {
        let mut links = [Link::open(driver, 0)?, Link::open(driver, 1)?];
        run_phase(driver, PHASE, |driver, number| {
            let frame = &self.frames[number as usize % 2];
            let sides = random_order().into_iter();
            sides.map(|side| links[side].register(driver, frame)).sum()
        })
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

    /// Sends a registration, and reads routes at random times until the server has accepted it. Returns the time for
    /// which the server has worked or slept.
    fn register(&mut self, driver: &mut Driver<'_>, frame: &[u8]) -> Result<Nanos, Failure> {
        let side = self.side;
        let refused = |error| Failure::Refused(side, error);
        let bytes = self.connection.encrypt(frame).map_err(refused)?;
        let limit = Op::Register.time_limit(&driver.cluster.plan.options);
        let (mut unsent, began) = (&bytes[..], host::now());
        let mut work = 0;
        loop {
            unsent = &unsent[self.write(unsent).map_err(refused)?..];
            let pause = fastrand::u64(..MAX_READ_PAUSE);
            await_input(&self.connection.socket, pause).map_err(refused)?;
            work += driver.take_cpu(side);
            let is_accepted = self.is_accepted().map_err(refused)?;
            // Even a server that is done within the first pause needs a sample.
            if !is_accepted || driver.samples[side].is_empty() {
                let number = driver.samples[side].len() as u32;
                let read = driver.encode(driver.cluster.next_call(PHASE, number))?;
                work += driver.measure(side, &[read])?;
            }
            if is_accepted {
                return Ok(work);
            } else if driver.pauses.has_timed_out(began, limit) {
                let why = format!("no response within {}", Time(limit));
                return Err(refused(io::Error::other(why)));
            }
        }
    }

    fn write(&mut self, unsent: &[u8]) -> io::Result<usize> {
        if unsent.is_empty() {
            return Ok(0);
        }
        match self.connection.socket.write(unsent) {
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
