//! Decides which certificates of clients, brokers and other NameServers are accepted.
//!
//! Names are never compared. Brokers are known by their addresses, which certificates rarely
//! contain, and Java compares no names either.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
};
use webpki::{EndEntityCert, KeyUsage};

use super::stand_in::{OverOriginal, StandIn};

#[derive(Debug)]
pub(super) enum Trust {
    /// As in Java unless it is told to verify. Signatures are not verified either, because anyone
    /// can make a certificate for their own key.
    Anyone,
    SignedBy(TrustedCas),
    /// The files are unusable. Each handshake fails with this reason.
    Nobody(String),
}

impl Trust {
    /// A resumed session skips the verifier and yields a new ticket, so a peer could outlive its
    /// certificate indefinitely.
    pub(super) fn allows_resumption(&self) -> bool {
        matches!(self, Self::Anyone)
    }
}

/// The content of a trust file.
#[derive(Debug)]
pub(super) struct TrustedCas {
    certificates: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    subjects: Vec<DistinguishedName>,
}

impl TrustedCas {
    pub(super) fn new(certificates: Vec<CertificateDer<'static>>) -> Result<Self, Error> {
        let mut roots = RootCertStore::empty();
        for certificate in &certificates {
            roots.add(certificate.clone())?;
        }
        Ok(Self {
            certificates,
            subjects: roots.subjects(),
            roots,
        })
    }

    fn stand_in(&self, certificate: &CertificateDer<'_>) -> Option<StandIn> {
        StandIn::of_version_1(certificate).or_else(|| {
            let listed = self.certificates.iter().find(|own| *own == certificate)?;
            StandIn::of_ca(listed)
        })
    }
}

#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) trust: Trust,
    /// Whether a client may come without a certificate.
    pub(super) is_optional: bool,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

type Proof = Result<HandshakeSignatureValid, Error>;

impl Verifier {
    /// `None` if anyone is accepted.
    fn trusted_cas(&self) -> Result<Option<&TrustedCas>, Error> {
        match &self.trust {
            Trust::Anyone => Ok(None),
            Trust::SignedBy(trusted_cas) => Ok(Some(trusted_cas)),
            Trust::Nobody(reason) => Err(Error::General(reason.clone())),
        }
    }

    fn verify_chain(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        usage: KeyUsage,
    ) -> Result<(), Error> {
        let Some(trusted_cas) = self.trusted_cas()? else {
            return Ok(());
        };
        let stand_in = trusted_cas.stand_in(certificate);
        let stand_in = stand_in.as_ref();
        let adapt = |&algorithm| OverOriginal {
            algorithm,
            stand_in,
        };
        let adapted: Vec<_> = self.algorithms.all.iter().map(adapt).collect();
        let algorithms: Vec<_> = adapted.iter().map(|algorithm| algorithm as _).collect();
        let roots = &trusted_cas.roots.roots;
        EndEntityCert::try_from(stand_in.map_or(certificate, |copy| &copy.certificate))
            .map_err(refusal)?
            .verify_for_usage(&algorithms, roots, intermediates, now, usage, None, None)
            .map_err(refusal)?;
        Ok(())
    }

    /// Verifies that the peer has the key of its certificate.
    fn verify_proof(
        &self,
        certificate: &CertificateDer<'_>,
        verify: impl FnOnce(&CertificateDer<'_>, &WebPkiSupportedAlgorithms) -> Proof,
    ) -> Proof {
        if self.trusted_cas()?.is_none() {
            return Ok(HandshakeSignatureValid::assertion());
        }
        match StandIn::of_version_1(certificate) {
            Some(copy) => verify(&copy.certificate, &self.algorithms),
            None => verify(certificate, &self.algorithms),
        }
    }
}

/// The kind of error decides which alert the peer gets.
fn refusal(error: webpki::Error) -> CertificateError {
    use webpki::Error as Cause;

    match error {
        Cause::BadDer | Cause::BadDerTime | Cause::TrailingData(_) => CertificateError::BadEncoding,
        Cause::CertExpired { time, not_after } => {
            CertificateError::ExpiredContext { time, not_after }
        }
        Cause::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        Cause::UnknownIssuer => CertificateError::UnknownIssuer,
        Cause::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        Cause::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        other => CertificateError::Other(OtherError(Arc::new(other))),
    }
}

/// The methods that the two traits of rustls have in common.
macro_rules! proof_methods {
    ($($method:ident),*) => {
        $(fn $method(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Proof {
            self.verify_proof(certificate, |certificate, algorithms| {
                $method(message, certificate, signature, algorithms)
            })
        })*

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        !self.is_optional
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        match &self.trust {
            Trust::SignedBy(trusted_cas) => &trusted_cas.subjects,
            Trust::Anyone | Trust::Nobody(_) => &[],
        }
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify_chain(certificate, intermediates, now, KeyUsage::client_auth())?;
        Ok(ClientCertVerified::assertion())
    }

    proof_methods!(verify_tls12_signature, verify_tls13_signature);
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify_chain(certificate, intermediates, now, KeyUsage::server_auth())?;
        Ok(ServerCertVerified::assertion())
    }

    proof_methods!(verify_tls12_signature, verify_tls13_signature);
}
