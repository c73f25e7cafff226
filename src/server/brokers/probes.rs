//! Sends the probes that `route::silence` asks for, and passes the suspects to the writer. Each master
//! keeps one connection, because brokers log every new one.

use std::io;
use std::mem::take;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::{JoinHandle, spawn_local, unconstrained};
use tokio::time::sleep;

use super::dial::{Dialer, Stream, within};
use crate::diagnosis::phrases::few;
use crate::route::Name;
use crate::route::silence::{Findings, ProbeResult, Watch};
use crate::route::table::stall::STALL_MS;
use crate::server::shared::Shared;
use crate::wire::codes::version;
use crate::wire::frame::{self, FrameLimits};
use crate::wire::header::{Header, HeaderFields, encode_request};

/// Without a subscription in its body, a broker responds at once, and touches neither its store nor its
/// log (`ClientManageProcessor.checkClientConfig`).
const CHECK_CLIENT_CONFIG: i32 = 46;
/// Probes also take no more than a quarter of the server's connections.
const MAX_PROBE_CONNECTIONS: usize = 8192;
const MAX_PROBE_RESPONSE_BYTES: usize = 4096;
/// A round collects responses, updates the suspects and sends probes.
const MAX_ROUND_MS: u64 = 500;

#[derive(Default)]
enum Link {
    #[default]
    Closed,
    Idle(Stream),
    Probing(Probe),
}

/// Its result has the code of the response. Dropping it closes the connection.
struct Probe(JoinHandle<io::Result<(Stream, i32)>>);

impl Drop for Probe {
    fn drop(&mut self) {
        self.0.abort();
    }
}

struct Prober {
    dialer: Dialer,
    request: Vec<u8>,
}

/// Runs for ever, but does not wake while the setting is off.
pub(super) async fn run(dialer: Dialer, shared: &Shared) {
    let fields = HeaderFields {
        code: CHECK_CLIENT_CONFIG,
        version: version::V5_3_3,
        opaque: 0,
        flag: 0,
        remark: None,
        ext: None,
    };
    let mut request = Vec::new();
    // Only a frame that is too large fails.
    let _ = encode_request(
        &mut request,
        shared.settings().serialize_type,
        &fields,
        b"{}",
    );
    let prober = Rc::new(Prober { dialer, request });
    loop {
        watch_while_enabled(&prober, shared).await;
        shared.probes.connections.store(0, Relaxed);
        publish(Findings::default(), shared);
        shared.probes.settings_changed.notified().await;
    }
}

async fn watch_while_enabled(prober: &Rc<Prober>, shared: &Shared) {
    let (mut watch, mut followed) = (Watch::default(), Weak::new());
    let mut round_due_ms = shared.clock.mono_ms();
    while let Some(limit_ms) = shared.settings().silent_broker_ms {
        let now_ms = shared.clock.mono_ms();
        let snapshot = shared.published.load_full();
        if followed.as_ptr() != Arc::as_ptr(&snapshot) {
            followed = Arc::downgrade(&snapshot);
            watch.follow(&snapshot);
        }
        drop(snapshot);
        let is_late = now_ms > round_due_ms + STALL_MS.min(limit_ms / 4)
            || shared
                .cores
                .iter()
                .any(|core| core.stalled_ms(now_ms) > STALL_MS);
        watch.note_stall(if is_late {
            now_ms
        } else {
            shared.load.overload.last_behind_ms()
        });
        let mut open = collect_responses(&mut watch, now_ms);
        publish(watch.evaluate(now_ms, limit_ms), shared);

        let (allowed, round_ms) = (allowed_connections(shared), MAX_ROUND_MS.min(limit_ms / 20));
        for (master, link) in watch.due(now_ms, limit_ms, round_ms) {
            master.begin_probe(now_ms);
            let stream = match take(link) {
                Link::Idle(stream) => Some(stream),
                _ if open < allowed => None,
                _ => {
                    master.end_probe(ProbeResult::NotSent, now_ms);
                    shared.counters.refused.add("probe");
                    continue;
                }
            };
            open += usize::from(stream.is_none());
            let probe = Rc::clone(prober).probe(master.addr.clone(), stream, limit_ms);
            *link = Link::Probing(Probe(spawn_local(probe)));
        }
        shared.probes.connections.store(open, Relaxed);
        round_due_ms = now_ms + round_ms;
        sleep(Duration::from_millis(round_ms)).await;
    }
}

