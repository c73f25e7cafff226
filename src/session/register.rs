//! Handles registrations (103) until they go to the writer. Java brokers send all their topics
//! every 30 seconds. If a registration repeats the last one on its connection, and the tables have
//! not changed for it, it only counts as a heartbeat. That makes normal operation cheap.

use super::audit::{RefusedRegistration, Subject};
use super::jobs::digest::{BodyDigest, DIGEST_AT_ONCE_BYTES, NO_CHECKSUM};
use super::jobs::{BODY_CRC32, Job, RegisterJob};
use super::reply::Reply;
use super::tally::RegistrationResult;
use super::{Body, Env, Next, Session};
use crate::route::command::{
    BodyFormat, Command, Identity, Master, Registration, RegistrationDigest,
};
use crate::route::kv::ORDER_TOPIC_CONFIG;
use crate::wire::codes::{remark, request, response, version};
use crate::wire::frame::{self, FrameError, FrameLimits};
use crate::wire::header::{ExtFields, Header};
use crate::wire::pace::{Pace, run_to_end};
use crate::wire::register::{OVER_LIMIT_PREFIX, RegisterBody};
use crate::wire::reply::{Output, ReplyExt};

impl Session {
    pub(super) fn register(
        &mut self,
        header: &Header<'_>,
        body: Body<'_>,
        env: &Env<'_>,
        out: &mut Output,
    ) -> Option<Next> {
        let format = body_format(header.version);
        let ext = env.keys.ext(&header.ext);
        if body.bytes.len() > DIGEST_AT_ONCE_BYTES {
            let job = self.register_job(header, body, format, ext, env, out)?;
            return Some(self.begin_parsing(Job::Digest(job)));
        }
        let pace = Pace::default();
        let crc = header.ext.int32(BODY_CRC32).unwrap_or(NO_CHECKSUM);
        let hash = run_to_end(BodyDigest::default().finish(env.keys, ext, body.bytes, crc, &pace));
        let digest = RegistrationDigest { hash, format };
        if self.is_unchanged(digest, Reply::to(header, env), env, out) {
            return None;
        }
        let mut job = self.register_job(header, body, format, ext, env, out)?;
        job.registration.digest = Some(digest);
        Some(self.begin_parsing(Job::Parse(job)))
    }

    pub(super) fn begin_parsing(&mut self, job: Job) -> Next {
        self.in_flight.is_parsing = true;
        Next::Run(job)
    }

    /// If the registration would change nothing, responds from the snapshot and returns true.
    pub(super) fn is_unchanged(
        &self,
        digest: RegistrationDigest,
        reply: Reply<'_>,
        env: &Env<'_>,
        out: &mut Output,
    ) -> bool {
        if self.in_flight.has_commands() || !env.skips_unchanged {
            return false;
        }
        let Some((known, master)) = self.accepted.iter().find(|(a, _)| a.digest == Some(digest))
        else {
            return false;
        };
        let snapshot = env.snapshot;
        let group_epoch = snapshot.group(known.group).map(|group| group.epoch);
        if group_epoch != Some(known.group_epoch) || snapshot.settings_epoch != known.settings_epoch
        {
            return false;
        }
        if !known.live.touch(env.now.mono_ms) {
            return false;
        }
        known.live.note_repeat(env.now.mono_ms);
        env.count_registration(RegistrationResult::Unchanged);
        reply.registered(out, master.as_ref());
        true
    }

    /// Continues after the registration was parsed or found invalid.
    pub(super) fn parsed(
        &mut self,
        mut job: RegisterJob,
        body: Result<RegisterBody, String>,
        env: &Env<'_>,
        out: &mut Output,
    ) -> Next {
        let nameless = |body: &RegisterBody| body.mappings.iter().any(|(_, m)| m.bname.is_none());
        let body = match body {
            Ok(body) if nameless(&body) => {
                Err("the mapping of a static topic has no bname".to_owned())
            }
            body => body,
        };
        match body {
            Ok(body) => {
                self.registered = true;
                let registration = Registration {
                    body,
                    ..job.registration
                };
                let command = Command::Register(Box::new(registration));
                self.submit_audited(job.record, job.opaque, job.oneway, command)
            }
            Err(remark) => {
                let identity = &job.registration.identity;
                self.clear_digest(&identity.cluster, &identity.broker_addr);
                if remark.starts_with(OVER_LIMIT_PREFIX) {
                    env.keep_alive(identity);
                }
                env.count_registration(RegistrationResult::Malformed);
                job.record.refuse_registration(identity);
                let reply = job.reply(env);
                env.audit(job.record, Some(&remark));
                // As in Java: if the checksum is wrong, the response has ext fields; if the body is
                // invalid, it has none.
                if remark == remark::CRC_MISMATCH {
                    reply.register_error(out, &remark);
                } else {
                    reply.error(out, &remark);
                }
                Next::Receive
            }
        }
    }

