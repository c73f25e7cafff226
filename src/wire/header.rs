//! Reads and writes the header of a frame (`RemotingCommand`).
//!
//! Invariant: both encodings give the same [`Header`]. Ext fields behave like Java's map: if a key
//! occurs several times, the last value counts, and null counts as missing. `language`, `remark`
//! and `serializeTypeCurrentRPC` do not matter to a NameServer; they are checked as in Java and
//! then dropped.

mod binary;
mod json;

use std::borrow::Cow;

use smallvec::SmallVec;
use thiserror::Error;

use super::codes;
use super::frame::{self, Frame, FrameLimits, Framing, SerializeType};

/// A request header, borrowed from its frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header<'a> {
    pub code: i32,
    /// Version of the sender as a number of `MQVersion`; 0 if missing.
    pub version: i32,
    /// Number that connects a response with its request; 0 if missing. Java uses an arbitrary
    /// number then.
    pub opaque: i32,
    /// Bit 0: response. Bit 1: one-way request.
    pub flag: i32,
    /// The encoding of the header.
    pub serialize: SerializeType,
    pub ext: ExtFields<'a>,
}

impl<'a> Header<'a> {
    /// A header in which all fields are missing.
    #[inline]
    pub(crate) fn empty(serialize: SerializeType) -> Self {
        Self {
            code: 0,
            version: 0,
            opaque: 0,
            flag: 0,
            serialize,
            ext: ExtFields::default(),
        }
    }

    /// Parses the header of `frame`.
    #[inline]
    pub fn parse(frame: &Frame<'a>, limits: &FrameLimits) -> Result<Self, HeaderError> {
        match frame.serialize {
            SerializeType::Json => json::parse(frame.header, limits),
            SerializeType::RocketMq => binary::parse(frame.header, limits),
        }
    }

    /// Whether the frame is a response. The server ignores those, whatever bit 1 says.
    pub fn is_response(&self) -> bool {
        self.flag & codes::FLAG_RESPONSE != 0
    }

    /// Whether the sender wants no response.
    pub fn is_oneway(&self) -> bool {
        self.flag & codes::FLAG_ONEWAY != 0
    }
}

/// The ext fields, in the order in which they were sent. If a key occurs several times, the last
/// value counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExtFields<'a> {
    /// Key and value of each field whose value is not null.
    pub fields: SmallVec<(Cow<'a, str>, Cow<'a, str>), 10>,
}

impl ExtFields<'_> {
    /// The value of `key`. Upper and lower case differ.
    #[inline]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.fields
            .iter()
            .rev()
            .find(|(k, _)| k == key)
            .map(|(_, v)| &**v)
    }
}

/// Why a header is invalid. The connection is then closed without a response, as in Java.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum HeaderError {
    /// Not a JSON object that fastjson would accept.
    #[error("malformed JSON header")]
    Json,
    #[error("header is not UTF-8")]
    Utf8,
    /// `code`, `flag`, `opaque`, `version` or `language` has a value that Java does not accept.
    #[error("header field {0} has a bad value")]
    Field(&'static str),
    /// More ext fields than allowed.
    #[error("too many ext fields")]
    ExtFields,
    /// Nested deeper than allowed.
    #[error("header nested too deeply")]
    Depth,
    /// The binary header is too short, or a length in it is too large.
    #[error("malformed binary header")]
    Binary,
}

/// The fields of a header to write. The language is always `JAVA`.
#[derive(Clone, Copy, Debug, Default)]
pub struct HeaderFields<'a> {
    pub code: i32,
    /// Version of the sender as a number of `MQVersion`.
    pub version: i32,
    /// Number that connects a response with its request.
    pub opaque: i32,
    /// Bit 0: response. Bit 1: one-way request.
    pub flag: i32,
    /// Not written if `None`.
    pub remark: Option<&'a str>,
    /// Written in this order. In JSON, `None` writes nothing and an empty list writes an empty
    /// object. In binary, both are the same.
    pub ext: Option<&'a [(&'a str, &'a str)]>,
}

/// Why a request cannot be written. The output is unchanged then.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum EncodeError {
    /// A key is too long for the binary encoding.
    #[error("ext key of {0} bytes is too long for a binary header")]
    Key(usize),
    /// The frame is longer than Java peers accept.
    #[error("frame is too long")]
    Frame,
}

/// Appends a request as Java writes it. In the binary encoding, code and version are cut to 16
/// bits. Used for requests to brokers and other NameServers, and by tools and tests.
pub fn encode_request(
    out: &mut Vec<u8>,
    serialize: SerializeType,
    fields: &HeaderFields<'_>,
    body: &[u8],
) -> Result<(), EncodeError> {
    if serialize == SerializeType::RocketMq {
        let mut keys = fields
            .ext
            .unwrap_or_default()
            .iter()
            .map(|(key, _)| key.len());
        if let Some(key_bytes) = keys.find(|bytes| *bytes > binary::MAX_KEY_BYTES) {
            return Err(EncodeError::Key(key_bytes));
        }
    }
    let start = frame::open(out);
    write_header(out, serialize, fields);
    let header_end = out.len();
    out.extend_from_slice(body);
    if frame::close(out, start, header_end, 0, Framing::new(serialize)) {
        return Ok(());
    }
    out.truncate(start);
    Err(EncodeError::Frame)
}

pub(super) fn write_header(out: &mut Vec<u8>, serialize: SerializeType, fields: &HeaderFields<'_>) {
    match serialize {
        SerializeType::Json => json::write(out, fields),
        SerializeType::RocketMq => binary::write(out, fields),
    }
}

/// Collects ext fields with the result of Java's `HashMap`, but in the order in which they were
/// sent. It fills the list in its final place, because moving such a large list costs more than
/// filling it.
pub(super) struct FieldList<'f, 'a> {
    ext: &'f mut ExtFields<'a>,
    /// Keys with a null value, each with the number of fields before it.
    nulls: Vec<(Cow<'a, str>, usize)>,
    /// Number of further fields that are allowed.
    left: usize,
}

impl<'f, 'a> FieldList<'f, 'a> {
    /// Fills `ext`, which must be empty.
    pub(super) fn new(ext: &'f mut ExtFields<'a>, limits: &FrameLimits) -> Self {
        Self {
            ext,
            nulls: Vec::new(),
            left: limits.ext_fields,
        }
    }

    /// Adds an entry; `None` is null.
    #[inline(always)]
    pub(super) fn push(
        &mut self,
        key: Cow<'a, str>,
        value: Option<Cow<'a, str>>,
    ) -> Result<(), HeaderError> {
        self.left = self.left.checked_sub(1).ok_or(HeaderError::ExtFields)?;
        match value {
            Some(value) => self.ext.fields.push((key, value)),
            None => self.nulls.push((key, self.ext.fields.len())),
        }
        Ok(())
    }

    /// Removes fields that a later null replaces.
    #[inline]
    pub(super) fn finish(mut self) {
        if !self.nulls.is_empty() {
            self.drop_replaced_by_null();
        }
    }

    #[cold]
    fn drop_replaced_by_null(&mut self) {
        let Self { ext, nulls, .. } = self;
        nulls.sort_unstable();
        let mut index = 0;
        ext.fields.retain(|(key, _)| {
            let here = index;
            index += 1;
            let end = nulls.partition_point(|(null_key, _)| null_key <= key);
            let last_null = end.checked_sub(1).map(|last| &nulls[last]);
            !last_null.is_some_and(|(null_key, before)| null_key == key && *before > here)
        });
    }
}

#[cfg(test)]
mod tests;
