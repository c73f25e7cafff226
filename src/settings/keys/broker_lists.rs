//! The settings that decide which brokers get only the changes of the broker list (106).

use std::fmt;
use std::str::FromStr;

use strum::{Display, EnumString};

use crate::settings::text::list_items;
use crate::settings::values::InvalidFormat;
use crate::wire::codes::version::V5_0_0;

/// The brokers of 5.0 up to this minor release are known to merge lists. No patch release has ever changed that code.
/// `docs/reference/broker-lists.md` says what to check before raising it.
const LAST_CHECKED_MINOR: u8 = 5;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Display, EnumString)]
#[strum(serialize_all = "lowercase")]
pub(crate) enum BrokerLists {
    /// The changes of a large list, and of any list instead of `SYSTEM_BUSY`. Otherwise the full list.
    #[default]
    Auto,
    Changes,
    /// The full list, or `SYSTEM_BUSY`.
    Full,
}

/// The releases whose Java brokers merge each list into their table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MergingReleases {
    /// The minor and patch numbers of those that the user has added.
    vouched: Vec<(u8, u8)>,
}

impl MergingReleases {
    /// `version` is a number of `MQVersion`, in which each release follows its snapshot.
    pub(crate) fn contains(&self, version: i32) -> bool {
        let number = |(minor, patch): (u8, u8)| V5_0_0 + 2 * i32::from(10 * minor + patch);
        let is_checked = (V5_0_0..=number((LAST_CHECKED_MINOR, 9))).contains(&version)
            && (version - V5_0_0) % 2 == 0;
        is_checked || self.vouched.iter().any(|it| number(*it) == version)
    }
}

impl FromStr for MergingReleases {
    type Err = InvalidFormat;

    fn from_str(list: &str) -> Result<Self, InvalidFormat> {
        let vouched: Option<_> = list_items(list).map(parse_release).collect();
        Ok(Self {
            vouched: vouched.ok_or(InvalidFormat)?,
        })
    }
}

impl fmt::Display for MergingReleases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self
            .vouched
            .iter()
            .map(|(minor, patch)| format!("5.{minor}.{patch}"));
        f.write_str(&Vec::from_iter(names).join(","))
    }
}

/// The minor and patch numbers. `MQVersion` has no release after 5.9.9.
fn parse_release(name: &str) -> Option<(u8, u8)> {
    match name.strip_prefix("5.")?.as_bytes() {
        [minor @ b'0'..=b'9', b'.', patch @ b'0'..=b'9'] => Some((minor - b'0', patch - b'0')),
        _ => None,
    }
}
