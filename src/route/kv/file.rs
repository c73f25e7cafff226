//! The content of `kvConfig.json`, which operators edit and several servers may share.

use std::sync::Arc;

use memchr::{memchr, memchr_iter, memchr2, memmem};

use super::copy::DatedChange;
use super::times::Times;
use super::{Kv, KvFileError};
use crate::route::command::KvChange;
use crate::settings::limits::Limits;
use crate::settings::text;
use crate::wire::json::JsonError;
use crate::wire::pace::{Pace, run_to_end};

/// Changes for the file, with this server's tables before and after them.
pub struct KvWrite {
    before: Arc<Kv>,
    after: Arc<Kv>,
    changes: Vec<DatedChange>,
    /// Whether `after` has other values than `before`, and not only other times.
    has_new_values: bool,
    /// Set if the changes come from another server.
    pub(crate) copied: Option<Copied>,
}

/// Describes a copy for the log.
#[cfg_attr(
    not(feature = "server"),
    allow(dead_code, reason = "only the server logs")
)]
pub(crate) struct Copied {
    pub(crate) server: String,
    /// Changes that exceed a limit here, with the reason.
    pub(crate) refused: Vec<(KvChange, &'static str)>,
}

impl KvWrite {
    pub(crate) fn new(current: &Arc<Kv>) -> Self {
        Self {
            before: Arc::clone(current),
            after: Arc::clone(current),
            changes: Vec::new(),
            has_new_values: false,
            copied: None,
        }
    }

    /// This server's tables with the changes so far.
    pub(crate) fn tables(&self) -> &Arc<Kv> {
        &self.after
    }

    /// Adds a change with its result from [`Kv::changed`]. A change without an effect on this server
    /// is kept too, because the file or another server may hold another value.
    pub(crate) fn push(&mut self, dated: DatedChange, changed: Option<Kv>) {
        self.has_new_values |= changed.is_some();
        let mut after = changed.unwrap_or_else(|| Kv::clone(&self.after));
        dated.record_in(&mut after.times);
        self.after = Arc::new(after);
        self.changes.push(dated);
    }

    /// The changes that have an effect on this server, each with the value that it replaces.
    #[cfg(feature = "server")]
    pub(crate) fn effects(&self) -> impl Iterator<Item = (&KvChange, Option<&str>)> {
        self.changes
            .iter()
            .filter_map(|DatedChange { change, .. }| {
                let old = self.before.get(&change.namespace, &change.key);
                let old = old.map(|old| &**old);
                (old != change.value.as_deref()).then_some((change, old))
            })
    }

    /// Makes the bodies of responses, which must exist before the tables are published.
    pub(crate) fn make_bodies(&self) {
        self.after.times.text();
        for namespace in self.after.namespaces.values() {
            namespace.body();
        }
    }

    /// Applies the changes to the file's content. `None` if it has them already.
    pub(crate) fn edit(&self, old: &[u8], limits: &Limits) -> Result<Option<Vec<u8>>, String> {
        Ok(self.edit_with_times(old, |_| Times::default(), limits)?.0)
    }

