//! Tells brokers their new master (1008). Each broker has a task of its own, so a dead one delays no
//! other. A notice is sent once: a broker that misses it asks within 5 seconds.

use std::cell::RefCell;
use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::io;
use std::rc::Rc;
use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::net::lookup_host;
use tokio::sync::Semaphore;
use tokio::task::spawn_local;
use tokio::time::timeout;

use super::limits::NOTICES_TO_BROKER;
use super::transport;
use crate::controller::Notice;
use crate::server::outgoing::{ClientTls, late};
use crate::server::shared::SharedRef;
use crate::server::shared::controller::ControllerRef;

pub(super) struct Notifier {
    shared: SharedRef,
    state: ControllerRef,
    tls: Option<ClientTls>,
    connections: Semaphore,
    /// By address. An entry exists while its task runs, so the members of all groups bound them.
    waiting: RefCell<HashMap<String, VecDeque<Notice>>>,
}

impl Notifier {
    pub(super) fn new(
        shared: SharedRef,
        state: ControllerRef,
        tls: Option<ClientTls>,
        max_connections: usize,
    ) -> Rc<Self> {
        Rc::new(Self {
            shared,
            state,
            tls,
            connections: Semaphore::new(max_connections),
            waiting: RefCell::default(),
        })
    }

    pub(super) fn send(self: &Rc<Self>, notice: Notice) {
        match self.waiting.borrow_mut().entry(notice.address.clone()) {
            Entry::Occupied(mut entry) => {
                let waiting = entry.get_mut();
                if waiting.len() == NOTICES_TO_BROKER {
                    waiting.pop_front();
                    self.state.refused.add("notice_replaced");
                }
                waiting.push_back(notice);
            }
            Entry::Vacant(entry) => {
                spawn_local(Rc::clone(self).send_all(entry.key().clone()));
                entry.insert([notice].into());
            }
        }
    }

    async fn send_all(self: Rc<Self>, address: String) {
        loop {
            let _connection = self.connections.acquire().await;
            let notices = self
                .waiting
                .borrow_mut()
                .get_mut(&address)
                .map(std::mem::take);
            let limit = Duration::from_millis(self.shared.settings().connect_timeout_millis.into());
            let sent = timeout(limit, self.deliver(&address, notices.unwrap_or_default())).await;
            if let Err(error) = sent.unwrap_or_else(|_| Err(late())) {
                self.state.refused.add("notice_to_broker");
                tracing::info!(
                    target_broker = address,
                    %error,
                    "could not notify a broker of an election; it will notice by polling"
                );
            }
            let mut waiting = self.waiting.borrow_mut();
            if waiting.get(&address).is_none_or(VecDeque::is_empty) {
                waiting.remove(&address);
                return;
            }
        }
    }

    async fn deliver(&self, address: &str, notices: VecDeque<Notice>) -> io::Result<()> {
        let mut frames = Vec::new();
        for (notice, opaque) in notices.iter().zip(1..) {
            notice
                .write(&mut frames, opaque)
                .map_err(io::Error::other)?;
        }
        let targets = lookup_host(address).await?;
        let (mut reader, mut writer) = transport::connect(targets, &[], self.tls.as_ref()).await?;
        writer.write_all(&frames).await?;
        writer.shutdown().await?;
        if self.tls.is_some() {
            // Closing with an unread session ticket would reset the connection, and the broker could
            // lose the notice.
            let _ = tokio::io::copy(&mut reader, &mut tokio::io::sink()).await;
        }
        Ok(())
    }
}
