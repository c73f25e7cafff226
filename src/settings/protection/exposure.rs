//! Describes who may do what at each port, and which configured protection is not in force.

use super::undermined;
use crate::settings::Settings;
use crate::settings::accounts::{Role, SignedRequests};
use crate::settings::controller::is_loopback;
use crate::settings::keys::exemptions::Exemptions;
use crate::settings::values::{AddressRanges, TlsMode};

const NAMESERVER_ACTIONS: [(Role, &str); 3] = [
    (Role::Client, "read routes and key-value tables"),
    (Role::Broker, "register and remove brokers"),
    (Role::Admin, "change topics, key-value tables and settings"),
];
const CONTROLLER_ACTIONS: [(Role, &str); 3] = [
    (Role::Client, "read the groups"),
    (Role::Broker, "act as a broker"),
    (
        Role::Admin,
        "elect masters, remove groups and change settings",
    ),
];

impl Settings {
    /// A line for each port, followed by an indented line for each action.
    pub(crate) fn access_report(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut add =
            |name: &str, port: u16, actions: [(Role, &str); 3]| {
                let is_view = name == "view";
                let (host, transport) = (&self.bind_address, self.accepted_transport());
                lines.push(format!("{name} at {host}:{port}, {transport}"));
                lines.extend(actions.map(|(role, action)| {
                    format!("  {action}: {}", self.principals(role, is_view))
                }));
            };
        if !self.controller.is_alone {
            add("NameServer", self.listen_port, NAMESERVER_ACTIONS);
            for port in self.view_ports() {
                add("view", port, NAMESERVER_ACTIONS);
            }
        }
        let controller = &self.controller;
        if controller.is_enabled()
            && let Ok(members) = controller.members()
        {
            add("controller", members.own.port, CONTROLLER_ACTIONS);
            let who = match controller.secrets().are_required() {
                true => format!(
                    "holders of a secret ({} accepted)",
                    controller.secrets().accepted().count()
                ),
                false => "anyone".to_owned(),
            };
            let others = prefixed(" or ", &controller.allowed_peers);
            lines.push(format!(
                "  act as a controller: {who} from the other controllers' hosts{others}"
            ));
        }
        for (name, address, action) in [
            (
                "status page",
                self.admin_host_port(),
                "read settings, routes, key-value tables and clients",
            ),
            (
                "metrics",
                self.metrics_host_port(),
                "read health and metrics",
            ),
        ] {
            if let Some(address) = address {
                let place = if is_local(&address) {
                    " on this machine"
                } else {
                    ""
                };
                lines.push(format!("{name} at {address}, without TLS"));
                lines.push(format!("  {action}: anyone{place}"));
            }
        }
        lines
    }

