//! Tests that generate the references in `docs/` from the code, and fail if a page differs.
//!
//! `UPDATE_MANUAL=1 cargo test --lib manual` rewrites the pages. The test of the metrics is beside
//! their table.

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::sync::Mutex;

use crate::settings::Surroundings;
use crate::settings::keys::{CONTROLLER_KEYS, Effect, Group, JavaType, KEYS, Key, Kind};
use crate::settings::limits::Limits;

/// The text above this line of a page is written by hand.
const MARKER: &str = "<!-- Generated from here on: UPDATE_MANUAL=1 cargo test --lib manual -->\n\n";

/// Checks that the page ends with `generated`, or rewrites it if `UPDATE_MANUAL` is set.
pub(crate) fn assert_page_has(page: &str, generated: &str) {
    assert_part_is(page, generated, |text| {
        text.find(MARKER).expect("the page has the marker") + MARKER.len()..text.len()
    });
}

/// The same for a table in the middle of a page, which is found by its first line.
#[cfg(feature = "controller")]
pub(crate) fn assert_page_has_table(page: &str, table: &str) {
    assert_part_is(page, table, |text| {
        let heading = table.lines().next().expect("a table has a heading");
        let start = text.find(heading).expect(heading);
        start..start + text[start..].find("\n\n").expect("text follows the table") + 1
    });
}

/// The same for a whole file, such as the snapshot of an output.
pub(crate) fn assert_file_is(path: &str, generated: &str) {
    assert_part_is(path, generated, |text| 0..text.len());
}

fn assert_part_is(page: &str, generated: &str, find: impl FnOnce(&str) -> Range<usize>) {
    // Several tests may rewrite parts of one page.
    static PAGES: Mutex<()> = Mutex::new(());
    let _lock = PAGES.lock();
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(page);
    let mut text = fs::read_to_string(&path).unwrap_or_default();
    let part = find(&text);
    if std::env::var_os("UPDATE_MANUAL").is_some() {
        text.replace_range(part, generated);
        return fs::write(&path, text).expect(page);
    }
    let found = &text[part];
    let mut lines = found.lines().zip(generated.lines());
    let (in_page, in_code) = lines
        .find(|(in_page, in_code)| in_page != in_code)
        .unwrap_or(("(another number of lines)", ""));
    assert!(
        found == generated,
        "{page} differs from the code.\npage: {in_page}\ncode: {in_code}\n\
         To rewrite it, run this test with UPDATE_MANUAL=1."
    );
}

pub(crate) fn table<const N: usize>(
    columns: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let mut text = format!("| {} |\n|{}\n", columns.join(" | "), "---|".repeat(N));
    for row in rows {
        let cells = row.map(|cell| cell.replace('|', "\\|"));
        text += &format!("| {} |\n", cells.join(" | "));
    }
    text
}

pub(crate) fn code_list(names: &[&str]) -> String {
    let names: Vec<_> = names.iter().map(|name| format!("`{name}`")).collect();
    names.join(", ")
}

#[test]
fn manual_lists_the_settings() {
    let sections = [
        ("Settings of this server", Group::Own),
        ("NamesrvConfig", Group::Namesrv),
        ("NettyServerConfig", Group::NettyServer),
        ("NettyClientConfig", Group::NettyClient),
        ("JVM properties", Group::Jvm),
    ];
    let has_effect = |key: &&Key| key.effect != Effect::Never;
    let mut text = String::new();
    let columns = ["key", "type", "default", "takes effect", "meaning"];
    for (heading, group) in sections {
        let keys = KEYS.iter().filter(|key| key.group == group);
        let rows = keys.filter(has_effect).map(setting_row);
        text += &format!("## {heading}\n\n{}\n", table(columns, rows));
    }
    let rows = CONTROLLER_KEYS.iter().filter(has_effect).map(setting_row);
    text += &format!("## The controller\n\n{}\n", table(columns, rows));
    text += "## Accepted without effect\n\n";
    text += &table(["keys", "reason"], rows_without_effect());
    assert_page_has("docs/reference/settings.md", &text);
}

