//! Tells brokers their new master (1008). A broker that misses the notice asks within 5 seconds.

use std::io;
use std::rc::Rc;

use super::limits::{NAME_LOOKUPS, NOTICES_TO_BROKER};
use crate::controller::Notice;
use crate::server::brokers::dial::Dialer;
use crate::server::brokers::sender::{Loss, Sender, SenderLimits};
use crate::server::outgoing::ClientTls;
use crate::server::shared::SharedRef;
use crate::server::shared::controller::ControllerRef;

/// Enough for a notice to each member of all groups.
const WAITING_NOTICE_BYTES: usize = 64 << 20;

pub(super) struct Notifier(Rc<Sender>);

impl Notifier {
    #[expect(clippy::needless_pass_by_value, reason = "only the settings are read")]
    pub(super) fn new(
        shared: SharedRef,
        state: ControllerRef,
        tls: Option<ClientTls>,
        max_connections: usize,
    ) -> Rc<Self> {
        let limits = SenderLimits {
            connections: max_connections,
            frames_per_broker: NOTICES_TO_BROKER,
            waiting_bytes: WAITING_NOTICE_BYTES,
        };
        let on_loss = move |address: &str, loss| match loss {
            Loss::Replaced => state.refused.add("notice_replaced"),
            Loss::Failed(error) => {
                state.refused.add("notice_to_broker");
                tracing::info!(
                    target_broker = address,
                    %error,
                    "could not notify a broker of an election; it will notice by polling"
                );
            }
        };
        let dialer = Dialer::new(&shared.settings(), tls, NAME_LOOKUPS);
        Rc::new(Self(Sender::new(dialer, limits, on_loss)))
    }

    pub(super) fn send(&self, notice: Notice) {
        let mut frame = Vec::new();
        let (written, address) = (notice.write(&mut frame, 1), notice.address);
        match written {
            Ok(()) => self.0.send(&address, frame.into()),
            Err(error) => self.0.fail(&address, io::Error::other(error)),
        }
    }
}
