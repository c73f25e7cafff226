//! The state of one connection: queued requests, in-flight requests and buffers.

use std::collections::VecDeque;
use std::io::{self, IoSlice, Read};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use namesrv::rt::Stream;
use rustls::ClientConnection;

use crate::drive::inbound::Inbound;
use crate::drive::lag::LagClock;
use crate::drive::outbound::Outbound;
use crate::host;
use crate::judge::measure::{Sent, Timing};
use crate::judge::run::Run;
use crate::plan::request::{Op, Request};
use crate::plan::schedule::Action;
use crate::units::{Nanos, SECOND};

/// Idle time after which loadgen expects the server to close a connection: the 120 s of
/// `serverChannelMaxIdleTimeSeconds`, minus a margin of one second.
const IDLE_LIMIT: Nanos = 119 * SECOND;

#[derive(Clone, Copy, Debug)]
pub(super) struct InFlight {
    pub(super) opaque: i32,
    pub(super) sent: Sent,
    pub(super) timing: Timing,
    progress: Progress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Encoding,
    Encoded,
    /// loadgen has tried to write the request, so its latency runs.
    Started {
        /// [`Conn::lag`] at that time.
        lag_before: Nanos,
        /// Whether the request left in one write, while no other was in flight.
        is_single_write: bool,
    },
}

/// The read from a socket that has completed a response.
#[derive(Clone, Copy, Debug)]
pub(super) struct Arrival {
    /// The kernel's receive timestamp.
    pub(super) at: Option<Nanos>,
    /// Whether this read had the whole response, and nothing else.
    pub(super) is_single_read: bool,
}

impl InFlight {
    /// The time of the first attempt to write the request.
    pub(super) fn started_at(&self) -> Option<Nanos> {
        matches!(self.progress, Progress::Started { .. })
            .then_some(self.sent.at + self.timing.preparation)
    }

    /// Completes the timing of a request that ends `now`. `lag` is the current value of [`Conn::lag`].
    fn end(mut self, arrival: Option<Arrival>, lag: Nanos, now: Nanos) -> Self {
        let Progress::Started {
            lag_before,
            is_single_write,
        } = self.progress
        else {
            self.timing.preparation = now.saturating_sub(self.sent.at);
            return self;
        };
        // A response cannot precede its request, so such a timestamp shows that the wall clock was set.
        let arrived = arrival
            .and_then(|arrival| arrival.at)
            .filter(|at| Some(*at) >= self.started_at());
        self.timing.unread = arrived.map(|at| now.saturating_sub(at));
        let is_exact = is_single_write && arrival.is_some_and(|arrival| arrival.is_single_read);
        self.timing.lag += match self.timing.unread {
            Some(_) if is_exact => 0,
            unread => lag.saturating_sub(lag_before + unread.unwrap_or(0)),
        };
        self
    }
}

/// A broker action that is deferred until the broker's earlier request has been answered.
#[derive(Clone, Copy, Debug)]
pub(super) struct Held {
    pub(super) action: Action,
    pub(super) due: Nanos,
    pub(super) count: u32,
    pub(super) is_behind_mass_start: bool,
    /// The connection's total scheduling delay ([`Conn::lag`]) when the action was deferred.
    pub(super) lag_before: Nanos,
    /// The part of the wait in which loadgen was still encoding the earlier request.
    pub(super) behind_encoding: Nanos,
}

#[derive(Debug, Default)]
pub(super) struct Conn {
    pub(super) link: Link,
    pub(super) tls: Option<Box<ClientConnection>>,
    /// Start time of the connection attempt.
    pub(super) since: Nanos,
    /// Time of the actual `connect` call, which can be later than `since`.
    pub(super) dialled_at: Option<Nanos>,
    last_sent_at: Nanos,
    /// Incremented on each connect and close. A connection's task exits when it sees this number change.
    pub(super) generation: u32,
    pub(super) in_flight: Vec<InFlight>,
    pub(super) held: VecDeque<Held>,
    /// Route reads to retry. Each checks that a cluster event (a `Milestone`) has become visible, but got no
    /// verified response.
    pub(super) unverified: Vec<Sent>,
    pub(super) inbound: Inbound,
    /// Whether a registration was sent on this connection.
    pub(super) has_registered: bool,
    /// Whether the peer has received the whole broker list. The server may spread the list over several
    /// responses, and marks all but the last as `incomplete`.
    pub(super) has_whole_list: bool,
    /// Wakes the task that reads from the connection.
    pub(super) waker: Option<Waker>,
    /// Bytes that this connection may still receive in the current second, if it simulates a slow
    /// reader (`--slow-readers`). `None` means no limit.
    pub(super) allowance: Option<usize>,
    /// Measures scheduling delay: the time that this connection is ready but loadgen is busy. `None` while
    /// the connection is closed.
    pub(super) lag_clock: Option<Arc<LagClock>>,
    /// The lag of this peer's earlier connections, because a held action can outlast them.
    earlier_lag: Nanos,
    outbound: Outbound,
    /// The number of requests in the state [`Progress::Encoded`]. It ends the search for them early.
    encoded: usize,
    last_opaque: i32,
}

