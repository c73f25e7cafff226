//! A follower's side of the relay for requests. They have calls of their own, because they wait for the log.

use std::collections::BTreeMap;

use super::queue::RelayQueue;
use super::{
    Arrival, Call, Calls, Context, Due, FORWARD_MS, FORWARDING_CALLS, Purpose, RelayLimits,
};
use crate::controller::clock::PAUSE_MS;
use crate::controller::connection::{Connection, RelayId};

/// The leader replies after [`FORWARD_MS`] at the latest.
pub(super) const CALL_MS: u64 = 3000;

struct Waiting<C> {
    caller: C,
    connection: Connection,
    arrived_ms: u64,
}

impl<C> Waiting<C> {
    /// A broker that has waited for long may close its connection, which must not count as its death.
    fn note_wait(&self, cx: &mut Context<'_>) {
        cx.rules
            .waited_on(self.connection, cx.now_ms - self.arrived_ms, cx.now_ms);
    }
}

pub(super) struct Forwarding<F, C> {
    run: RelayId,
    /// The requests without a response, by their numbers. These follow the order of arrival.
    waiting: BTreeMap<u64, Waiting<C>>,
    next_number: u64,
    /// The rules know of the long waits of all requests before this number.
    first_unnoted: u64,
    unsent: RelayQueue<(u64, (Connection, F))>,
    calls_in_flight: usize,
}

impl<F, C> Forwarding<F, C> {
    pub(super) fn new(run: RelayId, limits: RelayLimits) -> Self {
        Self {
            run,
            waiting: BTreeMap::new(),
            next_number: 0,
            first_unnoted: 0,
            unsent: RelayQueue::new(limits),
            calls_in_flight: 0,
        }
    }

    /// Queues a request. If it exceeds a limit, this gives the caller back, so that it can be refused.
    pub(super) fn push(
        &mut self,
        arrival: Arrival<impl FnOnce() -> F>,
        caller: C,
        now_ms: u64,
    ) -> Result<(), C> {
        let (number, connection) = (self.next_number, arrival.connection);
        let request = || (number, (connection, (arrival.copy_frame)()));
        if !self.unsent.push(arrival.frame_bytes, now_ms, request) {
            return Err(caller);
        }
        self.next_number += 1;
        self.waiting.insert(
            number,
            Waiting {
                caller,
                connection,
                arrived_ms: now_ms,
            },
        );
        Ok(())
    }

    fn can_send(&self) -> bool {
        !self.unsent.is_empty() && self.calls_in_flight < FORWARDING_CALLS
    }

    pub(super) fn next_poll_ms(&self) -> Option<u64> {
        let oldest = self.waiting.values().next();
        let unnoted = self.waiting.range(self.first_unnoted..).next();
        let times = [
            self.can_send().then_some(0),
            unnoted.map(|(_, it)| it.arrived_ms + PAUSE_MS),
            oldest.map(|it| it.arrived_ms + FORWARD_MS),
        ];
        times.into_iter().flatten().min()
    }

    /// Returns the callers whose time is over.
    pub(super) fn expire(&mut self, cx: &mut Context<'_>) -> Vec<C> {
        // A wait is noted early, because after a short stall of this node the broker's close may come first.
        while let Some((number, waiting)) = self.waiting.range(self.first_unnoted..).next()
            && waiting.arrived_ms + PAUSE_MS <= cx.now_ms
        {
            waiting.note_wait(cx);
            self.first_unnoted = number + 1;
        }
        let mut callers = Vec::new();
        while let Some((&number, oldest)) = self.waiting.first_key_value()
            && oldest.arrived_ms + FORWARD_MS <= cx.now_ms
        {
            callers.extend(self.finish(cx, number));
        }
        callers
    }

    /// Sends the queued requests to `leader`, or refuses them if there is none.
    pub(super) fn begin_calls(
        &mut self,
        cx: &mut Context<'_>,
        leader: Option<&str>,
        calls: &mut Calls,
        due: &mut Due<F, C>,
    ) {
        while self.can_send() {
            let (batch, mut refused) = self.unsent.take_batch(cx.now_ms, |_| false);
            match leader {
                Some(leader) if !batch.is_empty() => {
                    let (numbers, requests) = batch.into_iter().unzip();
                    let call = Call::Requests(self.run, requests);
                    due.calls.push(calls.begin(
                        leader,
                        call,
                        Purpose::Requests(numbers),
                        cx.now_ms,
                    ));
                    self.calls_in_flight += 1;
                }
                _ => refused.extend(batch),
            }
            for (number, _) in refused {
                due.refused.extend(self.finish(cx, number));
            }
        }
    }

    /// Pairs the callers that still wait with the leader's responses.
    pub(super) fn finish_call<R>(
        &mut self,
        cx: &mut Context<'_>,
        numbers: &[u64],
        responses: Vec<R>,
    ) -> Vec<(C, Option<R>)> {
        self.calls_in_flight -= 1;
        let mut responses = responses.into_iter();
        let with_response = |number: &u64| {
            let response = responses.next();
            Some((self.finish(cx, *number)?, response))
        };
        numbers.iter().filter_map(with_response).collect()
    }

    /// Returns `None` if the caller has had its refusal.
    fn finish(&mut self, cx: &mut Context<'_>, number: u64) -> Option<C> {
        let waiting = self.waiting.remove(&number)?;
        waiting.note_wait(cx);
        Some(waiting.caller)
    }
}
