//! The raw servers, on epoll and on io_uring, which show the cost of the kernel alone. They only count
//! frames, and send as many bytes as the real response has.

use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::fd::AsRawFd;

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};

use crate::uring::{Event, Uring};

/// The arguments that make this program a raw server.
pub(crate) const MODE: &str = "--raw";
pub(crate) const URING_MODE: &str = "--raw-uring";
/// The most requests that a client of the raw io_uring server may pipeline.
const MAX_DEPTH: usize = 16;
/// The same as in the real server.
const RECEIVE_BYTES: usize = 64 * 1024;
const LISTENER: u64 = u64::MAX;

struct Connection {
    stream: TcpStream,
    frames: FrameCounter,
    unsent: usize,
}

#[derive(Clone, Default)]
pub(crate) struct FrameCounter {
    /// The part of a frame's length field that has arrived.
    word: Vec<u8>,
    /// Bytes of the current frame that have not arrived.
    missing: usize,
}

/// Listens, and returns a frame of `bytes`.
fn start(port: u16, bytes: usize) -> (TcpListener, Vec<u8>) {
    let mut frame = u32::try_from(bytes - 4).unwrap().to_be_bytes().to_vec();
    frame.resize(bytes, b' ');
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
    println!("{}JSON", testkit::harness::BOOT);
    (listener, frame)
}

/// Serves on io_uring until it is killed: multishot requests, registered descriptors, and no copy of
/// a response.
pub(crate) fn serve_on_uring(port: u16, response_bytes: usize) -> ! {
    let (listener, response) = start(port, response_bytes);
    // Accepted sockets inherit this.
    rustix::net::sockopt::set_tcp_nodelay(&listener, true).unwrap();
    let responses: &[u8] = response.repeat(MAX_DEPTH).leak();
    let mut counters = Vec::new();
    let mut ring = Uring::new(4096);
    ring.accept(listener.as_raw_fd());
    loop {
        ring.turn(true, |ring, event| match event {
            Event::Accepted(file) => {
                counters.resize(
                    counters.len().max(file as usize + 1),
                    FrameCounter::default(),
                );
                counters[file as usize] = FrameCounter::default();
            }
            Event::Received(file, bytes) => {
                if let frames @ 1.. = counters[file as usize].count(bytes) {
                    ring.send(file, &responses[..frames * response_bytes]);
                }
            }
        });
    }
}

/// Serves on epoll until it is killed.
pub(crate) fn serve(port: u16, answer_bytes: usize) -> ! {
    let (listener, answer) = start(port, answer_bytes);
    listener.set_nonblocking(true).unwrap();
    let epoll = epoll::create(CreateFlags::CLOEXEC).unwrap();
    epoll::add(
        &epoll,
        &listener,
        EventData::new_u64(LISTENER),
        EventFlags::IN,
    )
    .unwrap();
    let mut connections: Vec<Connection> = Vec::new();
    let mut buffer = vec![0; RECEIVE_BYTES];
    let mut answers = Vec::new();
    let mut events = Vec::with_capacity(256);
    loop {
        epoll::wait(&epoll, spare_capacity(&mut events), None).unwrap();
        for event in events.drain(..) {
            let index = event.data.u64();
            if index == LISTENER {
                while let Ok((stream, _)) = listener.accept() {
                    stream.set_nonblocking(true).unwrap();
                    stream.set_nodelay(true).unwrap();
                    let data = EventData::new_u64(connections.len() as u64);
                    let both = EventFlags::IN | EventFlags::OUT | EventFlags::ET;
                    epoll::add(&epoll, &stream, data, both).unwrap();
                    connections.push(Connection {
                        stream,
                        frames: FrameCounter::default(),
                        unsent: 0,
                    });
                }
                continue;
            }
            let connection = &mut connections[index as usize];
            connection.turn(&mut buffer, &answer, &mut answers);
        }
    }
}

impl Connection {
    /// Receives until the socket is empty, and sends an answer for each frame.
    fn turn(&mut self, buffer: &mut [u8], answer: &[u8], answers: &mut Vec<u8>) {
        self.flush(answer);
        loop {
            let got = match self.stream.read(buffer) {
                Ok(got) if got > 0 => got,
                _ => return,
            };
            let frames = self.frames.count(&buffer[..got]);
            if frames == 1 && self.unsent == 0 {
                self.unsent = answer.len();
                self.flush(answer);
            } else if frames > 0 {
                answers.clear();
                (0..frames).for_each(|_| answers.extend_from_slice(answer));
                self.unsent += answers.len();
                self.flush(answers);
            }
            if got < buffer.len() {
                return;
            }
        }
    }

    /// All answers are equal, so the unsent bytes are the end of any of them.
    fn flush(&mut self, answers: &[u8]) {
        while self.unsent > 0 {
            let some = self.unsent.min(answers.len());
            match self.stream.write(&answers[answers.len() - some..]) {
                Ok(sent) => self.unsent -= sent,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                Err(_) => self.unsent = 0,
            }
        }
    }
}

impl FrameCounter {
    /// Returns the number of frames that end in `bytes`.
    pub(crate) fn count(&mut self, mut bytes: &[u8]) -> usize {
        let mut frames = 0;
        while !bytes.is_empty() {
            if self.missing == 0 {
                let some = bytes.len().min(4 - self.word.len());
                self.word.extend_from_slice(&bytes[..some]);
                bytes = &bytes[some..];
                if let Ok(word) = self.word.as_slice().try_into() {
                    self.missing = u32::from_be_bytes(word) as usize;
                    self.word.clear();
                }
            }
            let some = bytes.len().min(self.missing);
            bytes = &bytes[some..];
            if some > 0 {
                self.missing -= some;
                frames += usize::from(self.missing == 0);
            }
        }
        frames
    }
}
