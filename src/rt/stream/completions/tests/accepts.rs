//! Multishot accepts: their limits, and their end at a hand-over.

use super::*;

/// An acceptor whose accept is in the kernel, and a copy of its socket, as systemd keeps one.
fn armed() -> (Acceptor, TcpListener) {
    waiting(true)
}

fn waiting(has_multishot: bool) -> (Acceptor, TcpListener) {
    let socket = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut acceptor = Acceptor::from_fd(socket.try_clone().unwrap().into()).unwrap();
    acceptor.has_multishot = has_multishot;
    let _first = connect(&socket, 1);
    poll_until("the first", || {
        acceptor.poll_accept(&no_task(), true).is_ready()
    });
    assert!(acceptor.poll_accept(&no_task(), true).is_pending());
    poll_events();
    (acceptor, socket)
}

fn connect(socket: &TcpListener, count: usize) -> Vec<TcpStream> {
    let connect = |_| TcpStream::connect(socket.local_addr().unwrap()).unwrap();
    (0..count).map(connect).collect()
}

/// Takes the connections that are still in the queue of the socket, and returns their number.
fn left_in_queue(socket: &TcpListener) -> usize {
    std::iter::from_fn(|| socket.accept().ok()).count()
}

fn finish(acceptor: Acceptor) -> usize {
    let (mut finish, mut count) = (pin!(acceptor.finish()), 0);
    poll_until("the end of the accept", || {
        let finished = finish.as_mut().poll(&mut no_task());
        finished.map(|sockets| count = sockets.len()).is_ready()
    });
    count
}

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn a_hand_over_loses_no_connection_and_takes_no_later_one() {
    with_each_mode(|| {
        let (acceptor, socket) = armed();
        let _seen = connect(&socket, 5);
        poll_events();
        let _unseen = connect(&socket, 5);
        let accepted = finish(acceptor);
        assert!(accepted >= 5);
        let _later = connect(&socket, 5);
        poll_events();
        assert_eq!(accepted + left_in_queue(&socket), 15);
    });
}

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn an_acceptor_that_must_not_run_ahead_leaves_connections_in_the_queue() {
    with_each_mode(|| {
        let (acceptor, socket) = armed();
        for _ in 0..3 {
            assert!(acceptor.poll_accept(&no_task(), false).is_pending());
            poll_events();
        }
        let _peers = connect(&socket, 5);
        poll_until("a connection", || {
            acceptor.poll_accept(&no_task(), false).is_ready()
        });
        assert_eq!(left_in_queue(&socket), 4);
    });
}

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn the_ring_stops_accepting_for_a_task_that_takes_nothing() {
    with_each_mode(|| {
        let (acceptor, socket) = armed();
        let one = |_| (connect(&socket, 1), poll_events());
        let _peers: Vec<_> = (0..100).map(one).collect();
        let left = left_in_queue(&socket);
        assert!((30..=36).contains(&left), "{left}");
        assert_eq!(finish(acceptor) + left, 100);
    });
}

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn a_full_completion_queue_loses_no_connection() {
    with_ring_of(1, 2, BUFFERS, || {
        let (acceptor, socket) = waiting(crate::rt::kernel::has_reliable_accepts());
        for _ in 0..3 {
            let _peers = connect(&socket, 20);
            for _ in 0..20 {
                let accept = || acceptor.poll_accept(&no_task(), true).map(Result::unwrap);
                poll_until("a connection", || accept().is_ready());
            }
            assert!(acceptor.poll_accept(&no_task(), true).is_pending());
            poll_events();
        }
    });
}

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn the_ring_of_an_old_kernel_accepts_nothing_itself() {
    with_each_mode(|| {
        let (acceptor, socket) = waiting(false);
        let _peers = connect(&socket, 5);
        poll_until("a connection", || {
            acceptor.poll_accept(&no_task(), true).is_ready()
        });
        assert_eq!(left_in_queue(&socket), 4);
    });
}
