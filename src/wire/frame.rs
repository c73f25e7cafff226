//! Splits received bytes into frames (`NettyDecoder`, `RemotingCommand.decode`).
//!
//! Invariant: the first 8 bytes show whether a frame is valid, so the server never waits for or
//! stores the rest of an invalid one. Deliberately absent: the receive buffer, TLS and PROXY bytes
//! before the first frame, and recovery after an error, because the connection is closed then.

use strum::{Display, EnumString};
use thiserror::Error;

/// Size of the length field.
pub const LENGTH_BYTES: usize = 4;
/// Size of the part before the header: length field, type, and length of the header.
pub const HEAD_BYTES: usize = 8;
/// Largest `length` that Java peers accept with their default limit of 16 MiB, which applies to
/// `length + 4` (`NettyDecoder`, `com.rocketmq.remoting.frameMaxLength`).
pub const MAX_LENGTH: usize = 16_777_212;

/// Size of the field with the type and the length of the header. `length` includes it.
const HEADER_WORD_BYTES: u32 = 4;

/// Encoding of a header (`SerializeType`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Display, EnumString)]
#[strum(serialize_all = "UPPERCASE")]
pub enum SerializeType {
    #[default]
    Json,
    /// The compact binary format.
    RocketMq,
}

impl SerializeType {
    /// The value in the frame.
    pub const fn byte(self) -> u8 {
        match self {
            Self::Json => 0,
            Self::RocketMq => 1,
        }
    }
}

/// Limits for one frame; see `settings::limits`.
#[derive(Clone, Copy, Debug)]
pub struct FrameLimits {
    /// Size of a frame with its length field: Java's `com.rocketmq.remoting.frameMaxLength`.
    pub frame_bytes: usize,
    /// Size of one header.
    pub header_bytes: usize,
    /// Number of ext fields in one header.
    pub ext_fields: usize,
}

impl FrameLimits {
    pub const DEFAULT: Self = Self {
        frame_bytes: 16 * 1024 * 1024,
        header_bytes: 1024 * 1024,
        ext_fields: 1024,
    };
}

/// How frames are written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Framing<'a> {
    pub(crate) serialize: SerializeType,
    /// They can only raise [`MAX_LENGTH`]: a lower limit protects the server, not its peers.
    pub(crate) limits: &'a FrameLimits,
}

impl Framing<'_> {
    /// For peers with Java's default limit.
    pub(super) const fn new(serialize: SerializeType) -> Self {
        let limits = &FrameLimits::DEFAULT;
        Self { serialize, limits }
    }
}

/// One complete frame. It borrows from the received bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    /// Encoding of the header.
    pub serialize: SerializeType,
    pub header: &'a [u8],
    /// The body; empty if there is none.
    pub body: &'a [u8],
    /// Size of the whole frame, including its length field.
    pub total_bytes: usize,
}

/// Why a frame is invalid. The connection is then closed without a response, as in Java.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum FrameError {
    /// `length + 4` exceeds the limit.
    #[error("{}", explain_length(*.0))]
    TooLong(u64),
    /// `length` is too small for a header.
    #[error("frame length {0} leaves no room for a header")]
    TooShort(u32),
    /// The header exceeds its limit.
    #[error("header of {0} bytes is over the limit")]
    HeaderTooLong(u32),
    /// The header is longer than the frame.
    #[error("header of {0} bytes is longer than its frame")]
    HeaderBeyondFrame(u32),
    /// The type byte is neither 0 nor 1.
    #[error("unknown serialize type {0}")]
    SerializeType(u8),
}

/// The first four bytes of HTTP decode to a length of over a gigabyte. The message then names the
/// protocol, because raising `frameMaxLength` would not help.
fn explain_length(total_bytes: u64) -> String {
    let length = total_bytes.saturating_sub(LENGTH_BYTES as u64);
    let protocol = match &u32::try_from(length).unwrap_or(0).to_be_bytes() {
        b"PRI " => "HTTP/2; a gRPC client must connect to a RocketMQ proxy",
        b"GET " | b"HEAD" | b"POST" | b"PUT " | b"HTTP" => "HTTP",
        _ => {
            let key = "com.rocketmq.remoting.frameMaxLength";
            return format!("frame of {total_bytes} bytes exceeds the limit ({key})");
        }
    };
    format!("the peer does not use RocketMQ's remoting protocol, but {protocol}")
}