    fn register_job(
        &mut self,
        header: &Header<'_>,
        body: Body<'_>,
        format: BodyFormat,
        ext_digest: u128,
        env: &Env<'_>,
        out: &mut Output,
    ) -> Option<Box<RegisterJob>> {
        let ext = &header.ext;
        let identity = match identity(ext, env.limits.name_bytes) {
            Ok(identity) => identity,
            Err(remark) => {
                return refuse_names(header, &remark, env, out);
            }
        };
        let text = |key| ext.get(key).map(str::to_owned);
        let too_long = |key| {
            ext.get(key)
                .is_some_and(|v| v.len() > env.limits.name_bytes)
        };
        if let Some(key) = ["haServerAddr", "__ZONE_NAME"]
            .into_iter()
            .find(|key| too_long(key))
        {
            let remark = name_too_long(key, env.limits.name_bytes);
            return refuse_names(header, &remark, env, out);
        }
        Some(Box::new(RegisterJob {
            opaque: header.opaque,
            oneway: header.is_oneway(),
            record: ext.record(header.code),
            version: header.version,
            format,
            registration: Registration {
                identity,
                ha_server_addr: text("haServerAddr"),
                zone_name: text("__ZONE_NAME"),
                enable_acting_master: ext.boolean("enableActingMaster"),
                heartbeat_timeout_ms: ext.int64("heartbeatTimeoutMillis"),
                body: RegisterBody::default(),
                digest: None,
            },
            compressed: ext.boolean("compressed") == Some(true),
            body_crc32: ext.int32(BODY_CRC32).unwrap_or(NO_CHECKSUM),
            ext_digest,
            body: body.keep(),
            body_digest: BodyDigest::default(),
            copied: body.large_frame.is_none(),
        }))
    }
}

impl Reply<'_> {
    /// Responds to a registration with the master's address and, if enabled, the order topics.
    pub(super) fn registered(self, out: &mut Output, master: Option<&Master>) {
        let mut ext = smallvec::SmallVec::<(&str, &str), 2>::new();
        if let Some(master) = master {
            ext.extend(
                master
                    .ha_server_addr
                    .as_deref()
                    .map(|ha| ("haServerAddr", ha)),
            );
            ext.push(("masterAddr", &master.addr));
        }
        let ext = ReplyExt::Fields(&ext);
        let snapshot = self.env.snapshot;
        let wanted = snapshot.settings.return_order_topic_config_to_broker;
        match snapshot.kv.namespace(ORDER_TOPIC_CONFIG).filter(|_| wanted) {
            None => self.write(out, response::SUCCESS, None, ext, |_| {}),
            Some(namespace) => self.shared(out, ext, [namespace.body()]),
        }
    }

    /// Refuses a registration, with empty ext fields, as Java's handler does.
    pub(super) fn register_error(self, out: &mut Output, remark: &str) {
        let ext = ReplyExt::Fields(&[]);
        self.write(out, response::SYSTEM_ERROR, Some(remark), ext, |_| {});
    }
}

/// Audits the frame at the start of `input`, which ends its connection, if it is a registration that is only
/// too long. A broker writes a header at once, so it has arrived with the frame's length.
#[cold]
pub(super) fn audit_invalid_frame(
    input: &[u8],
    error: FrameError,
    env: &Env<'_>,
    out: &mut Output,
) {
    let limits = FrameLimits {
        frame_bytes: usize::MAX,
        ..env.limits.frame
    };
    if matches!(error, FrameError::TooLong(_))
        && let Ok(Some(head)) = frame::cut_head(input, &limits)
        && let Ok(header) = Header::parse(&head, &limits)
        && header.code == request::REGISTER_BROKER
        && !header.is_response()
    {
        let reason = format!(
            "its registration exceeds the {} bytes of com.rocketmq.remoting.frameMaxLength; raise that limit, \
             or give the broker compressedRegister=true, or enableSplitRegistration=true with a splitRegistrationSize \
             whose topics fit, at about 200 bytes each",
            env.limits.frame.frame_bytes
        );
        env.count_registration(RegistrationResult::Limit);
        // As in Java, it gets no response.
        let (oneway, subject) = (true, RefusedRegistration(&header.ext));
        let reply = Reply::later(header.code, header.opaque, oneway, env);
        reply.about(&subject).error(out, &reason);
    }
}

/// Refuses a registration with missing names. Java accepts it and stores nulls in its tables.
fn identity(ext: &ExtFields<'_>, name_bytes: usize) -> Result<Identity, String> {
    let name = |key: &str| match ext.get(key) {
        None => Err(format!("{key} is missing")),
        Some(text) if text.len() > name_bytes => Err(name_too_long(key, name_bytes)),
        Some(text) => Ok(text.to_owned()),
    };
    Ok(Identity {
        broker_name: name("brokerName")?,
        broker_addr: name("brokerAddr")?,
        cluster: name("clusterName")?,
        broker_id: ext
            .int64("brokerId")
            .ok_or("brokerId is missing or is not a number")?,
    })
}

fn refuse_names<T>(
    header: &Header<'_>,
    remark: &str,
    env: &Env<'_>,
    out: &mut Output,
) -> Option<T> {
    env.count_registration(RegistrationResult::Malformed);
    let subject = RefusedRegistration(&header.ext);
    Reply::to(header, env).about(&subject).error(out, remark);
    None
}

fn name_too_long(key: &str, limit: usize) -> String {
    format!("{key} is longer than {limit} bytes")
}

fn body_format(version: i32) -> BodyFormat {
    if version < version::V3_0_11 {
        BodyFormat::Bare
    } else if version < version::V5_0_0 {
        BodyFormat::V4
    } else {
        BodyFormat::V5
    }
}
