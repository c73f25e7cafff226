//! `tls.protocols` and `tls.ciphers`.

use std::sync::Arc;

use rustls::CipherSuite::{self, *};
use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};
use rustls::crypto::{CryptoProvider, SupportedKxGroup};
use rustls::{ClientConfig, NamedGroup, SupportedProtocolVersion};

use super::ask_by_openssl;
use crate::secure::{Authority, SecurePeer};
use testkit::harness::{Home, Server};
use testkit::requests::route;

const RSA_SUITE: &str = "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384";

/// Offers one suite after the other.
fn assert_serves_only(settings: &[(&str, &str)], expected: &[CipherSuite]) -> Server {
    let authority = Authority::new();
    let server = authority.sign().serve(Home::new(), settings);
    let is_served = |client| {
        SecurePeer::connect(&server, &client)
            .try_ask(&route("t"))
            .is_ok()
    };
    assert!(is_served(authority.client(None)), "{settings:?}");
    let all = CryptoProvider::clone(authority.client(None).crypto_provider());
    for suite in &all.cipher_suites {
        let provider = CryptoProvider {
            cipher_suites: vec![*suite],
            ..all.clone()
        };
        let client = ClientConfig::builder_with_provider(provider.into())
            .with_protocol_versions(&[suite.version()])
            .unwrap()
            .with_root_certificates(authority.roots())
            .with_no_client_auth();
        let is_expected = expected.contains(&suite.suite());
        assert_eq!(
            is_served(Arc::new(client)),
            is_expected,
            "{settings:?}: {suite:?}"
        );
    }
    server
}

#[test]
fn only_listed_versions_and_ciphers_are_served() {
    let new = [
        TLS13_AES_128_GCM_SHA256,
        TLS13_AES_256_GCM_SHA384,
        TLS13_CHACHA20_POLY1305_SHA256,
    ];
    assert_serves_only(&[("tls.protocols", "TLSv1.3")], &new);
    assert_serves_only(&[("tls.protocols", "TLSv1.3 # not TLSv1.2")], &new);
    let two = (
        "tls.ciphers",
        "TLS_AES_128_GCM_SHA256, TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    );
    let old = TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384;
    assert_serves_only(&[two], &[new[0], old]);
    assert_serves_only(&[("tls.ciphers", "ECDHE-ECDSA-AES256-GCM-SHA384")], &[old]);
    assert_serves_only(&[two, ("tls.protocols", "TLSv1.1,TLSv1.2")], &[old]).wait_for_log(&[
        "WARN",
        "TLSv1.1",
        "not supported",
    ]);
}

#[test]
fn lists_that_allow_no_connection_stop_the_start() {
    let (home, rsa) = (Home::new(), ("tls.ciphers", RSA_SUITE));
    for (settings, problem) in [
        (
            &[("tls.protocols", "TLSv1.1")][..],
            "name one of TLSv1.3, TLSv1.2",
        ),
        (
            &[("tls.protocols", "TLSv1.3"), rsa],
            "TLS_AES_128_GCM_SHA256",
        ),
        (&[rsa], "no suite for the ECDSA key"),
    ] {
        Authority::new().sign().write_settings(&home, settings);
        let ended = home.run(&["--check", "-c", "namesrv.properties"]);
        assert!(
            ended.code == Some(255) && ended.stdout.contains(problem),
            "{ended:?}"
        );
    }
}

#[test]
#[ignore = "tools: needs openssl"]
fn temporary_certificate_fits_the_listed_ciphers() {
    let server = Server::with(&[("tls.protocols", "TLSv1.2"), ("tls.ciphers", RSA_SUITE)]);
    for (options, is_served) in [
        (&["-cipher", "ECDHE-RSA-AES256-GCM-SHA384"][..], true),
        (&["-cipher", "ALL:!ECDHE-RSA-AES256-GCM-SHA384"], false),
        (&["-tls1_3"], false),
    ] {
        assert_eq!(
            ask_by_openssl(&server, options).is_some(),
            is_served,
            "{options:?}"
        );
    }
}

/// P-384 takes ten times the CPU time of the others.
#[test]
fn p384_is_used_only_with_clients_that_offer_nothing_else() {
    let authority = Authority::new();
    let server = authority.sign().serve(Home::new(), &[]);
    for (kx_groups, expected) in [
        (vec![SECP384R1], NamedGroup::secp384r1),
        (vec![X25519, SECP384R1], NamedGroup::X25519),
        (vec![SECP384R1, SECP256R1], NamedGroup::secp256r1),
    ] {
        for version in rustls::ALL_VERSIONS {
            let client = client_with(&authority, &kx_groups, version);
            let mut peer = SecurePeer::connect(&server, &Arc::new(client));
            assert!(
                peer.try_ask(&route("t")).is_ok(),
                "{version:?} {expected:?}"
            );
            assert_eq!(peer.key_exchange_group(), Some(expected), "{version:?}");
        }
    }
}

#[test]
fn hello_in_many_records_gets_p384_up_to_16_kib() {
    let authority = Authority::new();
    let server = authority.sign().serve(Home::new(), &[]);
    for (padding_kib, is_served) in [(12, true), (17, false)] {
        let mut client = client_with(&authority, &[SECP384R1], &rustls::version::TLS13);
        client.alpn_protocols = vec![vec![b'x'; 255]; 4 * padding_kib];
        client.max_fragment_size = Some(500);
        let response = SecurePeer::connect(&server, &Arc::new(client)).try_ask(&route("t"));
        assert_eq!(response.is_ok(), is_served, "{padding_kib} KiB");
    }
}

fn client_with(
    authority: &Authority,
    kx_groups: &[&'static dyn SupportedKxGroup],
    version: &'static SupportedProtocolVersion,
) -> ClientConfig {
    let provider = CryptoProvider {
        kx_groups: kx_groups.to_vec(),
        ..CryptoProvider::clone(authority.client(None).crypto_provider())
    };
    ClientConfig::builder_with_provider(provider.into())
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(authority.roots())
        .with_no_client_auth()
}
