//! The sender of a broker's requests. A Java broker that has reconnected sends heartbeats over the
//! new connection at once, but registers there only at its next period. Until then, the close of the
//! old connection must not remove it.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Sender {
    pub(crate) address: Option<IpAddr>,
    pub(crate) account: Option<String>,
}

/// Lives as long as a connection is open.
#[derive(Debug, Default)]
pub(crate) struct OpenConnection;

/// Requests over a broker's own connection take the lock only if the writer has applied them.
#[derive(Debug, Default)]
pub(crate) struct Senders(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The sender of the last registration on the broker's own connection.
    owner: Option<Sender>,
    /// The latest other connection on which the same sender sent a heartbeat.
    other: Weak<OpenConnection>,
}

impl Senders {
    /// Returns whether the sender is new.
    pub(crate) fn set_owner(&self, sender: Sender) -> bool {
        let mut state = self.lock();
        state.owner.replace(sender) != state.owner
    }

    /// Notes a heartbeat over a connection to which the broker does not belong.
    pub(crate) fn note_other(&self, sender: &Sender, connection: &Arc<OpenConnection>) {
        let mut state = self.lock();
        if state.owner.as_ref() == Some(sender) {
            state.other = Arc::downgrade(connection);
        }
    }

    pub(in crate::route) fn has_other_connection(&self) -> bool {
        self.lock().other.strong_count() > 0
    }

    /// The other connection may have become the broker's own.
    pub(in crate::route) fn forget_other(&self) {
        self.lock().other = Weak::new();
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
