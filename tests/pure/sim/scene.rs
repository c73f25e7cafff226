//! A simulated server that a test controls step by step, to get an exact order of events.

use super::peer::{Ask, Identity, Queue, Register};
use testkit::answer::{Answer, read_answers};
use testkit::request::Request;
use testkit::requests::update_settings;
use testkit::server::SimServer;
use testkit::server::setup::{Setup, Want};

/// A server, step by step.
pub(crate) struct Scene {
    pub(crate) server: SimServer,
    opaque: i32,
    pub(crate) observer: u64,
}

impl Scene {
    pub(crate) fn new() -> Self {
        Self::with(Setup::default())
    }

    pub(crate) fn with(setup: Setup) -> Self {
        let mut server = SimServer::new(setup);
        let observer = server.connect(0);
        Self {
            server,
            opaque: 0,
            observer,
        }
    }

    pub(crate) fn connect(&mut self, core: usize) -> u64 {
        self.server.connect(core)
    }

    /// Sends requests. They are received and parsed, but their commands wait for the writer.
    pub(crate) fn send(&mut self, conn: u64, asks: &[Ask]) {
        self.start(conn, asks);
        for _ in asks {
            self.server.finish_job(conn);
        }
    }

    /// Sends requests. They are received, but jobs do not run yet.
    pub(crate) fn start(&mut self, conn: u64, asks: &[Ask]) {
        let frames: Vec<_> = asks
            .iter()
            .map(|ask| {
                self.opaque += 1;
                ask.frame(self.opaque, false)
            })
            .collect();
        self.receive(conn, &frames.concat());
    }

    pub(crate) fn send_requests(&mut self, conn: u64, requests: &[Request]) {
        for request in requests {
            self.opaque += 1;
            let frame = Request {
                opaque: self.opaque,
                ..request.clone()
            }
            .json_frame();
            self.receive(conn, &frame);
            self.server.finish_job(conn);
        }
    }

    pub(crate) fn send_requests_of_318(&mut self, line: &str) {
        self.send_requests(self.observer, &[update_settings(line)]);
        self.settle();
        assert_eq!(self.answers(self.observer), [Answer::success()]);
    }

    fn receive(&mut self, conn: u64, bytes: &[u8]) {
        self.server.arrive(conn, bytes);
        self.server.work(Want::Receive(conn), 0);
    }

    /// Runs everything that has to happen.
    pub(crate) fn settle(&mut self) {
        self.server.settle(usize::MAX, None);
    }

    /// The answers on this connection since the last call.
    pub(crate) fn answers(&mut self, conn: u64) -> Vec<Answer> {
        let answers = read_answers(&self.server.read(conn, usize::MAX)).unwrap();
        answers.into_iter().map(|(_, answer)| answer).collect()
    }

    /// Reads the tables as they are published now. The writer does nothing meanwhile.
    pub(crate) fn ask(&mut self, ask: &Ask) -> Answer {
        self.send(self.observer, std::slice::from_ref(ask));
        let mut answers = self.answers(self.observer);
        assert_eq!(answers.len(), 1, "{ask:?}");
        answers.remove(0)
    }

    pub(crate) fn route(&mut self, topic: &str) -> Answer {
        self.ask(&Ask::Route {
            topic: topic.to_owned(),
            legacy: false,
        })
    }

    /// The `brokerAddrs` in an answer to 901.
    pub(crate) fn members(&mut self, name: &str) -> String {
        let body = self.ask(&Ask::Members(name.to_owned())).body.unwrap();
        let body = String::from_utf8(body).unwrap();
        let rest = body
            .strip_prefix("{\"brokerMemberGroup\":{\"brokerAddrs\":{")
            .unwrap();
        rest.split_once('}').unwrap().0.to_owned()
    }
}

/// A master with two topics in cluster C.
pub(crate) fn master(name: &str, addr: &str) -> Register {
    let queue = Queue {
        read: 8,
        write: 8,
        perm: 6,
    };
    Register {
        who: Identity {
            cluster: "C".to_owned(),
            name: name.to_owned(),
            id: 0,
            addr: addr.to_owned(),
        },
        version: (0, 1),
        topics: (0..2).map(|t| (format!("{name}.t{t}"), queue)).collect(),
        acting: Some(false),
        timeout_ms: None,
    }
}