    /// Like [`Self::edit`], and also returns the times of the new content. `stored_times` gets the
    /// tables of the old content, and returns their times.
    pub(crate) fn edit_with_times(
        &self,
        old: &[u8],
        stored_times: impl FnOnce(&Kv) -> Times,
        limits: &Limits,
    ) -> Result<(Option<Vec<u8>>, Times), String> {
        let text_of = |kv: &Kv| run_to_end(kv.file_text(&Pace::default()));
        self.make_bodies();
        if is_blank(old) && !self.before.is_empty() {
            return Ok((Some(text_of(&self.after)), self.after.times.clone()));
        }
        if is_blank(old) || old == text_of(&self.before) {
            let mut times = stored_times(&self.before);
            self.changes.iter().for_each(|c| c.record_in(&mut times));
            return Ok((self.has_new_values.then(|| text_of(&self.after)), times));
        }
        let stored = parse(old, limits).map_err(|cause| {
            format!("{cause}; repair it, or remove it to store this server's tables")
        })?;
        let old_times = stored_times(&stored);
        let (mut merged, mut times) = (None, old_times.clone());
        for dated in &self.changes {
            let KvChange { namespace, key, .. } = &dated.change;
            // A copy must not undo what an editor, or a server that shares the file, has written.
            if self.copied.is_some()
                && stored.get(namespace, key) != self.before.get(namespace, key)
                && !dated.time.is_after(old_times.of(namespace, key))
            {
                continue;
            }
            let base = merged.as_ref().unwrap_or(&stored);
            merged = base.changed(&dated.change, limits)?.or(merged);
            dated.record_in(&mut times);
        }
        Ok((merged.as_ref().map(text_of), times))
    }
}

/// Whether a text file has no content, as after a write to a full disk.
pub(crate) fn is_blank(file: &[u8]) -> bool {
    text::decode(file).is_ok_and(|bytes| {
        str::from_utf8(&bytes).is_ok_and(|text| text.chars().all(text::is_blank))
    })
}

/// Parses the file as an editor may have saved it. An error names the line, if it has one.
pub(crate) fn parse(file: &[u8], limits: &Limits) -> Result<Kv, String> {
    // A file that Java reads keeps exactly its meaning.
    if let Ok(kv) = Kv::from_file(file, limits) {
        return Ok(kv);
    }
    let mut json = text::decode(file)
        .map_err(|error| error.to_string())?
        .into_owned();
    erase_comments_and_spaces(&mut json);
    if is_blank(&json) && !is_blank(file) {
        return Err(KvFileError::NoTable.to_string());
    }
    Kv::from_file(&json, limits).map_err(|error| match offset_of(&error, &json) {
        Some(offset) => {
            let line = 1 + memchr_iter(b'\n', &json)
                .take_while(|at| *at < offset)
                .count();
            format!("line {line}: {error}")
        }
        None => error.to_string(),
    })
}

fn offset_of(error: &KvFileError, json: &[u8]) -> Option<usize> {
    use JsonError::{Depth, Early, Escape, Trailing, TypeKey, Unexpected, Word};
    match error {
        KvFileError::Utf8 => str::from_utf8(json).err().map(|error| error.valid_up_to()),
        KvFileError::Json(Early) => Some(json.trim_ascii_end().len()),
        KvFileError::Json(
            Unexpected(at) | Escape(at) | Word(at) | Depth(at) | TypeKey(at) | Trailing(at),
        ) => Some(*at),
        _ => None,
    }
}

/// Overwrites comments in any encoding, and spaces that JSON does not allow, with plain spaces.
/// Strings and line breaks stay.
fn erase_comments_and_spaces(mut rest: &mut [u8]) {
    while let Some(&first) = rest.first() {
        let erased = match &*rest {
            [b'#', ..] | [b'/', b'/', ..] => Some(memchr(b'\n', rest).unwrap_or(rest.len())),
            [b'/', b'*', comment @ ..] => memmem::find(comment, b"*/").map(|end| end + 4),
            _ => {
                let start = String::from_utf8_lossy(&rest[..rest.len().min(4)]);
                start
                    .chars()
                    .next()
                    .filter(|c| text::is_blank(*c))
                    .map(char::len_utf8)
            }
        };
        let length = match first {
            b'"' | b'\'' => string_length(rest).unwrap_or(rest.len()),
            _ => erased.unwrap_or(1),
        };
        let (token, after) = rest.split_at_mut(length);
        if erased.is_some() {
            token
                .split_mut(|byte| *byte == b'\n')
                .for_each(|line| line.fill(b' '));
        }
        rest = after;
    }
}

/// The length of the string at the start of `json`, with its quotes.
fn string_length(json: &[u8]) -> Option<usize> {
    let mut at = 1;
    loop {
        at += memchr2(json[0], b'\\', json.get(at..)?)?;
        if json[at] == json[0] {
            return Some(at + 1);
        }
        at += 2;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    const CLEAN: &str = "{\n\"configTable\":{\"n\":{\"k\":\"\\\"#\u{a0}//订\u{feff}\"}}\n}";

    #[test]
    fn files_from_editors_mean_the_same_as_the_clean_one() {
        let marked = format!("\u{feff}{CLEAN}");
        let files = [
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            marked.into_bytes(),
            CLEAN.replace('\n', "\r\n\r\n\u{a0}\u{3000}").into_bytes(),
            CLEAN.replace('\n', " # it's 注释\n").into_bytes(),
            [b"// \xd7\xa2\n/* \xca\x5c\n */", CLEAN.as_bytes()].concat(),
        ];
        for file in files {
            let kv = parse(&file, &Limits::default()).unwrap();
            assert!(
                kv.entries().eq([("n", "k", "\"#\u{a0}//订\u{feff}")]),
                "{file:?}"
            );
        }
    }

    #[test]
    fn copy_does_not_undo_a_later_change_in_a_shared_file() {
        use crate::route::kv::times::ChangeTime;
        let limits = Limits::default();
        let mut write = KvWrite::new(&Arc::default());
        write.copied = Some(Copied {
            server: String::new(),
            refused: Vec::new(),
        });
        for (key, at_ms) in [("a", 1), ("b", 3)] {
            let change = KvChange {
                namespace: "n".to_owned(),
                key: key.to_owned(),
                value: Some("copied".to_owned()),
            };
            let changed = write.tables().changed(&change, &limits).unwrap();
            let time = ChangeTime::at(at_ms);
            write.push(DatedChange { change, time }, changed);
        }
        let old = br#"{"configTable":{"n":{"a":"stored","b":"stored"}}}"#;
        let edited = write.edit_with_times(old, |_| Times::undated(2), &limits);
        let expected = br#"{"configTable":{"n":{"a":"stored","b":"copied"}}}"#;
        assert_eq!(edited.unwrap().0.unwrap(), expected);
    }

    #[test]
    fn errors_name_line_and_cause() {
        for (file, expected) in [
            (
                &b"{\n'configTable':\n{'n':{'k':'\xd7\xa2\xca\xcd'}}}"[..],
                "line 3: it is not UTF-8",
            ),
            (b"/*\n*/{'configTable';", "line 2: it is not JSON"),
            (b"{\n'configTable\\", "line 2: it is not JSON"),
            (b"# {'configTable':{}}", "it has no configTable"),
        ] {
            let error = parse(file, &Limits::default()).unwrap_err();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
