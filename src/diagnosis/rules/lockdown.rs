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
    pub(crate) fn notices(&self, settings: &Settings) -> impl Iterator<Item = String> {
        let (tls, has_accounts) = (&settings.tls, !settings.accounts.is_empty());
        let has_certificate = !tls.test_mode && tls.mode != TlsMode::Disabled;
        let asks_clients =
            has_certificate && tls.auth_client && tls.need_client_auth == ClientAuth::Optional;
        let must_sign = |role| settings.require_signature.include(role);
        let rules = [
            (
                "namesrv.requireSignature=changes",
                has_accounts && !must_sign(Role::Client),
                must_sign(Role::Broker),
                self.signed_changes,
            ),
            (
                "namesrv.requireSignature=all",
                has_accounts,
                must_sign(Role::Client),
                self.signed_requests,
            ),
            (
                "tls.server.mode=enforcing",
                has_certificate,
                false,
                self.tls,
            ),
            (
                "tls.server.need.client.auth=require",
                asks_clients,
                false,
                self.client_certificate,
            ),
        ];
        rules
            .into_iter()
            .filter_map(|(rule, is_relevant, is_in_force, peers)| {
                let verb = if is_in_force {
                    "rejects"
                } else {
                    "would reject"
                };
                let subject = count(peers, "connected peer", "connected peers");
                (is_relevant && peers > 0).then(|| {
                    format!("{rule} {verb} {subject}; /clients shows how each authenticates.")
                })
            })
    }
}
