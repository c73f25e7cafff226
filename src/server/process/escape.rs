//! Escapes text from peers for the log, `/metrics` and terminals.

use std::borrow::Cow;

/// Whether a character can command a terminal, begin a line, or reverse the text after it.
fn is_active(character: char) -> bool {
    let is_line_separator = matches!(character, '\u{2028}' | '\u{2029}');
    let is_bidi_control = matches!(
        character,
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
    );
    character.is_control() || is_line_separator || is_bidi_control
}

/// Writes each such character as `\u{1b}`.
pub(crate) fn escape_controls(text: &str) -> Cow<'_, str> {
    // Without an early exit, the compiler checks many bytes at once.
    let is_plain = text
        .bytes()
        .fold(true, |all, byte| all & matches!(byte, b' '..=b'~'));
    if is_plain || !text.contains(is_active) {
        return text.into();
    }
    let mut escaped = String::new();
    for character in text.chars() {
        match is_active(character) {
            true => escaped.extend(character.escape_unicode()),
            false => escaped.push(character),
        }
    }
    escaped.into()
}

/// Like [`escape_controls`], but different names stay different: Prometheus refuses two samples
/// with equal labels.
pub(crate) fn escape_label(name: &str) -> String {
    escape_controls(&name.replace(r"\u{", r"\u{5c}u{")).into_owned()
}

/// For the output of commands. It also escapes invisible characters, and writes a line break as `\n`.
pub(crate) fn printable(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        match character {
            '"' | '\'' | '\\' => escaped.push(character),
            _ => escaped.extend(character.escape_debug()),
        }
    }
    escaped
}
