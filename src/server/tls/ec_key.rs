//! Completes ECDSA keys that lack their public part, as those of Java's `keytool` do. ring needs
//! that part and cannot derive it. So it is taken from the certificate, and ring checks that it
//! fits.

use pkcs8::der::{self, AnyRef, Decode, Encode, Tag, TagNumber, Tagged};
use pkcs8::{ObjectIdentifier, PrivateKeyInfoRef, SubjectPublicKeyInfoRef};
use rustls::pki_types::{PrivateKeyDer, PrivateSec1KeyDer};

/// The supported curves, P-256 and P-384, with the length of a private key in bytes.
const CURVES: [(ObjectIdentifier, usize); 2] = [
    (ObjectIdentifier::new_unwrap("1.2.840.10045.3.1.7"), 32),
    (ObjectIdentifier::new_unwrap("1.3.132.0.34"), 48),
];
/// The optional fields of an `ECPrivateKey` (RFC 5915).
const PARAMETERS: Tag = explicit(0);
const PUBLIC_KEY: Tag = explicit(1);

const fn explicit(number: u32) -> Tag {
    Tag::ContextSpecific {
        constructed: true,
        number: TagNumber(number),
    }
}

/// The private part of a key.
pub(super) struct PrivateScalar(Vec<u8>);

impl PrivateScalar {
    /// `None` unless `key` is on a supported curve and has no public part.
    pub(super) fn of(key: &PrivateKeyDer<'_>) -> Option<Self> {
        let (curve, key) = match key {
            PrivateKeyDer::Pkcs8(key) => {
                let info = PrivateKeyInfoRef::from_der(key.secret_pkcs8_der()).ok()?;
                (
                    info.algorithm.parameters_oid().ok(),
                    info.private_key.as_bytes(),
                )
            }
            key => (None, key.secret_der()),
        };
        let fields = Vec::<AnyRef<'_>>::from_der(key).ok()?;
        let field = |tag| {
            fields
                .iter()
                .find(|field| field.tag() == tag)
                .map(|field| field.value())
        };
        let curve = curve.or_else(|| ObjectIdentifier::from_der(field(PARAMETERS)?).ok())?;
        let (_, length) = CURVES.into_iter().find(|(known, _)| *known == curve)?;
        let scalar = field(Tag::OctetString).filter(|_| field(PUBLIC_KEY).is_none())?;
        // Some programs leave out leading zeros.
        let padding = vec![0; length.checked_sub(scalar.len())?];
        Some(Self([&padding, scalar].concat()))
    }

    /// The whole key, with the public part of `certificate`. `None` if that cannot be read.
    pub(super) fn complete(&self, certificate: &[u8]) -> Option<PrivateKeyDer<'static>> {
        let key = self.encode(&public_key(certificate)?).ok()?;
        Some(PrivateSec1KeyDer::from(key).into())
    }

    fn encode(&self, public_key: &[u8]) -> der::Result<Vec<u8>> {
        let version = AnyRef::new(Tag::Integer, &[1])?;
        let scalar = AnyRef::new(Tag::OctetString, &self.0)?;
        vec![version, scalar, AnyRef::new(PUBLIC_KEY, public_key)?].to_der()
    }
}

/// The `subjectPublicKey` of a certificate of any version, as an encoded bit string.
fn public_key(certificate: &[u8]) -> Option<Vec<u8>> {
    let parts = Vec::<AnyRef<'_>>::from_der(certificate).ok()?;
    let fields: Vec<AnyRef<'_>> = parts.first()?.decode_as().ok()?;
    let mut fields = fields.into_iter();
    let info = fields.find_map(|field| field.decode_as::<SubjectPublicKeyInfoRef<'_>>().ok())?;
    info.subject_public_key.to_der().ok()
}
