//! The two streams of a connection, as the kernel keeps them.

use namesrv::connection::Batch;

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
        }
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
        let received: Vec<u8> = self.arrived.drain(..most.min(self.arrived.len())).collect();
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
        let read = self.leaving.drain(..most.min(self.leaving.len())).collect();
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
