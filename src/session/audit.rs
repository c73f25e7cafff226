//! Describes requests for the log, if they change something or are refused.

use super::access::ACCESS_KEY;
use super::tally::{AdminAction, AuditRecord, Audited, ClaimedBroker, Ground};
use crate::route::Name;
use crate::route::command::Identity;
use crate::route::kv::drain::{self, Drain};
use crate::settings::accounts::Role;
use crate::settings::properties;
use crate::wire::codes::request;
use crate::wire::header::ExtFields;

/// Maximum bytes of one value in a line of the log. Names of topics have up to 127.
const LOGGED_BYTES: usize = 128;
/// Maximum bytes of a list of names.
const LOGGED_LIST_BYTES: usize = 400;
/// The tables have no longer name (`Limits::name_bytes`), so nobody looks up an action on one.
const NAME_BYTES: usize = 1024;

/// Describes a request for the log.
pub(super) trait Subject {
    /// `request` is the request code.
    fn record(&self, request: i32) -> Audited;
}

impl Subject for ExtFields<'_> {
    /// The keys and names that the request has, and the account that it names.
    fn record(&self, request: i32) -> Audited {
        const FIELDS: [&str; 7] = [
            "namespace",
            "key",
            "value",
            "topic",
            "clusterName",
            "brokerName",
            "brokerAddr",
        ];
        let record = AuditRecord {
            request,
            account: account_of(self),
            subject: subject_of(self, &FIELDS),
            refusal: None,
        };
        let action = action_of(self, request);
        Audited {
            record,
            action,
            is_idle: false,
            denied_broker: None,
            unaudited_error: None,
        }
    }
}

/// Describes an error response for the debug log. It has none of the request's fields, which may be secret.
#[cold]
pub(super) fn unaudited_error(request: i32, response: i32, remark: Option<&str>) -> Audited {
    let mut audited = ExtFields::default().record(request);
    audited.record.refusal = remark.map(|remark| shorten(remark, LOGGED_LIST_BYTES).to_owned());
    audited.unaudited_error = Some(response);
    audited
}

/// Those of `names` that the request has, with their values.
pub(super) fn subject_of(ext: &ExtFields<'_>, names: &[&str]) -> String {
    // Each field is shortened on its own, so that none can push another out.
    let field = |name: &&str| {
        let mut value = shorten(ext.get(name)?, LOGGED_BYTES).to_owned();
        if value.contains(char::is_whitespace) {
            value = format!("{value:?}");
        }
        Some(format!("{name}={}", shorten(&value, LOGGED_BYTES)))
    };
    let fields: Vec<_> = names.iter().filter_map(field).collect();
    fields.join(" ")
}

fn action_of(ext: &ExtFields<'_>, request: i32) -> Option<AdminAction> {
    let name = |field| {
        ext.get(field)
            .filter(|name| name.len() <= NAME_BYTES)
            .map(Name::from)
    };
    match request {
        request::DELETE_TOPIC_IN_NAMESRV => name("topic").map(AdminAction::DeleteTopic),
        request::WIPE_WRITE_PERM_OF_BROKER => name("brokerName").map(AdminAction::WipeWritePerm),
        request::ADD_WRITE_PERM_OF_BROKER => name("brokerName").map(AdminAction::AddWritePerm),
        request::PUT_KV_CONFIG if ext.get("namespace") == Some(drain::NAMESPACE) => name("key")
            .map(match Drain::from_stored(ext.get("value")?) {
                Drain::ReadOnly => AdminAction::Drain,
                Drain::Hidden => AdminAction::Hide,
            }),
        request::DELETE_KV_CONFIG if ext.get("namespace") == Some(drain::NAMESPACE) => {
            name("key").map(AdminAction::Undrain)
        }
        _ => None,
    }
}

/// The broker that a denied request would have kept in service. `role` is the one that the request needs.
pub(super) fn denied_broker(ext: &ExtFields<'_>, code: i32, role: Role) -> Option<ClaimedBroker> {
    if role != Role::Broker || code == request::UNREGISTER_BROKER {
        return None;
    }
    let field = |name| Some(shorten(ext.get(name)?, LOGGED_BYTES).to_owned());
    Some(ClaimedBroker {
        name: field("brokerName")?,
        addr: field("brokerAddr"),
    })
}

/// A registration that is refused for its size or content.
pub(super) struct RefusedRegistration<'a, 'b>(pub(super) &'a ExtFields<'b>);

impl Subject for RefusedRegistration<'_, '_> {
    fn record(&self, request: i32) -> Audited {
        let broker = denied_broker(self.0, request, Role::Broker);
        Audited {
            denied_broker: broker.map(|broker| Box::new((broker, Ground::Registration))),
            ..self.0.record(request)
        }
    }
}

impl Audited {
    /// Adds that this broker's registration is refused for its size or content.
    #[cold]
    pub(super) fn refuse_registration(&mut self, broker: &Identity) {
        let broker = ClaimedBroker {
            name: shorten(&broker.broker_name, LOGGED_BYTES).to_owned(),
            addr: Some(shorten(&broker.broker_addr, LOGGED_BYTES).to_owned()),
        };
        self.denied_broker = Some(Box::new((broker, Ground::Registration)));
    }
}

/// The account that a request names.
pub(super) fn account_of(ext: &ExtFields<'_>) -> Option<String> {
    let key = ext.get(ACCESS_KEY)?;
    Some(shorten(key, LOGGED_BYTES).to_owned())
}

/// The subject of a settings update (318).
pub(super) fn setting_names(body: &[u8]) -> String {
    let entries = properties::read_request(body).unwrap_or_default();
    let keys: Vec<_> = entries.into_iter().map(|entry| entry.key).collect();
    shorten(&keys.join(" "), LOGGED_LIST_BYTES).to_owned()
}

fn shorten(text: &str, max_bytes: usize) -> &str {
    &text[..text.floor_char_boundary(max_bytes)]
}

#[cfg(test)]
mod tests {
    use crate::settings::limits::Limits;

    #[test]
    fn actions_keep_every_name_that_the_tables_accept() {
        assert_eq!(super::NAME_BYTES, Limits::default().name_bytes);
    }
}
