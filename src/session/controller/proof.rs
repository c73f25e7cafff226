//! The ext fields with which an export (30003) or the removal of a peer (30004) proves its sender's intent.
//!
//! RocketMQ's signature does not cover the request code, so these requests repeat it in a field.

use std::borrow::Cow;

use crate::session::access::authentication::Denial;
use crate::session::access::doors::Door;
use crate::session::access::{is_signature_of, sign};
use crate::settings::controller::ControllerSettings;
use crate::wire::header::Header;

/// The ext field that names the peer to drop, or the peers that may become the leader, separated by `;`.
pub(crate) const PEER_ID: &str = "peerId";
const COMMAND: &str = "command";
/// The signature of the two fields above, made with the controllers' secret.
const SECRET_SIGNATURE: &str = "secretSignature";

pub(super) const DOOR: Door = Door(Cow::Borrowed(
    "this request can stop the controllers, so it must come from a controller's host or from an address in \
     namesrv.adminAllow, or be signed by an administrator or with the controllers' secret",
));

/// A signature joins its values without separators, so a bare number could be cut out of any signed address.
fn command(code: i32) -> String {
    format!("command {code}")
}

/// The ext fields of a request with this code. `peer_id` is empty for an export.
pub(crate) fn fields(
    code: i32,
    peer_id: &str,
    secret: Option<&str>,
) -> Vec<(&'static str, String)> {
    let command = command(code);
    let signed = [(COMMAND, &*command), (PEER_ID, peer_id)];
    let signature = secret.map(|secret| (SECRET_SIGNATURE, sign(&signed, &[], secret)));
    let sent = signed.into_iter().filter(|(_, value)| !value.is_empty());
    let sent = sent.map(|(name, value)| (name, value.to_owned()));
    sent.chain(signature).collect()
}

pub(super) fn has_secret(header: &Header<'_>, settings: &ControllerSettings) -> bool {
    let command = command(header.code);
    let peer_id = header.ext.get(PEER_ID).unwrap_or_default();
    let signed = [(COMMAND, &*command), (PEER_ID, peer_id)];
    header.ext.get(SECRET_SIGNATURE).is_some_and(|signature| {
        let mut secrets = settings.secrets().accepted();
        secrets.any(|secret| is_signature_of(signature, &signed, &[], secret))
    })
}

/// For a request whose account's signature is valid.
pub(super) fn check_code(header: &Header<'_>) -> Result<(), Denial> {
    match header.ext.get(COMMAND) == Some(&command(header.code)) {
        true => Ok(()),
        false => Err(Denial::unverified(
            "the signature does not cover the code of this request",
        )),
    }
}
