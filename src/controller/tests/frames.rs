//! The frames that tests give to the driver, which needs no sockets to carry them.

use crate::controller::{Arrival, Connection, Heartbeat, RelayLimits, Request};

pub(super) const FRAME_BYTES: usize = 256;
pub(super) const RELAY_LIMITS: RelayLimits = RelayLimits {
    queue_bytes: 1 << 20,
    frame_bytes: 4096,
};

/// `T` identifies a request.
#[derive(Clone, Debug)]
pub(super) enum Frame<T> {
    Heartbeat(Heartbeat<'static>),
    Request(T, Request),
}

impl<T> Frame<T> {
    pub(super) fn arriving_on(self, connection: Connection) -> Arrival<impl FnOnce() -> Self> {
        Arrival {
            connection,
            frame_bytes: FRAME_BYTES,
            copy_frame: || self,
        }
    }

    /// The last argument of `Driver::handle_batch`.
    pub(super) fn open(_: Connection, frame: &Self, record: &mut dyn FnMut(&Heartbeat<'_>)) {
        if let Self::Heartbeat(beat) = frame {
            record(beat);
        }
    }
}
