//! The file `missing-PORT`, which carries the absent brokers and topics over a restart: a line with
//! the format number, a CRC-32, and the [`Content`] in postcard's encoding.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};
use serde::{Deserialize, Serialize};

use super::brokers::AbsentBroker;
use super::topics::AbsentTopic;

const HEADER: &str = "namesrv missing brokers and topics, format 1\n";

/// Times are milliseconds since 1970.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Content {
    pub(super) began_time: i64,
    pub(super) brokers_dropped_time: Option<i64>,
    pub(super) topics_dropped_time: Option<i64>,
    pub(crate) brokers: Vec<AbsentBroker>,
    pub(crate) topics: Vec<AbsentTopic>,
}

/// Beside the saved tables, and named like them.
pub(crate) fn path(tables: &Path) -> PathBuf {
    let name = tables.file_name().unwrap_or_default().to_string_lossy();
    tables.with_file_name(name.replacen("tables", "missing", 1))
}

/// `None` if there is no file. A file that is damaged or larger than `limit_bytes` is renamed, so that
/// it is not overwritten.
pub(crate) fn read(path: &Path, limit_bytes: usize) -> Result<Option<Content>, String> {
    // Without NONBLOCK, opening a named pipe would wait for a writer.
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = match rustix::fs::open(path, flags, Mode::empty()).map_err(io::Error::from) {
        Ok(file) => File::from(file),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error.to_string()),
    };
    let mut bytes = Vec::new();
    let read = file.take(limit_bytes as u64 + 1).read_to_end(&mut bytes);
    let content = match read.map_err(|error| error.to_string())? {
        length if length > limit_bytes => Err("it is too large"),
        _ => decode(&bytes),
    };
    content.map(Some).map_err(|reason| {
        let kept = path.with_added_extension("unreadable");
        match fs::rename(path, &kept) {
            Ok(()) => format!("{reason}; it is now called {}", kept.display()),
            Err(_) => reason.to_owned(),
        }
    })
}

/// Replaces the file atomically.
pub(crate) fn write(path: &Path, content: &Content) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let temporary = path.with_added_extension("tmp");
    // The leftover of a crash may have another owner.
    let _ = fs::remove_file(&temporary);
    let result = File::create_new(&temporary).and_then(|mut file| {
        file.write_all(&encode(content)?)?;
        file.sync_all()?;
        fs::rename(&temporary, path)
    });
    result.inspect_err(|_| drop(fs::remove_file(&temporary)))
}

fn encode(content: &Content) -> io::Result<Vec<u8>> {
    let body = postcard::to_stdvec(content).map_err(io::Error::other)?;
    let checksum = crc32fast::hash(&body).to_be_bytes();
    Ok([HEADER.as_bytes(), &checksum, &body].concat())
}

fn decode(bytes: &[u8]) -> Result<Content, &'static str> {
    const DAMAGED: &str = "it is damaged";
    let rest = bytes.strip_prefix(HEADER.as_bytes());
    let rest = rest.ok_or("it is damaged, or has the format of another release")?;
    let (checksum, body) = rest.split_first_chunk().ok_or(DAMAGED)?;
    if u32::from_be_bytes(*checksum) != crc32fast::hash(body) {
        return Err(DAMAGED);
    }
    postcard::from_bytes(body).map_err(|_| DAMAGED)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::super::brokers::Departure;
    use super::super::topics::Fate;
    use super::*;

    fn content() -> Content {
        let topic = |fate| AbsentTopic {
            name: "t".into(),
            time: 3,
            fate,
        };
        Content {
            began_time: 1,
            brokers_dropped_time: None,
            topics_dropped_time: Some(1),
            brokers: vec![AbsentBroker {
                cluster: "c".into(),
                name: "b".into(),
                id: 1,
                addr: "a".into(),
                time: 2,
                departure: Departure::Unregistered,
            }],
            topics: vec![
                topic(Fate::BrokerLeft("b".into(), Departure::Expired)),
                topic(Fate::Deleted(Some("p".into()))),
                topic(Fate::NotRepeated("b".into())),
            ],
        }
    }

    /// If this fails, the format needs a new number.
    #[test]
    fn format_1_keeps_its_bytes() {
        let body = b"\x02\0\x01\x02\x01\x01c\x01b\x02\x01a\x04\x03\x03\
            \x01t\x06\0\x01b\x01\x01t\x06\x01\x01\x01p\x01t\x06\x03\x01b";
        let bytes = encode(&content()).unwrap();
        assert_eq!(&bytes[HEADER.len() + 4..], body);
        assert_eq!(decode(&bytes), Ok(content()));
    }

    #[test]
    fn every_cut_and_every_changed_byte_is_noticed() {
        let bytes = encode(&content()).unwrap();
        for index in 0..bytes.len() {
            assert!(decode(&bytes[..index]).is_err());
            let mut changed = bytes.clone();
            changed[index] ^= 1;
            assert!(decode(&changed).is_err(), "byte {index}");
        }
    }
}
