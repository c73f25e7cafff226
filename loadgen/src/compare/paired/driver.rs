//! Sends requests to both compared servers from one thread, measures their costs and verifies the responses.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, ErrorKind};
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use bytes::Bytes;
use namesrv::rt::enable_timestamps;
use namesrv::wire::codes::response;
use rustix::event::{PollFd, PollFlags, Timespec, epoll, poll};
use rustix::io::retry_on_intr;
use rustix::net::sockopt::set_socket_linger;

use super::cluster::{Call, Cluster};
use super::connection::Connection;
use super::meter::{Cost, CpuMeter, TICK};
use super::samples::Sample;
use crate::access::Access;
use crate::compare::Stop;
use crate::drive::inbound::{Denied, Inbound, TooLarge};
use crate::host;
use crate::judge::merged::{ListKind, MergedTables};
use crate::judge::pauses::Pauses;
use crate::judge::verdict::Verdict;
use crate::judge::{Fault, Finding};
use crate::plan::encode::{encode_signed, frame};
use crate::plan::request::{Op, Request};
use crate::units::{MILLISECOND, Nanos, SECOND, Time};

/// Longest sleep while waiting for responses. It bounds how late a request timeout is noticed.
const MAX_SLEEP: Nanos = 100 * MILLISECOND;
const RECEIVE_BYTES: usize = 256 << 10;
const MAX_EVENTS: usize = 64;

/// A server on this machine.
#[derive(Clone, Debug)]
pub(super) struct Endpoint {
    pub(super) addr: SocketAddr,
    pub(super) pid: i32,
    pub(super) cpus: Vec<usize>,
    /// Whether the server keeps running after this pair.
    pub(super) is_kept: bool,
}

struct Peer {
    connection: Connection,
    inbound: Inbound,
}

struct InFlight {
    call: Call,
    sent: Nanos,
}

struct Side {
    peers: Vec<Peer>,
    /// Keyed by request id (`opaque`), so the oldest request comes first.
    in_flight: BTreeMap<i32, InFlight>,
    /// The last verified response body for each read request. An identical response skips verification.
    verified: HashMap<Request, Bytes>,
    /// The table that each broker has built from this server's lists.
    tables: MergedTables,
    cpu: CpuMeter,
}

/// An encoded request, which can be sent once to each server.
pub(super) struct Frame {
    call: Call,
    opaque: i32,
    bytes: Vec<u8>,
}

pub(super) struct Driver<'a> {
    pub(super) cluster: &'a Cluster<'a>,
    pub(super) servers: &'a [Endpoint; 2],
    /// One sample per response, for servers A and B, in the order of arrival.
    pub(super) samples: [Vec<Sample>; 2],
    /// One entry per call of [`Self::measure`].
    pub(super) costs: [Vec<Cost>; 2],
    pub(super) access: &'a Access,
    pub(super) pauses: &'a Pauses,
    sides: [Side; 2],
    epoll: OwnedFd,
    buffer: Vec<u8>,
    last_opaque: i32,
    last_arrived: Nanos,
}

impl<'a> Driver<'a> {
    pub(super) fn new(
        cluster: &'a Cluster<'a>,
        servers: &'a [Endpoint; 2],
        access: &'a Access,
        pauses: &'a Pauses,
    ) -> Result<Self, Stop> {
        let options = &cluster.plan.options;
        let sides = servers.each_ref().map(|server| Side {
            peers: Vec::new(),
            in_flight: BTreeMap::new(),
            verified: HashMap::new(),
            tables: MergedTables::new(options.brokers as usize),
            cpu: CpuMeter::new(server.pid),
        });
        Ok(Self {
            cluster,
            servers,
            samples: Default::default(),
            costs: Default::default(),
            access,
            pauses,
            sides,
            epoll: epoll::create(epoll::CreateFlags::CLOEXEC).map_err(Stop::other)?,
            buffer: vec![0; RECEIVE_BYTES],
            last_opaque: 0,
            last_arrived: 0,
        })
    }

    /// Connects the simulated brokers and clients below `end` to both servers, unless they are connected.
    pub(super) fn connect(&mut self, end: u32) -> Result<(), Stop> {
        let options = &self.cluster.plan.options;
        let timeout = Duration::from_nanos(Op::Register.time_limit(options).max(SECOND));
        for peer in self.sides[0].peers.len() as u32..end {
            for side in random_order() {
                let server = &self.servers[side];
                let connection = Connection::open(server.addr, self.access, timeout)
                    .map_err(|error| broken(side, &error))?;
                // A reset leaves no socket in TIME_WAIT. The kernel would free thousands of those at once, a
                // minute later, and so disturb another pair. A server that keeps running may log each reset.
                set_socket_linger(
                    &connection.socket,
                    (!server.is_kept).then_some(Duration::ZERO),
                )
                .map_err(Stop::other)?;
                // A response can arrive long before this thread gets its CPU back.
                let _ = enable_timestamps(connection.socket.as_fd());
                let key = epoll::EventData::new_u64(u64::from(peer) * 2 + side as u64);
                epoll::add(&self.epoll, &connection.socket, key, epoll::EventFlags::IN)
                    .map_err(Stop::other)?;
                self.sides[side].peers.push(Peer {
                    connection,
                    inbound: Inbound::default(),
                });
            }
        }
        Ok(())
    }

