//! Java's `.properties` format: a reader with Java's rules, and a writer that keeps comments and
//! order.
//!
//! This module knows the syntax, but not the meaning of any key. Invariant: reading an updated text
//! gives the old entries with the changes, whatever characters keys and values contain. So no value
//! can add a second key. Java's writer loses comments and writes no escapes. Deliberately absent:
//! `!include` and `${}`, which only other readers support.
//!
//! Bytes are ISO-8859-1, as in `java.util.Properties.load(InputStream)`. Everything that is
//! written is ASCII.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;

use thiserror::Error;

use super::text;

/// One entry of the text, without escapes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub key: String,
    /// The value. As in Java, blanks at its end are kept.
    pub value: String,
    /// Number of the line on which the entry begins, starting with 1.
    pub line: usize,
    /// Where the entry is in the text, without the end of its last line.
    pub bytes: Range<usize>,
}

/// A `\u` without four hexadecimal digits. Java refuses the whole text then.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("line {line}: \\u needs four hexadecimal digits")]
pub struct BadEscape {
    pub line: usize,
}

/// Reads a text. Entries are in the order of the text. If a key occurs several times, all its
/// entries are returned, and the last one counts. All bad escapes are reported at once.
pub fn read(text: &[u8]) -> Result<Vec<Entry>, Vec<BadEscape>> {
    let mut entries = Vec::new();
    let mut bad = Vec::new();
    let mut scanner = Scanner {
        text,
        pos: 0,
        line: 1,
    };
    while let Some((line, bytes, joined)) = scanner.next_logical() {
        let parts = split(&joined);
        let key = unescape(&joined[..parts.key_end]);
        let value = unescape(&joined[parts.value_start..]);
        match (key, value) {
            (Some(key), Some(value)) => entries.push(Entry {
                key,
                value,
                line,
                bytes,
            }),
            _ => bad.push(BadEscape { line }),
        }
    }
    if bad.is_empty() {
        Ok(entries)
    } else {
        Err(bad)
    }
}

/// Applies `changes` to `text`. If a key exists, its entries are changed in place; otherwise an
/// entry is appended. All other text stays the same. Keys and values in `changes` have no escapes;
/// if a key is there twice, its last value counts.
pub fn update(text: &[u8], changes: &[(String, String)]) -> Result<Vec<u8>, Vec<BadEscape>> {
    let changes: BTreeMap<&str, &str> = changes.iter().map(|(k, v)| (&**k, &**v)).collect();
    let mut new = changes.clone();
    let mut out = Vec::with_capacity(text.len() + 64);
    let mut copied = 0;
    for entry in read(text)? {
        if let Some(value) = changes.get(&*entry.key) {
            out.extend_from_slice(&text[copied..entry.bytes.start]);
            write_entry(&mut out, &entry.key, value);
            copied = entry.bytes.end;
            new.remove(&*entry.key);
        }
    }
    out.extend_from_slice(&text[copied..]);
    for (key, value) in new {
        if out.trim_ascii_end().ends_with(b"\\") {
            // The backslash may continue the line, which only an empty line ends.
            out.extend_from_slice(b"\n\n");
        } else if out.last().is_some_and(|byte| !is_end(*byte)) {
            out.push(b'\n');
        }
        write_entry(&mut out, key, value);
        out.push(b'\n');
    }
    Ok(out)
}

/// [`update`] for a file as an editor has saved it. The file keeps its encoding.
pub fn update_file(file: &[u8], changes: &[(String, String)]) -> Result<Vec<u8>, String> {
    let old = text::decode(file).map_err(|error| error.to_string())?;
    let new = update(&old, changes).map_err(|bad| bad[0].to_string())?;
    Ok(text::encode_like(file, &new))
}

/// Splits a text into logical lines, as `Properties.LineReader` does.
struct Scanner<'a> {
    text: &'a [u8],
    pos: usize,
    line: usize,
}

