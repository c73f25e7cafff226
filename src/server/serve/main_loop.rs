//! The life of a serving core: it accepts connections, handles messages from other threads, and
//! checks silent connections.
//!
//! Connections are tasks of the default queue. Messages from other threads are handled by one task
//! of the urgent queue.

use std::future::poll_fn;
use std::os::fd::OwnedFd;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use socket2::SockRef;

use super::connection_task;
use super::core::{Core, IDLE_SWEEP_MS};
use super::deadlines::SWEEP_MS;
use super::link::{Link, Mail};
use crate::connection::Connection;
use crate::rt::{self, Listener, Queue, Stream};
use crate::server::process::threads;
use crate::server::shared::{CoreShared, count};

/// Pause before another attempt to tell the writer about closed connections, when its queue was
/// full.
const RETRY_MS: u64 = 2;
/// A core passes a new connection to another core if it has more than `mean * BALANCE_RATIO +
/// BALANCE_SLACK` connections.
const BALANCE_RATIO: f64 = 1.1;
const BALANCE_SLACK: f64 = 8.0;
/// Pause after a failed accept, because the next one would fail in the same way.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

impl Core {
    /// Serves until the process stops and all connections of all cores have ended.
    pub(crate) async fn serve(self: Rc<Self>, listeners: Vec<OwnedFd>) {
        let die = |what: &'static str| move |panic: rt::Panicked| threads::die(what, &panic);
        let core = Rc::clone(&self);
        rt::spawn(
            Queue::Urgent,
            core.events(),
            die("the task for messages from other threads"),
        );
        let core = Rc::clone(&self);
        let beat = async move { core.own_shared().beat.keep().await };
        rt::spawn(
            Queue::Urgent,
            beat,
            die("the task that the watchdog checks"),
        );
        let core = Rc::clone(&self);
        rt::spawn(
            Queue::Urgent,
            core.give_polls_turns(),
            die("the task that gives polls their turns"),
        );
        let core = Rc::clone(&self);
        rt::spawn(
            Queue::Background,
            core.parse_jobs(),
            die("the task that parses registrations"),
        );
        let core = Rc::clone(&self);
        rt::spawn(
            Queue::Background,
            core.body_jobs(),
            die("the task that makes large responses"),
        );
        let core = Rc::clone(&self);
        rt::spawn(
            Queue::Background,
            core.shake_hands(),
            die("the task that computes TLS handshakes"),
        );
        for (index, listener) in listeners.into_iter().enumerate() {
            let listener = Listener::from_fd(listener).unwrap_or_else(|error| {
                threads::fail(&format!("a listening socket cannot be used: {error}"))
            });
            rt::spawn(
                Queue::Default,
                Rc::clone(&self).accept(index, listener),
                die("the task that accepts connections"),
            );
        }
        let mut next_sweep = self.shared.clock.mono_ms() + SWEEP_MS;
        loop {
            let longest_ms = if self.is_idle() {
                IDLE_SWEEP_MS
            } else {
                SWEEP_MS
            };
            self.sweeper_due_ms
                .set(self.shared.clock.mono_ms() + longest_ms);
            if !self.gone.borrow().is_empty() {
                rt::sleep(Duration::from_millis(RETRY_MS)).await;
            } else if self.is_idle() {
                self.sleep_while_idle().await;
            } else {
                rt::sleep(Duration::from_millis(SWEEP_MS)).await;
            }
            self.report_stall();
            self.flush_gone();
            let now_ms = self.shared.clock.mono_ms();
            if now_ms < next_sweep {
                continue;
            }
            next_sweep = now_ms + SWEEP_MS;
            self.sweep().await;
            // All cores end together: a connection of another core may still wait for the writer,
            // which may run on this one.
            if self.shared.is_over() {
                break;
            }
        }
        // Lets the event loop run once more, so that the last FINs are sent.
        rt::sleep(Duration::from_millis(1)).await;
    }

    async fn accept(self: Rc<Self>, index: usize, listener: Listener) {
        loop {
            let mut accept = pin!(listener.accept());
            let accepted = poll_fn(|cx| {
                if !self.shared.lifecycle.is_accepting() {
                    return Poll::Ready(None);
                }
                self.acceptors
                    .borrow_mut()
                    .insert(index, cx.waker().clone());
                accept.as_mut().poll(cx).map(Some)
            })
            .await;
            match accepted {
                None => return,
                Some(Ok(fd)) => self.welcome(fd),
                Some(Err(error)) => {
                    crate::server::log::events::accept_failed(&error);
                    rt::sleep(ACCEPT_PAUSE).await;
                }
            }
            if self.shared.connections.load(Ordering::Relaxed) > self.shared.max_connections {
                // An evicted connection must close first.
                rt::yield_to_io().await;
            }
            rt::yield_if_needed().await;
        }
    }

    fn is_idle(&self) -> bool {
        // The first core also sweeps for the others: see `Backlog::fade`.
        let others = match self.index {
            0 => self.shared.connections.load(Ordering::Relaxed),
            _ => 0,
        };
        self.links.borrow().is_empty() && others == 0 && !self.shared.lifecycle.is_stopping()
    }

