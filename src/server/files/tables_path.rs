//! The name of the file with the saved tables, which lies beside the key-value file.
//!
//! Servers with one folder and port may still differ in their `bindAddress`. The first of them that
//! uses a file claims the plain name, and with it any file of an earlier release. It writes its
//! address into an owner file. The others append their address to the name.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use super::atomic::{update, with_suffix};
use crate::route::kv::file::is_blank;
use crate::settings::Settings;

const DEFAULT_KV_FILE: &str = "kvConfig.json";

pub(crate) struct TablesPath {
    plain: PathBuf,
    address: String,
}

impl TablesPath {
    pub(crate) fn of(settings: &Settings) -> Self {
        Self {
            plain: plain_path(settings),
            address: address_in_file_name(settings),
        }
    }

    /// The path as things stand. Until [`Self::claim`], another server may take it.
    pub(crate) fn current(&self) -> PathBuf {
        let own = with_suffix(&self.plain, &format!("@{}", self.address));
        let is_own = |owner: Vec<u8>| owner.trim_ascii() == self.address.as_bytes();
        match !own.exists() && self.owner().is_none_or(is_own) {
            true => self.plain.clone(),
            false => own,
        }
    }

    /// The path, which no other server takes from now on. Call this before the file is used.
    pub(crate) fn claim(&self) -> PathBuf {
        if self.owner().is_none() && self.is_plain() {
            let line = format!("{}\n", self.address);
            // If the folder cannot be written, the tables cannot be either, and saving reports that.
            let _ = update(&self.owner_path(), |old| {
                Ok(is_blank(old).then(|| line.clone().into()))
            });
        }
        self.current()
    }

    pub(super) fn is_plain(&self) -> bool {
        self.current() == self.plain
    }

    fn owner_path(&self) -> PathBuf {
        with_suffix(&self.plain, ".owner")
    }

    fn owner(&self) -> Option<Vec<u8>> {
        fs::read(self.owner_path())
            .ok()
            .filter(|owner| !is_blank(owner))
    }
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

pub(super) fn path_of_format_1(settings: &Settings) -> PathBuf {
    let name = format!("tables-{}", settings.listen_port);
    Path::new(&settings.kv_config_path).with_file_name(name)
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
