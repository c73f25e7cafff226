//! Tests of receives, sends and accepts that are in flight, with the ring in each mode.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use std::cell::RefCell;
use std::future::pending;
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::pin::pin;
use std::rc::Rc;
use std::sync::mpsc::channel;
use std::task::Waker;
use std::thread;
use std::time::{Duration, Instant};

use smallvec::SmallVec;
use socket2::SockRef;

use super::*;
use crate::rt::core::spawn_core_with;
use crate::rt::net::acceptor::Acceptor;
use crate::rt::sockets::Sockets;
use crate::rt::sockets::ring::{BUFFERS, CANCEL_BYTES, Mode, QUEUED_SEND_BYTES};
use crate::rt::sockets::uring::buffers::BUFFER_BYTES;
use crate::rt::tasks::EventLoop;
use crate::rt::tasks::schedule::Schedule;
use crate::rt::{Engine, Queue, spawn, yield_to_io};

mod accepts;
mod receives;
mod sends;

const TEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs a test with a ring of the usual size in each mode.
fn with_each_mode(test: fn()) {
    with_ring_of(128, 1024, BUFFERS, test);
}

/// Afterwards the ring must have all buffers and slots back.
fn with_ring_of(submissions: u32, completions: u32, buffers: u16, test: fn()) {
    for mode in [Mode::Deferred, Mode::Polled] {
        let run = move || {
            let mut ring = Ring::open_with(submissions, completions, mode).unwrap();
            ring.provide_buffers(buffers).unwrap();
            let sockets = Sockets::IoUring(Box::new(ring));
            EventLoop::open(Schedule::default(), sockets).unwrap();
            let slots = of_ring(Ring::slots);
            test();
            poll_until("all requests end", || of_ring(Ring::slots) == slots);
            assert_eq!(free_buffers(), usize::from(buffers));
        };
        thread::spawn(run).join().unwrap();
    }
}

fn of_ring<T>(read: fn(&Ring) -> T) -> T {
    EventLoop::with(|core| match &*core.sockets.borrow() {
        Sockets::IoUring(ring) => read(ring),
        Sockets::Epoll(_) => unreachable!(),
    })
}

fn free_buffers() -> usize {
    of_ring(Ring::free_buffers).unwrap()
}

fn poll_events() {
    EventLoop::with(|core| core.sockets.borrow_mut().poll_events(Some(Duration::ZERO)));
}

fn poll_until(what: &str, mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < TEST_TIMEOUT, "not in time: {what}");
        poll_events();
        thread::yield_now();
    }
}

fn no_task() -> Context<'static> {
    Context::from_waker(Waker::noop())
}

/// Both ends of a new connection.
fn connection() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let peer = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    peer.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    peer.set_nodelay(true).unwrap();
    (listener.accept().unwrap().0, peer)
}

/// A stream whose receive is queued, and its peer.
fn pair() -> (Stream, TcpStream) {
    let (own, peer) = connection();
    (Stream::with_reading(own.into(), Reading::Receive), peer)
}

/// Streams whose receives are in the kernel.
fn pairs(count: usize) -> Vec<(Stream, TcpStream)> {
    let pairs = (0..count).map(|_| pair()).collect();
    poll_events();
    pairs
}

/// The next bytes. None are the end of the stream.
fn receive(stream: &mut Stream) -> io::Result<Vec<u8>> {
    let (mut buffer, mut result) = (vec![0; 10_000], Poll::Pending);
    poll_until("a receive", || {
        result = stream.poll_recv(&mut no_task(), &mut buffer);
        result.is_ready()
    });
    let Poll::Ready(received) = result else {
        unreachable!()
    };
    buffer.truncate(received?);
    Ok(buffer)
}

fn read_to_end(mut peer: TcpStream) -> Vec<u8> {
    let mut bytes = Vec::new();
    peer.read_to_end(&mut bytes).unwrap();
    bytes
}

/// Closes a stream, and returns a copy of `next` that has the stream's descriptor, unless another
/// test was faster to take it.
fn close_and_reuse(stream: Stream, next: &TcpStream) -> TcpStream {
    let descriptor = stream.socket.as_raw_fd();
    drop(stream);
    let copy = rustix::io::fcntl_dupfd_cloexec(next, descriptor);
    copy.unwrap().into()
}

fn reset(peer: TcpStream) {
    let socket = SockRef::from(&peer);
    socket.set_linger(Some(Duration::ZERO)).unwrap();
    drop(peer);
}

