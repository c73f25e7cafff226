//! Writes responses, byte for byte as Java 5.3.3 does.
//!
//! Invariant: an [`Output`] contains only complete frames, and none that is too long for Java
//! peers. A frame is written directly into the output, and its length is filled in afterwards.
//! Deliberately absent: the meaning of codes and remarks (see `session`), and sending.

use std::io::IoSlice;

use bytes::Bytes;
use smallvec::SmallVec;

use super::codes::{FLAG_RESPONSE, remark, response, version};
use super::fastjson::write_i32;
use super::frame::{self, Framing, SerializeType};
use super::header::{HeaderFields, write_header};

/// Bytes to send. Small responses are in one buffer. Large bodies that many connections share are
/// not copied; they are kept separately, with their position.
#[derive(Debug, Default)]
pub struct Output {
    /// All bytes except the shared bodies.
    pub buf: Vec<u8>,
    /// Shared bodies, each with its position in `buf`, ascending.
    pub shared: Vec<(usize, Bytes)>,
    /// Number of responses that were too large for peers and were replaced by an error.
    pub too_large: u64,
}

/// The ext fields of a response. A missing `extFields` and an empty one differ in the frame.
#[derive(Clone, Copy, Debug)]
pub enum ReplyExt<'a> {
    /// No `extFields`.
    None,
    /// `extFields` with these fields in this order, even if there are none.
    Fields(&'a [(&'a str, &'a str)]),
}

/// Whether a response was written as intended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "count answers that were replaced by an error"]
pub enum ReplySize {
    Fits,
    /// The frame would be too long for Java peers. A response with `SYSTEM_ERROR` was written instead.
    TooLarge,
}

impl Output {
    /// Appends a response. `body` must only append to the buffer.
    #[inline]
    pub fn reply(
        &mut self,
        serialize: SerializeType,
        opaque: i32,
        code: i32,
        remark: Option<&str>,
        ext: ReplyExt<'_>,
        body: impl FnOnce(&mut Vec<u8>),
    ) -> ReplySize {
        self.reply_framed(Framing::new(serialize), opaque, code, remark, ext, body)
    }

    /// [`Output::reply`] for peers that may accept more than Java's default.
    #[inline]
    pub(crate) fn reply_framed(
        &mut self,
        framing: Framing<'_>,
        opaque: i32,
        code: i32,
        remark: Option<&str>,
        ext: ReplyExt<'_>,
        body: impl FnOnce(&mut Vec<u8>),
    ) -> ReplySize {
        let serialize = framing.serialize;
        let start = frame::open(&mut self.buf);
        write_reply_header(&mut self.buf, serialize, opaque, code, remark, ext);
        let header_end = self.buf.len();
        body(&mut self.buf);
        if frame::close(&mut self.buf, start, header_end, 0, framing) {
            return ReplySize::Fits;
        }
        self.replace_too_large(start, serialize, opaque)
    }

    /// Appends a response whose body is in parts that are shared with other connections, and not copied.
    pub(crate) fn reply_shared(
        &mut self,
        framing: Framing<'_>,
        opaque: i32,
        code: i32,
        remark: Option<&str>,
        ext: ReplyExt<'_>,
        parts: impl IntoIterator<Item = Bytes>,
    ) -> ReplySize {
        let serialize = framing.serialize;
        let (start, earlier) = (frame::open(&mut self.buf), self.shared.len());
        write_reply_header(&mut self.buf, serialize, opaque, code, remark, ext);
        let header_end = self.buf.len();
        let mut body_bytes = 0;
        for part in parts.into_iter().filter(|part| !part.is_empty()) {
            body_bytes += part.len();
            self.shared.push((header_end, part));
        }
        if !frame::close(&mut self.buf, start, header_end, body_bytes, framing) {
            self.shared.truncate(earlier);
            return self.replace_too_large(start, serialize, opaque);
        }
        ReplySize::Fits
    }

