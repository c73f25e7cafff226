//! Tells brokers their new master (1008). Each broker has a task of its own, so a dead one delays no
//! other. A notice is sent once: a broker that misses it asks within 5 seconds.

use std::cell::RefCell;
use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::io;
use std::net::ToSocketAddrs as _;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::sync::Semaphore;
use tokio::task::{spawn_blocking, spawn_local};
use tokio::time::timeout;

use super::limits::{NAME_LOOKUPS, NOTICES_TO_BROKER};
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
    lookups: Arc<Semaphore>,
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
            lookups: Arc::new(Semaphore::new(NAME_LOOKUPS)),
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
        let targets = match address.parse() {
            Ok(literal) => vec![literal],
            Err(_) => {
                let name = address.to_owned();
                look_up(&self.lookups, move || name.to_socket_addrs())
                    .await?
                    .collect()
            }
        };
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

/// A lookup cannot be cancelled, so it keeps its slot until its thread is free.
async fn look_up<T: Send + 'static>(
    slots: &Arc<Semaphore>,
    resolve: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let slot = Arc::clone(slots)
        .acquire_owned()
        .await
        .map_err(io::Error::other)?;
    let lookup = spawn_blocking(move || {
        let _slot = slot;
        resolve()
    });
    lookup.await?
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn lookup_that_hangs_keeps_its_slot_after_its_notice_was_given_up() {
        let slots = Arc::new(Semaphore::new(1));
        let (resolver, hanging) = std::sync::mpsc::channel::<()>();
        let given_up = look_up(&slots, move || Ok(hanging.recv())).now_or_never();
        assert!(given_up.is_none());
        assert_eq!(slots.available_permits(), 0);
        drop(resolver);
        assert!(look_up(&slots, || Ok(())).await.is_ok());
    }
}