impl Scanner<'_> {
    /// The next logical line that is neither blank nor a comment: its number, its place in the
    /// text, and its content, for which backslashes have joined several lines. It still has escapes.
    fn next_logical(&mut self) -> Option<(usize, Range<usize>, Vec<u8>)> {
        loop {
            match *self.text.get(self.pos)? {
                b if is_blank(b) => self.pos += 1,
                b if is_end(b) => self.skip_end(),
                b'#' | b'!' => self.skip_while(|b| !is_end(b)),
                _ => {
                    let (start, line) = (self.pos, self.line);
                    let joined = self.join();
                    // A line of only a backslash is empty, so the next one may be a comment, as in
                    // Java 9 and newer.
                    if !joined.is_empty() {
                        return Some((line, start..self.pos, joined));
                    }
                }
            }
        }
    }

    fn join(&mut self) -> Vec<u8> {
        let mut joined = Vec::new();
        let mut escaped = false;
        while let Some(&byte) = self.text.get(self.pos) {
            if !is_end(byte) {
                joined.push(byte);
                escaped = byte == b'\\' && !escaped;
                self.pos += 1;
                continue;
            }
            if !escaped {
                return joined;
            }
            joined.pop();
            escaped = false;
            self.skip_end();
            if joined.is_empty() {
                return joined;
            }
            self.skip_while(is_blank);
        }
        if escaped {
            joined.pop();
        }
        joined
    }

    fn skip_while(&mut self, skipped: fn(u8) -> bool) {
        while self.text.get(self.pos).is_some_and(|b| skipped(*b)) {
            self.pos += 1;
        }
    }

    /// Skips CR, LF or CR LF.
    fn skip_end(&mut self) {
        let crlf = self.text[self.pos..].starts_with(b"\r\n");
        self.pos += if crlf { 2 } else { 1 };
        self.line += 1;
    }
}

struct Parts {
    key_end: usize,
    value_start: usize,
}

/// Finds key and value. The key ends at the first `=`, `:` or blank that is not escaped. One `=` or
/// `:` may be among the blanks after it.
fn split(line: &[u8]) -> Parts {
    let mut escaped = false;
    let mut key_end = 0;
    while let Some(&byte) = line.get(key_end) {
        if !escaped && (is_blank(byte) || is_separator(byte)) {
            break;
        }
        escaped = byte == b'\\' && !escaped;
        key_end += 1;
    }
    let mut value_start = key_end;
    let mut separated = false;
    while let Some(&byte) = line.get(value_start) {
        if is_separator(byte) && !separated {
            separated = true;
        } else if !is_blank(byte) {
            break;
        }
        value_start += 1;
    }
    Parts {
        key_end,
        value_start,
    }
}

/// Replaces the escapes. Returns `None` for a bad `\u`. Half of a surrogate pair becomes `?`, as in
/// Java.
fn unescape(bytes: &[u8]) -> Option<String> {
    let mut units: Vec<u16> = Vec::with_capacity(bytes.len());
    let mut rest = bytes.iter();
    while let Some(&byte) = rest.next() {
        if byte != b'\\' {
            units.push(u16::from(byte));
            continue;
        }
        match rest.next() {
            Some(b't') => units.push(0x09),
            Some(b'n') => units.push(0x0a),
            Some(b'f') => units.push(0x0c),
            Some(b'r') => units.push(0x0d),
            Some(b'u') => {
                let (digits, behind) = rest.as_slice().split_at_checked(4)?;
                units.push(hex4(digits)?);
                rest = behind.iter();
            }
            Some(&other) => units.push(u16::from(other)),
            None => {}
        }
    }
    Some(
        char::decode_utf16(units)
            .map(|c| c.unwrap_or('?'))
            .collect(),
    )
}

fn hex4(digits: &[u8]) -> Option<u16> {
    let mut unit = 0;
    for digit in digits {
        unit = unit << 4 | char::from(*digit).to_digit(16)?;
    }
    u16::try_from(unit).ok()
}

fn write_entry(out: &mut Vec<u8>, key: &str, value: &str) {
    escape(out, key, true);
    out.push(b'=');
    escape(out, value, false);
}

fn escape(out: &mut Vec<u8>, text: &str, is_key: bool) {
    for (index, c) in text.chars().enumerate() {
        match c {
            ' ' | '=' | ':' | '#' | '!' if is_key || index == 0 => {
                out.extend_from_slice(&[b'\\', c as u8]);
            }
            '\\' => out.extend_from_slice(b"\\\\"),
            '\t' => out.extend_from_slice(b"\\t"),
            '\n' => out.extend_from_slice(b"\\n"),
            '\r' => out.extend_from_slice(b"\\r"),
            '\x0c' => out.extend_from_slice(b"\\f"),
            ' '..='~' => out.push(c as u8),
            _ => {
                for unit in c.encode_utf16(&mut [0; 2]) {
                    out.extend_from_slice(format!("\\u{unit:04X}").as_bytes());
                }
            }
        }
    }
}

fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\x0c')
}

fn is_end(byte: u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}

fn is_separator(byte: u8) -> bool {
    matches!(byte, b'=' | b':')
}
