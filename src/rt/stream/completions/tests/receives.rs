//! Multishot receives: their order, their end, and their limits.

use super::*;

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn a_request_is_read_where_the_kernel_put_it() {
    with_each_mode(|| {
        let (mut stream, mut peer) = pair();
        // Each buffer is used more than once.
        for round in 0..3 * BUFFERS {
            let request = round.to_be_bytes();
            peer.write_all(&request).unwrap();
            poll_until("a request", || stream.buffered_bytes() > 0);
            assert_eq!(*stream.take_buffer().unwrap(), request);
            assert!(stream.poll_input(&no_task()).is_pending());
        }
    });
}

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn a_held_buffer_is_not_filled_again() {
    with_ring_of(128, 1024, 2, || {
        let (mut stream, mut peer) = pair();
        peer.write_all(b"held").unwrap();
        poll_until("a request", || stream.buffered_bytes() > 0);
        let held = stream.take_buffer().unwrap();
        for _ in 0..8 {
            peer.write_all(b"other").unwrap();
            assert_eq!(receive(&mut stream).unwrap(), b"other");
        }
        assert_eq!(*held, *b"held");
    });
}

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn a_half_close_comes_after_the_bytes_and_allows_a_response() {
    with_each_mode(|| {
        let (mut stream, mut peer) = pairs(1).remove(0);
        peer.write_all(b"last").unwrap();
        peer.shutdown(Shutdown::Write).unwrap();
        assert_eq!(receive(&mut stream).unwrap(), b"last");
        for _ in 0..2 {
            assert_eq!(receive(&mut stream).unwrap(), b"");
        }
        assert_eq!(send(&stream, &[b"response"]).unwrap(), 8);
        drop(stream);
        assert_eq!(read_to_end(peer), b"response");
    });
}

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn a_reset_is_an_error_after_the_bytes() {
    with_each_mode(|| {
        let (mut stream, mut peer) = pairs(1).remove(0);
        peer.write_all(b"last").unwrap();
        poll_until("a request", || stream.buffered_bytes() > 0);
        reset(peer);
        poll_until("the end", || stream.watch.is_readable());
        assert_eq!(receive(&mut stream).unwrap(), b"last");
        let error = receive(&mut stream).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    });
}

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn a_reset_that_comes_with_the_last_bytes_is_noticed() {
    with_each_mode(|| {
        for (mut stream, mut peer) in pairs(20) {
            // From another thread, so that no system call of this one runs the receive in between.
            let is_done = std::sync::atomic::AtomicBool::new(false);
            thread::scope(|scope| {
                scope.spawn(|| {
                    peer.write_all(b"last").unwrap();
                    reset(peer);
                    is_done.store(true, std::sync::atomic::Ordering::Release);
                });
                while !is_done.load(std::sync::atomic::Ordering::Acquire) {
                    std::hint::spin_loop();
                }
            });
            assert_eq!(receive(&mut stream).unwrap(), b"last");
            stream.check_for_reset();
            let error = receive(&mut stream).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::ConnectionReset);
        }
    });
}

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn a_peer_that_is_not_read_is_stopped_and_takes_no_buffers() {
    with_each_mode(|| {
        let (mut stream, mut peer) = pair();
        SockRef::from(&peer).set_send_buffer_size(65536).unwrap();
        peer.set_nonblocking(true).unwrap();
        let most = CANCEL_BYTES + usize::from(BUFFERS) * BUFFER_BYTES;
        let (bytes, mut written, mut refusals) = (pattern(4 * most), 0, 0);
        while refusals < 20 && written < bytes.len() {
            match peer.write(&bytes[written..]) {
                Ok(more) => (written, refusals) = (written + more, 0),
                Err(_) => refusals += 1,
            }
            poll_events();
            assert!(stream.buffered_bytes() <= most);
            assert!(free_buffers() >= usize::from(BUFFERS) - 1);
        }
        let mut received = Vec::new();
        while received.len() < written {
            received.extend(receive(&mut stream).unwrap());
        }
        assert!(received == bytes[..written]);
        poll_until("a cancelled receive ends", || {
            assert!(stream.poll_recv(&mut no_task(), &mut [0; 8]).is_pending());
            let state = stream.watch.state();
            state.reading.get() == Some(state.next_reading.get())
        });
        // After a small request, the ring receives again.
        peer.write_all(b"small").unwrap();
        assert_eq!(receive(&mut stream).unwrap(), b"small");
        peer.write_all(b"again").unwrap();
        poll_until("a buffer", || stream.take_buffer().is_some());
    });
}

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn a_paused_stream_holds_no_buffer() {
    with_each_mode(|| {
        let (mut stream, mut peer) = pair();
        peer.write_all(b"later").unwrap();
        poll_until("a request", || stream.buffered_bytes() > 0);
        stream.pause(&no_task());
        assert_eq!(free_buffers(), usize::from(BUFFERS));
        assert_eq!(receive(&mut stream).unwrap(), b"later");
    });
}

