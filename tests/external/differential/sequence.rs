//! One sequence of operations, which is sent to both servers.
//!
//! Each server has its own oracle: Java's follows Java in every rule, ours in none. Each server
//! must answer what its oracle says. If the two oracles say different things, the sequence is
//! replayed on oracles that follow Java in fewer rules, to find and count the smallest set of rules
//! that explains the difference.
//!
//! At the end both servers are emptied, so that the next sequence starts like this one.

mod expiry;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::differential::compare::{Expected, START_MS, check, read, read_any, same, settled};
use crate::differential::connected::Connected;
use crate::differential::dialect::Dialect;
use crate::differential::servers::Servers;
use crate::differential::tables;
use testkit::answer::Answer;
use testkit::harness::TEST_TIMEOUT;
use testkit::oracle::{Oracle, Rule, Rules};
use testkit::peer::{Peer, Received};
use testkit::process::say;
use testkit::request::Request;
use testkit::workload::{Ask, CONNS, Op, Send};

/// How long changes may take that are applied after their answer: 104 and closed connections in
/// Java, one-way requests in both.
const SETTLE: Duration = Duration::from_secs(15);
/// Pause between two checks whether both servers have applied all changes.
const PAUSE: Duration = Duration::from_millis(1);
/// An answer that takes longer is reported.
const SLOW: Duration = Duration::from_secs(2);

/// Counts for all sequences: operations, and the rules that they needed.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) operations: u64,
    pub(crate) answers: u64,
    pub(crate) restarts: u64,
    /// Operations that have another meaning in this release of Java.
    pub(crate) left_out: u64,
    /// Requests with codes that this release does not know, and that it did not answer.
    pub(crate) silences: u64,
    /// For each rule: the number of operations whose answers need it, and of tables that do.
    pub(crate) rules: BTreeMap<Rule, (u64, u64)>,
}

/// How a sequence that found no difference has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// Both servers are empty.
    Clean,
    /// Java keeps something that no request removes.
    Dirty,
}

/// A running sequence.
pub(crate) struct Sequence<'a> {
    java: Side,
    ours: Side,
    fresh: bool,
    dialect: Dialect,
    tally: &'a mut Tally,
    suffix: String,
    opaque: i32,
    now_ms: u64,
    /// The current connection of each client.
    lines: Vec<u64>,
    last: BTreeMap<(u8, i8), Send>,
    events: Vec<Event>,
    connected: Connected,
    /// Rules that explained the last difference. They are tried first for the next one.
    needed: Rules,
    /// Code of the last request.
    code: i32,
}

/// One server with its connections and its oracle.
struct Side {
    name: &'static str,
    address: std::net::SocketAddr,
    oracle: Oracle,
    links: BTreeMap<u64, Peer>,
    observer: Peer,
}

/// An event that both oracles have handled, to replay it on others.
#[derive(Clone, Debug)]
enum Event {
    Connect,
    Request(u64, Request, u64),
    Close(u64, u64),
    Tick(u64),
}

impl<'a> Sequence<'a> {
    /// `number` becomes a part of all topics and namespaces, because Java never removes a mapping,
    /// and no server removes a namespace.
    pub(crate) fn new(
        servers: &mut Servers,
        dialect: Dialect,
        number: u64,
        tally: &'a mut Tally,
    ) -> Self {
        let side = |name, address, oracle| Side {
            name,
            address,
            oracle,
            links: BTreeMap::new(),
            observer: Peer::connect(address),
        };
        let mut sequence = Self {
            java: side("Java", servers.java, dialect.oracle(Rules::ALL)),
            ours: side("namesrv", servers.ours, Oracle::following_java(Rules::NONE)),
            fresh: std::mem::replace(&mut servers.fresh, false),
            dialect,
            tally,
            suffix: format!("~{number}"),
            opaque: 0,
            now_ms: START_MS,
            lines: Vec::new(),
            last: BTreeMap::new(),
            events: Vec::new(),
            connected: Connected::default(),
            needed: Rules::NONE,
            code: 0,
        };
        sequence.lines = (0..CONNS).map(|_| sequence.connect()).collect();
        sequence
    }

