//! Predicts which connected peers stricter access rules would reject.

use serde::Serialize;

use crate::diagnosis::phrases::count;
use crate::route::snapshot::Snapshot;
use crate::session::access::authentication::{Authentication, SignatureStatus, TransportSecurity};
use crate::session::client_stats::Client;
use crate::settings::Settings;
use crate::settings::accounts::Role;
use crate::settings::values::{ClientAuth, TlsMode};

/// For each rule, the number of peers that do not meet it. A peer is a row of `/clients`.
#[derive(Clone, Copy, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PeersAtRisk {
    signed_changes: usize,
    signed_requests: usize,
    tls: usize,
    client_certificate: usize,
}

impl PeersAtRisk {
    pub(crate) fn count(clients: &[Client], snapshot: &Snapshot) -> Self {
        let mut counts = Self::default();
        for client in clients.iter().filter(|client| client.connections > 0) {
            let any = |test: &dyn Fn(&Authentication) -> bool| {
                usize::from(client.authentications.iter().any(test))
            };
            let lacks_signature = |it: &Authentication| {
                !matches!(it.signature, SignatureStatus::Valid(role) if role >= it.needed_role)
                    && !snapshot
                        .settings
                        .exemptions
                        .cover(it.needed_role, client.program.address)
            };
            counts.signed_changes +=
                any(&|it| it.needed_role > Role::Client && lacks_signature(it));
            counts.signed_requests += any(&lacks_signature);
            counts.tls += any(&|it| it.transport == TransportSecurity::Plain);
            counts.client_certificate += any(&|it| it.transport != TransportSecurity::MutualTls);
        }
        counts
    }

    /// A sentence for each rule that the settings prepare or enforce, and that some peers do not meet.
    pub(crate) fn notices(&self, settings: &Settings) -> Vec<String> {
        let (tls, mut notices) = (&settings.tls, Vec::new());
        let mut add = |rule: &str, is_in_force: bool, peers: usize| {
            let verb = if is_in_force {
                "rejects"
            } else {
                "would reject"
            };
            let subject = count(peers, "connected peer", "connected peers");
            let text = format!("{rule} {verb} {subject}; /clients shows how each authenticates.");
            notices.extend((peers > 0).then_some(text));
        };
        if !settings.accounts.is_empty() {
            let [changes, all] =
                [Role::Broker, Role::Client].map(|it| settings.require_signature.include(it));
            if !all {
                let rule = "namesrv.requireSignature=changes";
                add(rule, changes, self.signed_changes);
            }
            add("namesrv.requireSignature=all", all, self.signed_requests);
        }
        if !tls.test_mode && tls.mode != TlsMode::Disabled {
            add("tls.server.mode=enforcing", false, self.tls);
            if tls.auth_client && tls.need_client_auth == ClientAuth::Optional {
                let rule = "tls.server.need.client.auth=require";
                add(rule, false, self.client_certificate);
            }
        }
        notices
    }
}
