//! Certificates and keys: from files to what TLS connections use, at the start and whenever the
//! files change.

mod ec_key;
mod encrypted;
mod path;
mod peers;
mod pem;
mod sections;
mod self_test;
mod stand_in;
mod suites;
pub(super) mod validity;
mod watch;

use std::error::Error;
use std::sync::Arc;

use arc_swap::ArcSwap;
use pkcs8::EncodePrivateKey;
use rcgen::{CertificateParams, DnType, KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls::client::Resumption;
use rustls::crypto::ring;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ServerConfig};

use crate::server::outgoing::ClientTls;
use crate::server::shared::certificates::{CertificateFile, Name};
use crate::settings::values::{ClientAuth, TlsMode};
use crate::settings::{self, Settings};
use crate::transport::ServerConfigs;
use peers::{Trust, Verifier};
use pem::{PemFile, both};
use suites::Suites;

pub(super) use self_test::controller_isolation;

/// Certificates and keys, read from the files that the settings name.
pub(super) struct Tls {
    files: Files,
    suites: Suites,
    /// For connections of clients; `None` when TLS is disabled.
    pub(super) server: Option<Arc<ServerConfigs>>,
    /// For connections that this server opens itself; `None` when they are plain.
    pub(super) client: Option<ClientTls>,
    pub(super) certificates: Vec<CertificateFile>,
    pub(super) warnings: Vec<String>,
}

impl Tls {
    /// The error has a line for each problem.
    pub(super) fn load(settings: &Settings) -> Result<Self, String> {
        let files = Files::read(settings);
        let mut warnings = Vec::new();
        let allowed = match settings.tls.mode == TlsMode::Disabled && !settings.use_tls {
            true => Ok(Suites::all()),
            false => Suites::allowed(settings, &mut warnings).map_err(|problem| vec![problem]),
        };
        // The files are checked even if the lists are wrong.
        let suites = allowed.clone().unwrap_or_else(|_| Suites::all());
        let server = server_config(&settings.tls, &files.server, &suites);
        let client = match client_config(settings, &files.client, &suites) {
            Err(problems) if !settings.opens_connections() => {
                let reason = problems.join("; ");
                warnings.push(format!(
                    "notifyMinBrokerIdChanged, namesrv.silentBrokerMillis, clusterTest and \
                     namesrv.warmFrom are off, and cannot work until this is corrected: {reason}"
                ));
                // A request can turn notices on. They must not go to unverified brokers then.
                build_client(Trust::Nobody(reason), None, &suites).map(Some)
            }
            result => result,
        };
        let (suites, (server, client)) =
            both(allowed, both(server, client)).map_err(|problems| problems.join("\n"))?;
        let roots = files.roots();
        let certificates = [files.server.inspect(&roots), files.client.inspect(&roots)].concat();
        // Peers that do not verify still connect, so an expired certificate never stops a start.
        warnings.extend(certificates.iter().flat_map(validity::warnings));
        Ok(Self {
            certificates,
            files,
            suites,
            server,
            client: client.map(ArcSwap::new).map(Arc::new),
            warnings,
        })
    }

    /// Why other nodes with these settings and files would reject the connections of this one.
    pub(super) fn self_rejection(&self, settings: &Settings) -> Option<String> {
        let client = self.client.as_ref().map(|client| client.load_full());
        self_test::rejection(settings, self.server.as_deref(), client)
    }
}

/// For connections that this program opens itself; `None` when they are plain.
pub(crate) fn client_tls(settings: &Settings) -> Result<Option<ClientTls>, String> {
    if !settings.use_tls {
        return Ok(None);
    }
    let suites = Suites::allowed(settings, &mut Vec::new())?;
    let config = client_config(settings, &Files::read(settings).client, &suites);
    let config = config.map_err(|problems| problems.join("; "))?;
    Ok(config.map(ArcSwap::new).map(Arc::new))
}

/// The files that the settings name.
#[derive(Clone, PartialEq, Eq)]
struct Files {
    server: PemFiles,
    client: PemFiles,
}

#[derive(Clone, PartialEq, Eq)]
struct PemFiles {
    chain: PemFile,
    key: PemFile,
    trusted_cas: PemFile,
    is_used: bool,
    verifies_peers: bool,
}