fn setting_row(key: &Key) -> [String; 5] {
    let surroundings = Surroundings {
        user_home: "~".to_owned(),
        ..Surroundings::default()
    };
    let default = key.default(&surroundings).filter(|text| !text.is_empty());
    let effect = match key.effect {
        Effect::AtOnce if key.refused_by_update() => "SIGHUP",
        Effect::AtOnce => "SIGHUP or 318",
        Effect::AtRestart => "restart",
        Effect::Never => "never",
    };
    let meaning = match key.kind {
        Kind::DefaultOf(names) => format!("sets the default of {}", code_list(names)),
        _ => key.note.to_owned(),
    };
    [
        format!("`{}`", key.name),
        type_of(key),
        default.map_or_default(|text| format!("`{text}`")),
        effect.to_owned(),
        meaning,
    ]
}

fn type_of(key: &Key) -> String {
    match key.kind {
        Kind::Number { min, max, .. } => format!("{min} to {max}"),
        Kind::Text(_)
        | Kind::Optional(_)
        | Kind::Surrounding(_)
        | Kind::Ignored(JavaType::Text, _) => "text".to_owned(),
        Kind::NonEmpty(_) => "text, not empty".to_owned(),
        _ => key.expected().replace("a whole number from ", ""),
    }
}

/// One row for each reason, with all keys that share it.
fn rows_without_effect() -> impl Iterator<Item = [String; 2]> {
    let mut reasons: Vec<(&str, Vec<&str>)> = Vec::new();
    let keys = KEYS.iter().chain(CONTROLLER_KEYS);
    for key in keys.filter(|key| key.effect == Effect::Never) {
        match reasons.iter_mut().find(|(reason, _)| *reason == key.note) {
            Some((_, names)) if names.contains(&key.name) => {}
            Some((_, names)) => names.push(key.name),
            None => reasons.push((key.note, vec![key.name])),
        }
    }
    let rows = reasons.into_iter();
    rows.map(|(reason, names)| [code_list(&names), reason.to_owned()])
}

/// The values come from the derived `Debug`, so no field can be left out.
#[test]
fn manual_lists_the_limits() {
    let structs = [
        (include_str!("settings/limits.rs"), "pub struct Limits {"),
        (include_str!("wire/frame.rs"), "pub struct FrameLimits {"),
    ];
    let fields = structs.map(|(source, start)| {
        let (_, rest) = source.split_once(start).expect(start);
        rest.split_once("\n}").expect(start).0
    });
    let fields = fields.concat();
    let defaults = format!("{:#?}", Limits::default());
    let rows = defaults.lines().filter_map(|line| {
        let (name, value) = line.trim().strip_suffix(',')?.split_once(": ")?;
        let value = with_unit(name, value.parse().expect(name));
        Some([format!("`{name}`"), value, comment_of(name, &fields)])
    });
    let columns = ["limit", "value", "meaning and reason"];
    assert_page_has("docs/reference/limits.md", &table(columns, rows));
}

/// The documentation comment of a field, on one line.
fn comment_of(name: &str, fields: &str) -> String {
    let (above, _) = fields.split_once(&format!("pub {name}:")).expect(name);
    let lines = above.trim_end().lines().rev();
    let mut comment: Vec<_> = lines
        .map_while(|line| line.trim().strip_prefix("/// "))
        .collect();
    assert!(!comment.is_empty(), "{name} needs a comment for the manual");
    comment.reverse();
    comment
        .join(" ")
        .replace("[`Self::", "`")
        .replace("`]", "`")
}

pub(crate) fn with_unit(name: &str, value: u64) -> String {
    let units: &[(u64, &str)] = match name.rsplit('_').next() {
        Some("bytes") => &[(1 << 20, " MiB"), (1 << 10, " KiB"), (1, " bytes")],
        Some("ms") => &[(1000, " s"), (1, " ms")],
        _ => &[(1_000_000, " million"), (1, "")],
    };
    let unit = units.iter().find(|(size, _)| value.is_multiple_of(*size));
    let (size, unit) = unit.expect("the last unit is 1");
    format!("{}{unit}", value / size)
}
