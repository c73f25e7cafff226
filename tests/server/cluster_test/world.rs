//! The binary as a test environment's server, and the production environment around it.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use testkit::harness::Server;
use testkit::mock::{accept_at, header_of, response};
use testkit::request::Request;
use testkit::requests::{BROKER, Broker, put_kv};

/// REGISTER_BROKER (103) of a master with these topics.
pub(crate) fn register(name: &str, topics: &[&str]) -> Request {
    let request = Broker { name, ..BROKER }.register(1, topics);
    request
        .set("clusterName", "C")
        .with("enableActingMaster", "false")
}

/// PUT_KV_CONFIG (100) in the namespace of order topics.
pub(crate) fn order_conf(topic: &str, conf: &str) -> Request {
    put_kv("ORDER_TOPIC_CONFIG", topic, conf)
}

/// The server of a test environment whose production environment the page at `page` lists.
pub(crate) fn in_front_of(page: SocketAddr) -> Server {
    Server::with(&[
        ("clusterTest", "true"),
        ("productEnvName", "prod"),
        ("rocketmq.namesrv.domain", &page.to_string()),
        ("namesrv.cores", "1"),
        ("namesrv.adminAddress", "127.0.0.1:0"),
    ])
}

/// The value of the metric whose name and labels contain `part`; 0 if there is none yet.
pub(crate) fn metric(server: &Server, part: &str) -> usize {
    server.wait_for_log(&["status page: "]);
    let log = server.log();
    let (_, url) = log
        .lines()
        .find_map(|line| line.split_once("status page: "))
        .unwrap();
    let request = ureq::get(format!("{url}metrics"))
        .config()
        .proxy(None)
        .build();
    let text = request.call().unwrap().body_mut().read_to_string().unwrap();
    let line = text
        .lines()
        .find(|line| !line.starts_with('#') && line.contains(part));
    line.map_or(0, |line| line.rsplit(' ').next().unwrap().parse().unwrap())
}

/// A page that lists NameServers: every GET gets the same text.
pub(crate) struct Page {
    pub(crate) addr: SocketAddr,
    /// First lines of the requests.
    pub(crate) requests: Receiver<String>,
}

impl Page {
    pub(crate) fn with(text: &str) -> Self {
        let text = text.to_owned();
        Self::made_by(move || text.clone())
    }

    /// The same with a text that is made for each request.
    pub(crate) fn made_by(text: impl Fn() -> String + Send + 'static) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let addr = listener.local_addr().unwrap();
        let (sender, requests) = channel();
        thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = stream.unwrap();
                let mut lines = BufReader::new(stream.try_clone().unwrap()).lines();
                let Some(Ok(first)) = lines.next() else {
                    continue;
                };
                lines.find(|line| !line.as_ref().is_ok_and(|line| !line.is_empty()));
                let _ = sender.send(first);
                let text = text();
                let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", text.len());
                let _ = stream.write_all((head + &text).as_bytes());
            }
        });
        Self { addr, requests }
    }
}

/// How a fake NameServer answers a query.
pub(crate) enum Reaction {
    /// Code and body.
    Answer(i32, Vec<u8>),
    /// No answer.
    Silence,
    /// These bytes instead of a frame.
    Raw(Vec<u8>),
    /// Responds with this code and body, and then closes the connection.
    AnswerAndClose(i32, Vec<u8>),
}

/// A fake NameServer, which reacts to topics.
pub(crate) struct Fake {
    pub(crate) addr: SocketAddr,
    /// Topic and version of each received query.
    pub(crate) questions: Receiver<(String, i32)>,
    /// Connections so far.
    pub(crate) connections: Arc<AtomicUsize>,
}

impl Fake {
    pub(crate) fn start(react: impl Fn(&str) -> Reaction + Send + Sync + 'static) -> Self {
        let (sender, questions) = channel();
        let connections = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&connections);
        let addr = accept_at(1, move |mut peer| {
            counter.fetch_add(1, Ordering::Relaxed);
            while let Ok(frame) = peer.read_frame() {
                let request = &header_of(&frame);
                assert_eq!(request["code"], 105);
                let topic = request["extFields"]["topic"].as_str().unwrap();
                let version = request["version"].as_i64().unwrap() as i32;
                let _ = sender.send((topic.to_owned(), version));
                match react(topic) {
                    Reaction::Silence => {}
                    Reaction::Raw(bytes) => peer.offer(&bytes),
                    Reaction::Answer(code, body) => peer.offer(&response(request, code, body)),
                    Reaction::AnswerAndClose(code, body) => {
                        peer.offer(&response(request, code, body));
                        break;
                    }
                }
            }
        });
        Self {
            addr,
            questions,
            connections,
        }
    }
}