    /// Number of bytes to send, including shared bodies.
    pub fn len(&self) -> usize {
        self.buf.len()
            + self
                .shared
                .iter()
                .map(|(_, body)| body.len())
                .sum::<usize>()
    }

    /// There is nothing to send.
    pub fn is_empty(&self) -> bool {
        self.buf.is_empty() && self.shared.is_empty()
    }

    /// Removes all content, but keeps the memory of the buffer.
    pub fn clear(&mut self) {
        self.buf.clear();
        self.shared.clear();
    }

    /// The bytes after the first `skip_bytes`, as slices for one call of the kernel, which takes at
    /// most 1,024 of them.
    pub fn io_slices(&self, skip_bytes: usize) -> SmallVec<IoSlice<'_>, 8> {
        let mut slices = SmallVec::new();
        let mut skip = skip_bytes;
        let mut push = |segment| {
            let rest = skip_front(segment, &mut skip);
            if !rest.is_empty() {
                slices.push(IoSlice::new(rest));
            }
        };
        let mut from = 0;
        for (at, body) in &self.shared {
            push(&self.buf[from..*at]);
            push(body);
            from = *at;
        }
        push(&self.buf[from..]);
        slices
    }

    /// Moves the bytes after the first `sent_bytes` to a new output, and clears this one. For a
    /// shared buffer after an incomplete send.
    pub fn take_unsent(&mut self, sent_bytes: usize) -> Self {
        let mut unsent = Self::default();
        let mut skip = sent_bytes;
        let mut from = 0;
        for (at, body) in self.shared.drain(..) {
            unsent
                .buf
                .extend_from_slice(skip_front(&self.buf[from..at], &mut skip));
            from = at;
            if skip < body.len() {
                unsent.shared.push((unsent.buf.len(), body.slice(skip..)));
            }
            skip = skip.saturating_sub(body.len());
        }
        unsent
            .buf
            .extend_from_slice(skip_front(&self.buf[from..], &mut skip));
        self.buf.clear();
        unsent
    }

    #[cold]
    pub(crate) fn replace_too_large(
        &mut self,
        start: usize,
        serialize: SerializeType,
        opaque: i32,
    ) -> ReplySize {
        self.buf.truncate(start);
        let (code, text) = (response::SYSTEM_ERROR, Some(remark::ANSWER_TOO_LARGE));
        // This response is short, so its result need not be checked.
        let _ = self.reply(serialize, opaque, code, text, ReplyExt::None, |_| ());
        ReplySize::TooLarge
    }
}

/// The bytes of `segment` after the first `skip`. Reduces `skip` by the bytes that were skipped.
fn skip_front<'a>(segment: &'a [u8], skip: &mut usize) -> &'a [u8] {
    let skipped = segment.len().min(*skip);
    *skip -= skipped;
    &segment[skipped..]
}

/// Most responses have the same header except for `opaque`, so its other bytes are constants.
#[inline]
fn write_reply_header(
    out: &mut Vec<u8>,
    serialize: SerializeType,
    opaque: i32,
    code: i32,
    remark: Option<&str>,
    ext: ReplyExt<'_>,
) {
    const BEFORE_OPAQUE: &[u8] = br#"{"code":0,"flag":1,"language":"JAVA","opaque":"#;
    const AFTER_OPAQUE: &[u8] = br#","serializeTypeCurrentRPC":"JSON","version":479}"#;
    let ext = match ext {
        ReplyExt::None => None,
        ReplyExt::Fields(fields) => Some(fields),
    };
    let is_plain = code == response::SUCCESS && remark.is_none() && ext.is_none();
    if is_plain && serialize == SerializeType::Json {
        out.extend_from_slice(BEFORE_OPAQUE);
        write_i32(out, opaque);
        out.extend_from_slice(AFTER_OPAQUE);
        return;
    }
    let fields = HeaderFields {
        code,
        version: version::V5_3_3,
        opaque,
        flag: FLAG_RESPONSE,
        remark,
        ext,
    };
    write_header(out, serialize, &fields);
}

#[cfg(test)]
mod tests;