    /// Runs all operations, then empties both servers.
    ///
    /// Errors: the first difference that no rule explains.
    pub(crate) fn run(mut self, ops: &[Op]) -> Result<End, String> {
        for req in tables::preparation(self.fresh) {
            self.exchange(self.lines[0], req, false)?;
        }
        self.compare_tables(None)?;
        for (number, op) in ops.iter().enumerate() {
            let end = self
                .step(op)
                .map_err(|reason| format!("step {number}, {op:?}: {reason}"))?;
            if end == Some(End::Dirty) {
                return Ok(End::Dirty);
            }
        }
        self.clean()
            .map_err(|reason| format!("while cleaning up: {reason}"))
    }

    fn step(&mut self, op: &Op) -> Result<Option<End>, String> {
        match op {
            Op::Send(send) => self.send(send),
            Op::Burst(sends, _) => {
                for send in sends {
                    if self.send(send)?.is_some() {
                        return Ok(Some(End::Dirty));
                    }
                }
                Ok(None)
            }
            Op::Again { name, id } => match self.last.get(&(*name, *id)).copied() {
                Some(send) => self.send(&send),
                None => Ok(None),
            },
            Op::Close(line) => {
                self.tally.operations += 1;
                self.reopen(usize::from(*line))?;
                Ok(None)
            }
            // The servers have their own clocks, and all tables are compared after each step
            Op::Wait(_) | Op::Tick | Op::Restart | Op::AskAll => Ok(None),
        }
    }

    fn send(&mut self, send: &Send) -> Result<Option<End>, String> {
        if let Ask::Register(r) = &send.ask {
            self.last.insert((r.name, r.id), *send);
        }
        let mut req = send.request(0);
        let adapted = self.dialect.adapt(&mut req);
        let mortal = tables::adapt(&mut req, &self.suffix, send.binary);
        let Some(mortal) = mortal else {
            return Ok(None); // a request that cannot be sent here
        };
        if mortal && self.java.oracle.is_shared(&req) {
            return Ok(None);
        }
        let line = self.lines[usize::from(send.conn)];
        if !adapted || !self.suits(line, &req) {
            self.tally.left_out += 1;
            return Ok(None);
        }
        self.tally.operations += 1;
        if mortal {
            return self.mortal(req, send.binary);
        }
        self.request(line, req, send.binary)
    }

    fn suits(&self, conn: u64, req: &Request) -> bool {
        self.dialect
            .suits(&self.java.oracle, conn, req, self.now_ms)
    }

    /// Registers a broker with a short heartbeat timeout over a new connection. The next scan must
    /// remove the broker and close the connection.
    fn mortal(&mut self, req: Request, binary: bool) -> Result<Option<End>, String> {
        let conn = self.connect();
        self.exchange(conn, req, binary)?;
        if self.java.oracle.is_poisoned() {
            return Ok(Some(End::Dirty));
        }
        self.connected.stop(conn);
        // much less than the heartbeat timeouts of all other brokers
        self.now_ms += 10 * tables::MORTAL_MS;
        self.events.push(Event::Tick(self.now_ms));
        let mut closed = Vec::new();
        for side in [&mut self.java, &mut self.ours] {
            closed.push(side.oracle.tick(self.now_ms).contains(&conn));
        }
        // without requests, because a 322 would keep the broker alive
        std::thread::sleep(tables::EXPIRY);
        self.compare_tables(Some(tables::EXPIRY))?;
        for (side, closed) in [&mut self.java, &mut self.ours].into_iter().zip(closed) {
            side.expect_end(conn, closed)?;
        }
        self.close(conn)?;
        let stuck = self.java.oracle.has_expired(self.now_ms);
        Ok(stuck.then_some(End::Dirty))
    }