    pub(super) fn into_connections(self) -> Vec<Connection> {
        let peers = self.sides.into_iter().flat_map(|side| side.peers);
        peers.map(|peer| peer.connection).collect()
    }

    pub(super) fn encode(&mut self, call: Call) -> Result<Frame, Stop> {
        self.last_opaque += 1;
        let (plan, opaque) = (self.cluster.plan, self.last_opaque);
        let bytes = match call.request {
            // This poll names a release, even if the plan's polls ask for full lists.
            Request::BrokerList if call.peer < self.cluster.partial_pollers() => {
                frame(self.access, call.op.code(), Some(opaque), Vec::new(), &[])
            }
            request => encode_signed(plan, self.access, call.op, [(request, opaque)]),
        };
        let bytes = bytes.map_err(|error| {
            Stop::other(format!("{error}: use fewer --topics, or --compressed"))
        })?;
        Ok(Frame {
            call,
            opaque,
            bytes,
        })
    }

    /// Sends requests to one server, and waits for their responses. Nothing else may be in flight. Returns the time for
    /// which the server has worked or slept.
    pub(super) fn measure(&mut self, side: usize, frames: &[Frame]) -> Result<Nanos, Stop> {
        let (began, mut asleep) = (host::now(), 0);
        frames.iter().try_for_each(|frame| self.send(side, frame))?;
        while self.in_flight() > 0 {
            // The server may have responded and gone to sleep between the first poll and the look at its threads.
            if !self.poll(TICK)? && host::is_asleep(self.servers[side].pid) && !self.poll(0)? {
                asleep += TICK;
            }
        }
        let (cpu, elapsed) = (self.take_cpu(side), self.last_arrived - began);
        self.costs[side].push(Cost {
            cpu,
            asleep,
            elapsed,
        });
        Ok(cpu + asleep)
    }

    /// Returns the server's CPU time that no exchange has had yet, and keeps it out of the next one.
    pub(super) fn take_cpu(&mut self, side: usize) -> Nanos {
        self.sides[side].cpu.take()
    }

    /// Sends a request to one server after the other, and waits for each response. Nothing else may be in flight.
    /// Returns the samples of A and B, which count in no phase.
    pub(super) fn exchange(&mut self, call: Call) -> Result<[Sample; 2], Stop> {
        let frame = self.encode(call)?;
        for side in random_order() {
            self.send(side, &frame)?;
            self.drain()?;
        }
        Ok(self
            .samples
            .each_mut()
            .map(|all| all.pop().unwrap_or_default()))
    }

    /// Call this after a broker has left or returned, because earlier responses are outdated then.
    pub(super) fn forget_expectations(&mut self) {
        for side in &mut self.sides {
            side.verified.clear();
            side.tables.forget_expected();
        }
    }

    pub(super) fn send(&mut self, side: usize, frame: &Frame) -> Result<(), Stop> {
        let (own, call) = (&mut self.sides[side], frame.call);
        if call.op == Op::Change {
            own.verified.clear();
        }
        let sent = host::now();
        let peer = &mut own.peers[call.peer as usize];
        peer.connection
            .send(&frame.bytes)
            .map_err(|error| broken(side, &error))?;
        own.in_flight.insert(frame.opaque, InFlight { call, sent });
        Ok(())
    }

    /// Requests in flight on both servers together.
    pub(super) fn in_flight(&self) -> usize {
        self.sides.iter().map(|side| side.in_flight.len()).sum()
    }

    pub(super) fn receive_while(&mut self, condition: impl Fn(&Self) -> bool) -> Result<(), Stop> {
        while condition(self) {
            self.poll(MAX_SLEEP)?;
        }
        Ok(())
    }

    pub(super) fn drain(&mut self) -> Result<(), Stop> {
        self.receive_while(|driver| driver.in_flight() > 0)
    }

    /// Waits for at most `timeout`, and returns whether anything has arrived.
    fn poll(&mut self, timeout: Nanos) -> Result<bool, Stop> {
        // The timeout of `epoll_wait` has only millisecond resolution.
        await_input(&self.epoll, timeout).map_err(Stop::other)?;
        let mut events = [MaybeUninit::uninit(); MAX_EVENTS];
        let (events, _) = epoll::wait(&self.epoll, &mut events, Some(&Timespec::default()))
            .map_err(Stop::other)?;
        if events.is_empty() {
            return self.check_timeouts().map(|()| false);
        }
        let mut keys = events.iter().map(|event| { event.data }.u64());
        keys.try_for_each(|key| self.receive(key as usize % 2, (key / 2) as u32))?;
        Ok(true)
    }

