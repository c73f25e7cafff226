//! A blocking connection to another NameServer, of either kind.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, ToSocketAddrs, UdpSocket};
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use serde::Deserialize;

use crate::collect::CollectTree as _;
use crate::route::read::route_digests::{LIST_START, RouteDigest};
use crate::route::recovery::file::is_format_2;
use crate::server::outgoing::{ClientTls, Outgoing, late, left, normalize_address};
use crate::server::process::threads;
use crate::server::shared::SharedRef;
use crate::server::tls::client_tls;
use crate::session::access::{ACCESS_KEY, SIGNATURE, sign};
use crate::session::own_request::{OwnRequest, RAW_TABLES, SENDER_FINGERPRINT, SENT_TO_ITSELF};
use crate::settings::Settings;
use crate::settings::accounts::{Account, Accounts};
use crate::settings::limits::MAX_FRAME_BYTES;
use crate::wire::answers::{self, ClusterInfo};
use crate::wire::codes::{remark, request, response, version};
use crate::wire::frame::{self, Frame, FrameError, FrameLimits, SerializeType};
use crate::wire::header::{Header, HeaderFields, encode_request};
use crate::wire::json;

/// Time limit for the tables of one of our servers, for the lists of another, and for key-value
/// tables.
pub(crate) const RESPONSE_LIMIT: Duration = Duration::from_secs(10);
/// Requests that are sent at once. They must fit into the buffers of the socket. Otherwise both
/// sides could wait for each other to read.
const BATCH: usize = 64;
const RECEIVE_BYTES: usize = 32 * 1024;
/// Within a long response, this many bytes count as progress.
const PROGRESS_BYTES: usize = 256 * 1024;
/// A busy server is asked again after this time.
const BUSY_PAUSE: Duration = Duration::from_millis(100);
/// An address that does not respond must leave time for the next one.
const CONNECT_LIMIT: Duration = Duration::from_secs(3);

/// Java ignores this field, and has neither views nor drains.
const RAW: (&str, &str) = (RAW_TABLES, "true");

/// A request without a body.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request<'a> {
    pub(crate) code: i32,
    pub(crate) ext: &'a [(&'a str, &'a str)],
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Response<'a> {
    /// The code of its request.
    request: i32,
    pub(crate) code: i32,
    /// The sender's release, as a number of `MQVersion`.
    pub(crate) version: i32,
    /// Empty after a success.
    pub(crate) remark: &'a str,
    /// The ext field `offset`, in which a broker reports an end of a queue.
    pub(crate) offset: Option<i64>,
    pub(crate) body: &'a str,
    /// The body, instead of `body`, if it is tables in the form of their file.
    pub(crate) tables: Option<&'a [u8]>,
}

/// The error for a response that the other server has refused to send. `what` names the response.
pub(super) fn too_large(what: &str) -> io::Error {
    let text = format!(
        "{what}: {}; raise com.rocketmq.remoting.frameMaxLength on that server",
        remark::ANSWER_TOO_LARGE
    );
    io::Error::new(io::ErrorKind::FileTooLarge, text)
}

impl<'a> Response<'a> {
    /// Whether the server has sent an error because the response exceeds its limit.
    pub(super) fn is_too_large(&self) -> bool {
        self.code == response::SYSTEM_ERROR && self.remark == remark::ANSWER_TOO_LARGE
    }

    /// The body, or an error if the code is not 0.
    pub(crate) fn success(self) -> io::Result<&'a str> {
        if self.code == response::SUCCESS {
            return Ok(self.body);
        }
        if self.is_too_large() {
            return Err(too_large(&format!("request {}", self.request)));
        }
        Err(io::Error::other(format!(
            "request {} was answered with code {}: {}",
            self.request, self.code, self.remark
        )))
    }
}

/// How this server identifies itself to other NameServers.
#[derive(Clone, Default)]
pub(crate) struct Identity {
    /// `None`: connections are plain.
    pub(crate) tls: Option<ClientTls>,
    /// Access key and account that sign the requests.
    pub(crate) account: Option<(String, Account)>,
    /// Where this server listens. While it starts, a connection to itself may never get a response.
    pub(crate) own_addr: Option<SocketAddr>,
    /// Once it is set, the current accounts of this server replace `account`, in all clones.
    pub(super) server: Arc<OnceLock<SharedRef>>,
}