/// All peers send at once, several times. Each stream must get its own bytes, in order.
fn many_peers_send_at_once() {
    let mut pairs = pairs(40);
    for round in 0..4 {
        let request = |index: usize| pattern(10_000)[index..][..1 + 3000 * round].to_vec();
        for (index, (_, peer)) in pairs.iter_mut().enumerate() {
            peer.write_all(&request(index)).unwrap();
        }
        // The last first: the others still hold their buffers.
        for (index, (stream, _)) in pairs.iter_mut().enumerate().rev() {
            let (expected, mut received) = (request(index), Vec::new());
            while received.len() < expected.len() {
                received.extend(receive(stream).unwrap());
            }
            assert!(received == expected);
        }
    }
}

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn an_empty_buffer_ring_stops_no_stream() {
    with_ring_of(128, 1024, 2, many_peers_send_at_once);
}

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn a_full_completion_queue_loses_no_bytes() {
    with_ring_of(1, 2, BUFFERS, many_peers_send_at_once);
}

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn closed_streams_return_their_buffers() {
    with_each_mode(|| {
        let mut pairs = pairs(40);
        for (index, (_, peer)) in pairs.iter_mut().enumerate() {
            peer.write_all(b"unread").unwrap();
            // The others are closed before their completions come.
            if index == 20 {
                poll_events();
            }
        }
    });
}

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn a_queued_receive_does_not_reach_the_next_socket_with_its_descriptor() {
    with_each_mode(|| {
        let (next, mut next_peer) = connection();
        next_peer.write_all(b"secret").unwrap();
        let (stream, _peer) = pair();
        let mut next = close_and_reuse(stream, &next);
        poll_events();
        next.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
        next.read_exact(&mut [0; 6]).unwrap();
    });
}

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn the_ring_begins_to_receive_after_a_first_small_request() {
    with_each_mode(|| {
        let (own, mut peer) = connection();
        let mut stream = Stream::with_completions(own.into());
        peer.write_all(b"first").unwrap();
        poll_until("input", || stream.poll_input(&no_task()).is_ready());
        assert_eq!(stream.buffered_bytes(), 0);
        assert_eq!(receive(&mut stream).unwrap(), b"first");
        peer.write_all(b"second").unwrap();
        poll_until("a request", || stream.buffered_bytes() > 0);
        assert_eq!(*stream.take_buffer().unwrap(), *b"second");
    });
}

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn beyond_the_limit_of_a_core_bytes_stay_in_their_sockets() {
    with_ring_of(128, 1024, 4, || {
        crate::rt::sockets::inbox::limit_read_ahead(4000);
        let mut pairs = pairs(40);
        for (stream, peer) in &mut pairs {
            peer.write_all(&[7; 1000]).unwrap();
            poll_until("the bytes", || stream.poll_input(&no_task()).is_ready());
            stream.pause(&no_task());
        }
        let ahead: usize = pairs.iter().map(|pair| pair.0.buffered_bytes()).sum();
        assert!((4000..=9000).contains(&ahead), "{ahead}");
        for (stream, _) in &mut pairs {
            assert_eq!(receive(stream).unwrap(), [7; 1000]);
        }
    });
}

#[test]
#[ignore = "tools: needs io_uring, which most containers forbid"]
fn more_waiting_requests_than_buffers_end_no_receive() {
    with_ring_of(128, 1024, 8, || {
        let mut pairs = pairs(20);
        for (stream, peer) in &mut pairs {
            peer.write_all(b"waits").unwrap();
            poll_until("a request", || stream.has_input());
            assert_eq!(stream.buffered_bytes(), 5);
        }
    });
}
