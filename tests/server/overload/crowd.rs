//! A server under a memory limit, and a driver for hundreds of peers on one thread.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustls::{ClientConfig, ClientConnection};
use testkit::harness::{Home, Server, TEST_TIMEOUT, cores, measured, need_descriptors};
use testkit::peer::Peer;
use testkit::requests::{BROKER, accepted, no_route, route};

use crate::container::Groups;
use crate::memory::{frame_head, with_filters};
use crate::net::brokers::with_broker;
use crate::observe::site::Site;
use crate::secure::Authority;

pub(super) struct Limited {
    pub(super) site: Site,
    pub(super) authority: Authority,
    /// Has the topic `t`, with a route of 540 KB.
    pub(super) broker: Peer,
    pub(super) groups: Groups,
}

impl Limited {
    pub(super) fn start(mib: u64, core_count: usize, io: &str) -> Self {
        Self::start_with(mib, core_count, io, Groups::serve)
    }

    /// Starts a server that limits its socket buffers as under cgroup v2. Under v1, it sees the files of a v2 group
    /// in a private mount namespace, and the caller must check [`Self::uncharged_socket_mib`].
    pub(super) fn counting_sockets(mib: u64) -> Self {
        Self::start_with(mib, 1, "auto", |groups, home| {
            if groups.file("memory.max").exists() {
                return groups.serve(home);
            }
            let script = format!(
                "echo $$ > {} && mkdir v2 && echo {} > v2/memory.max && echo sock 0 > v2/memory.stat && \
                 echo 0::/ > v2/self && mount --bind v2/self /proc/$$/cgroup && mount --bind v2 /sys/fs/cgroup",
                groups.file("cgroup.procs").display(),
                mib << 20
            );
            let shell = format!(r#"exec unshare -m sh -c '{script} && exec "$0" "$@"' "$0" "$@""#);
            Server::in_shell(home, &shell)
        })
    }

    fn start_with(
        mib: u64,
        core_count: usize,
        io: &str,
        serve: impl FnOnce(&Groups, Home) -> Server,
    ) -> Self {
        need_descriptors(16_000);
        eprintln!("{mib} MiB, {core_count} cores, namesrv.io={io}");
        let groups = Groups::new(mib << 20).expect("no control group can be made");
        // The first version of control groups counts socket buffers only if they have a limit of their own.
        let _ = std::fs::write(groups.file("memory.kmem.tcp.limit_in_bytes"), "8G");
        let (home, authority) = (Home::new(), Authority::new());
        let settings = [
            ("namesrv.adminAddress", "127.0.0.1:0"),
            ("namesrv.cores", &cores(core_count)),
            ("namesrv.io", io),
            ("serverChannelMaxIdleTimeSeconds", "3600"),
        ];
        authority.sign().write_settings(&home, &settings);
        let site = Site::of(serve(&groups, home));
        let mut broker = site.server.connect();
        let wide = with_filters(BROKER, 1, 540_000, "f").in_zone("z");
        assert_eq!(
            broker.ask(&wide.with("heartbeatTimeoutMillis", "3600000")),
            accepted()
        );
        Self {
            site,
            authority,
            broker,
            groups,
        }
    }

    /// The most memory that socket buffers have had, if the limit leaves them out.
    pub(super) fn uncharged_socket_mib(&self) -> u64 {
        let bytes = std::fs::read_to_string(self.groups.file("memory.kmem.tcp.max_usage_in_bytes"));
        bytes.map_or(0, |bytes| bytes.trim().parse::<u64>().unwrap() >> 20)
    }

    pub(super) fn was_oom_killed(&self) -> bool {
        let read = |name| std::fs::read_to_string(self.groups.file(name));
        let events = read("memory.events")
            .or_else(|_| read("memory.oom_control"))
            .unwrap();
        let kills = events.lines().find_map(|it| it.strip_prefix("oom_kill "));
        kills.expect("the kernel counts OOM kills") != "0"
    }

    pub(super) fn still_serves(&mut self) {
        let heartbeat = self.broker.try_ask(&BROKER.heartbeat());
        assert_eq!(heartbeat.expect("the server is gone").code, 0);
        assert_eq!(self.site.connect_from(9).ask(&route("x")), no_route("x"));
    }

    pub(super) fn print_peaks(&self) {
        let (heap, sockets) = (
            self.site.server.peak_growth_mib(),
            self.uncharged_socket_mib(),
        );
        measured(&format!(
            "{heap} MiB of growth, {sockets} MiB in uncharged sockets"
        ));
    }
}

/// The body of a registration with so many topics, of about 200 bytes each.
pub(super) fn topics_body(count: usize, counter: i64) -> Bytes {
    let names: Vec<_> = (0..count)
        .map(|n| format!("topic-of-an-application-{n:05}"))
        .collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    BROKER.register(counter, &names).body_bytes().into()
}

/// The parts of a registration, whose body is shared with others.
pub(super) fn registration(number: usize, body: &Bytes) -> [Bytes; 2] {
    let mut request = with_broker(number, |broker| {
        broker.register_body(testkit::request::Body::None)
    });
    request = request.with("heartbeatTimeoutMillis", "3600000");
    [frame_head(&request, body.len()).into(), body.clone()]
}

pub(super) struct Member {
    stream: TcpStream,
    tls: Option<ClientConnection>,
    unsent: VecDeque<Bytes>,
    /// The start of the response that is arriving, and the bytes of the last one that are still to skip.
    head: Vec<u8>,
    skip: usize,
    awaited: usize,
    /// The codes of the responses.
    pub(super) codes: Vec<i32>,
    pub(super) is_closed: bool,
}

impl Member {
    pub(super) fn new(peer: Peer) -> Self {
        peer.stream.set_nonblocking(true).unwrap();
        Self {
            stream: peer.stream,
            tls: None,
            unsent: VecDeque::new(),
            head: Vec::new(),
            skip: 0,
            awaited: 0,
            codes: Vec::new(),
            is_closed: false,
        }
    }

