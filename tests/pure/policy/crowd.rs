//! Simulates the peers of a [`SimServer`], their round trips, and the OOM killer.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::net::Ipv4Addr;
use std::ops::Range;

use bytes::{Buf, Bytes};
use namesrv::connection::EndReason;
use testkit::answer::{Answer, read_answers};
use testkit::request::{Body, FilterSpec, Request};
use testkit::requests::Broker;
use testkit::server::SimServer;
use testkit::server::setup::{Container, Fact, RepeatedRoutes, Setup, Want};
use testkit::server::socket::Socket;

pub(super) const MIB: usize = 1 << 20;
pub(super) const TICK_MS: u64 = 10;
const SWEEP_MS: u64 = 250;
/// What TCP sends in its first round trip after a pause.
const FIRST_FLIGHT_BYTES: usize = 14_600;

pub(super) fn v1(mib: usize) -> Option<Container> {
    Some(Container {
        limit_bytes: mib * MIB,
        charges_sockets: false,
    })
}

pub(super) fn v2(mib: usize) -> Option<Container> {
    v1(mib).map(|container| Container {
        charges_sockets: true,
        ..container
    })
}

#[derive(Default)]
pub(super) struct Peer {
    pub(super) round_trip_ms: u64,
    pub(super) never_reads: bool,
    /// It acknowledges only the bytes that were sent before its last round trip.
    pub(super) is_lagging: bool,
    deliverable_bytes: usize,
    /// Its TCP does not start slowly again after a pause, as with BBR.
    pub(super) keeps_its_pace: bool,
    unsent: Bytes,
    flight_bytes: usize,
    next_flight_ms: u64,
    unread: Vec<u8>,
    /// Without their bodies, each with the time of its arrival.
    pub(super) answers: Vec<(u64, Answer)>,
    pub(super) end: Option<EndReason>,
}

impl Peer {
    pub(super) fn codes(&self) -> Vec<i32> {
        self.answers.iter().map(|(_, answer)| answer.code).collect()
    }
}

pub(super) struct Crowd {
    pub(super) server: SimServer,
    pub(super) container: Option<Container>,
    pub(super) peers: BTreeMap<u64, Peer>,
    /// The most memory that the kernel has charged.
    pub(super) peak_bytes: usize,
    /// The server does not run, but its kernel still receives.
    pub(super) is_frozen: bool,
    /// In this interval the server lacks CPU time, and runs only once per sweep.
    pub(super) starved_ms: Range<u64>,
    /// Peers with bytes to send or to read.
    active: BTreeSet<u64>,
    cores: usize,
}

impl Crowd {
    pub(super) fn new(container: Option<Container>) -> Self {
        Self::with(container, Setup::default())
    }

    pub(super) fn with(container: Option<Container>, mut setup: Setup) -> Self {
        setup.repeated_routes = RepeatedRoutes::Copied;
        let cores = setup.cores;
        let mut server = SimServer::new(setup);
        server.now_ms = 1_000_000;
        server.sample(container);
        Self {
            server,
            container,
            peers: BTreeMap::new(),
            peak_bytes: 0,
            is_frozen: false,
            starved_ms: 0..0,
            active: BTreeSet::new(),
            cores,
        }
    }

    pub(super) fn try_connect(&mut self, host: u32) -> Option<u64> {
        let (mut socket, core) = (Socket::default(), self.peers.len() % self.cores);
        socket.capacity = 128 << 10;
        let conn = (self.server).accept(core, socket, Ipv4Addr::from_bits(host).into())?;
        self.peers.insert(conn, Peer::default());
        Some(conn)
    }

    /// A peer on a host of its own.
    pub(super) fn connect(&mut self) -> u64 {
        let host = self.peers.len() as u32 + 1_000_000;
        self.try_connect(host).expect("the connection is refused")
    }

    pub(super) fn peer(&mut self, conn: u64) -> &mut Peer {
        self.peers.get_mut(&conn).unwrap()
    }

    pub(super) fn send(&mut self, conn: u64, bytes: &Bytes) {
        let peer = self.peer(conn);
        assert!(peer.unsent.is_empty() || peer.end.is_some());
        let pace_bytes = if peer.keeps_its_pace {
            peer.flight_bytes
        } else {
            0
        };
        (peer.unsent, peer.flight_bytes) = (bytes.clone(), FIRST_FLIGHT_BYTES.max(pace_bytes));
        self.active.insert(conn);
    }

    /// Returns the response, and how long it took.
    pub(super) fn ask(&mut self, conn: u64, request: &Bytes) -> (Answer, u64) {
        let began_ms = self.server.now_ms;
        self.peer(conn).answers.clear();
        self.send(conn, request);
        self.pass_until(|crowd| {
            assert_eq!(crowd.peers[&conn].end, None);
            !crowd.peers[&conn].answers.is_empty()
        });
        let (at_ms, answer) = self.peer(conn).answers.remove(0);
        (answer, at_ms - began_ms)
    }