impl PemFiles {
    /// The certificates that connections use.
    fn inspect(&self, roots: &[Name]) -> Vec<CertificateFile> {
        let mut files = Vec::new();
        if self.is_used
            && let Some(mut file) = self.chain.inspect(true)
        {
            path::mark_chain(&mut file.certificates, roots, validity::now_ms());
            files.push(file);
        }
        if self.is_used
            && self.verifies_peers
            && let Some(mut file) = self.trusted_cas.inspect(false)
        {
            path::mark_trusted(&mut file.certificates);
            files.push(file);
        }
        files
    }
}

impl Files {
    /// The root CAs of both trust files. Peers are assumed to trust them too.
    fn roots(&self) -> Vec<Name> {
        [&self.server, &self.client]
            .into_iter()
            .filter_map(|files| files.trusted_cas.inspect(false))
            .flat_map(|file| path::roots(&file.certificates, validity::now_ms()))
            .collect()
    }

    fn read(settings: &Settings) -> Self {
        let read = |key, path: &Option<String>| PemFile::read(key, path.as_deref());
        let (server, client) = (&settings.tls, &settings.client_tls);
        Self {
            server: PemFiles {
                chain: read("tls.server.certPath", &server.cert_path),
                key: read("tls.server.keyPath", &server.key_path),
                trusted_cas: read("tls.server.trustCertPath", &server.trust_cert_path),
                is_used: settings.serves_own_certificate(),
                verifies_peers: server.auth_client,
            },
            client: PemFiles {
                chain: read("tls.client.certPath", &client.cert_path),
                key: read("tls.client.keyPath", &client.key_path),
                trusted_cas: read("tls.client.trustCertPath", &client.trust_cert_path),
                is_used: settings.use_tls && !server.test_mode,
                verifies_peers: client.auth_server,
            },
        }
    }
}

fn server_config(
    settings: &settings::Tls,
    files: &PemFiles,
    suites: &Suites,
) -> Result<Option<Arc<ServerConfigs>>, Vec<String>> {
    if settings.mode == TlsMode::Disabled {
        return Ok(None);
    }
    let key = if settings.test_mode {
        test_key(suites).map_err(|error| vec![format!("cannot create a certificate: {error}")])
    } else {
        let password = settings.key_password.as_deref();
        pem::certified_key(&files.chain, &files.key, password, &suites.provider)
    };
    let (key, trust) = both(key, trust_in_clients(settings, files))?;
    let kind = key.key.algorithm();
    if !suites.work_with(kind) {
        return Err(vec![format!(
            "tls.ciphers allows no suite for the {kind:?} key of tls.server.keyPath"
        )]);
    }
    let allows_resumption = trust.as_ref().is_none_or(Trust::allows_resumption);
    let verifier = trust.map(|trust| {
        Arc::new(Verifier {
            trust,
            is_optional: settings.need_client_auth == ClientAuth::Optional,
            algorithms: suites.provider.signature_verification_algorithms,
        })
    });
    let key = Arc::new(SingleCertAndKey::from(key));
    let build = |provider| {
        let builder = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&suites.versions())?;
        let builder = match verifier.clone() {
            None => builder.with_no_client_auth(),
            Some(verifier) => builder.with_client_cert_verifier(verifier),
        };
        let mut config = builder.with_cert_resolver(Arc::<SingleCertAndKey>::clone(&key));
        // Clients keep their sessions in tickets. A store here would make cores wait for each
        // other.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = allows_resumption.into();
        if allows_resumption {
            config.ticketer = ring::Ticketer::new()?;
        }
        Ok(Arc::new(config))
    };
    let problem = |error: rustls::Error| vec![error.to_string()];
    Ok(Some(Arc::new(ServerConfigs {
        preferred: build(suites.provider_without_p384()).map_err(problem)?,
        fallback: build(Arc::clone(&suites.provider)).map_err(problem)?,
    })))
}

/// `None` if clients are not asked for a certificate.
fn trust_in_clients(
    settings: &settings::Tls,
    files: &PemFiles,
) -> Result<Option<Trust>, Vec<String>> {
    // Nobody looks at a certificate that is neither required nor verified.
    let is_unused = match settings.need_client_auth {
        ClientAuth::None => true,
        ClientAuth::Optional => !settings.auth_client,
        ClientAuth::Require => false,
    };
    if settings.test_mode || is_unused {
        return Ok(None);
    }
    trust(settings.auth_client, files).map(Some)
}

