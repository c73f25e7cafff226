//! The routing tables. They use no clock, socket or thread.
//!
//! The same commands with the same times give the same tables on every machine (`RouteInfoManager`
//! without its locks, clock and sockets). One writer owns the [`table::Table`] and publishes
//! [`snapshot::Snapshot`]s, which all cores read.
//!
//! Invariants:
//! - a member of a group and its live entry exist together: whatever removes the one removes the
//!   other in the same command;
//! - a group has at least one member; a topic has at least one queue entry, and each belongs to
//!   an existing group; a cluster has at least one broker name;
//! - the cost of a command is that of what it changes, never that of the tables.
//!
//! A snapshot has no responses of narrow routes: a read joins fragments, and each core keeps its most
//! recent results (`read/recent.rs`). The times of heartbeats are outside too (see [`liveness`]).

pub mod collections;
pub mod command;
pub mod kv;
pub mod liveness;
pub mod read;
pub mod recovery;
#[cfg(feature = "server")]
pub(crate) mod silence;
pub mod snapshot;
pub mod table;
pub mod topics;
// Public only for the simulation.
pub mod writer;

use std::sync::{Arc, OnceLock};

use bytes::Bytes;

/// A name or address. Clones share the text.
pub type Name = Arc<str>;

/// The time, as the caller passes it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Milliseconds on a clock that never jumps. Timeouts use it.
    pub mono_ms: u64,
    /// Milliseconds since 1970, for timestamps in responses.
    pub wall_ms: i64,
}

impl Now {
    /// Wall clock minus monotonic clock.
    pub(crate) fn wall_offset_ms(&self) -> i64 {
        self.wall_ms.saturating_sub_unsigned(self.mono_ms)
    }
}

/// The two JSON formats of responses. Clients before 4.9.4 parse `brokerAddrs` by splitting its text,
/// and need integer keys without quotes. Standard JSON parsers need quotes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonFormat {
    /// fastjson's default: integer keys have no quotes, and text is not escaped more than
    /// necessary.
    Legacy,
    /// Integer keys have quotes, and the result is ASCII: fastjson's `BrowserCompatible`, with
    /// sorted keys.
    Standard,
}

impl JsonFormat {
    /// Appends `text` as a JSON string of this form.
    pub(crate) fn write_string(self, out: &mut Vec<u8>, text: &str) {
        match self {
            Self::Legacy => crate::wire::fastjson::write_string(out, text),
            Self::Standard => crate::wire::fastjson::write_string_standard(out, text),
        }
    }

    pub(crate) fn write_long(self, out: &mut Vec<u8>, value: i64) {
        match self {
            Self::Legacy => crate::wire::fastjson::write_i64(out, value),
            Self::Standard => crate::wire::fastjson::write_i64_standard(out, value),
        }
    }

    /// Appends an integer key with its colon.
    pub(crate) fn write_key(self, out: &mut Vec<u8>, key: i64) {
        let mut digits = std::fmt::NumBuffer::new();
        let digits = key.format_into(&mut digits).as_bytes();
        match self {
            Self::Legacy => out.extend_from_slice(digits),
            Self::Standard => {
                out.push(b'"');
                out.extend_from_slice(digits);
                out.push(b'"');
            }
        }
        out.push(b':');
    }
}

/// One value for each [`JsonFormat`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PerFormat<T> {
    legacy: T,
    standard: T,
}

impl<T> PerFormat<T> {
    pub(crate) fn new(make: impl Fn(JsonFormat) -> T) -> Self {
        Self {
            legacy: make(JsonFormat::Legacy),
            standard: make(JsonFormat::Standard),
        }
    }

    pub fn get(&self, format: JsonFormat) -> &T {
        match format {
            JsonFormat::Legacy => &self.legacy,
            JsonFormat::Standard => &self.standard,
        }
    }
}

/// A large response body. It is made when the first request needs it, and then shared. When its
/// content changes, the writer replaces it by an empty one.
#[derive(Debug, Default)]
pub struct SharedBody(OnceLock<Bytes>);

impl SharedBody {
    /// The body, if it has been made.
    pub fn get(&self) -> Option<&Bytes> {
        self.0.get()
    }

    /// Stores a body. If two were made at the same time, the first one stays.
    pub(crate) fn set(&self, body: Bytes) {
        let _ = self.0.set(body);
    }
}
