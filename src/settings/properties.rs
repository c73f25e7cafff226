//! Java's `.properties` format: a reader with Java's rules, and a writer that keeps comments and
//! order.
//!
//! This module knows the syntax, but not the meaning of any key. Invariant: reading an updated text
//! gives the old entries with the changes, whatever characters keys and values contain. So no value
//! can add a second key. Java's writer loses comments and writes no escapes. Deliberately absent:
//! `!include` and `${}`, which only other readers support.
//!
//! For [`read`], bytes are ISO-8859-1, as in `java.util.Properties.load(InputStream)`. Files have
//! the wider rules of the module `saved`. Everything that is written is ASCII.

mod saved;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;

use thiserror::Error;

use super::text;
use crate::collect::CollectTree as _;

pub(crate) use saved::update_file;
pub(super) use saved::{Line, read_file};

/// What may stand between key and value. ISO-8859-1 has only the first two.
pub(super) const SEPARATORS: [char; 4] = ['=', ':', '＝', '：'];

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

/// Reads the body of a request as Java does: it is read as UTF-8, encoded again, and the result is read as
/// ISO-8859-1. So characters beyond ASCII survive only as `\uXXXX`.
pub(crate) fn read_request(body: &[u8]) -> Result<Vec<Entry>, Vec<BadEscape>> {
    read(String::from_utf8_lossy(body).as_bytes())
}

/// Reads a text. Entries are in the order of the text. If a key occurs several times, all its
/// entries are returned, and the last one counts. All bad escapes are reported at once.
pub fn read(text: &[u8]) -> Result<Vec<Entry>, Vec<BadEscape>> {
    let mut entries = Vec::new();
    let mut bad = Vec::new();
    for Logical {
        line,
        bytes,
        joined,
    } in Dialect::Java.scan(text)
    {
        let (key, value) = Dialect::Java.split(&joined);
        let [key, value] = [key, value].map(|part| unescape(&Dialect::Java.string(part)));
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

/// Whether a file has only blanks and comments.
#[cfg(feature = "server")]
pub(crate) fn has_no_entry(file: &[u8]) -> bool {
    let is_comment = |line: &Line| text::begins_foreign_comment(&line.key);
    (read_file(file).iter()).all(|line| line.as_ref().is_ok_and(is_comment))
}

/// The part of a text that a new value of `key` replaces.
struct Replacement {
    key: String,
    bytes: Range<usize>,
}

fn replace(
    text: &[u8],
    entries: Vec<Replacement>,
    changes: &[(String, String)],
    line_end: &str,
) -> Vec<u8> {
    let changes: BTreeMap<&str, &str> = changes.iter().map(|(k, v)| (&**k, &**v)).collect_tree();
    let mut new = changes.clone();
    let mut out = Vec::with_capacity(text.len() + 64);
    let mut copied = 0;
    for entry in entries {
        if let Some(value) = changes.get(&*entry.key) {
            out.extend_from_slice(&text[copied..entry.bytes.start]);
            write_entry(&mut out, &entry.key, value);
            copied = entry.bytes.end;
            new.remove(&*entry.key);
        }
    }
    out.extend_from_slice(&text[copied..]);
    for (key, value) in new {
        if Dialect::Saved
            .string(&out)
            .trim_end_matches(text::is_blank)
            .ends_with('\\')
        {
            // The backslash may continue the line, which only an empty line ends.
            out.extend(line_end.repeat(2).bytes());
        } else if out.last().is_some_and(|byte| !is_end(*byte)) {
            out.extend(line_end.bytes());
        }
        write_entry(&mut out, key, value);
        out.extend(line_end.bytes());
    }
    out
}

/// Which bytes are characters, and which characters are blanks and separators.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Dialect {
    Java,
    /// Also UTF-8, all blanks, and the wide `=` and `:` of Chinese keyboards.
    Saved,
}

impl Dialect {
    fn scan(self, text: &[u8]) -> impl Iterator<Item = Logical> {
        let mut scanner = Scanner {
            dialect: self,
            text,
            pos: 0,
            line: 1,
        };
        std::iter::from_fn(move || scanner.next_logical())
    }

    /// Characters with their offsets.
    fn chars(self, bytes: &[u8]) -> Box<dyn Iterator<Item = (usize, char)> + '_> {
        match self {
            Self::Java => Box::new(bytes.iter().copied().map(char::from).enumerate()),
            Self::Saved => Box::new(saved::char_indices(bytes)),
        }
    }

    fn string(self, bytes: &[u8]) -> String {
        self.chars(bytes).map(|(_, c)| c).collect()
    }

    fn is_blank(self, c: char) -> bool {
        match self {
            Self::Java => matches!(c, ' ' | '\t' | '\x0c'),
            Self::Saved => text::is_blank(c) && !matches!(c, '\r' | '\n'),
        }
    }

    /// The offset of the first character for which `is_found` holds, or the length.
    fn find(self, bytes: &[u8], mut is_found: impl FnMut(char) -> bool) -> usize {
        let found = self.chars(bytes).find(|(_, c)| is_found(*c));
        found.map_or(bytes.len(), |(offset, _)| offset)
    }

    /// Finds key and value. The key ends at the first `=`, `:` or blank that is not escaped. One `=`
    /// or `:` may be among the blanks after it.
    fn split(self, line: &[u8]) -> (&[u8], &[u8]) {
        let is_separator = |c| SEPARATORS.contains(&c);
        let mut is_escaped = false;
        let (key, rest) = line.split_at(self.find(line, |c| {
            let ends_key = !is_escaped && (self.is_blank(c) || is_separator(c));
            is_escaped = c == '\\' && !is_escaped;
            ends_key
        }));
        let mut is_separated = false;
        let value_start = self.find(rest, |c| match is_separator(c) {
            true => std::mem::replace(&mut is_separated, true),
            false => !self.is_blank(c),
        });
        (key, &rest[value_start..])
    }
}

