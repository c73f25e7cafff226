//! The compact binary header (`RocketMQSerializable`).
//!
//! ```text
//!  0      2      3         5        9      13          17
//!  +------+------+---------+--------+------+-----------+--------+--------+---------+
//!  | code | lang | version | opaque | flag | remarkLen | remark | extLen | ext map |
//!  +------+------+---------+--------+------+-----------+--------+--------+---------+
//!    i16    u8     i16       i32      i32    i32                  i32
//!  ext map: { keyLen i16, key, valueLen i32, value } until extLen bytes are used up
//! ```
//!
//! Invariant: no length reaches beyond the block that contains it. In Java a wrong length can reach
//! into the body, which is then read from a wrong position. A length of 0 means null (since 4.9.4),
//! so an empty ext value counts as missing. Deliberately absent: the language, which a NameServer
//! does not need and for which Java accepts any byte.

use std::borrow::Cow;

use super::{ExtFields, FieldList, Header, HeaderError, HeaderFields};
use crate::wire::frame::{FrameLimits, SerializeType};

/// Longest key: its length is a signed 16-bit number.
pub(super) const MAX_KEY_BYTES: usize = i16::MAX as usize;

/// `LanguageCode.JAVA`.
const LANGUAGE_JAVA: u8 = 0;

/// Parses a binary header. Bytes after the map are ignored; Java does the same if the frame has no
/// body.
pub(super) fn parse<'a>(bytes: &'a [u8], limits: &FrameLimits) -> Result<Header<'a>, HeaderError> {
    let mut header = Header::empty(SerializeType::RocketMq);
    let mut rest = bytes;
    header.code = take_i16(&mut rest)?.into();
    let _language = take::<1>(&mut rest)?;
    header.version = take_i16(&mut rest)?.into();
    header.opaque = take_i32(&mut rest)?;
    header.flag = take_i32(&mut rest)?;
    let remark_bytes = take_i32(&mut rest)?;
    let _remark = take_slice(&mut rest, i64::from(remark_bytes))?;
    // For Java, a negative length of the map means that there is none. All other lengths must not
    // be negative.
    let ext_bytes = take_i32(&mut rest)?.max(0);
    let map = take_slice(&mut rest, i64::from(ext_bytes))?;
    parse_ext(map, limits, &mut header.ext)?;
    Ok(header)
}

/// Writes a binary header. As in Java, code and version are cut to 16 bits, and null is written as
/// empty text. Keys must not be longer than [`MAX_KEY_BYTES`].
pub(super) fn write(out: &mut Vec<u8>, fields: &HeaderFields<'_>) {
    out.extend_from_slice(&(fields.code as i16).to_be_bytes());
    out.push(LANGUAGE_JAVA);
    out.extend_from_slice(&(fields.version as i16).to_be_bytes());
    out.extend_from_slice(&fields.opaque.to_be_bytes());
    out.extend_from_slice(&fields.flag.to_be_bytes());
    write_text(out, fields.remark.unwrap_or_default());
    let length_at = out.len();
    out.extend_from_slice(&[0; 4]);
    for (key, value) in fields.ext.unwrap_or_default() {
        out.extend_from_slice(&(key.len() as i16).to_be_bytes());
        out.extend_from_slice(key.as_bytes());
        write_text(out, value);
    }
    let ext_bytes = (out.len() - length_at - 4) as i32;
    out[length_at..length_at + 4].copy_from_slice(&ext_bytes.to_be_bytes());
}

/// A text whose length does not fit into 32 bits makes the frame too long, and
/// [`crate::wire::frame::close`] refuses it.
fn write_text(out: &mut Vec<u8>, text: &str) {
    out.extend_from_slice(&(text.len() as i32).to_be_bytes());
    out.extend_from_slice(text.as_bytes());
}

fn parse_ext<'a>(
    map: &'a [u8],
    limits: &FrameLimits,
    ext: &mut ExtFields<'a>,
) -> Result<(), HeaderError> {
    let mut fields = FieldList::new(ext, limits);
    let mut rest = map;
    while !rest.is_empty() {
        let key_bytes = take_i16(&mut rest)?;
        let key = take_slice(&mut rest, i64::from(key_bytes))?;
        let value_bytes = take_i32(&mut rest)?;
        let value = take_slice(&mut rest, i64::from(value_bytes))?;
        let is_missing = key.is_empty() || value.is_empty();
        fields.push(text(key), (!is_missing).then(|| text(value)))?;
    }
    fields.finish();
    Ok(())
}

/// As in Java, invalid UTF-8 becomes U+FFFD.
fn text(bytes: &[u8]) -> Cow<'_, str> {
    // This is faster than `from_utf8_lossy`, because it checks several bytes at a time.
    match str::from_utf8(bytes) {
        Ok(text) => Cow::Borrowed(text),
        Err(_) => String::from_utf8_lossy(bytes),
    }
}

fn take_i16(rest: &mut &[u8]) -> Result<i16, HeaderError> {
    Ok(i16::from_be_bytes(take(rest)?))
}

fn take_i32(rest: &mut &[u8]) -> Result<i32, HeaderError> {
    Ok(i32::from_be_bytes(take(rest)?))
}

fn take<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], HeaderError> {
    let (first, tail) = rest.split_first_chunk::<N>().ok_or(HeaderError::Binary)?;
    *rest = tail;
    Ok(*first)
}

/// Fails if the length is negative or larger than the rest of the block.
fn take_slice<'a>(rest: &mut &'a [u8], length: i64) -> Result<&'a [u8], HeaderError> {
    let length = usize::try_from(length).map_err(|_| HeaderError::Binary)?;
    let (first, tail) = rest.split_at_checked(length).ok_or(HeaderError::Binary)?;
    *rest = tail;
    Ok(first)
}