#[derive(Debug, Default)]
pub(super) enum Link {
    #[default]
    Closed,
    Connecting,
    Open(Stream),
}

impl Conn {
    /// Adds a request that has yet to be encoded, and returns its id.
    pub(super) fn submit(&mut self, sent: Sent, timing: Timing) -> i32 {
        self.last_sent_at = sent.at;
        self.has_registered |= matches!(sent.request, Request::Register(_));
        self.last_opaque = self.last_opaque.wrapping_add(1);
        let request = InFlight {
            opaque: self.last_opaque,
            sent,
            timing,
            progress: Progress::Encoding,
        };
        if !sent.op.is_oneway() {
            self.in_flight.push(request);
        }
        request.opaque
    }

    /// Queues the frame of a submitted request; [`flush`](Self::flush) sends it.
    pub(super) fn push_frame(&mut self, opaque: i32, frame: Vec<u8>) {
        self.outbound.push(frame);
        if let Some(request) = self.in_flight.iter_mut().rfind(|it| it.opaque == opaque) {
            request.progress = Progress::Encoded;
            self.encoded += 1;
        }
    }

    pub(super) fn is_encoding(&self) -> bool {
        self.in_flight
            .iter()
            .any(|request| request.progress == Progress::Encoding)
    }

    /// Makes one attempt to write, which starts the latency of the queued requests. So the wait for a server
    /// that does not accept or does not read is part of that latency.
    ///
    /// Pass `cx` only from the connection's own task. That task is woken to write any remaining bytes.
    pub(super) fn flush(&mut self, cx: Option<&mut Context<'_>>) -> io::Result<()> {
        let Link::Open(stream) = &mut self.link else {
            if self.dialled_at.is_some() {
                self.start_latencies(host::now());
            }
            return Ok(());
        };
        let bytes = self.outbound.next_bytes(self.tls.as_deref_mut())?;
        if bytes.is_empty() && self.encoded == 0 {
            return Ok(());
        }
        let (slices, now) = ([IoSlice::new(bytes)], host::now());
        let written = match cx {
            _ if bytes.is_empty() => Poll::Pending,
            Some(cx) => stream.poll_send(cx, &slices),
            None => Poll::Ready(stream.try_send(&slices)),
        };
        if let Poll::Ready(Ok(written)) = written {
            self.outbound.consume(written);
            if !self.outbound.is_empty() {
                self.wake();
            }
        }
        self.start_latencies(now);
        match written {
            Poll::Ready(Err(error)) => Err(error),
            _ => Ok(()),
        }
    }

    fn start_latencies(&mut self, now: Nanos) {
        let started = Progress::Started {
            lag_before: self.lag(now),
            is_single_write: self.outbound.is_empty() && self.in_flight.len() == 1,
        };
        let requests = self.in_flight.iter_mut().rev();
        let encoded = requests.filter(|request| request.progress == Progress::Encoded);
        for request in encoded.take(std::mem::take(&mut self.encoded)) {
            request.timing.preparation = now.saturating_sub(request.sent.at);
            request.progress = started;
        }
    }

    /// Removes and returns the in-flight request whose id is `opaque`.
    pub(super) fn take_request(
        &mut self,
        opaque: i32,
        arrival: Arrival,
        now: Nanos,
    ) -> Option<InFlight> {
        let mut requests = self.in_flight.iter();
        let at = requests.position(|request| request.opaque == opaque)?;
        let request = self.in_flight.swap_remove(at);
        Some(request.end(Some(arrival), self.lag(now), now))
    }

    /// Total scheduling delay of this connection: the time it was ready but waiting for loadgen.
    pub(super) fn lag(&self, now: Nanos) -> Nanos {
        self.earlier_lag + self.lag_clock.as_ref().map_or(0, |clock| clock.total(now))
    }