    /// Completes the handshake first. Hundreds of them would keep this thread from reading for seconds.
    pub(super) fn with_tls(mut peer: Peer, config: Arc<ClientConfig>) -> Self {
        let mut tls = ClientConnection::new(config, "localhost".try_into().unwrap()).unwrap();
        tls.complete_io(&mut peer.stream)
            .expect("the handshake has failed");
        Self {
            tls: Some(tls),
            ..Self::new(peer)
        }
    }

    /// Queues bytes, for which the member will read so many responses.
    pub(super) fn send(&mut self, parts: impl IntoIterator<Item = Bytes>, responses: usize) {
        self.unsent
            .extend(parts.into_iter().filter(|part| !part.is_empty()));
        self.awaited += responses;
    }

    fn is_waiting(&self) -> bool {
        !self.is_closed && (self.codes.len() < self.awaited || self.skip > 0)
    }

    fn events(&self) -> PollFlags {
        let mut events = PollFlags::empty();
        let has_records = self.tls.as_ref().is_some_and(|tls| tls.wants_write());
        events.set(PollFlags::IN, self.is_waiting());
        events.set(PollFlags::OUT, has_records || !self.unsent.is_empty());
        events
    }

    fn write(&mut self) -> std::io::Result<()> {
        if let Some(part) = self.unsent.front_mut() {
            let written = match &mut self.tls {
                Some(tls) => tls.writer().write(part)?,
                None => self.stream.write(part)?,
            };
            part.advance(written);
            self.unsent.pop_front_if(|part| part.is_empty());
        }
        self.tls
            .as_mut()
            .map_or(Ok(0), |tls| tls.write_tls(&mut self.stream))
            .map(drop)
    }

    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<()> {
        if let Some(tls) = &mut self.tls {
            tls.read_tls(&mut self.stream)?;
            tls.process_new_packets().map_err(std::io::Error::other)?;
        }
        let read = match &mut self.tls {
            Some(tls) => tls.reader().read(buffer)?,
            None => self.stream.read(buffer)?,
        };
        self.is_closed = read == 0;
        self.head.extend_from_slice(&buffer[..read]);
        loop {
            self.skip -= self.head.drain(..self.skip.min(self.head.len())).len();
            // The lengths, `{"code":`, and the code.
            let Some(head) = self.head.first_chunk::<20>() else {
                return Ok(());
            };
            let code = str::from_utf8(&head[16..]).unwrap().split(',').next();
            self.codes.push(code.unwrap().parse().unwrap());
            self.skip = 4 + u32::from_be_bytes(*head.first_chunk().unwrap()) as usize;
        }
    }
}

/// Moves bytes until each member has its responses or is closed, and the server takes no more.
pub(super) fn run(members: &mut [Member]) {
    let (mut buffer, mut moved_at) = (vec![0; 64 << 10], Instant::now());
    let pause = Timespec::try_from(Duration::from_millis(100)).unwrap();
    loop {
        let is_active = |member: &&mut Member| !member.is_closed && !member.events().is_empty();
        let active: Vec<_> = members.iter_mut().filter(is_active).collect();
        let mut sockets: Vec<_> = active
            .iter()
            .map(|m| PollFd::new(&m.stream, m.events()))
            .collect();
        if poll(&mut sockets, Some(&pause)) != Ok(0) {
            moved_at = Instant::now();
        } else if !active.iter().any(|member| member.is_waiting()) {
            return;
        }
        assert!(
            moved_at.elapsed() < 2 * TEST_TIMEOUT,
            "{} peers are stuck",
            active.len()
        );
        let events: Vec<_> = sockets.iter().map(PollFd::revents).collect();
        for (member, events) in active.into_iter().zip(events) {
            let result = match events {
                _ if events.is_empty() => continue,
                PollFlags::OUT => member.write(),
                _ => member.read(&mut buffer),
            };
            member.is_closed |= result.is_err_and(|error| error.kind() != ErrorKind::WouldBlock);
        }
    }
}
