//! Decides which certificates of a file are needed for verification. Only their expiry matters.

use crate::server::shared::certificates::{Certificate, CertificateFile, Name};

fn is_self_issued(certificate: &Certificate) -> bool {
    certificate.subject_name == certificate.issuer_name
}

/// The names of the valid root CAs among these certificates.
pub(super) fn roots(certificates: &[Certificate], now_ms: i64) -> Vec<Name> {
    let roots = certificates
        .iter()
        .filter(|it| is_self_issued(it) && it.is_valid_at(now_ms));
    roots.map(|it| it.subject_name.clone()).collect()
}

/// The issuer of a chain without intermediates. Peers that accept this chain trust that CA directly.
pub(super) fn direct_issuer(file: &CertificateFile) -> Option<Name> {
    let (own, others) = file.certificates.split_first()?;
    (file.is_chain && others.iter().all(|it| !it.is_needed)).then(|| own.issuer_name.clone())
}

/// Marks the first certificate, and the intermediates between it and the nearest root.
pub(super) fn mark_chain(chain: &mut [Certificate], known_roots: &[Name], now_ms: i64) {
    let roots = [known_roots, &roots(chain, now_ms)].concat();
    let mut path = vec![0];
    while let Some(last) = path.last().and_then(|&at| chain.get(at))
        && !roots.contains(&last.issuer_name)
    {
        let issuers = chain.iter().enumerate().filter(|(at, it)| {
            it.subject_name == last.issuer_name && !is_self_issued(it) && !path.contains(at)
        });
        let Some((at, _)) = issuers.max_by_key(|(_, it)| (it.is_valid_at(now_ms), it.not_after_ms))
        else {
            // The root is unknown, and a cross-signed root looks like an intermediate. By convention
            // it comes last, above the CA that issues certificates.
            if path.len() > 2 {
                path.pop();
            }
            break;
        };
        path.push(at);
    }
    for (at, certificate) in chain.iter_mut().enumerate() {
        certificate.is_needed = path.contains(&at);
    }
}

/// Marks each CA of a trust file, unless the file also has its renewal with the same key.
pub(super) fn mark_trusted(cas: &mut [Certificate]) {
    for at in 0..cas.len() {
        let old = &cas[at];
        cas[at].is_needed = !cas.iter().any(|new| {
            (&new.subject_name, &new.public_key) == (&old.subject_name, &old.public_key)
                && new.is_valid_at(old.not_after_ms + 1)
        });
    }
}
