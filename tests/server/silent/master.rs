//! A master that responds to probes until it is frozen.

use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::thread;
use std::time::Duration;

use testkit::harness::{TEST_TIMEOUT, wait_until};
use testkit::peer::Peer;
use testkit::request::Request;
use testkit::requests::Broker;

#[derive(Default)]
pub(super) struct Master {
    addr: String,
    body_bytes: usize,
    is_frozen: AtomicBool,
    responses: AtomicUsize,
    pub(super) connections: AtomicUsize,
}

impl Master {
    pub(super) fn start() -> Arc<Self> {
        Self::with_body(0)
    }

    /// Its responses have a body of this size.
    pub(super) fn with_body(body_bytes: usize) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let master = Arc::new(Self {
            addr,
            body_bytes,
            ..Self::default()
        });
        let own = Arc::clone(&master);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let own = Arc::clone(&own);
                thread::spawn(move || own.serve(stream));
            }
        });
        master
    }

    fn serve(&self, stream: TcpStream) {
        self.connections.fetch_add(1, SeqCst);
        let mut peer = Peer::over(stream);
        // The server reads only the code, which requests and responses write alike.
        let response = Request::new(0)
            .with_bytes(vec![0; self.body_bytes])
            .json_frame();
        while peer.read_frame().is_ok() {
            while self.is_frozen.load(SeqCst) {
                thread::sleep(Duration::from_millis(10));
            }
            peer.offer(&response);
            self.responses.fetch_add(1, SeqCst);
        }
        self.connections.fetch_sub(1, SeqCst);
    }

    pub(super) fn named<'a>(&'a self, name: &'a str) -> Broker<'a> {
        Broker {
            name,
            addr: &self.addr,
        }
    }

    pub(super) fn responses(&self) -> usize {
        self.responses.load(SeqCst)
    }

    /// The second probe shows that the server has handled the first response.
    pub(super) fn wait_for_probes(&self) {
        let wanted = self.responses() + 2;
        wait_until("two probes", TEST_TIMEOUT, || self.responses() >= wanted);
    }

    pub(super) fn freeze(&self) {
        self.wait_for_probes();
        self.is_frozen.store(true, SeqCst);
    }

    pub(super) fn wake(&self) {
        self.is_frozen.store(false, SeqCst);
    }
}
