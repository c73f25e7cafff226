//! Finds the sections of PEM text, however an editor or `cat` has left it.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;

use crate::settings::text::is_blank;

/// The text between `-----BEGIN label-----` and `-----END label-----`.
pub(super) struct Section {
    pub(super) label: String,
    /// The line of `BEGIN`, from 1.
    line: usize,
    body: String,
}

impl Section {
    /// Whether this is a key that OpenSSL has encrypted in its traditional format (RFC 1421).
    pub(super) fn has_encryption_header(&self) -> bool {
        self.body.starts_with("Proc-Type:")
    }

    pub(super) fn decode(&self) -> Result<Vec<u8>, String> {
        // The decoder's error would quote a character of a key.
        STANDARD_NO_PAD
            .decode(self.body.trim_end_matches('='))
            .map_err(|_| self.problem("is damaged: it is not Base64"))
    }

    fn problem(&self, what: &str) -> String {
        let (line, label) = (self.line, self.label.escape_debug());
        format!("line {line}: the {label} that begins here {what}")
    }
}

/// The label of a `BEGIN` or `END` line, and the rest of the line.
fn boundary<'a>(line: &'a str, start: &str) -> Option<(&'a str, &'a str)> {
    let rest = line.trim_start_matches(is_blank).strip_prefix(start)?;
    let (label, rest) = rest.split_once("-----")?;
    Some((label.trim(), rest))
}

/// Text outside of sections is ignored, and so is everything after a `#`.
pub(super) fn find(lines: &[String]) -> Result<Vec<Section>, String> {
    let mut sections = Vec::new();
    let mut open: Option<Section> = None;
    for (index, line) in lines.iter().enumerate() {
        let mut line = line.split('#').next().unwrap_or_default();
        if let Some((_, rest)) = boundary(line, "-----END") {
            sections.extend(open.take());
            // Another file may follow without a line break.
            line = rest;
        }
        match (boundary(line, "-----BEGIN"), &mut open) {
            (Some(_), Some(_)) => break,
            (Some((label, _)), None) => {
                open = Some(Section {
                    label: label.replace(is_blank, " "),
                    line: index + 1,
                    body: String::new(),
                });
            }
            (None, Some(section)) => section.body.extend(line.split(is_blank)),
            (None, None) => {}
        }
    }
    match open {
        Some(section) => Err(section.problem("has no END line")),
        None => Ok(sections),
    }
}