impl Identity {
    /// NameServers usually share their accounts. The least privileged one is enough to read.
    pub(crate) fn new(tls: Option<ClientTls>, accounts: &Accounts) -> Self {
        let account = accounts.least();
        Self {
            tls,
            account,
            ..Self::default()
        }
    }

    /// Signs with the most privileged account.
    pub(crate) fn of_admin(settings: &Settings) -> Result<Self, String> {
        Ok(Self {
            tls: client_tls(settings)?,
            account: settings.accounts.most(),
            ..Self::default()
        })
    }

    /// Makes every further request, also on open connections, use the accounts of the last reload.
    pub(crate) fn follow_reloads(&self, shared: &SharedRef) {
        self.server.get_or_init(|| Arc::clone(shared));
    }

    fn current_account(&self) -> Option<(String, Account)> {
        match self.server.get() {
            Some(shared) => shared.settings().accounts.least(),
            None => self.account.clone(),
        }
    }

    fn is_own(&self, addr: SocketAddr) -> bool {
        self.own_addr.is_some_and(|own| {
            own.port() == addr.port()
                && (own.ip() == addr.ip() || own.ip().is_unspecified() && is_local(addr))
        })
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{SENT_TO_ITSELF}")]
struct OwnAddress;

/// Whether [`Client::connect`] has failed because the address is this server's.
pub(super) fn is_own_address(error: &io::Error) -> bool {
    error
        .get_ref()
        .is_some_and(|cause| cause.is::<OwnAddress>())
}

pub(crate) struct Client {
    stream: Outgoing,
    identity: Identity,
    input: Vec<u8>,
    has_received: bool,
    /// By default, the client accepts the largest response that any setting allows.
    pub(crate) limits: FrameLimits,
    /// After this time every request fails.
    pub(crate) until: Instant,
    /// If it is set, it replaces `until`: requests fail when the server has made no progress for this long.
    pub(crate) stall_timeout: Option<Duration>,
    /// Version in the requests, on which the form of some responses depends.
    pub(crate) version: i32,
}

impl Client {
    /// Connects to `host:port`. After `until` every request fails.
    pub(crate) fn connect(addr: &str, until: Instant, identity: &Identity) -> io::Result<Self> {
        let mut addrs = resolve(addr, left(until)?)?;
        if addrs.extract_if(.., |addr| identity.is_own(*addr)).count() > 0 && addrs.is_empty() {
            return Err(io::Error::other(OwnAddress));
        }
        let limit = left(until)?.min(CONNECT_LIMIT);
        Ok(Self {
            stream: Outgoing::connect(&addrs[..], limit, identity.tls.as_ref())?,
            identity: identity.clone(),
            input: Vec::new(),
            has_received: false,
            limits: FrameLimits {
                frame_bytes: MAX_FRAME_BYTES,
                ..FrameLimits::DEFAULT
            },
            until,
            stall_timeout: None,
            version: version::V5_3_3,
        })
    }

    /// Sends one request, and returns what `read` makes of its response.
    pub(crate) fn ask_one<T>(
        &mut self,
        request: Request<'_>,
        mut read: impl FnMut(Response<'_>) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut result = None;
        self.ask_all(&[request], |_, response| {
            result = Some(read(response)?);
            Ok(())
        })?;
        Ok(result.expect("each request has got a response"))
    }

    /// Like [`Client::ask_one`], for a request that Java's protocol lacks.
    pub(crate) fn ask_own<T>(
        &mut self,
        request: OwnRequest<'_>,
        read: impl FnMut(Response<'_>) -> io::Result<T>,
    ) -> io::Result<T> {
        let (code, ext) = request.encode();
        self.ask_one(Request { code, ext: &ext }, read)
    }

    /// Sends all requests, and again those that the server was too busy for. Calls `take` for each
    /// response, with the position of its request.
    pub(crate) fn ask_all(
        &mut self,
        requests: &[Request<'_>],
        mut take: impl FnMut(usize, Response<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        self.ask_all_with_body(requests, &[], &mut take)
    }

    /// Like [`Client::ask_all`], with this body in each request.
    pub(crate) fn ask_all_with_body(
        &mut self,
        requests: &[Request<'_>],
        body: &[u8],
        take: &mut dyn FnMut(usize, Response<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        self.renew_deadline();
        let mut open: Vec<usize> = (0..requests.len()).collect();
        while !open.is_empty() {
            let mut refused = Vec::new();
            for batch in open.chunks(BATCH) {
                self.send(requests, body, batch)?;
                let mut waiting = batch.iter().copied().collect_tree();
                while !BTreeSet::is_empty(&waiting) {
                    let buffered = self.input.len();
                    self.receive()?;
                    let mut has_progress =
                        self.input.len() / PROGRESS_BYTES > buffered / PROGRESS_BYTES;
                    let mut take = |position, response: Response<'_>| {
                        if response.code == response::SYSTEM_BUSY {
                            refused.push(position);
                            return Ok(());
                        }
                        has_progress = true;
                        take(position, response)
                    };
                    self.take_responses(requests, &mut waiting, &mut take)?;
                    if has_progress {
                        self.renew_deadline();
                    }
                }
            }
            if !refused.is_empty() {
                thread::sleep(BUSY_PAUSE.min(left(self.until)?));
            }
            open = refused;
        }
        Ok(())
    }

    /// Progress is a response other than `SYSTEM_BUSY`, or [`PROGRESS_BYTES`] of a large one.
    fn renew_deadline(&mut self) {
        if let Some(timeout) = self.stall_timeout {
            self.until = Instant::now() + timeout;
        }
        self.stream.set_deadline(self.until);
    }

    /// Requests the routes of these topics, without views and drains. Calls `take` for each
    /// response, with its topic. A route that is too large is an error.
    pub(crate) fn ask_routes<'a>(
        &mut self,
        topics: impl IntoIterator<Item = &'a String>,
        mut take: impl FnMut(&'a str, Response<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        let ext = topics.into_iter().map(|topic| [("topic", &**topic), RAW]);
        let ext: Vec<_> = ext.collect();
        let code = request::GET_ROUTEINFO_BY_TOPIC;
        let requests: Vec<_> = ext.iter().map(|ext| Request { code, ext }).collect();
        self.ask_all(&requests, |at, response| {
            let topic = ext[at][0].1;
            if response.is_too_large() {
                return Err(too_large(&format!("the route of {topic}")));
            }
            take(topic, response)
        })
    }

    fn send(
        &mut self,
        requests: &[Request<'_>],
        body: &[u8],
        positions: &[usize],
    ) -> io::Result<()> {
        let mut frames = Vec::new();
        let signer = self.identity.current_account();
        // Until this server serves, it cannot respond to itself.
        let server = self.identity.server.get();
        let fingerprint = server.map(|shared| shared.keys.fingerprint().to_string());
        for position in positions {
            let request = requests[*position];
            let mut ext = request.ext.to_vec();
            ext.extend(fingerprint.as_deref().map(|own| (SENDER_FINGERPRINT, own)));
            let signature;
            if let Some((access_key, account)) = &signer {
                ext.push((ACCESS_KEY, access_key));
                signature = sign(&ext, body, &account.secret_key);
                ext.push((SIGNATURE, &signature));
            }
            let fields = HeaderFields {
                code: request.code,
                version: self.version,
                opaque: *position as i32,
                flag: 0,
                remark: None,
                ext: Some(&ext),
            };
            encode_request(&mut frames, SerializeType::Json, &fields, body)
                .map_err(io::Error::other)?;
        }
        self.stream.write_all(&frames)
    }

    /// Reads once from the socket, and appends the bytes to the input.
    fn receive(&mut self) -> io::Result<()> {
        let mut chunk = [0; RECEIVE_BYTES];
        match self.stream.read(&mut chunk) {
            Ok(0) => {
                let reason = match self.has_received || self.identity.tls.is_some() {
                    true => "it has closed the connection",
                    false => "it has closed the connection; if it requires TLS, set useTLS=true",
                };
                Err(io::Error::new(io::ErrorKind::UnexpectedEof, reason))
            }
            Ok(bytes) => {
                self.has_received = true;
                self.input.extend_from_slice(&chunk[..bytes]);
                Ok(())
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn take_responses(
        &mut self,
        requests: &[Request<'_>],
        waiting: &mut BTreeSet<usize>,
        take: &mut impl FnMut(usize, Response<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        if self.input.starts_with(b"HTTP/") {
            let reason = "this is an HTTP port; name the NameServer's listenPort";
            return Err(io::Error::other(reason));
        }
        let mut used = 0;
        while let Some(frame) =
            frame::cut(&self.input[used..], &self.limits).map_err(frame_error)?
        {
            used += frame.total_bytes;
            let header = Header::parse(&frame, &self.limits).map_err(io::Error::other)?;
            let position = header.opaque as usize;
            if !header.is_response() || !waiting.remove(&position) {
                continue;
            }
            if header.code == response::NO_PERMISSION {
                let mut reason = remark_of(&frame).unwrap_or_default();
                if self.identity.current_account().is_none()
                    && !reason.contains("namesrv.adminAllow")
                {
                    reason = "requests must be signed there: set namesrv.accounts".to_owned();
                }
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
            }
            let tables = is_format_2(frame.body).then_some(frame.body);
            let text = if tables.is_some() { &[] } else { frame.body };
            let body = std::str::from_utf8(text).map_err(io::Error::other)?;
            let is_failure = header.code != response::SUCCESS;
            let remark = is_failure.then(|| remark_of(&frame)).flatten();
            if remark.as_deref() == Some(SENT_TO_ITSELF) {
                // Not `OwnAddress`: the next connection to this address may reach another server.
                return Err(io::Error::other(SENT_TO_ITSELF));
            }
            let response = Response {
                request: requests[position].code,
                code: header.code,
                version: header.version,
                remark: &remark.unwrap_or_default(),
                offset: header.ext.int64("offset"),
                body,
                tables,
            };
            take(position, response)?;
        }
        self.input.drain(..used);
        Ok(())
    }
}

/// [`Header`] skips the remark, because a server never needs it.
pub(crate) fn remark_of(frame: &Frame<'_>) -> Option<String> {
    /// Position of the remark's length in a binary header.
    const LENGTH_AT: usize = 13;
    match frame.serialize {
        SerializeType::Json => {
            let header = json::parse(str::from_utf8(frame.header).ok()?).ok()?;
            let remark = json::text(header.field("remark")?.clone()).ok()?;
            remark.map(String::from)
        }
        SerializeType::RocketMq => {
            let (length, rest) = frame.header.get(LENGTH_AT..)?.split_first_chunk()?;
            let remark = rest.get(..u32::from_be_bytes(*length) as usize)?;
            Some(String::from_utf8_lossy(remark).into_owned())
        }
    }
}

/// Java sends a response of any size.
fn frame_error(error: FrameError) -> io::Error {
    match error {
        FrameError::TooLong(_) => {
            io::Error::other(format!("{}: {error}", remark::ANSWER_TOO_LARGE))
        }
        _ => io::Error::other(error),
    }
}

/// Every broker that the server knows (106), at the address that it has registered.
pub(crate) fn read_info(client: &mut Client) -> io::Result<ClusterInfo> {
    let code = request::GET_BROKER_CLUSTER_INFO;
    client.ask_one(Request { code, ext: &[RAW] }, |response| {
        ClusterInfo::parse(response.success()?).map_err(io::Error::other)
    })
}

/// The names of all topics (206); `None` if `enableAllTopicList=false` hides them.
pub(crate) fn read_topics(client: &mut Client) -> io::Result<Option<BTreeSet<String>>> {
    let request = OwnRequest::LargeTopicList {
        with_route_digests: false,
    };
    ask_topics(client, request, |body| {
        answers::topic_list(body).map_err(io::Error::other)
    })
}

#[derive(Deserialize)]
pub(crate) struct TopicList {
    /// Sorted, and without duplicates.
    #[serde(rename = "topicList")]
    pub(crate) names: Vec<String>,
    /// One for each name. Java lists none, nor does a server with `clusterTest` or too many topics.
    #[serde(rename = "routeDigests")]
    pub(crate) digests: Option<Vec<RouteDigest>>,
}

/// Like [`read_topics`], with the digests of the routes that [`Client::ask_routes`] gets.
pub(crate) fn read_topics_with_digests(client: &mut Client) -> io::Result<Option<TopicList>> {
    let request = OwnRequest::LargeTopicList {
        with_route_digests: true,
    };
    ask_topics(client, request, |body| {
        if !body.starts_with(LIST_START) {
            let names = answers::topic_list(body).map_err(io::Error::other)?;
            return Ok(TopicList {
                names: Vec::from_iter(names),
                digests: None,
            });
        }
        let list: TopicList = serde_json::from_str(body)?;
        let is_paired = list.digests.as_ref().map(Vec::len) == Some(list.names.len());
        match is_paired && list.names.is_sorted_by(|a, b| a < b) {
            true => Ok(list),
            false => Err(io::Error::other("its list of route digests is invalid")),
        }
    })
}

fn ask_topics<T>(
    client: &mut Client,
    request: OwnRequest<'_>,
    parse: impl Fn(&str) -> io::Result<T>,
) -> io::Result<Option<T>> {
    client.ask_own(request, |response| match response.remark {
        remark::DISABLED => Ok(None),
        _ => parse(response.success()?).map(Some),
    })
}

/// Whether this machine has the address. Connecting a UDP socket sends nothing; it only chooses the
/// source address.
pub(crate) fn is_local(addr: SocketAddr) -> bool {
    let source = || {
        let socket = UdpSocket::bind(if addr.is_ipv4() {
            "0.0.0.0:0"
        } else {
            "[::]:0"
        })?;
        socket.connect(addr)?;
        socket.local_addr()
    };
    addr.ip().is_loopback() || source().is_ok_and(|source| source.ip() == addr.ip())
}

/// Finds the addresses of `host:port`. The system has no time limit for this, so another thread asks
/// it.
pub(crate) fn resolve(addr: &str, limit: Duration) -> io::Result<Vec<SocketAddr>> {
    let addr = normalize_address(addr);
    if let Ok(addr) = addr.parse() {
        return Ok(vec![addr]);
    }
    let (sender, result) = sync_channel(1);
    let work = move || drop(sender.send(addr.to_socket_addrs().map(Iterator::collect)));
    threads::spawn("namesrv-resolve", work)?;
    result.recv_timeout(limit).unwrap_or_else(|_| Err(late()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use testkit::mock;

    use super::*;

    #[test]
    fn addresses_resolve_as_in_java() {
        for (registered, dialed) in [
            ("10.0.0.5:10911", "10.0.0.5:10911"),
            ("010.0.0.5:10911", "10.0.0.5:10911"),
            ("fd00::5:10911", "[fd00::5]:10911"),
            ("[fd00:0:0:0:0:0:0:5%eth0]:10911", "[fd00::5]:10911"),
            ("fd00::5%absent:10911", "[fd00::5]:10911"),
            ("[fe80:0:0:0:0:0:0:5%lo]:10911", "[fe80::5%1]:10911"),
            ("[fe80::5%7]:10911", "[fe80::5%7]:10911"),
        ] {
            let addrs = resolve(registered, RESPONSE_LIMIT).unwrap();
            assert_eq!(addrs, [dialed.parse::<SocketAddr>().unwrap()]);
        }
    }

    #[test]
    fn tls_is_suggested_only_before_the_first_response() {
        let server = mock::listen(|request, _| {
            (request["extFields"]["topic"] == "t").then(|| mock::response(request, 0, ""))
        });
        for (topics, expected) in [(&["closes"][..], true), (&["t", "closes"], false)] {
            let until = Instant::now() + RESPONSE_LIMIT;
            let mut client =
                Client::connect(&server.to_string(), until, &Identity::default()).unwrap();
            let mut ask = |topic: &&str| client.ask_routes([&topic.to_string()], |_, _| Ok(()));
            let error = topics
                .iter()
                .try_for_each(&mut ask)
                .unwrap_err()
                .to_string();
            assert!(error.starts_with("it has closed the connection"), "{error}");
            assert_eq!(error.contains("useTLS"), expected, "{error}");
        }
    }

    /// Sends 30 requests to a server that needs 100 ms for each, and responds with `code`.
    fn ask_slow_server(code: i32) -> io::Result<()> {
        let server = mock::listen(move |request, _| {
            thread::sleep(Duration::from_millis(100));
            Some(mock::response(request, code, ""))
        });
        let timeout = Duration::from_secs(2);
        let until = Instant::now() + timeout;
        let mut client = Client::connect(&server.to_string(), until, &Identity::default())?;
        client.stall_timeout = Some(timeout);
        client.ask_routes(&vec!["t".to_owned(); 30], |_, _| Ok(()))
    }

    #[test]
    #[ignore = "waits: the responses take longer than the timeout"]
    fn only_a_server_without_progress_times_out() {
        ask_slow_server(response::SUCCESS).unwrap();
        let error = ask_slow_server(response::SYSTEM_BUSY).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }
}
