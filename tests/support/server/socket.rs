//! The two streams of a connection, as the kernel keeps them.

use std::cell::Cell;

use namesrv::connection::Batch;

/// The first and the largest size of a receive buffer, as in `net.ipv4.tcp_rmem`.
const RECEIVE_BYTES: [usize; 2] = [128 << 10, 6 << 20];

/// The server's socket, with everything that is on its way.
#[derive(Debug)]
pub struct Socket {
    /// Bytes that the kernel accepts before the peer reads.
    pub capacity: usize,
    /// Whether operations complete later, as with io_uring: sends are reported afterwards, and a
    /// receive that has begun may still return bytes that the connection does not want.
    pub completes: bool,
    /// Sent by the peer, but not received by the server.
    arrived: Vec<u8>,
    peer_finished: bool,
    /// Number of bytes received since the connection stopped waiting for bytes.
    unwanted: usize,
    /// Sent by the server, but not read by the peer.
    leaving: Vec<u8>,
    /// A batch that is not reported yet, and the number of its bytes that the kernel has accepted.
    batch: Option<(Batch, usize)>,
    is_finished: bool,
    is_closed: bool,
    receive_buffer_bytes: Cell<usize>,
    is_tuned: Cell<bool>,
    /// Whether the last flight has filled the receive buffer.
    was_full: bool,
    round_trip_ms: u64,
}

impl Default for Socket {
    fn default() -> Self {
        Self {
            capacity: usize::MAX,
            completes: false,
            arrived: Vec::new(),
            peer_finished: false,
            unwanted: 0,
            leaving: Vec::new(),
            batch: None,
            is_finished: false,
            is_closed: false,
            receive_buffer_bytes: Cell::new(RECEIVE_BYTES[0]),
            is_tuned: Cell::new(true),
            was_full: false,
            round_trip_ms: 0,
        }
    }
}

impl namesrv::load::Socket for Socket {
    fn unacknowledged_bytes(&self) -> usize {
        self.leaving.len()
    }

    fn has_input(&self) -> bool {
        self.is_readable()
    }

    fn waits_for_reader(&self) -> bool {
        true
    }

    fn round_trip_us(&self) -> u64 {
        self.round_trip_ms * 1000
    }

    fn receive_buffer_bytes(&self) -> usize {
        self.receive_buffer_bytes.get()
    }

    fn fix_receive_buffer(&self, bytes: usize) {
        self.receive_buffer_bytes.set(bytes);
        self.is_tuned.set(false);
    }
}

impl Socket {
    /// Bytes of the peer reach the kernel. If the server has closed the socket, they cause a reset,
    /// and the peer loses what it has not read.
    pub fn arrive(&mut self, bytes: &[u8]) {
        if self.is_closed && !bytes.is_empty() {
            self.leaving.clear();
        } else {
            self.arrived.extend_from_slice(bytes);
        }
    }

    /// How many of `wanted_bytes` the peer may send in this round trip. The kernel doubles the receive buffer
    /// when the server has emptied a full one within a round trip.
    pub fn next_flight(&mut self, wanted_bytes: usize, round_trip_ms: u64) -> usize {
        self.round_trip_ms = round_trip_ms;
        if self.was_full && self.arrived.is_empty() && self.is_tuned.get() {
            (self.receive_buffer_bytes).update(|bytes| (2 * bytes).min(RECEIVE_BYTES[1]));
        }
        let window = (self.receive_buffer_bytes.get()).saturating_sub(self.arrived.len());
        self.was_full = wanted_bytes >= window;
        wanted_bytes.min(window)
    }

    /// The memory of both buffers.
    pub fn kept_bytes(&self) -> usize {
        self.arrived.len() + self.leaving.len()
    }

    /// Makes the close a reset.
    pub fn discard(&mut self) {
        self.leaving = Vec::new();
    }

    /// The peer's FIN reaches the kernel.
    pub fn arrive_end(&mut self) {
        self.peer_finished = true;
    }

    /// Whether there are bytes or FIN to receive.
    pub fn is_readable(&self) -> bool {
        !self.arrived.is_empty() || self.peer_finished
    }

    /// The server receives up to `most` bytes, or none at the end of the stream. If the connection
    /// does not want bytes, it gets at most `unwanted` more, and only with [`Socket::completes`].
    pub fn receive(&mut self, most: usize, wants: bool, unwanted: usize) -> Option<Vec<u8>> {
        let most = if wants {
            self.unwanted = 0;
            most
        } else {
            most.min(unwanted - self.unwanted)
        };
        if !self.is_readable() || most == 0 || !wants && !self.completes {
            return None;
        }
        let received = take_front(&mut self.arrived, most);
        if !wants {
            self.unwanted += received.len();
        }
        Some(received)
    }

    /// The server sends a batch, and the kernel accepts as much as it has room for. Returns the
    /// batch, unless it is reported later.
    pub fn send(&mut self, batch: Batch) -> Option<(Batch, usize)> {
        let taken = self.take(&batch);
        if self.completes {
            self.batch = Some((batch, taken));
            return None;
        }
        Some((batch, taken))
    }

    /// The report of a batch, once the kernel has accepted any of it.
    pub fn report(&mut self) -> Option<(Batch, usize)> {
        self.batch.take_if(|(_, taken)| *taken > 0)
    }

    /// Whether the server may send more, or has a report to come.
    pub fn is_writable(&self) -> bool {
        match &self.batch {
            Some((_, taken)) => *taken > 0,
            None => self.leaving.len() < self.capacity,
        }
    }

    /// The peer reads up to `most` bytes.
    pub fn read(&mut self, most: usize) -> Vec<u8> {
        let read = take_front(&mut self.leaving, most);
        if let Some((batch, 0)) = self.batch.take_if(|(_, taken)| *taken == 0) {
            let taken = self.take(&batch);
            self.batch = Some((batch, taken));
        }
        read
    }

    pub fn unread_bytes(&self) -> usize {
        self.leaving.len()
    }

    /// The server will send no more.
    pub fn finish(&mut self) {
        self.is_finished = true;
    }

    pub fn is_finished(&self) -> bool {
        self.is_finished
    }

    /// The server closes the socket. Bytes that it has not received cause a reset.
    pub fn close(&mut self) {
        self.is_closed = true;
        self.batch = None;
        let unreceived = std::mem::take(&mut self.arrived);
        self.arrive(&unreceived);
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed
    }

    fn take(&mut self, batch: &Batch) -> usize {
        let before = self.leaving.len();
        for slice in batch.slices() {
            let room = self.capacity.saturating_sub(self.leaving.len());
            self.leaving
                .extend_from_slice(&slice[..room.min(slice.len())]);
        }
        self.leaving.len() - before
    }
}

/// Copies in one step, which matters in a build without optimization.
fn take_front(bytes: &mut Vec<u8>, most: usize) -> Vec<u8> {
    let rest = bytes.split_off(most.min(bytes.len()));
    std::mem::replace(bytes, rest)
}