/// A line that is neither blank nor a comment, with the lines that backslashes join to it.
struct Logical {
    line: usize,
    bytes: Range<usize>,
    /// The content, still with escapes.
    joined: Vec<u8>,
}

/// Splits a text into logical lines, as `Properties.LineReader` does.
struct Scanner<'a> {
    dialect: Dialect,
    text: &'a [u8],
    pos: usize,
    line: usize,
}

impl Scanner<'_> {
    fn next_logical(&mut self) -> Option<Logical> {
        loop {
            self.skip_blanks();
            match *self.text.get(self.pos)? {
                b if is_end(b) => self.skip_end(),
                b'#' | b'!' => self.skip_while(|b| !is_end(b)),
                _ => {
                    let (start, line) = (self.pos, self.line);
                    let joined = self.join();
                    // A line of only a backslash is empty, so the next one may be a comment, as in
                    // Java 9 and newer.
                    if !joined.is_empty() {
                        return Some(Logical {
                            line,
                            bytes: start..self.pos,
                            joined,
                        });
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
            self.skip_blanks();
        }
        if escaped {
            joined.pop();
        }
        joined
    }

    fn skip_blanks(&mut self) {
        let dialect = self.dialect;
        self.pos += dialect.find(&self.text[self.pos..], |c| !dialect.is_blank(c));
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

/// Replaces the escapes. Returns `None` for a bad `\u`. Half of a surrogate pair becomes `?`, as in
/// Java.
fn unescape(text: &str) -> Option<String> {
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    let mut rest = text.chars();
    while let Some(mut c) = rest.next() {
        if c == '\\' {
            c = match rest.next() {
                Some('t') => '\t',
                Some('n') => '\n',
                Some('f') => '\x0c',
                Some('r') => '\r',
                Some('u') => {
                    let (digits, behind) = rest.as_str().split_at_checked(4)?;
                    units.push(hex4(digits.as_bytes())?);
                    rest = behind.chars();
                    continue;
                }
                Some(other) => other,
                None => break,
            };
        }
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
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

pub(super) fn write_entry(out: &mut Vec<u8>, key: &str, value: &str) {
    escape(out, key, true);
    out.push(b'=');
    escape(out, value, false);
}

fn escape(out: &mut Vec<u8>, text: &str, is_key: bool) {
    for (index, c) in text.char_indices() {
        let (before, rest) = text.split_at(index);
        match c {
            ':' if !is_key => out.push(b':'),
            '#' | '!' | '/' if before.ends_with(' ') && text::begins_comment(rest.as_bytes()) => {
                out.extend_from_slice(&[b'\\', c as u8]);
            }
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

fn is_end(byte: u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}