    /// Whether the request has timed out. Time spent waiting for loadgen itself does not count.
    pub(super) fn has_timed_out(&self, request: &InFlight, run: &Run, now: Nanos) -> bool {
        let Progress::Started { lag_before, .. } = request.progress else {
            return false;
        };
        let own = request.timing.preparation + self.lag(now).saturating_sub(lag_before);
        now >= request.sent.at + request.sent.op.time_limit(&run.plan.options) + own
    }

    pub(super) fn take_requests(&mut self) -> Vec<InFlight> {
        let now = host::now();
        let lag = self.lag(now);
        let requests = self.in_flight.drain(..);
        requests
            .map(|request| request.end(None, lag, now))
            .collect()
    }

    pub(super) fn awaits_list(&self) -> bool {
        self.in_flight
            .iter()
            .any(|request| request.sent.op == Op::BrokerList)
    }

    /// Whether the connection has reached the server's idle timeout.
    pub(super) fn is_idle(&self, now: Nanos) -> bool {
        self.in_flight.is_empty() && now.saturating_sub(self.last_sent_at) >= IDLE_LIMIT
    }

    /// Closes the connection. Returns the requests that were in flight.
    pub(super) fn close(&mut self) -> Vec<InFlight> {
        self.wake();
        let requests = self.take_requests();
        let old = std::mem::take(self);
        self.generation = old.generation.wrapping_add(1);
        self.earlier_lag = old.lag(host::now());
        self.allowance = old.allowance;
        self.held = old.held;
        requests
    }

    pub(super) fn wake(&self) {
        if let Some(waker) = &self.waker {
            waker.wake_by_ref();
        }
    }
}

pub(super) fn decrypt(tls: &mut ClientConnection, mut records: &[u8]) -> io::Result<Vec<u8>> {
    let mut plain = Vec::with_capacity(records.len());
    while !records.is_empty() && tls.read_tls(&mut records)? > 0 {
        let state = tls.process_new_packets().map_err(io::Error::other)?;
        let available = state.plaintext_bytes_to_read() as u64;
        tls.reader().take(available).read_to_end(&mut plain)?;
    }
    Ok(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a connection whose request 1 was submitted after one second.
    fn with_request() -> Conn {
        let mut conn = Conn::default();
        let sent = Sent {
            op: Op::BrokerListCheck,
            request: Request::BrokerList,
            due: 0,
            at: SECOND,
            is_measured: false,
            milestone: None,
        };
        conn.submit(sent, Timing::default());
        conn
    }

    #[test]
    fn a_latency_includes_the_wait_for_an_accept_but_not_that_for_the_encoding() {
        let mut conn = with_request();
        (conn.link, conn.dialled_at) = (Link::Connecting, Some(SECOND));
        assert!(conn.flush(None).is_ok() && conn.in_flight[0].started_at().is_none());
        let encoded_at = host::now();
        conn.push_frame(1, vec![0]);
        assert!(conn.flush(None).is_ok());
        let started_at = conn.in_flight[0].started_at();
        assert!(started_at >= Some(encoded_at));
        assert!(conn.flush(None).is_ok());
        assert_eq!(conn.in_flight[0].started_at(), started_at);
    }

    #[test]
    fn lag_counts_only_where_the_timestamp_may_include_it() {
        for (at, is_single_write, is_single_read, unread, lag) in [
            (Some(SECOND + 70), true, true, Some(30), 0),
            (Some(SECOND + 70), false, true, Some(30), 20),
            (Some(SECOND + 70), true, false, Some(30), 20),
            (Some(SECOND - 1), true, true, None, 50),
            (None, true, true, None, 50),
        ] {
            let mut request = with_request().in_flight[0];
            request.progress = Progress::Started {
                lag_before: 5,
                is_single_write,
            };
            let arrival = Arrival { at, is_single_read };
            let timing = request.end(Some(arrival), 55, SECOND + 100).timing;
            assert_eq!((timing.unread, timing.lag), (unread, lag), "{arrival:?}");
        }
    }

    #[test]
    fn only_an_unused_connection_is_idle() {
        let mut conn = with_request();
        assert!(!conn.is_idle(200 * SECOND));
        conn.in_flight.clear();
        assert!(!conn.is_idle(100 * SECOND));
        assert!(conn.is_idle(121 * SECOND));
    }
}
