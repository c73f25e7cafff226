//! Properties files as operators save them: Java's syntax, with UTF-8, unusual blanks, and comments
//! behind values.
//!
//! Whether a `#` begins a comment depends on the key, so a [`Line`] has each reading of its value.

use super::{BadEscape, Dialect, Logical, Replacement, replace, unescape};
use crate::settings::keys::Syntax;
use crate::settings::text::{self, TextError, is_blank};

/// One entry of a file, without escapes.
#[derive(Clone, Debug, Default)]
pub(in crate::settings) struct Line {
    pub(in crate::settings) number: usize,
    pub(in crate::settings) key: String,
    /// Everything behind the separator.
    pub(in crate::settings) value: String,
    /// The value without blanks at its end.
    pub(in crate::settings) trimmed: String,
    /// The value without what may be a comment.
    pub(in crate::settings) bare: String,
    /// The value as Java reads it.
    pub(in crate::settings) java_value: String,
    /// A backslash at the end of the comment has joined the next line to it.
    pub(in crate::settings) does_comment_continue: bool,
    /// Bytes that are not UTF-8 have become U+FFFD, except in `java_value`.
    pub(in crate::settings) is_value_utf8: bool,
    /// Bytes that are not UTF-8 hide which key this is, or where its value ends.
    pub(in crate::settings) is_garbled: bool,
}

/// Reads all entries of a file, and reports those that cannot be read.
pub(in crate::settings) fn read_file(file: &[u8]) -> Vec<Result<Line, TextError>> {
    let text = match text::decode(file) {
        Ok(text) => text,
        Err(error) => return vec![Err(error)],
    };
    let read = |logical: Logical| {
        read_line(&text, &logical).ok_or(TextError {
            line: logical.line,
            cause: "\\u needs four hexadecimal digits; write \\\\ for a backslash",
        })
    };
    Dialect::Saved.scan(&text).map(read).collect()
}

fn read_line(text: &[u8], logical: &Logical) -> Option<Line> {
    let (key, value) = Dialect::Saved.split(&logical.joined);
    let (bare, comment) = split_comment(value);
    let read = |bytes| unescape(&Dialect::Saved.string(bytes));
    let read_trimmed = |bytes| unescape(Dialect::Saved.string(bytes).trim_end_matches(is_blank));
    let (_, java_value) = Dialect::Java.split(&logical.joined);
    let name = read(key)?;
    let used_value = match Syntax::of(&name).has_comments() {
        true => bare,
        false => value,
    };
    let is_value_utf8 = str::from_utf8(used_value).is_ok();
    // In GBK, Big5 and Shift JIS, the second byte of a character can be a backslash.
    let may_join_lines = text[logical.bytes.clone()]
        .array_windows()
        .any(|bytes| matches!(bytes, [0x80..=0xff, b'\\', b'\r' | b'\n']));
    Some(Line {
        number: logical.line,
        key: name,
        value: read(value)?,
        trimmed: read_trimmed(value)?,
        bare: read_trimmed(bare)?,
        java_value: unescape(&Dialect::Java.string(java_value))?,
        does_comment_continue: !text[logical.bytes.clone()].ends_with(comment),
        is_value_utf8,
        is_garbled: str::from_utf8(key).is_err() || !is_value_utf8 && may_join_lines,
    })
}

/// The characters of [`String::from_utf8_lossy`], with their offsets in `bytes`.
pub(super) fn char_indices(bytes: &[u8]) -> impl Iterator<Item = (usize, char)> {
    let mut end = 0;
    std::iter::from_fn(move || {
        let start = end;
        let next = bytes[start..bytes.len().min(start + 4)]
            .utf8_chunks()
            .next()?;
        let valid = next.valid().chars().next();
        end += valid.map_or_else(|| next.invalid().len(), char::len_utf8);
        Some((start, valid.unwrap_or(char::REPLACEMENT_CHARACTER)))
    })
}

/// Splits before the blanks that precede a comment. A value is never only a comment: an empty list
/// of addresses would allow everyone.
fn split_comment(value: &[u8]) -> (&[u8], &[u8]) {
    let mut blanks_start = None;
    let mut is_escaped = false;
    for (offset, c) in Dialect::Saved.chars(value) {
        if is_blank(c) && !is_escaped {
            blanks_start.get_or_insert(offset);
        } else if let Some(start) = blanks_start.take()
            && text::begins_comment(&value[offset..])
        {
            return value.split_at(start);
        }
        is_escaped = c == '\\' && !is_escaped;
    }
    (value, &[])
}

/// Applies `changes` to a file. The entries of a key are changed in place, and a new key is appended. The file
/// keeps its encoding, its line ends, and the comments behind changed values. Keys and values in `changes`
/// have no escapes; if a key is there twice, its last value counts.
pub(crate) fn update_file(file: &[u8], changes: &[(String, String)]) -> Result<Vec<u8>, String> {
    let old = text::decode(file).map_err(|error| error.to_string())?;
    let mut entries = Vec::new();
    for logical in Dialect::Saved.scan(&old) {
        let bad = BadEscape { line: logical.line };
        let line = read_line(&old, &logical).ok_or_else(|| bad.to_string())?;
        let mut bytes = logical.bytes;
        if Syntax::of(&line.key).has_comments() && !line.does_comment_continue {
            let (_, value) = Dialect::Saved.split(&logical.joined);
            bytes.end -= split_comment(value).1.len();
        }
        entries.push(Replacement {
            key: line.key,
            bytes,
        });
    }
    let has_crlf = memchr::memmem::find(&old, b"\r\n").is_some();
    let line_end = if has_crlf { "\r\n" } else { "\n" };
    Ok(text::encode_like(
        file,
        &replace(&old, entries, changes, line_end),
    ))
}