/// Returns the frame at the start of `input`, or `None` if it is not complete.
///
/// An invalid length is reported after 4 bytes, an invalid type or header length after 8. An empty
/// header is accepted here; parsing it fails later.
#[inline]
pub fn cut<'a>(input: &'a [u8], limits: &FrameLimits) -> Result<Option<Frame<'a>>, FrameError> {
    let Some(head) = cut_head(input, limits)? else {
        return Ok(None);
    };
    let body = input.get(HEAD_BYTES + head.header.len()..head.total_bytes);
    Ok(body.map(|body| Frame { body, ..head }))
}

/// Returns the frame at the start of `input` as soon as its header is complete, without its body.
/// For bodies that are ignored.
#[inline]
pub fn cut_head<'a>(
    input: &'a [u8],
    limits: &FrameLimits,
) -> Result<Option<Frame<'a>>, FrameError> {
    let Some((length_word, rest)) = input.split_first_chunk::<LENGTH_BYTES>() else {
        return Ok(None);
    };
    let length = check_length(*length_word, limits)?;
    let Some((header_word, rest)) = rest.split_first_chunk::<4>() else {
        return Ok(None);
    };
    let (serialize, header_bytes) = check_header_word(*header_word, length, limits)?;
    Ok(rest.get(..header_bytes).map(|header| Frame {
        serialize,
        header,
        body: &[],
        total_bytes: LENGTH_BYTES + length as usize,
    }))
}

/// Size of the whole frame at the start of `input`, as soon as 4 bytes are there. Reports the same
/// errors as [`cut`], equally early.
#[inline]
pub fn announced_bytes(input: &[u8], limits: &FrameLimits) -> Result<Option<usize>, FrameError> {
    let Some((length_word, rest)) = input.split_first_chunk::<LENGTH_BYTES>() else {
        return Ok(None);
    };
    let length = check_length(*length_word, limits)?;
    if let Some(header_word) = rest.first_chunk::<4>() {
        check_header_word(*header_word, length, limits)?;
    }
    Ok(Some(LENGTH_BYTES + length as usize))
}

/// Begins a frame: reserves [`HEAD_BYTES`] and returns their position. Write header and body after
/// them, and then call [`close`].
#[inline]
pub(super) fn open(out: &mut Vec<u8>) -> usize {
    let start = out.len();
    out.extend_from_slice(&[0; HEAD_BYTES]);
    start
}

/// Completes the frame at `start`: fills in its lengths. The header ends at `header_end`. The body
/// is the rest of `out`, plus `shared_bytes` that are stored elsewhere. Returns false and changes
/// nothing if the frame is too long.
#[inline]
pub(super) fn close(
    out: &mut [u8],
    start: usize,
    header_end: usize,
    shared_bytes: usize,
    framing: Framing<'_>,
) -> bool {
    let length = out.len() - start - LENGTH_BYTES + shared_bytes;
    let header_bytes = header_end - start - HEAD_BYTES;
    // The length of a header has three bytes, whatever the limit of the frame is.
    if length > MAX_LENGTH
        && (LENGTH_BYTES + length > framing.limits.frame_bytes || header_bytes > MAX_LENGTH)
    {
        return false;
    }
    let header_word = header_bytes as u32 | u32::from(framing.serialize.byte()) << 24;
    let head = &mut out[start..start + HEAD_BYTES];
    head[..LENGTH_BYTES].copy_from_slice(&(length as u32).to_be_bytes());
    head[LENGTH_BYTES..].copy_from_slice(&header_word.to_be_bytes());
    true
}

