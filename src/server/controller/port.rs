//! Accepts connections, and reads their requests.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, spawn_local};
use tokio::time::{sleep, timeout};

use super::dispatch::dispatch;
use super::frames::FrameReader;
use super::limits::{REQUEST_BYTES, RESERVED_CONNECTIONS, SMALL_FRAME_BYTES, TRANSFER_TIME};
use super::link::PEER_FRAMES;
use super::node::Node;
use super::outbox::{Outbox, reserve};
use super::socket::Socket;
use super::transport::{self, Reader, idle_time};
use crate::connection::EndReason;
use crate::controller;
use crate::server::log::events;
use crate::session::access::doors;
use crate::session::controller::{PEER_MESSAGE, STATUS};
use crate::wire::codes::controller::request::GET_CONTROLLER_CONFIG;
use crate::wire::frame::FrameError;

/// Pause after a failed accept, most likely because no descriptor was free.
const ACCEPT_PAUSE: Duration = Duration::from_secs(1);
/// How long a peer that has finished sending still gets its responses.
const LINGER: Duration = Duration::from_secs(6);
const LINGER_STEP: Duration = Duration::from_millis(20);

/// The connections that have sent no request of a broker, administrator or controller. When the port
/// is full, the oldest of them is closed.
type Strangers = Rc<RefCell<BTreeMap<u64, AbortHandle>>>;

pub(super) async fn serve(node: &Rc<Node>, listener: TcpListener, max_connections: usize) {
    let strangers = Strangers::default();
    for id in 1..u64::MAX {
        let (stream, client) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                events::accept_failed(&error);
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let open = node.state.connections.load(Ordering::Relaxed);
        let is_full = open >= max_connections;
        if is_full {
            let oldest = strangers.borrow_mut().pop_first();
            let has_reserve =
                open < max_connections + RESERVED_CONNECTIONS && node.is_peer(client.ip());
            if oldest.is_some() || !has_reserve {
                node.state.refused.add("connection");
            }
            match oldest {
                Some((_, oldest)) => oldest.abort(),
                None if has_reserve => {}
                None => continue,
            }
        }
        let connection = Connection::new(id, node, &strangers);
        let task = spawn_local(connection.serve(stream, client));
        strangers.borrow_mut().insert(id, task.abort_handle());
        if is_full {
            // The evicted connection closes when its task runs.
            tokio::task::yield_now().await;
        }
    }
}

struct Connection {
    id: u64,
    node: Rc<Node>,
    strangers: Strangers,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.strangers.borrow_mut().remove(&self.id);
        self.node.state.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Connection {
    fn new(id: u64, node: &Rc<Node>, strangers: &Strangers) -> Self {
        node.state.connections.fetch_add(1, Ordering::Relaxed);
        Self {
            id,
            node: Rc::clone(node),
            strangers: Rc::clone(strangers),
        }
    }

    async fn serve(self, stream: TcpStream, socket_peer: SocketAddr) {
        let node = &self.node;
        let is_peer = |address| node.is_peer(address);
        let local = stream.local_addr().ok();
        // Boxed, so that a connection does not keep the memory of a handshake.
        let accept = Box::pin(transport::accept(
            stream,
            socket_peer,
            &node.shared,
            is_peer,
        ));
        let accepted = match accept.await {
            Ok(accepted) => accepted,
            Err(refused) => {
                if is_peer(socket_peer.ip()) {
                    node.rejected_peer
                        .note(socket_peer.ip(), refused.reason, node.now_ms());
                }
                return node.log_end(
                    self.id,
                    socket_peer,
                    refused.reason,
                    refused.tls_error.as_ref(),
                );
            }
        };
        let _tls_slot = accepted.tls_slot;
        let connection = controller::Connection {
            source: Some(accepted.client.ip().to_canonical()),
            relay: None,
            id: self.id,
        };
        let is_remote = local.is_none_or(|it| doors::is_remote(accepted.client.ip(), it.ip()));
        let outbox = Outbox::new(connection, accepted.client, is_remote, accepted.security);
        let receive = async {
            let Err(reason) = self
                .receive(FrameReader::new(accepted.reader), &outbox, &accepted.socket)
                .await;
            if matches!(reason, EndReason::Closed) {
                self.report_close(connection);
                let drain = async {
                    while !outbox.is_drained() || accepted.socket.is_backed_up() {
                        sleep(LINGER_STEP).await;
                    }
                };
                let _ = timeout(LINGER, drain).await;
            }
            reason
        };
        let reason = tokio::select! {
            biased;
            reason = receive => reason,
            reason = outbox.send_all(accepted.writer) => reason,
        };
        match reason {
            EndReason::Broken => self.report_close(connection),
            EndReason::Memory => node.state.refused.add("memory"),
            _ => {}
        }
        node.log_end(self.id, accepted.client, reason, None);
    }

    /// Only a close by the peer says that its brokers are dead.
    fn report_close(&self, connection: controller::Connection) {
        self.node.drive(|driver, cx| driver.closed(cx, connection));
    }

    async fn receive(
        &self,
        mut reader: FrameReader<Reader>,
        outbox: &Rc<Outbox>,
        socket: &Socket,
    ) -> Result<std::convert::Infallible, EndReason> {
        let (node, address) = (&self.node, outbox.client.ip());
        let mut is_stranger = true;
        loop {
            let size = timeout(idle_time(&node.shared), reader.next_size(&PEER_FRAMES)).await;
            let size = size.map_err(|_| EndReason::Idle)??;
            if size > REQUEST_BYTES && !node.is_peer(address) {
                return Err(EndReason::Malformed(
                    FrameError::TooLong(size as u64).into(),
                ));
            }
            let memory = (size > SMALL_FRAME_BYTES)
                .then(|| reserve(node.budget_of(address), size).ok_or(EndReason::Memory))
                .transpose()?;
            if size > REQUEST_BYTES {
                socket.grow(&node.peer_sockets);
            }
            let request = timeout(TRANSFER_TIME, reader.frame(size, &PEER_FRAMES)).await;
            let request = request.map_err(|_| EndReason::Idle)??;
            let has_role = !request.1.is_response() && dispatch(node, outbox, &request, memory);
            if has_role && is_stranger {
                is_stranger = false;
                self.strangers.borrow_mut().remove(&self.id);
            }
            if has_role && request.1.code == PEER_MESSAGE {
                socket.grow(&node.peer_sockets);
            }
            // These requests are short but expensive, and one read can bring many of them.
            if matches!(request.1.code, GET_CONTROLLER_CONFIG | STATUS) {
                tokio::task::yield_now().await;
            }
        }
    }
}
