//! Text files as editors and shells save them. Settings, accounts, KV tables and PEM files are all
//! read through [`decode`].
//!
//! A file is UTF-8, unless a byte order mark says that it is UTF-16. Nothing is guessed. Bytes that are
//! not UTF-8 pass through, so that comments and unused values can have them. Each reader refuses them
//! elsewhere.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8, UTF_16BE};
use thiserror::Error;

/// The cause of an error for such bytes outside a comment.
pub(super) const NOT_UTF8: &str = "this is not UTF-8; save the file as UTF-8";
const ZERO_BYTE: &str = "this has a zero byte; save the file as UTF-8";
const DAMAGED: &str = "the file is damaged or mixes encodings; save it as UTF-8";

/// Why a file is not text. The caller adds the name of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("line {line}: {cause}")]
pub struct TextError {
    pub(super) line: usize,
    pub(super) cause: &'static str,
}

impl TextError {
    /// An error just behind `valid`, the start of the text.
    fn behind(valid: &[u8], cause: &'static str) -> Self {
        let line = lines(&[valid, b"?"].concat()).count();
        Self { line, cause }
    }
}

/// Removes the byte order mark, and converts UTF-16 to UTF-8. All other bytes stay.
pub(crate) fn decode(file: &[u8]) -> Result<Cow<'_, [u8]>, TextError> {
    let (encoding, _, content) = split_mark(file);
    let text = if encoding == UTF_8 {
        Cow::Borrowed(content)
    } else {
        let (text, is_damaged) = encoding.decode_without_bom_handling(content);
        if is_damaged {
            let end = text.find(char::REPLACEMENT_CHARACTER).unwrap_or(0);
            return Err(TextError::behind(text[..end].as_bytes(), DAMAGED));
        }
        Cow::Owned(text.into_owned().into_bytes())
    };
    // UTF-32 and UTF-16 without a mark have zeros, and so can a file after a crash.
    match memchr::memchr(0, &text) {
        Some(zero) => Err(TextError::behind(&text[..zero], ZERO_BYTE)),
        None => Ok(text),
    }
}

/// The encoding of a file, its byte order mark, and the rest.
fn split_mark(file: &[u8]) -> (&'static Encoding, &[u8], &[u8]) {
    let (encoding, mark_bytes) = Encoding::for_bom(file).unwrap_or((UTF_8, 0));
    let (mark, content) = file.split_at(mark_bytes);
    (encoding, mark, content)
}

/// Decodes a file without comments, in which every byte must be valid.
pub fn decode_strictly(file: &[u8]) -> Result<String, TextError> {
    String::from_utf8(decode(file)?.into_owned()).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        TextError::behind(valid, NOT_UTF8)
    })
}

/// Decodes a file into its lines, without the blanks around them. Empty lines are kept, so that
/// lines can be counted. Bytes that are not UTF-8 become U+FFFD.
pub fn trimmed_lines(file: &[u8]) -> Result<Vec<String>, TextError> {
    let trim = |line| {
        String::from_utf8_lossy(line)
            .trim_matches(is_blank)
            .to_owned()
    };
    let text = decode(file)?;
    Ok(lines(&text).map(trim).collect())
}

/// The inverse of [`decode`]: gives `text` the encoding and the byte order mark of `file`.
pub(super) fn encode_like(file: &[u8], text: &[u8]) -> Vec<u8> {
    let (encoding, mark, _) = split_mark(file);
    if encoding == UTF_8 {
        return [mark, text].concat();
    }
    // encoding_rs has no encoder for UTF-16.
    let unit_bytes = match encoding == UTF_16BE {
        true => u16::to_be_bytes,
        false => u16::to_le_bytes,
    };
    let mut out = mark.to_vec();
    out.extend(
        String::from_utf8_lossy(text)
            .encode_utf16()
            .flat_map(unit_bytes),
    );
    out
}

/// Whether an editor shows `c` as a space or not at all: no-break, wide and zero-width spaces,
/// direction marks, the byte order marks of concatenated files, and the Ctrl-Z that `copy` appends.
pub(crate) fn is_blank(c: char) -> bool {
    c.is_whitespace()
        || matches!(c, '\u{1a}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}' | '\u{feff}')
}

/// Whether a comment begins here, if a value and a blank come before.
pub(super) fn begins_comment(rest: &[u8]) -> bool {
    ["#", "＃", "//", "! "]
        .iter()
        .any(|mark| rest.starts_with(mark.as_bytes()))
}

/// Whether a line with this key is a comment in the syntax of other files. Java takes it for an entry.
pub(super) fn begins_foreign_comment(key: &str) -> bool {
    key.starts_with([';', '＃']) || key.starts_with("//")
}

/// The items of a list. Commas, semicolons, their Chinese forms and blanks all separate items.
pub(crate) fn list_items(list: &str) -> impl Iterator<Item = &str> {
    list.split(|c| is_blank(c) || matches!(c, ',' | ';' | '，' | '；' | '、'))
        .filter(|item| !item.is_empty())
}

/// Splits at LF, CR LF and CR.
fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(|byte| *byte == b'\n')
        .map(|line| line.trim_suffix(b"\r"))
        .flat_map(|line| line.split(|byte| *byte == b'\r'))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn utf8_and_marked_utf16_give_the_same_text_and_are_written_back() {
        let files: [&[u8]; 4] = [
            b"a\xe4\xb8\xad",
            b"\xef\xbb\xbfa\xe4\xb8\xad",
            b"\xff\xfea\0\x2d\x4e",
            b"\xfe\xff\0a\x4e\x2d",
        ];
        for file in files {
            assert_eq!(decode_strictly(file).unwrap(), "a中");
            assert_eq!(encode_like(file, "a中".as_bytes()), file);
        }
    }

    #[test]
    fn damage_is_reported_with_its_line() {
        let files: [&[u8]; 5] = [
            b"a=1\r\nb\0=\0",
            b"\xff\xfea\0\n\0useTLS=true\r\n",
            b"\xff\xfea\0\r\0b",
            b"\xff\xfea\0\n\0\0\xd8a\0",
            b"a\n\xd6\xd0",
        ];
        for file in files {
            assert_eq!(decode_strictly(file).unwrap_err().line, 2, "{file:?}");
        }
    }

    #[test]
    fn lines_lose_the_blanks_around_them() {
        let file = ["\u{3000}a b\u{a0}\r\n\r\u{feff}c\n".as_bytes(), b" #\xd6"].concat();
        assert_eq!(trimmed_lines(&file).unwrap(), ["a b", "", "c", "#\u{fffd}"]);
    }
}