    /// Sleeps until the next sweep of an idle core, or until the core is no longer idle.
    async fn sleep_while_idle(&self) {
        let mut sleep = pin!(rt::sleep(Duration::from_millis(IDLE_SWEEP_MS)));
        poll_fn(|cx| {
            if !self.is_idle() {
                return Poll::Ready(());
            }
            self.sweeper.set(Some(cx.waker().clone()));
            sleep.as_mut().poll(cx)
        })
        .await;
    }

    /// Keeps a new connection, or passes it to the core with the fewest connections.
    fn welcome(self: &Rc<Self>, fd: OwnedFd) {
        count(&self.shared.counters.accepted);
        let total = self.shared.connections.fetch_add(1, Ordering::SeqCst);
        if total >= self.shared.max_connections && !self.evict_for(&fd) {
            self.shared.connections.fetch_sub(1, Ordering::SeqCst);
            self.shared.counters.refused.add("connection");
            return;
        }
        let cores = &self.shared.cores;
        let own = self.own_shared().connections.load(Ordering::Relaxed);
        let mean = total as f64 / cores.len() as f64;
        let crowded = own as f64 > mean * BALANCE_RATIO + BALANCE_SLACK;
        // While the process stops, another core may end at any moment: see `Shared::is_over`.
        if crowded && !self.shared.lifecycle.is_stopping() {
            let load = |line: &&CoreShared| line.connections.load(Ordering::Relaxed);
            if let Some(other) = cores.iter().min_by_key(load) {
                match other.incoming.push(fd) {
                    Ok(()) => {
                        other.connections.fetch_add(1, Ordering::Relaxed);
                        count(&self.shared.counters.handed_over);
                        return other.waker.wake();
                    }
                    Err(fd) => return self.adopt(fd),
                }
            }
        }
        self.adopt(fd);
    }

    fn evict_for(&self, newcomer: &OwnedFd) -> bool {
        let address = SockRef::from(newcomer).peer_addr().ok();
        let address = address.and_then(|address| Some(address.as_socket()?.ip().to_canonical()));
        let (now_ms, mut evictions) = (self.shared.clock.mono_ms(), self.evictions.borrow_mut());
        let is_evicted = evictions.evict(&self.links.borrow(), address, now_ms);
        if is_evicted {
            self.shared.counters.refused.add("idle_connection");
        }
        is_evicted
    }

    fn adopt(self: &Rc<Self>, fd: OwnedFd) {
        self.own_shared()
            .connections
            .fetch_add(1, Ordering::Relaxed);
        self.start(fd);
    }

    fn start(self: &Rc<Self>, fd: OwnedFd) {
        // A newer connection has a higher number, on whichever core it is.
        let number = self
            .shared
            .started_connections
            .fetch_add(1, Ordering::Relaxed)
            + 1;
        let conn = number * self.shared.cores.len() as u64 + self.index as u64;
        let idle = self.with_snapshot(|s| s.settings.server_channel_max_idle_time_seconds);
        let now_ms = self.shared.clock.mono_ms();
        let mut connection = Connection::new(self.index, conn, now_ms, u64::from(idle) * 1000);
        connection.queue_polls();
        if self.shared.lifecycle.is_stopping() {
            // The message to stop has already gone to all other connections, so this one must get
            // it here.
            connection.stop();
        }
        let link = Rc::new(Link::new(conn));
        self.deadlines.set(&link, connection.deadline_ms(now_ms));
        self.links.borrow_mut().insert(conn, Rc::clone(&link));
        self.sweeper.take().into_iter().for_each(Waker::wake);
        let core = Rc::clone(self);
        let panics = Arc::clone(&self.shared);
        let on_panic = move |panic: rt::Panicked| {
            panics.counters.closed.add("panic");
            crate::server::log::events::connection_panicked(conn, &panic);
        };
        let task = connection_task::serve(core, link, connection, Stream::from_fd(fd));
        rt::spawn(Queue::Default, task, on_panic);
    }

    /// Handles messages from other threads: outcomes of commands, connections to close, new
    /// sockets, freed memory.
    async fn events(self: Rc<Self>) {
        poll_fn(|cx| self.poll_events(cx)).await;
    }

    fn poll_events(self: &Rc<Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.own_shared().waker.register(cx.waker());
        while let Some(conn) = self.own_shared().closing.pop() {
            self.send(conn, Mail::BrokerExpired);
        }
        while let Some(reply) = self.own_shared().upstream_replies.pop() {
            self.send(reply.query.origin.conn, Mail::UpstreamReplied(reply));
        }
        while let Some(fd) = self.own_shared().incoming.pop() {
            self.start(fd);
        }
        self.grant_frame_memory(None);
        if self.shared.lifecycle.is_stopping() {
            self.each_link(|link| link.send(Mail::Stop));
            let acceptors = self.acceptors.take().into_values();
            acceptors.chain(self.sweeper.take()).for_each(Waker::wake);
        }
        while let Some((origin, outcome)) = self.own_shared().outcomes.pop() {
            self.commands_in_flight.update(|commands| commands - 1);
            self.send(origin.conn, Mail::CommandDone((origin, outcome)));
        }
        Poll::Pending
    }
}
