//! The identity of a client, as its requests state it.

use std::net::IpAddr;
use std::sync::Arc;

use crate::session::access::authentication::{Authentication, SignatureStatus};
use crate::session::access::{ACCESS_KEY, SIGNATURE};
use crate::wire::frame::{Frame, SerializeType};
use crate::wire::header::Header;

/// `LanguageCode`, by number.
const LANGUAGES: [&str; 14] = [
    "JAVA", "CPP", "DOTNET", "PYTHON", "DELPHI", "ERLANG", "RUBY", "OTHER", "HTTP", "GO", "PHP",
    "OMS", "RUST", "NODE_JS",
];
/// Longer access keys are cut.
const ACCOUNT_BYTES: usize = 64;

/// Connections with the same identity share a record.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::session) struct Identity {
    pub(super) address: Option<IpAddr>,
    pub(super) language: Option<&'static str>,
    /// A number of `MQVersion`.
    pub(super) version: i32,
    pub(super) account: Option<Arc<str>>,
    pub(in crate::session) authentication: Authentication,
    /// The id of a connection that has sent a registration. It gets a record of its own, because the
    /// tables know a broker by this id.
    pub(in crate::session) broker_conn: Option<u64>,
}

impl Identity {
    pub(in crate::session) fn of(
        address: Option<IpAddr>,
        frame: &Frame<'_>,
        header: &Header<'_>,
    ) -> Self {
        let account = header.ext.get(ACCESS_KEY);
        Self {
            address,
            language: language(frame),
            version: header.version,
            account: account.map(|key| key[..key.floor_char_boundary(ACCOUNT_BYTES)].into()),
            authentication: Authentication {
                signature: match account.and_then(|_| header.ext.get(SIGNATURE)) {
                    Some(_) => SignatureStatus::Unchecked,
                    None => SignatureStatus::Unsigned,
                },
                ..Authentication::default()
            },
            broker_conn: None,
        }
    }

    /// Why the access rules of `snapshot` will reject this peer's next registration, if that is certain.
    #[cfg(feature = "server")]
    pub(super) fn predict_denial(
        &self,
        snapshot: &crate::route::snapshot::Snapshot,
    ) -> Option<String> {
        use crate::session::access::{check_address, must_sign};
        use crate::settings::accounts::Role;

        if let Err(remark) = check_address(Role::Broker, self.address, &snapshot.settings) {
            return Some(remark.to_owned());
        }
        let access_key = self.account.as_deref().unwrap_or_default();
        let may_be_cut = access_key.len() + char::MAX.len_utf8() > ACCOUNT_BYTES;
        if may_be_cut || !must_sign(Role::Broker, self.address, snapshot) {
            return None;
        }
        let status = self
            .authentication
            .predict(snapshot.settings.accounts.get(access_key))?;
        status.authorize(Role::Broker).err().map(Into::into)
    }
}

/// The parsers of headers drop the language, because only a connection's first request needs it.
pub(in crate::session) fn language(frame: &Frame<'_>) -> Option<&'static str> {
    const KEY: &[u8] = b"\"language\"";
    if frame.serialize == SerializeType::RocketMq {
        return LANGUAGES.get(usize::from(*frame.header.get(2)?)).copied();
    }
    let rest = &frame.header[memchr::memmem::rfind(frame.header, KEY)? + KEY.len()..];
    let value = rest.trim_ascii_start().strip_prefix(b":")?;
    let value = value.trim_ascii_start();
    let value = value.trim_prefix(b"\"");
    let mut words = value.split(|byte| !byte.is_ascii_alphanumeric() && *byte != b'_');
    let word = str::from_utf8(words.next()?).ok()?;
    match word.parse::<usize>() {
        Ok(number) => LANGUAGES.get(number).copied(),
        Err(_) => LANGUAGES.into_iter().find(|name| *name == word),
    }
}

/// The name of a number of `MQVersion`, such as `5.3.3`. Each release follows its snapshot.
pub(crate) fn release_name(version: i32) -> Option<String> {
    let release = version | 1;
    let (major, minor, patch) = match release {
        17..=45 => (3, 0, (release - 15) / 2),
        47..=85 => (3, 1 + (release - 47) / 20, (release - 47) % 20 / 2),
        87..=211 => (3, 3 + (release - 87) / 18, 1 + (release - 87) % 18 / 2),
        213..=611 => {
            let number = (release - 213) / 2;
            (4 + number / 100, number / 10 % 10, number % 10)
        }
        _ => return None,
    };
    let suffix = if release == version { "" } else { "-SNAPSHOT" };
    Some(format!("{major}.{minor}.{patch}{suffix}"))
}
