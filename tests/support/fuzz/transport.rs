//! The first bytes of a connection: their meaning does not depend on how they are split, and a TLS
//! handshake never keeps more bytes than its limit.
//!
//! The first byte chooses the sizes of the pieces; the rest is the stream.
#![allow(deprecated, reason = "the default provider is the one of the server")]

use std::sync::{Arc, LazyLock};

use namesrv::settings::limits::Limits;
use namesrv::transport::{Failure, Opening, Protocol, Tls};
use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;

static CONFIG: LazyLock<Arc<ServerConfig>> = LazyLock::new(|| {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
    let config = ServerConfig::builder()
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], key.into());
    Arc::new(config.unwrap())
});

pub fn laws(data: &[u8]) {
    let [piece, stream @ ..] = data else {
        return;
    };
    let whole = read(stream, stream.len().max(1));
    let pieces = read(stream, usize::from(*piece) + 1);
    // A stream that only begins like a PROXY header is invalid, whether it is refused as a header
    // or as a frame.
    let is_neither = |read: &Read| matches!(read, Read::Frames(frames) if frames.starts_with(b"P") || frames.starts_with(b"\r"));
    assert!(
        pieces == whole || pieces == Read::Failed(Failure::ProxyHeader) && is_neither(&whole),
        "{pieces:?} {whole:?}"
    );
}

#[derive(Debug, PartialEq, Eq)]
enum Read {
    Nothing,
    Frames(Vec<u8>),
    Handshake,
    Failed(Failure),
}

fn read(stream: &[u8], piece: usize) -> Read {
    let limits = Limits::default();
    let mut opening = Opening::default();
    let mut pieces = stream.chunks(piece);
    while let Some(mut piece) = pieces.next() {
        let protocol = match opening.receive(&mut piece) {
            Ok(protocol) => protocol,
            Err(failure) => return Read::Failed(failure),
        };
        let rest = [piece].into_iter().chain(pieces.by_ref());
        match protocol {
            None => assert!(piece.is_empty()),
            Some(Protocol::Frames) => return Read::Frames(rest.flatten().copied().collect()),
            Some(Protocol::Tls) => {
                let mut tls = Tls::new(Arc::clone(&CONFIG)).unwrap();
                for piece in rest {
                    let mut plain = Vec::new();
                    let result = tls.receive(&mut piece.to_vec(), &mut plain, &limits);
                    assert!(plain.is_empty(), "nobody has a key yet");
                    if let Err(failure) = result {
                        return Read::Failed(failure);
                    }
                }
                return Read::Handshake;
            }
        }
    }
    Read::Nothing
}
