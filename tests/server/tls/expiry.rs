//! Certificates that expire, are renewed or are revoked.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, SystemTime};

use rcgen::CertificateParams;
use rustls::HandshakeKind;

use super::trust::{AUTHORITY, Holder};
use crate::secure::{Authority, SecurePeer};
use testkit::harness::Home;
use testkit::requests::{no_route, route};

const VERSIONS: [&str; 2] = ["TLSv1.2", "TLSv1.3"];
const VERIFY_CLIENTS: [(&str, &str); 3] = [
    ("tls.server.need.client.auth", "require"),
    ("tls.server.authClient", "true"),
    ("tls.server.trustCertPath", "trusted.pem"),
];

fn lives<const PAST_SECONDS: u64, const MORE_SECONDS: u64>(params: &mut CertificateParams) {
    params.not_before = (SystemTime::now() - Duration::from_secs(PAST_SECONDS)).into();
    params.not_after = (SystemTime::now() + Duration::from_secs(MORE_SECONDS)).into();
}

#[test]
#[ignore = "waits: a certificate expires"]
fn session_does_not_outlive_the_certificate_of_its_client() {
    let (ca, root) = (Authority::new(), Holder::self_signed("root", &[AUTHORITY]));
    let servers = VERSIONS.map(|version| {
        let home = Home::new();
        fs::write(home.path("trusted.pem"), root.pem()).unwrap();
        ca.sign().serve(
            home,
            &[&VERIFY_CLIENTS[..], &[("tls.protocols", version)]].concat(),
        )
    });
    let holder = root.issue("client", &[lives::<60, 5>]);
    let pairs = servers.map(|server| (server, holder.client(&ca)));
    for (server, client) in &pairs {
        assert_eq!(
            SecurePeer::connect(server, client).ask(&route("t")),
            no_route("t")
        );
    }
    sleep(Duration::from_secs(6));
    for (server, client) in &pairs {
        assert!(
            SecurePeer::connect(server, client)
                .try_ask(&route("t"))
                .is_err()
        );
        server.wait_for_log(&["certificate expired"]);
    }
}

#[test]
fn sessions_resume_if_clients_are_not_verified() {
    let ca = Authority::new();
    for version in VERSIONS {
        let server = ca.sign().serve(Home::new(), &[("tls.protocols", version)]);
        let client = ca.client(None);
        for is_resumed in [false, true] {
            let mut peer = SecurePeer::connect(&server, &client);
            peer.ask(&route("t"));
            let kind = peer.0.stream.conn.handshake_kind();
            assert_eq!(
                kind == Some(HandshakeKind::Resumed),
                is_resumed,
                "{version}"
            );
        }
    }
}
