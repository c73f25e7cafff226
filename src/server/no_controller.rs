//! Takes the place of the controller in a build without it. The settings of such a build never ask for one.

use std::net::IpAddr;

use super::outgoing::ClientTls;
use super::shared::SharedRef;

pub(super) enum Controller {}

impl Controller {
    pub(super) fn start(
        _: &SharedRef,
        _: IpAddr,
        _: Option<ClientTls>,
    ) -> Result<Option<Self>, String> {
        Ok(None)
    }

    pub(super) fn stop(&self) {
        match *self {}
    }

    pub(super) fn is_finished(&self) -> bool {
        match *self {}
    }
}