    pub(super) fn pass_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        let end_ms = self.server.now_ms + 120_000;
        while !is_done(self) {
            assert!(self.server.now_ms < end_ms, "the peers are stuck");
            self.pass(TICK_MS);
        }
    }

    pub(super) fn pass(&mut self, ms: u64) {
        for _ in 0..ms / TICK_MS {
            self.server.now_ms += TICK_MS;
            for conn in take(&mut self.active) {
                self.move_bytes(conn);
            }
            self.server.is_starved = self.starved_ms.contains(&self.server.now_ms);
            let is_sweep_due = self.server.now_ms.is_multiple_of(SWEEP_MS);
            if self.is_frozen || self.server.is_starved && !is_sweep_due {
                self.charge();
                continue;
            }
            if is_sweep_due {
                self.server.sample(self.container);
                self.server.sweep();
            }
            self.serve();
        }
    }

    /// One round trip of a peer, if that is due.
    fn move_bytes(&mut self, conn: u64) {
        let (server, peer) = (&mut self.server, self.peers.get_mut(&conn).unwrap());
        let is_due = server.now_ms >= peer.next_flight_ms;
        if is_due {
            peer.next_flight_ms = server.now_ms + peer.round_trip_ms;
            let flight = &peer.unsent[..peer.flight_bytes.min(peer.unsent.len())];
            let sent = server.arrive_in_window(conn, flight, peer.round_trip_ms);
            peer.unsent.advance(sent);
            peer.flight_bytes += sent;
        }
        if is_due && !peer.never_reads {
            let most = if peer.is_lagging {
                peer.deliverable_bytes
            } else {
                usize::MAX
            };
            peer.unread.append(&mut server.read(conn, most));
            peer.deliverable_bytes = server.unread_bytes(conn);
        }
        while let Some(length) = peer.unread.first_chunk()
            && let end = 4 + u32::from_be_bytes(*length) as usize
            && end <= peer.unread.len()
        {
            let (_, mut answer) = read_answers(&peer.unread[..end]).unwrap().remove(0);
            answer.body = None;
            peer.answers.push((server.now_ms, answer));
            peer.unread.drain(..end);
        }
        if !is_due || !peer.unsent.is_empty() && peer.end.is_none() {
            self.active.insert(conn);
        }
    }

    fn serve(&mut self) {
        self.server.wants.extend((0..self.cores).map(Want::Grant));
        while !self.server.wants.is_empty() {
            let wants = take(&mut self.server.wants);
            let is_work = wants.iter().any(|want| !matches!(want, Want::Grant(_)));
            for want in wants {
                match want {
                    Want::Read(conn) => drop(self.active.insert(conn)),
                    _ => self.server.work(want, usize::MAX),
                }
            }
            if is_work {
                self.charge();
            }
        }
        for fact in take(&mut self.server.facts) {
            if let Fact::Ended { conn, reason } = fact {
                self.peer(conn).end = reason;
            }
        }
    }

    fn charge(&mut self) {
        let (process_bytes, socket_bytes) = self.server.memory_bytes();
        let charges_sockets = self.container.is_none_or(|it| it.charges_sockets);
        let bytes = process_bytes + if charges_sockets { socket_bytes } else { 0 };
        self.peak_bytes = self.peak_bytes.max(bytes);
        let is_killed = self.container.is_some_and(|it| bytes > it.limit_bytes);
        assert!(!is_killed, "killed at {process_bytes} + {socket_bytes}");
    }

    /// The connections that the server has closed for this reason.
    pub(super) fn ended(&self, reason: EndReason) -> usize {
        let peers = self.peers.values();
        peers.filter(|peer| peer.end == Some(reason)).count()
    }

    pub(super) fn all_ended(&self) -> usize {
        let peers = self.peers.values();
        peers.filter(|peer| peer.end.is_some()).count()
    }

    /// Registers a broker in zone `z`, whose topic has a route of about `bytes`.
    pub(super) fn add_route(&mut self, topic: &str, bytes: usize) -> u64 {
        let request = broker(topic)
            .register(1, &[topic, "other"])
            .with_spec(|spec| {
                spec.filters = FilterSpec::List(vec!["f".repeat(1000); bytes / 1000]);
            });
        let conn = self.connect();
        assert_eq!(self.ask(conn, &frame(&request.in_zone("z"))).0.code, 0);
        conn
    }

    /// Adds `count` peers that send `request` and never read.
    pub(super) fn add_slow_consumers(&mut self, count: usize, request: &Bytes) {
        for _ in 0..count {
            let conn = self.connect();
            self.peer(conn).never_reads = true;
            self.send(conn, request);
        }
    }
}

pub(super) fn broker(name: &str) -> Broker<'_> {
    Broker { name, addr: name }
}

pub(super) fn frame(request: &Request) -> Bytes {
    request.json_frame().into()
}

/// A registration of this size, mostly blanks.
pub(super) fn registration(name: &str, bytes: usize) -> Bytes {
    let body = broker(name).register(1, &["t", "u"]).body_bytes();
    let blanks = vec![b' '; bytes.saturating_sub(body.len())];
    frame(&broker(name).register_body(Body::Raw([body, blanks].concat())))
}

/// A request of this size that costs no time to handle. Its response has code 17.
pub(super) fn ballast(bytes: usize) -> Bytes {
    let mut request = testkit::requests::route("missing");
    request.body = Body::Raw(vec![0; bytes]);
    frame(&request)
}