fn allowed_connections(shared: &Shared) -> usize {
    let all = shared
        .max_connections
        .min(shared.load.connections_in_memory());
    let unused = all.saturating_sub(shared.load.connections.load(Relaxed));
    MAX_PROBE_CONNECTIONS.min(all / 4).min(unused)
}

/// Returns the number of connections that stay open.
fn collect_responses(watch: &mut Watch<Link>, now_ms: u64) -> usize {
    let mut open = 0;
    for (master, link) in watch.masters() {
        // Without `unconstrained`, tokio hides finished tasks once this one has used up its budget.
        if let Link::Probing(probe) = link
            && let Some(ended) = unconstrained(&mut probe.0).now_or_never()
        {
            *link = Link::Closed;
            if let Ok(Ok((stream, code))) = ended {
                master.end_probe(ProbeResult::Response { code }, now_ms);
                if !master.logs_probes {
                    *link = Link::Idle(stream);
                }
            } else {
                master.end_probe(ProbeResult::Failed, now_ms);
            }
        }
        open += usize::from(!matches!(link, Link::Closed));
    }
    open
}

fn publish(new: Findings, shared: &Shared) {
    let snapshot = shared.published.load();
    // Each round repeats this until the routes agree.
    if !new
        .suspects
        .iter()
        .map(|(name, _)| name)
        .eq(snapshot.silent_masters())
    {
        shared
            .writer_inbox
            .offer_silent_masters(new.suspects.clone());
    }
    let old = shared.probes.findings.load();
    if let Some(brokers) = suspects_only_in(&new, &old) {
        tracing::warn!(
            brokers,
            "masters are marked as silent: routes keep producers away from them"
        );
    }
    if let Some(brokers) = suspects_only_in(&old, &new) {
        tracing::info!(brokers, "masters are no longer marked as silent");
    }
    if old.spared.is_empty() && !new.spared.is_empty() {
        let brokers = few(&new.spared);
        tracing::warn!(
            brokers,
            "masters are silent, but stay writable: the fault may be this server's"
        );
    }
    shared.probes.findings.store(Arc::new(new));
}

fn suspects_only_in(one: &Findings, other: &Findings) -> Option<String> {
    let only = one
        .suspects
        .iter()
        .filter(|master| other.suspects.binary_search(master).is_err());
    let names: Vec<_> = only.map(|(name, _)| name).collect();
    (!names.is_empty()).then(|| few(&names))
}

impl Prober {
    async fn probe(
        self: Rc<Self>,
        address: Name,
        stream: Option<Stream>,
        limit_ms: u64,
    ) -> io::Result<(Stream, i32)> {
        let mut stream = match stream {
            Some(stream) => stream,
            None => Box::pin(self.dialer.connect(&address)).await?,
        };
        let code = within(Duration::from_millis(limit_ms), self.exchange(&mut stream)).await?;
        Ok((stream, code))
    }

    async fn exchange(&self, stream: &mut Stream) -> io::Result<i32> {
        stream.write_all(&self.request).await?;
        stream.flush().await?;
        let limits = FrameLimits {
            frame_bytes: MAX_PROBE_RESPONSE_BYTES,
            ..FrameLimits::DEFAULT
        };
        let mut received = Vec::with_capacity(256);
        while stream.read_buf(&mut received).await? > 0 {
            if let Some(frame) = frame::cut(&received, &limits).map_err(io::Error::other)? {
                return Ok(Header::parse(&frame, &limits)
                    .map_err(io::Error::other)?
                    .code);
            }
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}