/// Bytes that differ between neighbours and between buffers.
fn pattern(length: usize) -> Vec<u8> {
    let byte = |index: usize| (index % 251) as u8 ^ (index / BUFFER_BYTES) as u8;
    (0..length).map(byte).collect()
}

/// The result of a send, once it has completed.
type Report = Rc<RefCell<Option<io::Result<usize>>>>;

/// Overwrites its bytes when it is finished, as the next user of a buffer would.
struct Parts(Vec<Vec<u8>>, Report);

impl Payload for Parts {
    fn slices(&self) -> SmallVec<IoSlice<'_>, 8> {
        self.0.iter().map(|part| IoSlice::new(part)).collect()
    }

    fn finish(mut self: Box<Self>, sent: io::Result<usize>) {
        self.0.iter_mut().for_each(|part| part.fill(0xdd));
        self.1.replace(Some(sent));
    }
}

fn queue(stream: &Stream, parts: &[&[u8]]) -> Report {
    let report = Report::default();
    let parts = parts.iter().map(|part| part.to_vec()).collect();
    stream.queue_send(Box::new(Parts(parts, Rc::clone(&report))));
    report
}

fn send(stream: &Stream, parts: &[&[u8]]) -> io::Result<usize> {
    let report = queue(stream, parts);
    poll_until("a send", || stream.poll_sent(&no_task()).is_ready());
    report.take().unwrap()
}

/// Runs `main` on a real core with completions, until it returns.
fn on_core<F: Future<Output = ()> + 'static>(main: impl FnOnce() -> F + Send + 'static) {
    let core = spawn_core_with(None, Engine::IoUring, true, "test", main, |_| {});
    core.unwrap().join().unwrap();
}

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn a_panic_with_operations_in_flight_ends_only_its_connection() {
    let ((doomed, mut peer), (other, mut other_peer)) = (connection(), connection());
    peer.write_all(b"request").unwrap();
    on_core(move || async move {
        let (tell, told) = channel();
        let task = async move {
            let mut stream = Stream::with_reading(doomed.into(), Reading::Receive);
            std::future::poll_fn(|cx| stream.poll_input(cx)).await;
            let _request = stream.take_buffer().unwrap();
            queue(&stream, &[b"response"]);
            panic!("on purpose");
        };
        spawn(Queue::Default, task, move |why| tell.send(why).unwrap());
        let panicked = loop {
            match told.try_recv() {
                Ok(panicked) => break panicked,
                Err(_) => yield_to_io().await,
            }
        };
        assert_eq!(panicked.message, "on purpose");
        assert_eq!(read_to_end(peer), b"response");
        assert_eq!(free_buffers(), usize::from(BUFFERS));
        let mut other = Stream::with_reading(other.into(), Reading::Receive);
        other_peer.write_all(b"next").unwrap();
        assert_eq!(receive(&mut other).unwrap(), b"next");
    });
}

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn a_core_that_ends_with_operations_in_flight_leaves_the_memory_alone() {
    let ((receiving, mut peer), (sending, _sending_peer)) = (connection(), connection());
    let mut copy = receiving.try_clone().unwrap();
    let (tell, told) = channel();
    on_core(move || async move {
        let task = async move {
            let _stream = Stream::with_reading(receiving.into(), Reading::Receive);
            pending::<()>().await;
        };
        spawn(Queue::Default, task, |_| {});
        yield_to_io().await;
        let stream = Stream::with_reading(sending.into(), Reading::Receive);
        stream.queue_send(Box::new(Watched(tell)));
        // A poll becomes due, which would complete the send.
        thread::sleep(Duration::from_millis(2));
        std::mem::forget(stream);
    });
    // The sender would disconnect if the payload were dropped without its completion.
    assert_eq!(told.try_recv(), Err(std::sync::mpsc::TryRecvError::Empty));
    // No receive takes these bytes into the buffers, which are unmapped.
    peer.write_all(b"late").unwrap();
    copy.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    copy.read_exact(&mut [0; 4]).unwrap();
}

struct Watched(std::sync::mpsc::Sender<()>);

impl Payload for Watched {
    fn slices(&self) -> SmallVec<IoSlice<'_>, 8> {
        [IoSlice::new(b"response")].into_iter().collect()
    }

    fn finish(self: Box<Self>, _: io::Result<usize>) {
        self.0.send(()).unwrap();
    }
}