/// As in `LengthFieldBasedFrameDecoder`, `length` is unsigned.
#[inline]
fn check_length(word: [u8; 4], limits: &FrameLimits) -> Result<u32, FrameError> {
    let length = u32::from_be_bytes(word);
    let total_bytes = u64::from(length) + LENGTH_BYTES as u64;
    if total_bytes > limits.frame_bytes as u64 {
        return Err(FrameError::TooLong(total_bytes));
    }
    if length < HEADER_WORD_BYTES {
        return Err(FrameError::TooShort(length));
    }
    Ok(length)
}

#[inline]
fn check_header_word(
    word: [u8; 4],
    length: u32,
    limits: &FrameLimits,
) -> Result<(SerializeType, usize), FrameError> {
    let [type_byte, high, middle, low] = word;
    let serialize = match type_byte {
        0 => SerializeType::Json,
        1 => SerializeType::RocketMq,
        other => return Err(FrameError::SerializeType(other)),
    };
    let header_bytes = u32::from_be_bytes([0, high, middle, low]);
    if header_bytes > length - HEADER_WORD_BYTES {
        return Err(FrameError::HeaderBeyondFrame(header_bytes));
    }
    if header_bytes as usize > limits.header_bytes {
        return Err(FrameError::HeaderTooLong(header_bytes));
    }
    Ok((serialize, header_bytes as usize))
}

