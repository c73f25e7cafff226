//! Describes requests for the log, if they change something or are refused.

use super::access::ACCESS_KEY;
use super::tally::AuditRecord;
use crate::settings::properties;
use crate::wire::header::ExtFields;

/// Most bytes of one value in a line of the log. Names of topics have up to 127.
const LOGGED_BYTES: usize = 128;
/// Most bytes of a list of names.
const LOGGED_LIST_BYTES: usize = 400;

/// Describes a request for the log.
pub(super) trait Subject {
    /// `request` is its code.
    fn record(&self, request: i32) -> AuditRecord;
}

impl Subject for ExtFields<'_> {
    /// The keys and names that the request has, and the account that it names.
    fn record(&self, request: i32) -> AuditRecord {
        const FIELDS: [&str; 7] = [
            "namespace",
            "key",
            "value",
            "topic",
            "clusterName",
            "brokerName",
            "brokerAddr",
        ];
        // Each field is shortened on its own, so that none can push another out.
        let field = |name: &&str| {
            let mut value = shorten(self.get(name)?, LOGGED_BYTES).to_owned();
            if value.contains(char::is_whitespace) {
                value = format!("{value:?}");
            }
            Some(format!("{name}={}", shorten(&value, LOGGED_BYTES)))
        };
        let fields: Vec<_> = FIELDS.iter().filter_map(field).collect();
        AuditRecord {
            request,
            account: account_of(self),
            subject: fields.join(" "),
            refusal: None,
        }
    }
}

/// The account that a request names.
pub(super) fn account_of(ext: &ExtFields<'_>) -> Option<String> {
    let key = ext.get(ACCESS_KEY)?;
    Some(shorten(key, LOGGED_BYTES).to_owned())
}

/// The subject of a settings update (318).
pub(super) fn setting_names(body: &[u8]) -> String {
    let entries = properties::read(body).unwrap_or_default();
    let keys: Vec<_> = entries.into_iter().map(|entry| entry.key).collect();
    shorten(&keys.join(" "), LOGGED_LIST_BYTES).to_owned()
}

fn shorten(text: &str, max_bytes: usize) -> &str {
    &text[..text.floor_char_boundary(max_bytes)]
}
