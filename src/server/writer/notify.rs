//! Sends the notice (905) that tells brokers that the lowest id of their group has changed.
//!
//! Each notice goes over a new connection to the address that the broker registered. Each broker
//! has a thread of its own, so a dead one delays no other, and host names can be resolved. A lost
//! notice is not serious, because brokers also poll.

use std::collections::{HashMap, VecDeque};
use std::io::{self, Write};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::route::Name;
use crate::route::command::MinBrokerIdNotice;
use crate::server::log::events;
use crate::server::outgoing::{ClientTls, Outgoing};
use crate::server::process::threads;
use crate::server::shared::SharedRef;
use crate::session::notice::notice_frame;
use crate::settings::Settings;

/// Notices that wait to be given to the threads; more are dropped and counted.
const NOTICE_PLACES: usize = 1024;
/// Brokers that are notified at the same time. Each takes a thread and a descriptor.
const THREADS: usize = 128;
/// Notices that may wait for the same broker. One more drops the oldest, which is counted.
const WAITING_PER_BROKER: usize = 16;

/// The writer's handle to the threads.
pub(crate) struct Notifier {
    queue: SyncSender<MinBrokerIdNotice>,
    shared: SharedRef,
}

impl Notifier {
    pub(crate) fn start(
        settings: &Settings,
        tls: Option<ClientTls>,
        shared: &SharedRef,
    ) -> io::Result<Self> {
        let (queue, notices) = sync_channel(NOTICE_PLACES);
        let sender = Arc::new(Sender {
            shared: Arc::clone(shared),
            connect_limit: Duration::from_millis(settings.connect_timeout_millis.into()),
            tls,
            waiting: Mutex::default(),
            thread_ended: Condvar::new(),
        });
        let serialize = settings.serialize_type;
        let distribute = move || {
            for (notice, opaque) in notices.iter().zip(1..) {
                let frame: Arc<[u8]> = notice_frame(&notice, serialize, opaque).into();
                for broker in notice.targets {
                    sender.add(broker, Arc::clone(&frame));
                }
            }
        };
        threads::spawn("namesrv-notify", distribute)?;
        Ok(Self {
            queue,
            shared: Arc::clone(shared),
        })
    }

    pub(crate) fn send(&self, notices: Vec<MinBrokerIdNotice>) {
        for notice in notices {
            if self.queue.try_send(notice).is_err() {
                self.shared.counters.refused.add("notice_to_broker");
            }
        }
    }
}

type Frames = VecDeque<Arc<[u8]>>;

struct Sender {
    shared: SharedRef,
    connect_limit: Duration,
    /// `None`: notices are sent without TLS.
    tls: Option<ClientTls>,
    /// By the address of the broker. An entry exists as long as its thread.
    waiting: Mutex<HashMap<Name, Frames>>,
    thread_ended: Condvar,
}

impl Sender {
    /// Sends a frame after those that wait for the same broker. Waits for a free thread.
    fn add(self: &Arc<Self>, broker: Name, frame: Arc<[u8]>) {
        let is_full = |waiting: &mut HashMap<_, _>| {
            waiting.len() >= THREADS && !waiting.contains_key(&broker)
        };
        let waiting = self.thread_ended.wait_while(self.waiting(), is_full);
        let mut waiting = waiting.unwrap_or_else(PoisonError::into_inner);
        if let Some(frames) = waiting.get_mut(&broker) {
            if frames.len() == WAITING_PER_BROKER {
                frames.pop_front();
                self.shared.counters.refused.add("notice_to_broker");
            }
            frames.push_back(frame);
            return;
        }
        let (sender, name) = (Arc::clone(self), Name::clone(&broker));
        match threads::spawn("namesrv-notice", move || sender.send_all(&name)) {
            Ok(_) => drop(waiting.insert(broker, Frames::from([frame]))),
            Err(error) => self.failed(&broker, &error),
        }
    }

    fn send_all(&self, broker: &str) {
        while let Some(frame) = self.next_frame(broker) {
            if let Err(error) = self.send(broker, &frame) {
                self.failed(broker, &error);
            }
        }
    }

    fn next_frame(&self, broker: &str) -> Option<Arc<[u8]>> {
        let mut waiting = self.waiting();
        let frame = waiting.get_mut(broker)?.pop_front();
        if frame.is_none() {
            waiting.remove(broker);
            self.thread_ended.notify_one();
        }
        frame
    }

    fn send(&self, broker: &str, frame: &[u8]) -> io::Result<()> {
        let mut stream = Outgoing::connect(broker, self.connect_limit, self.tls.as_ref())?;
        stream.write_all(frame)?;
        stream.finish()
    }

    fn failed(&self, broker: &str, error: &io::Error) {
        self.shared.counters.refused.add("notice_to_broker");
        events::notice_failed(broker, error);
    }

    fn waiting(&self) -> MutexGuard<'_, HashMap<Name, Frames>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
