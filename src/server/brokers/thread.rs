//! The thread that probes masters, and tells brokers that the lowest id of their group has changed (905).

use std::io;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::join;
use tokio::sync::mpsc;
use tokio::task::LocalSet;

use super::dial::Dialer;
use super::probes;
use super::sender::{Loss, Sender, SenderLimits};
use crate::route::command::MinBrokerIdNotice;
use crate::server::log::events;
use crate::server::outgoing::ClientTls;
use crate::server::process::threads;
use crate::server::shared::SharedRef;
use crate::session::notice::notice_frame;
use crate::settings::Settings;

/// Notices that wait for the thread. Further ones are dropped and counted.
const QUEUED_NOTICES: usize = 1024;
/// Host names that are looked up at once, for notices and again for probes. Each takes a thread.
const NAME_LOOKUPS: usize = 32;
const NOTICE_LIMITS: SenderLimits = SenderLimits {
    connections: 128,
    frames_per_broker: 16,
    waiting_bytes: 4 << 20,
};

/// The writer's handle to the thread.
pub(crate) struct Notifier {
    queue: mpsc::Sender<MinBrokerIdNotice>,
    shared: SharedRef,
}

impl Notifier {
    pub(crate) fn start(
        settings: &Settings,
        tls: Option<ClientTls>,
        shared: &SharedRef,
    ) -> io::Result<Self> {
        let (queue, notices) = mpsc::channel(QUEUED_NOTICES);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .thread_name("namesrv-lookup")
            .enable_all()
            .build()?;
        let [for_notices, for_probes] =
            [tls.clone(), tls].map(|tls| Dialer::new(settings, tls, NAME_LOOKUPS));
        let own = Arc::clone(shared);
        threads::spawn("namesrv-notify", move || {
            let both = join(
                send_notices(notices, for_notices, &own),
                probes::run(for_probes, &own),
            );
            LocalSet::new().block_on(&runtime, both);
        })?;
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

async fn send_notices(
    mut notices: mpsc::Receiver<MinBrokerIdNotice>,
    dialer: Dialer,
    shared: &SharedRef,
) {
    let (serialize, shared) = (shared.settings().serialize_type, Arc::clone(shared));
    let sender = Sender::new(dialer, NOTICE_LIMITS, move |broker, loss| {
        shared.counters.refused.add("notice_to_broker");
        if let Loss::Failed(error) = loss {
            events::notice_failed(broker, &error);
        }
    });
    let mut opaque = 0_i32;
    while let Some(notice) = notices.recv().await {
        opaque = opaque.wrapping_add(1);
        let frame: Rc<[u8]> = notice_frame(&notice, serialize, opaque).into();
        for broker in &notice.targets {
            sender.send(broker, Rc::clone(&frame));
        }
    }
}