    fn accepted_transport(&self) -> &'static str {
        match self.tls.mode {
            TlsMode::Disabled => "without TLS",
            TlsMode::Permissive => "with or without TLS",
            TlsMode::Enforcing if self.admits_only_trusted_clients() => {
                "only with TLS and a client certificate of a trusted CA"
            }
            TlsMode::Enforcing => "only with TLS",
        }
    }

    fn principals(&self, role: Role, is_view: bool) -> String {
        let Exemptions { clients, brokers } = &self.exemptions;
        let (allowed, exempt) = match role {
            Role::Client => (
                &AddressRanges::default(),
                [&*clients.0, &*brokers.0].concat(),
            ),
            Role::Broker => (&self.broker_allow, brokers.0.clone()),
            Role::Admin => (&self.admin_allow, Vec::new()),
        };
        let from = prefixed(" from ", allowed);
        let is_closed = is_view && role > Role::Client && allowed.0.is_empty();
        if !is_closed && !self.require_signature.include(role) {
            return format!("anyone{from}");
        }
        let accounts = self.accounts.iter().filter(|(_, it)| it.role >= role);
        let names: Vec<_> = accounts.map(|(name, _)| format!("{name:?}")).collect();
        let who = if names.is_empty() {
            "no account".to_owned()
        } else {
            names.join(", ")
        };
        let exempt = prefixed("; no signature is needed from ", &AddressRanges(exempt));
        format!("{who}{from}{exempt}")
    }

    /// Only for a server, because a command has accounts merely to sign with them.
    pub(crate) fn undermined_accounts(&self) -> Option<String> {
        const KEY: &str = "namesrv.requireSignature";
        let protection = "namesrv.accounts names who may send requests";
        (self.accounts_path.is_some() && !self.is_written(KEY))
            .then(|| undermined(self, protection, KEY, "changes (or all)"))
    }

    /// The protection that is configured but has no effect. A lockdown passes through these states, so
    /// they are not warnings.
    pub(crate) fn inactive_protection(&self) -> impl Iterator<Item = String> {
        let exemptions = &self.exemptions;
        let is_optional = |role| !self.require_signature.include(role);
        let cases = [
            (
                self.accounts_path.is_some() && is_optional(Role::Admin),
                "namesrv.accounts rejects nobody while namesrv.requireSignature is none",
            ),
            (
                self.require_signature == SignedRequests::Changes
                    && self.accounts.iter().any(|(_, it)| it.role == Role::Client),
                "accounts with the role client need namesrv.requireSignature=all",
            ),
            (
                !exemptions.clients.0.is_empty() && is_optional(Role::Client),
                "namesrv.unsignedClients needs namesrv.requireSignature=all",
            ),
            (
                !exemptions.brokers.0.is_empty() && is_optional(Role::Broker),
                "namesrv.unsignedBrokers needs namesrv.requireSignature",
            ),
        ];
        cases
            .into_iter()
            .filter_map(|(applies, text)| applies.then_some(text))
            .map(str::to_owned)
            .chain(self.inactive_tls())
    }

    /// Warns if the status page shows to the network what the access rules withhold.
    pub(crate) fn status_page_warning(&self) -> Option<String> {
        let is_restricted = self.require_signature != SignedRequests::None
            || !self.admin_allow.0.is_empty()
            || self.requires_certificates();
        let address = self
            .admin_host_port()
            .filter(|at| is_restricted && !is_local(at))?;
        Some(format!(
            "namesrv.adminAddress={address}: anyone who can reach this port can read the settings, routes \
             and key-value tables, because no access rule applies to HTTP; use 127.0.0.1, and \
             namesrv.metricsAddress for monitoring"
        ))
    }

    /// Whether a controller runs that must connect to others.
    pub(crate) fn has_controller_peers(&self) -> bool {
        self.controller.is_enabled()
            && self
                .controller
                .members()
                .is_ok_and(|members| members.all.len() > 1)
    }

    /// Why a node with these settings rejects its own outgoing connections, whatever its certificates are.
    pub(crate) fn tls_mismatch(&self) -> Option<&'static str> {
        match (self.use_tls, self.tls.mode) {
            (false, TlsMode::Enforcing) => {
                Some("it requires TLS, but connects without; set useTLS=true")
            }
            (true, TlsMode::Disabled) => {
                Some("it connects with TLS, but accepts none; set tls.server.mode=permissive")
            }
            (true, _) if self.requires_certificates() && self.client_tls.cert_path.is_none() => {
                Some(
                    "it requires a TLS client certificate, but has none; set tls.client.certPath and tls.client.keyPath",
                )
            }
            _ => None,
        }
    }
}

/// The list behind `prefix`, or nothing if it is empty.
fn prefixed(prefix: &str, ranges: &AddressRanges) -> String {
    match ranges.0.is_empty() {
        true => String::new(),
        false => format!("{prefix}{ranges}"),
    }
}

fn is_local(host_port: &str) -> bool {
    host_port
        .rsplit_once(':')
        .is_some_and(|(host, _)| is_loopback(host))
}