#[cfg(test)]
mod tests {
    #![allow(
        clippy::unwrap_used,
        reason = "a failed unwrap is the failure of the test"
    )]

    use proptest::prelude::*;

    use super::*;

    const LIMITS: FrameLimits = FrameLimits::DEFAULT;

    #[test]
    fn a_frame_is_cut_into_header_and_body() {
        let input = b"\0\0\0\x09\x01\0\0\x02abxyz\0\0";
        let frame = cut(input, &LIMITS).unwrap().unwrap();
        assert_eq!(frame.serialize, SerializeType::RocketMq);
        assert_eq!((frame.header, frame.body), (&b"ab"[..], &b"xyz"[..]));
        assert_eq!(frame.total_bytes, 13);
    }

    #[test]
    fn an_incomplete_frame_waits_and_announces_its_size() {
        let input = b"\0\0\0\x09\0\0\0\x02abxyz";
        for end in 0..input.len() {
            assert_eq!(cut(&input[..end], &LIMITS), Ok(None), "{end} bytes");
            let announced = if end < 4 { None } else { Some(13) };
            assert_eq!(
                announced_bytes(&input[..end], &LIMITS),
                Ok(announced),
                "{end} bytes"
            );
        }
    }

    #[test]
    fn an_empty_header_is_still_a_frame() {
        for (type_byte, serialize) in [(0, SerializeType::Json), (1, SerializeType::RocketMq)] {
            let input = [0, 0, 0, 4, type_byte, 0, 0, 0];
            let frame = Frame {
                serialize,
                header: b"",
                body: b"",
                total_bytes: 8,
            };
            assert_eq!(cut(&input, &LIMITS), Ok(Some(frame)));
        }
    }

    #[test]
    fn other_protocols_are_named() {
        let why = |start: &[u8]| cut(start, &LIMITS).unwrap_err().to_string();
        assert!(why(b"PRI * HTTP/2.0").contains("gRPC"));
        assert!(why(b"GET /readyz").ends_with("but HTTP"));
        assert!(why(b"\x02\0\0\0").starts_with("frame of 33554436 bytes"));
    }

    #[test]
    fn bad_lengths_are_refused_from_four_bytes_on() {
        for length in 0..4u32 {
            refuse(&length.to_be_bytes(), FrameError::TooShort(length));
        }
        for length in [16_777_213u32, 0x4745_5420, 0x8000_0000, u32::MAX] {
            refuse(
                &length.to_be_bytes(),
                FrameError::TooLong(u64::from(length) + 4),
            );
        }
        let largest = u32::try_from(MAX_LENGTH).unwrap().to_be_bytes();
        assert_eq!(announced_bytes(&largest, &LIMITS), Ok(Some(16_777_216)));
        assert_eq!(cut(&largest, &LIMITS), Ok(None));
    }

    #[test]
    fn the_limit_is_compared_with_length_plus_four() {
        let limits = FrameLimits {
            frame_bytes: 100,
            ..LIMITS
        };
        assert_eq!(
            announced_bytes(&96u32.to_be_bytes(), &limits),
            Ok(Some(100))
        );
        assert_eq!(
            announced_bytes(&97u32.to_be_bytes(), &limits),
            Err(FrameError::TooLong(101))
        );
    }

    #[test]
    fn a_bad_header_word_is_refused_from_eight_bytes_on() {
        refuse(b"\0\0\0\x09\x02\0\0\x02", FrameError::SerializeType(2));
        refuse(b"\0\0\0\x09\xff\0\0\x02", FrameError::SerializeType(255));
        refuse(b"\0\0\0\x09\0\0\0\x06", FrameError::HeaderBeyondFrame(6));
        refuse(
            b"\0\0\0\x04\x01\xff\xff\xff",
            FrameError::HeaderBeyondFrame(0xff_ffff),
        );
        refuse(
            b"\0\x20\0\0\0\x10\0\x01",
            FrameError::HeaderTooLong((1 << 20) + 1),
        );
        assert_eq!(
            cut(b"\0\x20\0\0\0\x10\0\0", &LIMITS),
            Ok(None),
            "1 MiB is allowed"
        );
    }

    fn refuse(input: &[u8], error: FrameError) {
        assert_eq!(cut(input, &LIMITS), Err(error), "{input:02x?}");
        assert_eq!(announced_bytes(input, &LIMITS), Err(error), "{input:02x?}");
    }

    fn frame_bytes() -> impl Strategy<Value = Vec<u8>> {
        let part = || prop::collection::vec(any::<u8>(), 0..40);
        (0..2u8, part(), part()).prop_map(|(type_byte, header, body)| {
            let length = u32::try_from(4 + header.len() + body.len()).unwrap();
            let header_bytes = u32::try_from(header.len()).unwrap().to_be_bytes();
            let mut frame = length.to_be_bytes().to_vec();
            frame.push(type_byte);
            frame.extend_from_slice(&header_bytes[1..]);
            frame.extend_from_slice(&header);
            frame.extend_from_slice(&body);
            frame
        })
    }

    proptest! {
        #[test]
        fn any_split_of_a_stream_gives_the_same_frames(
            frames in prop::collection::vec(frame_bytes(), 0..6),
            reads in prop::collection::vec(1..30usize, 1..20),
        ) {
            let stream = frames.concat();
            let (mut fed, mut taken, mut seen) = (0, 0, Vec::new());
            let mut sizes = reads.iter().cycle();
            while fed < stream.len() {
                fed = (fed + sizes.next().unwrap()).min(stream.len());
                while let Some(frame) = cut(&stream[taken..fed], &LIMITS).unwrap() {
                    prop_assert_eq!(
                        frame.header.len() + frame.body.len() + HEAD_BYTES,
                        frame.total_bytes
                    );
                    seen.push(stream[taken..taken + frame.total_bytes].to_vec());
                    taken += frame.total_bytes;
                }
            }
            prop_assert_eq!(seen, frames);
        }

        #[test]
        fn both_questions_agree_on_arbitrary_bytes(
            input in prop::collection::vec(any::<u8>(), 0..40),
            small in prop::collection::vec(0..20u8, 8),
        ) {
            for bytes in [input, [&[0, 0, 0][..], &small].concat()] {
                let announced = announced_bytes(&bytes, &LIMITS);
                match cut(&bytes, &LIMITS) {
                    Ok(Some(frame)) => prop_assert_eq!(announced, Ok(Some(frame.total_bytes))),
                    Ok(None) => prop_assert!(announced.is_ok()),
                    Err(error) => prop_assert_eq!(announced, Err(error)),
                }
            }
        }
    }
}
