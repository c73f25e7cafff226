//! Finds and reads the file with the saved tables. [`tables_save`](super::tables_save) writes it.

use std::fs::{self, File};
use std::io::{self, Read};
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use super::atomic::{check_writable, if_found, update, with_suffix};
use crate::route::Now;
use crate::route::kv::file::is_blank;
use crate::route::recovery::file::read_file;
use crate::route::recovery::footprint::Footprint;
use crate::route::recovery::format1::is_format_1;
use crate::route::recovery::import::{ImportedTables, Unusable};
use crate::settings::Settings;

const DEFAULT_KV_FILE: &str = "kvConfig.json";
/// More than the first line of any format.
const MAGIC_BYTES: u64 = 32;

/// The file of this server, beside the key-value file.
///
/// Servers with one folder and port may still differ in their `bindAddress`. The first of them
/// claims the plain name, and with it any file of an earlier release. The others append their
/// address.
pub(crate) fn path(settings: &Settings) -> PathBuf {
    let (plain, address) = (plain_path(settings), address_in_file_name(settings));
    let own = with_suffix(&plain, &format!("@{address}"));
    match !own.exists() && claim(&with_suffix(&plain, ".owner"), &address) {
        true => plain,
        false => own,
    }
}

/// Writes `address` into an owner file that has none yet. Returns false if it names another one.
fn claim(owner_path: &Path, address: &str) -> bool {
    let owner = || fs::read(owner_path).ok().filter(|owner| !is_blank(owner));
    let owner = owner().or_else(|| {
        // If the folder cannot be written, the tables cannot be either, and saving reports that.
        let _ = update(owner_path, |old| {
            Ok(is_blank(old).then(|| format!("{address}\n").into()))
        });
        owner()
    });
    owner.is_none_or(|owner| owner.trim_ascii() == address.as_bytes())
}

/// One spelling for each `bindAddress`, in characters that every file system allows.
fn address_in_file_name(settings: &Settings) -> String {
    let host = settings.bind_address.trim_matches(['[', ']']);
    let host = match host.parse::<IpAddr>() {
        // Either wildcard listens on all addresses.
        Ok(address) if address.is_unspecified() => Ipv4Addr::UNSPECIFIED.to_string(),
        Ok(address) => address.to_canonical().to_string(),
        Err(_) => host.to_ascii_lowercase(),
    };
    host.replace(
        |c: char| !c.is_ascii_alphanumeric() && !".-".contains(c),
        "_",
    )
}

/// The port and the name of the key-value file keep the servers of one folder apart.
fn plain_path(settings: &Settings) -> PathBuf {
    let mut name = path_of_format_1(settings).into_os_string();
    let kv_name = Path::new(&settings.kv_config_path).file_name();
    if let Some(kv_name) = kv_name.filter(|name| *name != DEFAULT_KV_FILE) {
        name.push("-");
        name.push(kv_name);
    }
    name.into()
}

fn path_of_format_1(settings: &Settings) -> PathBuf {
    let name = format!("tables-{}", settings.listen_port);
    Path::new(&settings.kv_config_path).with_file_name(name)
}

/// Reads the saved tables into `bytes`, with at most `room_bytes` of memory. A missing file counts as
/// empty tables. One that is unreadable or too large is renamed, so that it is not overwritten.
pub(crate) fn load<'a>(
    settings: &Settings,
    bytes: &'a mut Vec<u8>,
    room_bytes: usize,
    now: Now,
) -> Result<ImportedTables<'a>, String> {
    let text = |error: io::Error| error.to_string();
    let path = &find(settings).map_err(text)?;
    let Some(mut file) = if_found(File::open(path)).map_err(text)? else {
        return Ok(ImportedTables::default());
    };
    let metadata = file.metadata().map_err(text)?;
    let modified_ms = metadata.mtime().saturating_mul(1000) + metadata.mtime_nsec() / 1_000_000;
    if Footprint::at_least(metadata.len() as usize).bytes() > room_bytes {
        return Err(set_aside(path, Unusable::TooLarge));
    }
    file.read_to_end(bytes).map_err(text)?;
    let read = read_file(bytes, modified_ms, room_bytes, now);
    let mut tables = read.map_err(|reason| set_aside(path, reason))?;
    match check_writable(path) {
        Ok(()) => {}
        // The process before this one may have been unable to write it too.
        Err(_) if tables.is_ready() => tables.outdate(),
        // Each start would give its brokers another grace period.
        Err(error) => return Err(format!("it is outdated, and cannot be replaced: {error}")),
    }
    Ok(tables)
}

/// The file to read. One in format 1 gets the new name, if it is the newer one.
fn find(settings: &Settings) -> io::Result<PathBuf> {
    let (path, old_path) = (path(settings), path_of_format_1(settings));
    let modified = |path: &Path| fs::metadata(path).and_then(|file| file.modified()).ok();
    if path != plain_path(settings) || modified(&path) >= modified(&old_path) {
        return Ok(path);
    }
    let mut start = Vec::new();
    if let Some(old) = if_found(File::open(&old_path))? {
        old.take(MAGIC_BYTES).read_to_end(&mut start)?;
    }
    let is_stuck = is_format_1(&start) && fs::rename(&old_path, &path).is_err();
    Ok(if is_stuck { old_path } else { path })
}

fn set_aside(path: &Path, reason: Unusable) -> String {
    let (suffix, advice) = match reason {
        Unusable::TooOld => return reason.to_string(),
        Unusable::Unreadable(_) => (".unreadable", ""),
        Unusable::TooLarge => (
            ".too-large",
            "; to use it, raise the limit and rename it back within ten minutes",
        ),
    };
    let kept = with_suffix(path, suffix);
    match fs::rename(path, &kept) {
        Ok(()) => format!("{reason}; it is now called {}{advice}", kept.display()),
        Err(_) => reason.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_has_one_name() {
        for (bind_address, expected) in [
            ("::", "0.0.0.0"),
            ("[FD00:0::1]", "fd00__1"),
            ("::ffff:10.0.0.1", "10.0.0.1"),
            ("MQ-1.example/x", "mq-1.example_x"),
        ] {
            let settings = Settings {
                bind_address: bind_address.to_owned(),
                ..Settings::default()
            };
            assert_eq!(address_in_file_name(&settings), expected);
        }
    }
}
