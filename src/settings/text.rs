//! Text files as editors and shells save them. Settings, accounts, KV tables and PEM files are all
//! read through [`decode`].
//!
//! Invariant: a file gives the same text in every Unicode encoding, or an error with the line.
//! Deliberately absent: guessing a legacy encoding such as GBK. Its bytes pass through unchanged,
//! which does no harm in comments.

use std::borrow::Cow;

use thiserror::Error;

const BYTE_ORDER_MARK: &str = "\u{feff}";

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

const MIXED: &str = "the file is damaged or mixes encodings; save it as UTF-8";

/// Removes the byte order mark, and converts UTF-16 and UTF-32 to UTF-8. All other bytes stay.
pub(crate) fn decode(file: &[u8]) -> Result<Cow<'_, [u8]>, TextError> {
    let encoding = Encoding::of(file);
    let mark = encoding.encode(BYTE_ORDER_MARK);
    let content = file.strip_prefix(&*mark).unwrap_or(file);
    let text = match encoding.unit_bytes {
        1 => Cow::Borrowed(content),
        _ => Cow::Owned(encoding.decode_wide(content)?.into_bytes()),
    };
    // PowerShell's `>>` appends UTF-16 to any file, and a crash can leave blocks of zeros.
    match memchr::memchr(0, &text) {
        Some(zero) => Err(TextError::behind(&text[..zero], MIXED)),
        None => Ok(text),
    }
}

/// Decodes a file without comments, in which every byte must be valid.
pub fn decode_strictly(file: &[u8]) -> Result<String, TextError> {
    String::from_utf8(decode(file)?.into_owned()).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        TextError::behind(valid, "this is not UTF-8; save the file as UTF-8")
    })
}

/// Decodes a file into its lines, without the blanks around them. Empty lines are kept, so that
/// lines can be counted. Bytes of a legacy encoding become U+FFFD.
pub fn trimmed_lines(file: &[u8]) -> Result<Vec<String>, TextError> {
    let trim = |line| {
        let chars = chars(line, |_| char::REPLACEMENT_CHARACTER).map(|(_, c)| c);
        String::from_iter(chars).trim_matches(is_blank).to_owned()
    };
    let text = decode(file)?;
    Ok(lines(&text).map(trim).collect())
}

/// Characters with their offsets: UTF-8, the no-break space of ISO-8859-1, and the wide space of GBK.
/// `legacy` converts each other byte.
pub(super) fn chars(bytes: &[u8], legacy: fn(u8) -> char) -> impl Iterator<Item = (usize, char)> {
    let mut end = 0;
    std::iter::from_fn(move || {
        let start = end;
        let next = &bytes[start..bytes.len().min(start + 4)];
        let (c, length) = match (next.utf8_chunks().next()?.valid().chars().next(), next) {
            (Some(c), _) => (c, c.len_utf8()),
            (None, [0xa0, ..]) => ('\u{a0}', 1),
            (None, [0xa1, 0xa1, ..]) => ('\u{3000}', 2),
            (None, _) => (legacy(next[0]), 1),
        };
        end += length;
        Some((start, c))
    })
}

/// The inverse of [`decode`]: gives `text` the encoding and the byte order mark of `file`.
pub(super) fn encode_like(file: &[u8], text: &[u8]) -> Vec<u8> {
    let encoding = Encoding::of(file);
    let mut out = encoding.encode(BYTE_ORDER_MARK);
    if !file.starts_with(&out) {
        out.clear();
    }
    match encoding.unit_bytes {
        1 => out.extend_from_slice(text),
        _ => out.extend(encoding.encode(&String::from_utf8_lossy(text))),
    }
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

/// The items of a list. Commas, semicolons, their Chinese forms and blanks all separate items.
pub(crate) fn list_items(list: &str) -> impl Iterator<Item = &str> {
    list.split(|c| is_blank(c) || matches!(c, ',' | ';' | '，' | '；' | '、'))
        .filter(|item| !item.is_empty())
}

/// Splits at LF, CR LF and CR.
fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(|byte| *byte == b'\n')
        .map(|line| line.strip_suffix(b"\r").unwrap_or(line))
        .flat_map(|line| line.split(|byte| *byte == b'\r'))
}