    /// Sends a request, compares the answers, and then the tables.
    fn request(&mut self, conn: u64, req: Request, binary: bool) -> Result<Option<End>, String> {
        let (code, oneway) = (req.code, req.oneway);
        self.exchange(conn, req, binary)?;
        if self.java.oracle.is_poisoned() {
            return Ok(Some(End::Dirty));
        }
        if code == 104 && self.dialect.is_5() {
            self.fence()?;
        }
        self.compare_tables((code == 104 || oneway).then_some(PAUSE))?;
        Ok(None)
    }

    fn exchange(&mut self, conn: u64, mut req: Request, binary: bool) -> Result<(), String> {
        self.now_ms += 10;
        self.opaque += 1;
        req.opaque = self.opaque;
        let oneway = req.oneway;
        let frame = if binary {
            req.binary_frame()
        } else {
            req.json_frame()
        };
        self.events
            .push(Event::Request(conn, req.clone(), self.now_ms));
        req.oneway = false;
        let results = [&mut self.java, &mut self.ours]
            .map(|side| side.oracle.request(conn, &req, self.now_ms));
        if results[1].as_ref().is_some_and(|ours| ours.code == 0) {
            self.connected.request(conn, &req, &self.ours.oracle);
        }
        let mut expected = results.map(|answer| answer.filter(|_| !oneway));
        let differ = !same(&expected[0], &expected[1], req.code);
        self.code = req.code;
        let rules = if differ {
            self.explain(&[], &expected[..1])?
        } else {
            Vec::new()
        };
        for rule in rules {
            self.tally.rules.entry(rule).or_default().0 += 1;
        }
        if !self.dialect.answers(req.code) && expected[0].take().is_some() {
            self.tally.silences += 1; // its answer would be taken for that to the next request
        }
        for (side, expected) in [&mut self.java, &mut self.ours].into_iter().zip(&expected) {
            let link = side.links.get_mut(&conn).ok_or("no link")?;
            link.offer(&frame);
            let Some(expected) = expected else {
                continue;
            };
            self.tally.answers += 1;
            let start = Instant::now();
            let received = link.receive(TEST_TIMEOUT);
            if start.elapsed() > SLOW {
                say(&format!(
                    "{} took {:?} for {}",
                    side.name,
                    start.elapsed(),
                    tables::show(&req)
                ));
            }
            let Received::Frame(bytes) = received else {
                let asked = tables::show(&req);
                return Err(format!(
                    "{} answers {asked}\n  expected {expected}\n  {received:?}",
                    side.name
                ));
            };
            let java = side.name == "Java";
            let actual = read(&bytes, req.opaque, java, self.dialect)
                .map_err(|reason| format!("{}: {reason}", side.name))?;
            let mut expected = expected.clone();
            let mirrored = java && binary && self.dialect.mirrors(&expected);
            if bytes[4] != u8::from(mirrored) {
                return Err(format!("{}: header of type {}", side.name, bytes[4]));
            }
            if mirrored {
                // a binary header cannot have an empty map
                expected.ext = expected.ext.filter(|ext| !ext.is_empty());
            }
            check(side.name, &req, &expected, &actual, self.dialect)?;
        }
        if oneway {
            // A one-way request should take effect before a later request of its connection. Java
            // does not guarantee that, so this sends another request and waits for its answer.
            self.exchange(conn, Request::new(101), false)?;
            std::thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }

    /// Waits until Java has applied all unregistrations. It applies them in order, so this sends
    /// one more and waits for its effect.
    fn fence(&mut self) -> Result<(), String> {
        let start = Instant::now();
        let who = |code| {
            Request::new(code)
                .with("brokerName", "fence")
                .with("brokerAddr", "fence")
                .with("clusterName", "fence")
                .with("brokerId", "0")
        };
        self.observe_java(who(103))?;
        loop {
            self.observe_java(who(104))?;
            for _ in 0..100 {
                if self.observe_java(who(322))?.body.is_none() {
                    return Ok(());
                }
                std::thread::sleep(Duration::from_micros(200));
            }
            if start.elapsed() > SETTLE {
                return Err("Java: unregistrations are not applied".to_owned());
            }
        }
    }

    fn observe_java(&mut self, mut req: Request) -> Result<Answer, String> {
        self.opaque += 1;
        req.opaque = self.opaque;
        self.java.observer.offer(&req.json_frame());
        match self.java.observer.receive(TEST_TIMEOUT) {
            Received::Frame(bytes) => read(&bytes, req.opaque, true, self.dialect),
            received => Err(format!("Java: {received:?} for {req:?}")),
        }
    }

    /// Compares the answers of both servers to all read requests. With `pause`, repeats that until
    /// both have applied all changes.
    fn compare_tables(&mut self, pause: Option<Duration>) -> Result<(), String> {
        self.connected.check(&self.java.oracle, &self.ours.oracle)?;
        let mut asks = tables::everything(&self.suffix, self.events.len());
        asks.retain_mut(|ask| self.dialect.adapt(ask) && self.suits(0, ask));
        for ask in &mut asks {
            self.opaque += 1;
            ask.opaque = self.opaque;
        }
        let first = asks.first().map_or(0, |ask| ask.opaque);
        let frames: Vec<u8> = asks.iter().flat_map(Request::json_frame).collect();
        let mut expected = Vec::new();
        for side in [&mut self.java, &mut self.ours] {
            let now = self.now_ms;
            let answers = asks.iter().map(|ask| side.oracle.request(0, ask, now));
            expected.push(answers.collect::<Vec<_>>());
        }
        let start = Instant::now();
        for (side, expected) in [&mut self.java, &mut self.ours].into_iter().zip(&expected) {
            loop {
                self.tally.answers += asks.len() as u64;
                let answers = side.observe(&frames, first, asks.len(), self.dialect)?;
                let wrong = asks.iter().zip(expected).zip(&answers);
                let wrong = wrong
                    .filter_map(|((ask, expected), actual)| {
                        let expected = expected.as_ref()?;
                        check(side.name, ask, expected, actual, self.dialect).err()
                    })
                    .next();
                match wrong {
                    None => break,
                    Some(reason) => match pause {
                        Some(pause) if start.elapsed() < SETTLE => std::thread::sleep(pause),
                        _ => return Err(reason),
                    },
                }
            }
        }
        let pairs = asks.into_iter().zip(expected[0].iter().zip(&expected[1]));
        let (asks, wanted): (Vec<_>, Vec<_>) = pairs
            .filter(|(ask, (java, ours))| !same(java, ours, ask.code))
            .map(|(ask, (java, _))| (ask, java.clone()))
            .unzip();
        if !asks.is_empty() {
            for rule in self.explain(&asks, &wanted)? {
                self.tally.rules.entry(rule).or_default().1 += 1;
            }
        }
        Ok(())
    }

    /// Finds the rules that explain Java's answers to `asks`, or to the last event if `asks` is
    /// empty.
    fn explain(&mut self, asks: &[Request], wanted: &[Expected]) -> Result<Vec<Rule>, String> {
        let settle = |(i, answer): (usize, &Expected)| {
            let code = asks.get(i).map_or(self.code, |ask| ask.code);
            answer.clone().map(|answer| settled(code, answer))
        };
        let wanted: Vec<_> = wanted.iter().enumerate().map(settle).collect();
        let mut rules = self.needed;
        if self.retell(rules, asks) != wanted {
            rules = Rules::ALL;
        }
        for rule in Rule::ALL {
            let fewer = rules.without(rule);
            if rules.has(rule) && self.retell(fewer, asks) == wanted {
                rules = fewer;
            }
        }
        self.needed = rules;
        let rules: Vec<_> = Rule::ALL
            .into_iter()
            .filter(|rule| rules.has(*rule))
            .collect();
        if rules.is_empty() {
            return Err(
                "the expected answers of Java and ours differ, but no rule explains that"
                    .to_owned(),
            );
        }
        Ok(rules)
    }

    fn retell(&self, rules: Rules, asks: &[Request]) -> Vec<Expected> {
        let mut oracle = self.dialect.oracle(rules);
        let mut last = None;
        for event in &self.events {
            match event {
                Event::Connect => {
                    oracle.connect();
                }
                Event::Request(conn, req, now) => {
                    last = oracle
                        .request(*conn, req, *now)
                        .map(|answer| settled(req.code, answer));
                }
                Event::Close(conn, now) => oracle.close(*conn, *now),
                Event::Tick(now) => {
                    oracle.tick(*now);
                }
            }
        }
        if asks.is_empty() {
            return vec![last];
        }
        let answers = asks.iter().map(|ask| {
            let answer = oracle.request(0, ask, self.now_ms);
            answer.map(|answer| settled(ask.code, answer))
        });
        answers.collect()
    }

    fn connect(&mut self) -> u64 {
        self.events.push(Event::Connect);
        let mut conn = 0;
        for side in [&mut self.java, &mut self.ours] {
            conn = side.oracle.connect();
            side.links.insert(conn, Peer::connect(side.address));
        }
        // The order in which our server accepts connections decides which of them is the newest.
        let ours = self.ours.links.get_mut(&conn);
        ours.map(|link| link.ask(&Request::new(101)));
        conn
    }

    fn reopen(&mut self, line: usize) -> Result<(), String> {
        self.close(self.lines[line])?;
        self.lines[line] = self.connect();
        Ok(())
    }

    fn close(&mut self, conn: u64) -> Result<(), String> {
        self.events.push(Event::Close(conn, self.now_ms));
        self.connected.stop(conn);
        for side in [&mut self.java, &mut self.ours] {
            let mut link = side.links.remove(&conn).ok_or("no link")?;
            if let Received::Frame(frame) = link.receive(Duration::from_nanos(1)) {
                let text = String::from_utf8_lossy(&frame).into_owned();
                return Err(format!("{}: nobody asked for {text}", side.name));
            }
            if side.name != "Java" {
                // Whether this connection is still open decides what the next close does.
                link.finish_sending();
                link.end(TEST_TIMEOUT);
            }
            drop(link);
            side.oracle.close(conn, self.now_ms);
        }
        self.compare_tables(Some(PAUSE))
    }

    /// Removes everything from both servers. These requests are compared like all others.
    fn clean(&mut self) -> Result<End, String> {
        for line in 0..self.lines.len() {
            self.reopen(line)?;
        }
        for req in tables::preparation(false) {
            self.request(self.lines[0], req, false)?;
        }
        for _ in 0..6 {
            let mut batch = self.java.oracle.leftovers();
            batch.extend(self.ours.oracle.leftovers());
            if batch.is_empty() {
                return Ok(End::Clean);
            }
            for req in batch {
                self.request(self.lines[0], req, false)?;
            }
        }
        Ok(End::Dirty)
    }
}

impl Side {
    /// Checks that the server has closed the connection if `closed` is true, and has kept it
    /// otherwise.
    fn expect_end(&mut self, conn: u64, closed: bool) -> Result<(), String> {
        let link = self.links.get_mut(&conn).ok_or("no link")?;
        let limit = if closed {
            TEST_TIMEOUT
        } else {
            Duration::from_millis(1)
        };
        let received = link.receive(limit);
        if closed == (received == Received::Closed) {
            return Ok(());
        }
        Err(format!(
            "{}: closed {closed} expected, {received:?}",
            self.name
        ))
    }

    /// Sends all these frames at once and returns the answers in the order of asking.
    fn observe(
        &mut self,
        frames: &[u8],
        first: i32,
        count: usize,
        dialect: Dialect,
    ) -> Result<Vec<Answer>, String> {
        self.observer.offer(frames);
        let mut answers = BTreeMap::new();
        while answers.len() < count {
            let Received::Frame(bytes) = self.observer.receive(TEST_TIMEOUT) else {
                return Err(format!(
                    "{}: {} of {count} answers",
                    self.name,
                    answers.len()
                ));
            };
            let (opaque, answer) = read_any(&bytes, self.name == "Java", dialect)?;
            if opaque < first || answers.insert(opaque, answer).is_some() {
                return Err(format!("{}: opaque {opaque}", self.name));
            }
        }
        Ok(answers.into_values().collect())
    }
}