    fn check_timeouts(&self) -> Result<(), Stop> {
        for (side, own) in self.sides.iter().enumerate() {
            let Some(InFlight { call, sent }) = own.in_flight.values().next() else {
                continue;
            };
            let limit = call.op.time_limit(&self.cluster.plan.options);
            if self.pauses.has_timed_out(*sent, limit) {
                let detail = format!(
                    "no response to a {} within {}",
                    call.op.title(),
                    Time(limit)
                );
                return Err(failure(side, Fault::Late, detail));
            }
        }
        Ok(())
    }

    fn receive(&mut self, side: usize, peer: u32) -> Result<(), Stop> {
        let own = &mut self.sides[side];
        let Peer {
            connection,
            inbound,
        } = &mut own.peers[peer as usize];
        let (mut input, timestamp) = connection
            .receive(&mut self.buffer)
            .map_err(|error| broken(side, &error))?;
        let read_at = host::now();
        let garbled = |detail: &str| failure(side, Fault::Garbled, detail);
        while !input.is_empty() {
            let expected = |opaque| {
                own.verified
                    .get(&own.in_flight.get(&opaque)?.call.request)
                    .cloned()
            };
            let answer = match inbound.next(&mut input, expected) {
                Ok(Some(answer)) => answer,
                Ok(None) => break,
                Err(error) if error.is::<Denied>() || error.is::<TooLarge>() => {
                    return Err(Stop::other(error));
                }
                Err(error) => return Err(garbled(&error.to_string())),
            };
            let pending = own
                .in_flight
                .remove(&answer.opaque)
                .filter(|pending| pending.call.peer == peer);
            let pending = pending.ok_or_else(|| garbled("a response belongs to no request"))?;
            let (request, list) = (pending.call.request, inbound.list_kind());
            let is_success = answer.code == response::SUCCESS;
            let is_list = is_success && request == Request::BrokerList;
            let is_cacheable = is_success
                && list == ListKind::Full
                && matches!(request, Request::Route(_) | Request::BrokerList);
            let is_cached = is_cacheable && own.verified.get(&request) == Some(&answer.body);
            let (slot, truth) = (peer as usize, || self.cluster.truth(pending.sent));
            let verified = match (is_list, list) {
                (true, ListKind::Changes | ListKind::Incomplete) => own
                    .tables
                    .merge(slot, &truth(), list, &answer.body)
                    .map(drop),
                _ if is_cached => Ok(()),
                _ => self.cluster.verify(request, pending.sent, &answer),
            };
            verified.map_err(|finding| failure(side, finding.fault, finding.detail))?;
            if is_list && list == ListKind::Full {
                own.tables.replace(slot, &truth(), &answer.body);
            }
            let body_bytes = answer.body.len();
            if is_cacheable && !is_cached {
                own.verified.insert(request, answer.body);
            }
            let arrived = timestamp
                .filter(|at| *at >= pending.sent)
                .unwrap_or(read_at);
            self.last_arrived = self.last_arrived.max(arrived);
            self.samples[side].push(Sample {
                latency: arrived - pending.sent,
                body_bytes,
                is_cached,
                list,
            });
        }
        Ok(())
    }
}

pub(super) fn await_input(file: impl AsFd, timeout: Nanos) -> io::Result<()> {
    let timeout = Timespec::try_from(Duration::from_nanos(timeout)).map_err(io::Error::other)?;
    let mut files = [PollFd::new(&file, PollFlags::IN)];
    retry_on_intr(|| poll(&mut files, Some(&timeout)))?;
    Ok(())
}

pub(super) fn random_order() -> [usize; 2] {
    if fastrand::bool() { [0, 1] } else { [1, 0] }
}

pub(super) fn failure(side: usize, fault: Fault, detail: impl Into<String>) -> Stop {
    let verdict = if fault.is_wrong() {
        Verdict::WrongAnswers
    } else {
        Verdict::Saturated
    };
    let stop = Stop::new(
        verdict.exit_code(),
        format!(
            "server {}: {}: {}",
            ["A", "B"][side],
            verdict.text(),
            Finding::new(fault, detail).to_string().escape_debug()
        ),
    );
    match fault {
        Fault::Late | Fault::Overloaded | Fault::Closed => stop.possibly_from_pause(),
        _ => stop,
    }
}

fn broken(side: usize, error: &io::Error) -> Stop {
    let fault = match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => Fault::Late,
        _ => Fault::Closed,
    };
    failure(side, fault, format!("a connection failed: {error}"))
}