#[derive(Clone, Copy)]
struct Encoding {
    /// 1 for UTF-8 and legacy encodings, 2 for UTF-16, 4 for UTF-32.
    unit_bytes: usize,
    is_big_endian: bool,
}

impl Encoding {
    /// Without a byte order mark, the zeros of the first character show the encoding: all these
    /// files begin with ASCII.
    fn of(file: &[u8]) -> Self {
        let (unit_bytes, is_big_endian) = match file {
            [0xff, 0xfe, 0, 0, ..] | [1..=255, 0, 0, 0, ..] => (4, false),
            [0, 0, 0xfe, 0xff, ..] | [0, 0, 0, 1..=255, ..] => (4, true),
            [0xff, 0xfe, ..] | [1..=255, 0, ..] => (2, false),
            [0xfe, 0xff, ..] | [0, 1..=255, ..] => (2, true),
            _ => (1, false),
        };
        Self {
            unit_bytes,
            is_big_endian,
        }
    }

    fn encode(self, text: &str) -> Vec<u8> {
        let mut bytes: Vec<u8> = match self.unit_bytes {
            1 => text.into(),
            2 => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            _ => text
                .chars()
                .flat_map(|c| u32::from(c).to_le_bytes())
                .collect(),
        };
        if self.is_big_endian {
            bytes.chunks_mut(self.unit_bytes).for_each(<[u8]>::reverse);
        }
        bytes
    }

    fn decode_wide(self, content: &[u8]) -> Result<String, TextError> {
        let wide_bytes = find_ascii_line(content).unwrap_or(content.len());
        let append = |unit: u32, byte: &u8| unit << 8 | u32::from(*byte);
        let units = content[..wide_bytes].chunks_exact(self.unit_bytes);
        let units = units.map(|unit| match self.is_big_endian {
            true => unit.iter().fold(0, append),
            false => unit.iter().rfold(0, append),
        });
        let text: String = match self.unit_bytes {
            2 => char::decode_utf16(units.map(|unit| unit as u16))
                .map_while(Result::ok)
                .collect(),
            _ => units.map_while(char::from_u32).collect(),
        };
        if self.encode(&text).len() < content.len() {
            return Err(TextError::behind(text.as_bytes(), MIXED));
        }
        Ok(text)
    }
}

/// Finds a setting or an account that `echo >>` has appended to a UTF-16 file. Read as UTF-16, that
/// line would be valid Chinese.
fn find_ascii_line(content: &[u8]) -> Option<usize> {
    const SHORTEST: usize = "useTLS=true".len();
    let mut offset = 0;
    for piece in content.split(|byte| matches!(byte, 0 | b'\r' | b'\n')) {
        let is_usual = |byte: &u8| byte.is_ascii_alphanumeric() || b" \t.=:_-".contains(byte);
        let start = piece.get(..SHORTEST);
        let has_separator = piece.iter().any(|byte| b"=: \t".contains(byte));
        if start.is_some_and(|start| start.iter().all(is_usual)) && has_separator {
            return Some(offset);
        }
        offset += piece.len() + 1;
    }
    None
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn every_unicode_encoding_gives_the_same_text_and_is_written_back() {
        let files: [&[u8]; 8] = [
            b"a\xe4\xb8\xad",
            b"\xef\xbb\xbfa\xe4\xb8\xad",
            b"\xff\xfea\0\x2d\x4e",
            b"\xfe\xff\0a\x4e\x2d",
            b"a\0\x2d\x4e",
            b"\0a\x4e\x2d",
            b"\xff\xfe\0\0a\0\0\0\x2d\x4e\0\0",
            b"\0\0\xfe\xff\0\0\0a\0\0\x4e\x2d",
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
            b"\xff\xfea\0\n\0useTLS=true\n",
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
        let file = [
            "\u{3000}a b\u{a0}\r\n\r\u{feff}c\n".as_bytes(),
            b"\xa0#\xd6",
        ]
        .concat();
        assert_eq!(trimmed_lines(&file).unwrap(), ["a b", "", "c", "#\u{fffd}"]);
    }
}
