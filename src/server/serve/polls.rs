//! Lets the polls of a core's connections, which ask for the broker list (106), take turns.
//!
//! Sending a long broker list takes as long as many route reads. So the core checks its sockets
//! between two lists, and route reads overtake a burst of them. While the network has a
//! [`Backlog`](crate::server::shared::backlog::Backlog), the lists wait.

use std::rc::Rc;
use std::time::Duration;

use super::core::Core;
use super::link::Mail;
use crate::rt;

/// A busy core checks its sockets only once a millisecond. A turn has one more list for each such period
/// that the oldest poll has waited since the last turn, so that route reads cannot starve the polls.
const BUSY_PERIOD_US: u64 = 250;
/// Limits the lists of one turn, because sending them makes the next turn later.
const LISTS_PER_TURN: u64 = 4;
/// Pause between two checks of the backlog.
const BACKLOG_CHECK: Duration = Duration::from_millis(1);

impl Core {
    pub(crate) async fn give_polls_turns(self: Rc<Self>) {
        let (polls, shared) = (&self.jobs.polls, &self.shared);
        let mut turn_us = 0;
        loop {
            let received_ms = polls.peek().await;
            if shared.backlog.delays(received_ms, shared.clock.mono_ms()) {
                rt::sleep(BACKLOG_CHECK).await;
                continue;
            }
            let now_us = shared.clock.mono_us();
            // `received_ms` is rounded down, so the wait counts from the end of that millisecond.
            let waited_us = now_us - turn_us.max(received_ms * 1000 + 1000).min(now_us);
            let lists = (1 + waited_us / BUSY_PERIOD_US).min(LISTS_PER_TURN);
            // These connections have waited in the run queue to be read. On a busy core, a second wait
            // there would make a list twice as slow as a route read.
            rt::wake_ahead(|| {
                for (connection, _) in (0..lists).map_while(|_| polls.pop()) {
                    connection.send(Mail::PollTurn);
                }
            });
            turn_us = now_us;
            rt::yield_to_io().await;
        }
    }
}
