//! Chooses among the interpretations of an ambiguous value in a file.

use std::path::Path;

use crate::settings::keys::{self, Syntax};
use crate::settings::properties::Line;
use crate::settings::text::is_blank;

/// The value that counts, and a warning if the operator may have meant another one.
pub(super) struct Reading<'a> {
    pub(super) value: &'a str,
    pub(super) warning: Option<String>,
    /// False if the value is not UTF-8, unless it names a path under which Java has stored data.
    pub(super) is_readable: bool,
}

pub(super) fn choose<'a>(line: &'a Line, exists: &dyn Fn(&Path) -> bool) -> Reading<'a> {
    let (value, warning) = match Syntax::of(&line.key) {
        Syntax::Path if line.key == "namesrv.log" && line.bare == "stderr" => (&line.bare, None),
        Syntax::Path => return choose_path(line, exists),
        Syntax::Strict => (&line.bare, None),
        Syntax::Free => {
            let warning =
                "includes what looks like a comment; if it is one, put it on a line of its own";
            (
                &line.trimmed,
                (line.bare != line.trimmed).then(|| warning.to_owned()),
            )
        }
    };
    Reading {
        value,
        warning,
        is_readable: line.is_value_utf8,
    }
}

/// Java takes a comment or quotes as a part of the name, and reads all bytes as ISO-8859-1. It may have
/// stored data under that name for years, so that name counts if it exists.
fn choose_path<'a>(line: &'a Line, exists: &dyn Fn(&Path) -> bool) -> Reading<'a> {
    let unquote = |quote| line.bare.strip_prefix(quote)?.strip_suffix(quote);
    let meant = keys::trim(unquote('"').or_else(|| unquote('\'')).unwrap_or(&line.bare));
    let java = keys::trim(&line.java_value);
    let comment = line.trimmed.get(line.bare.len()..).unwrap_or_default();
    let whole_folder = Path::new(&line.trimmed).parent();
    let folder_with_comment =
        whole_folder.filter(|folder| folder.as_os_str().len() > line.bare.len());
    let [java_folder, meant_folder] = [java, meant].map(|path| Path::new(path).parent());
    // The folder of `kvConfigPath` has the saved routes even if the file was never written.
    let has_java_folder = java_folder != meant_folder && java_folder.is_some_and(exists);
    let uses_java = exists(Path::new(java)) || has_java_folder && !exists(Path::new(meant));
    let (value, warning) = if folder_with_comment.is_some_and(exists) {
        // The `#` is in the name of a folder.
        (&*line.trimmed, None)
    } else if java != meant && uses_java {
        let remedy = match line.is_value_utf8 {
            true => format!("to use {meant:?}, move it there"),
            false => {
                "the line is not UTF-8, so move the data before you save it as UTF-8".to_owned()
            }
        };
        let warning = format!(
            "means {java:?}, because Java reads the line so, and that file or its folder exists; \
             {remedy}"
        );
        (java, Some(warning))
    } else {
        let is_doubtful =
            |word: &str| word.contains('#') || word.starts_with(';') || word.ends_with(';');
        let cause = if exists(Path::new(meant)) {
            None
        } else if !comment.is_empty() {
            Some("the rest of the line is a comment; write \\# for a # in a name")
        } else if meant.split(is_blank).any(is_doubtful) {
            Some("a comment begins with a blank and a #")
        } else {
            None
        };
        (
            meant,
            cause.map(|cause| format!("means {meant:?}, which does not exist: {cause}")),
        )
    };
    Reading {
        value,
        warning,
        is_readable: line.is_value_utf8 || uses_java,
    }
}
