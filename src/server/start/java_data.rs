//! Finds the data that Java keeps under a `user.home` which this server does not get.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use crate::settings::Settings;

/// Says for each store of `java` that `ours` would miss which key to write. The two differ only in their home.
pub(super) fn missed_stores(ours: &Settings, java: &Settings) -> Vec<String> {
    let mut stores = Vec::new();
    if !ours.controller.is_alone && !ours.is_written("kvConfigPath") {
        let paths = [
            ours.kv_config_path.clone(),
            Settings::default_with(&java.surroundings).kv_config_path,
        ];
        stores.push(("kvConfigPath", "key-value tables", paths));
    }
    if ours.controller.is_enabled() {
        let paths = [ours, java].map(Settings::controller_store_path);
        stores.push(("controllerStorePath", "controller store", paths));
    }
    let describe = |(key, store, [our_path, java_path]): (&str, &str, [String; 2])| {
        if our_path == java_path || is_linked(&our_path, &java_path) {
            return None;
        }
        let doubt = match has_data(Path::new(&java_path)) {
            Ok(true) => String::new(),
            _ if java_path.contains(['$', '`']) => ", which only a shell can resolve".to_owned(),
            Ok(false) => return None,
            Err(error) => format!(", which cannot be read: {error}"),
        };
        Some(format!(
            "This server would start without Java's {store} at {java_path:?}{doubt}. Write {key} with \
             that path, or {key}={our_path} to use this server's own"
        ))
    };
    stores.into_iter().filter_map(describe).collect()
}

fn is_linked(one: &str, other: &str) -> bool {
    let real = |path| fs::canonicalize(path).ok();
    real(one).is_some_and(|path| Some(path) == real(other))
}

/// An empty file counts, because its backup would be used. An empty folder does not.
fn has_data(path: &Path) -> io::Result<bool> {
    match fs::metadata(path) {
        Ok(found) if found.is_dir() => Ok(fs::read_dir(path)?.next().is_some()),
        Ok(_) => Ok(true),
        Err(error) if is_absent(&error) => Ok(false),
        Err(error) => Err(error),
    }
}

pub(super) fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}
