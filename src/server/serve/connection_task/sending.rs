//! Sends the responses of a connection: through the ring where the core has completions and other
//! connections to serve, otherwise with system calls.
//!
//! The kernel nearly always takes a whole batch. So the connection assumes that it does, and the
//! completion of such a send needs no turn of the task. Any other send comes back as
//! a [`ShortSend`]. The peer is then behind, and gets system calls until it has caught up.
//!
//! No turn begins while a send is in flight. So nothing overtakes the rest of a batch, and no
//! connection ends because of a wrong assumption.

use std::io::{self, IoSlice};
use std::task::{Context, Poll};

use super::Task;
use crate::rt::Stream;
use crate::server::serve::core::Core;
use crate::server::serve::link::ShortSend;
use crate::transport::Transport;

impl Task {
    /// Gives the next batch to the ring, if the peer has taken all earlier ones. If this returns true,
    /// the turn must end.
    pub(super) fn queue_batch(&mut self) -> bool {
        let is_behind = self.connection.is_behind()
            || self.link.meter.has_bytes_under_way()
            || self.transport.has_unsent();
        if is_behind || !self.stream.has_company_to_send() {
            return false;
        }
        let Some(batch) = self.connection.next_batch() else {
            return false;
        };
        let bytes = batch.unsent_bytes();
        // The rest of a short send would not be counted until the next turn.
        let (load, meter) = (&self.core.shared.load, &self.link.meter);
        let may_assume = bytes <= self.core.spare_limit_bytes
            && meter.may_send_unwatched(load, self.pressure, bytes);
        let records = match &mut self.transport {
            _ if !may_assume => None,
            Transport::Tls(tls) => tls.encrypt_whole(&batch.slices(), &self.core.shared.limits),
            Transport::TlsBusy { .. } => None,
            Transport::Opening(_) | Transport::Plain => Some(Vec::new()),
        };
        let Some(records) = records else {
            self.connection.sent(batch, 0, self.now.mono_ms);
            return false;
        };
        let (parcel, spare) = self.core.parcels.pack(&self.link, batch, records);
        self.connection.assume_sent(spare, self.now.mono_ms);
        self.stream.queue_send(parcel);
        meter.count_unwatched(load, bytes);
        true
    }

    /// Returns the unsent rest to the connection.
    pub(super) fn take_back(&mut self, short: ShortSend) {
        self.is_broken |= short.sent.is_err();
        let mut sent = short.sent.unwrap_or(0);
        if let Transport::Tls(tls) = &mut self.transport {
            tls.put_back(short.records, sent, short.batch.unsent_bytes());
            sent = 0;
        }
        self.connection.sent(short.batch, sent, self.now.mono_ms);
    }

    /// Sends responses with system calls, until there are no more or the socket is full.
    pub(super) fn flush(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        let mut total = 0;
        self.send_encrypted(cx)?;
        while let Some(batch) = self.connection.next_batch() {
            let sent = match self.transport.is_tls() {
                true => self.send_by_tls(&batch, cx)?,
                false => send(&self.core, &mut self.stream, &batch.slices(), cx)?,
            };
            self.connection.sent(batch, sent, self.now.mono_ms);
            total += sent;
            if sent == 0 {
                break;
            }
            if self.transport.is_tls() && total >= self.core.shared.limits.turn_bytes {
                // Encrypting takes time, so others run first.
                cx.waker().wake_by_ref();
                break;
            }
        }
        let (load, now_ms) = (&self.core.shared.load, self.now.mono_ms);
        let (meter, socket) = (&self.link.meter, self.socket());
        meter.count_sent(
            load,
            self.pressure,
            &self.connection,
            &socket,
            total,
            now_ms,
        );
        Ok(())
    }
}

/// Sends as much as the kernel takes.
pub(super) fn send(
    core: &Core,
    stream: &mut Stream,
    slices: &[IoSlice<'_>],
    cx: &mut Context<'_>,
) -> io::Result<usize> {
    let sent = match stream.poll_send(cx, slices) {
        Poll::Ready(sent) => sent?,
        Poll::Pending => 0,
    };
    core.own_shared().numbers.sent_bytes.add(sent as u64);
    Ok(sent)
}
