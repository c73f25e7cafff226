//! Lets both sides name the cause when the TLS rules of one controller keep the others out.

use std::cell::Cell;
use std::net::IpAddr;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

use super::frames::{self, FrameReader};
use super::limits::SMALL_FRAME_BYTES;
use crate::connection::EndReason;
use crate::session::controller::PEER_MESSAGE;
use crate::transport::Failure;
use crate::wire::codes::{FLAG_RESPONSE, response, version};
use crate::wire::frame::FrameLimits;
use crate::wire::header::{Header, HeaderFields};

/// The remark for a controller that connects without TLS. Other releases recognize this text.
pub(super) const TLS_REQUIRED: &str =
    "it has tls.server.mode=enforcing, and the sender does not use TLS";
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// Controllers poll each other more often, so a lasting rejection stays reported.
const RETENTION_MS: u64 = 5_000;

/// Refuses the first request of a plain connection if it is a controller's poll. After a silent close,
/// that controller would take this one for dead, and advise dropping it.
pub(super) async fn refuse_plain(
    reader: impl AsyncRead + Unpin,
    mut writer: impl AsyncWrite + Unpin,
) {
    let limits = FrameLimits {
        frame_bytes: SMALL_FRAME_BYTES,
        ..FrameLimits::DEFAULT
    };
    let refuse = async {
        let mut reader = FrameReader::new(reader);
        let size = reader.next_size(&limits).await.ok()?;
        let Header { code, opaque, .. } = reader.frame(size, &limits).await.ok()?.1;
        if code != PEER_MESSAGE {
            return None;
        }
        let fields = HeaderFields {
            code: response::NO_PERMISSION,
            version: version::V5_3_3,
            opaque,
            flag: FLAG_RESPONSE,
            remark: Some(TLS_REQUIRED),
            ..HeaderFields::default()
        };
        writer
            .write_all(&frames::encode(&fields, &[]).ok()?)
            .await
            .ok()?;
        // Wait for the peer to close, because closing first may discard the response.
        reader.next_size(&limits).await.ok()
    };
    let _ = timeout(REFUSAL_TIMEOUT, refuse).await;
}

/// The last connection from another controller's host that the TLS rules have rejected, and its time.
#[derive(Default)]
pub(super) struct RejectedPeer(Cell<Option<(IpAddr, Failure, u64)>>);

impl RejectedPeer {
    pub(super) fn note(&self, host: IpAddr, reason: EndReason, now_ms: u64) {
        use Failure::{Tls, TlsDisabled, TlsRequired};
        if let EndReason::Transport(failure @ (Tls | TlsDisabled | TlsRequired)) = reason {
            self.0.set(Some((host.to_canonical(), failure, now_ms)));
        }
    }

    pub(super) fn advice(&self, own_id: &str, now_ms: u64) -> Option<String> {
        let (host, failure, at_ms) = self.0.get()?;
        let remedy = match failure {
            Failure::TlsRequired => {
                "Use tls.server.mode=permissive until all controllers have useTLS=true."
            }
            Failure::TlsDisabled => "Set tls.server.mode=permissive.",
            _ => "Each controller needs certificates that the others trust; the log has the error.",
        };
        (now_ms < at_ms + RETENTION_MS).then(|| {
            format!("{own_id} has rejected a connection from {host}, the host of another controller, because {failure}. {remedy}")
        })
    }
}