fn trust(should_verify: bool, files: &PemFiles) -> Result<Trust, Vec<String>> {
    match should_verify {
        true => pem::trusted_cas(&files.trusted_cas).map(Trust::SignedBy),
        false => Ok(Trust::Anyone),
    }
}

/// For connections that this server opens itself; `None` when they are plain.
fn client_config(
    settings: &Settings,
    files: &PemFiles,
    suites: &Suites,
) -> Result<Option<Arc<ClientConfig>>, Vec<String>> {
    let tls = &settings.client_tls;
    if !settings.use_tls {
        return Ok(None);
    }
    if settings.tls.test_mode {
        return build_client(Trust::Anyone, None, suites).map(Some);
    }
    let key = tls.cert_path.is_some().then(|| {
        let password = tls.key_password.as_deref();
        pem::certified_key(&files.chain, &files.key, password, &suites.provider)
    });
    let (trust, key) = both(trust(tls.auth_server, files), key.transpose())?;
    build_client(trust, key, suites).map(Some)
}

fn build_client(
    trust: Trust,
    key: Option<CertifiedKey>,
    suites: &Suites,
) -> Result<Arc<ClientConfig>, Vec<String>> {
    let allows_resumption = trust.allows_resumption();
    let builder = ClientConfig::builder_with_provider(Arc::clone(&suites.provider))
        .with_protocol_versions(&suites.versions())
        .map_err(|error| vec![error.to_string()])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Verifier {
            trust,
            is_optional: false,
            algorithms: suites.provider.signature_verification_algorithms,
        }));
    let mut config = match key {
        None => builder.with_no_client_auth(),
        Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
    };
    if !allows_resumption {
        config.resumption = Resumption::disabled();
    }
    Ok(Arc::new(config))
}

/// A new certificate for `localhost`, as Java makes one (`tls.test.mode.enable`).
fn test_key(suites: &Suites) -> Result<CertifiedKey, Box<dyn Error>> {
    // Nobody can verify it, so the fastest kind will do. But Java's has an RSA key, and
    // `tls.ciphers` may rely on that.
    let key = if suites.need_rsa() {
        let key = rsa::PrivateKey::new(&mut getrandom::SysRng, 2048)?;
        KeyPair::try_from(key.to_pkcs8_der()?.as_bytes())?
    } else {
        KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?
    };
    let mut params = CertificateParams::new(["localhost".to_owned()])?;
    params
        .distinguished_name
        .push(DnType::CommonName, "localhost");
    let certificate = params.self_signed(&key)?;
    let key = PrivatePkcs8KeyDer::from(key.serialize_der());
    let key = suites.provider.key_provider.load_private_key(key.into())?;
    Ok(CertifiedKey::new(vec![certificate.der().clone()], key))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use std::time::Duration;

    use rustls::pki_types::UnixTime;
    use rustls::time_provider::TimeProvider;

    use super::*;

    #[derive(Debug)]
    struct FixedTime(u64);

    impl TimeProvider for FixedTime {
        fn current_time(&self) -> Option<UnixTime> {
            Some(UnixTime::since_unix_epoch(Duration::from_secs(self.0)))
        }
    }

    #[test]
    fn outgoing_session_does_not_outlive_the_certificate_of_its_server() {
        let (key, params) = (KeyPair::generate().unwrap(), CertificateParams::default());
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(
            &file,
            key.serialize_pem() + &params.self_signed(&key).unwrap().pem(),
        )
        .unwrap();
        let path = || Some(file.path().display().to_string());
        let mut settings = Settings::default();
        (settings.use_tls, settings.tls.test_mode) = (true, false);
        (settings.tls.cert_path, settings.tls.key_path) = (path(), path());
        (
            settings.client_tls.auth_server,
            settings.client_tls.trust_cert_path,
        ) = (true, path());
        let tls = Tls::load(&settings).unwrap();
        let connect_at = |seconds| {
            let mut client = ClientConfig::clone(&tls.client.as_ref().unwrap().load());
            client.time_provider = Arc::new(FixedTime(seconds));
            self_test::handshake(tls.server.as_ref().unwrap(), Arc::new(client))
        };
        let expiry = params.not_after.unix_timestamp() as u64;
        connect_at(expiry - 1).unwrap();
        assert!(
            connect_at(expiry + 1)
                .unwrap_err()
                .to_string()
                .contains("expired")
        );
    }
}
