//! How a peer authenticates, whether or not the rules in force require it.

use std::borrow::Cow;

use crate::settings::accounts::{Account, Role};

/// The result of checking the signature of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SignatureStatus {
    /// The signature is that of an account with this role.
    Valid(Role),
    /// The request is signed, but the server has no accounts.
    Unchecked,
    Unsigned,
    UnknownAccount,
    Wrong,
}

impl SignatureStatus {
    pub(crate) fn is_valid(self) -> bool {
        matches!(self, Self::Valid(_))
    }

    /// Decides a request that must be signed and needs `role`. The error is the remark of the response.
    pub(crate) fn authorize(self, role: Role) -> Result<(), Cow<'static, str>> {
        Err(match self {
            Self::Valid(granted) if granted >= role => return Ok(()),
            Self::Valid(_) => format!("this request needs an account with the role {role}").into(),
            Self::Unsigned => {
                "this request must be signed: its sender needs an access key and a secret key"
                    .into()
            }
            Self::Unchecked | Self::UnknownAccount => {
                "the NameServer knows no account with this access key".into()
            }
            Self::Wrong => "the signature is wrong: check the secret key".into(),
        })
    }
}

/// The transport security of a connection, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(
    not(feature = "server"),
    allow(dead_code, reason = "only the server has TLS")
)]
pub(crate) enum TransportSecurity {
    #[default]
    Plain,
    Tls,
    /// The peer has presented a client certificate.
    MutualTls,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Authentication {
    pub(crate) signature: SignatureStatus,
    /// The highest role that a request of the connection has needed.
    pub(crate) needed_role: Role,
    pub(crate) transport: TransportSecurity,
    /// For a broker: the [`key_checksum`] of the account against which the signature was checked.
    pub(crate) key_checksum: u32,
}

/// Shows whether a reload has changed a secret key. It never leaves the process.
pub(in crate::session) fn key_checksum(account: &Account) -> u32 {
    crc32fast::hash(account.secret_key.as_bytes())
}

impl Authentication {
    /// Predicts the status of the peer's next signature, if its access key now belongs to `account`. Returns
    /// `None` if only the next request can tell.
    #[cfg(feature = "server")]
    pub(in crate::session) fn predict(&self, account: Option<&Account>) -> Option<SignatureStatus> {
        let has_same_key = account.is_some_and(|it| key_checksum(it) == self.key_checksum);
        match (self.signature, account) {
            (SignatureStatus::Unsigned, _) => Some(SignatureStatus::Unsigned),
            (_, None) => Some(SignatureStatus::UnknownAccount),
            (SignatureStatus::Valid(_), Some(account)) if has_same_key => {
                Some(SignatureStatus::Valid(account.role))
            }
            (SignatureStatus::Valid(_), _) => Some(SignatureStatus::Wrong),
            (SignatureStatus::Wrong, _) if has_same_key => Some(SignatureStatus::Wrong),
            _ => None,
        }
    }
}

impl Default for Authentication {
    fn default() -> Self {
        Self {
            signature: SignatureStatus::Unsigned,
            needed_role: Role::Client,
            transport: TransportSecurity::Plain,
            key_checksum: 0,
        }
    }
}

/// Why the access rules reject a request.
#[derive(Debug)]
pub(crate) struct Denial {
    pub(crate) remark: Cow<'static, str>,
    /// The sender has proven that it owns the account which the request names.
    pub(crate) is_verified: bool,
}

impl Denial {
    pub(crate) fn unverified(remark: impl Into<Cow<'static, str>>) -> Self {
        Self {
            remark: remark.into(),
            is_verified: false,
        }
    }

    pub(in crate::session) fn check(signature: SignatureStatus, role: Role) -> Result<(), Self> {
        signature.authorize(role).map_err(|remark| Self {
            remark,
            is_verified: signature.is_valid(),
        })
    }
}
