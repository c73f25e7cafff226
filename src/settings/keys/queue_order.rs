//! The setting for the order of the broker names in a route.

use strum::{Display, EnumString};

use crate::settings::Settings;

pub(in crate::settings) const KEY: &str = "namesrv.queueOrder";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Display, EnumString)]
#[strum(serialize_all = "lowercase")]
pub(crate) enum QueueOrder {
    /// As in the hash tables of Java's NameServer.
    #[default]
    Java,
    Name,
}

impl Settings {
    pub(in crate::settings) fn queue_order(&self) -> QueueOrder {
        self.stored(KEY).unwrap_or_default()
    }
}
