//! The public items of 0.1.1 in the layers whose files have moved since. This file compiles as long as
//! they are at their released paths.
#![expect(deprecated, unused_imports, reason = "only the paths are checked")]

const _: () = {
    use namesrv::route::{Form, JsonFormat, Name, Now, PerForm, PerFormat, SharedBody};
};
const _: () = {
    use namesrv::route::command::{
        Accepted, BodyFormat, BrokerRef, Change, Command, Effects, Envelope, Event, Identity,
        KvChange, Leave, Master, MinBrokerIdNotice, Origin, Outcome, Proof, Refusal, Registered,
        Registration, RegistrationDigest, RemovalReason, Unregistration, VersionClass,
    };
};
const _: () = {
    use namesrv::route::follow::{Corrections, Peer};
};
const _: () = {
    use namesrv::route::group::{Fragments, Group, Member};
};
const _: () = {
    use namesrv::route::index::{IdPool, Ids, Index, Slots};
};
const _: () = {
    use namesrv::route::join::{RouteQuery, write_route};
};
const _: () = {
    use namesrv::route::knowledge::{Knowledge, Unusable};
};
const _: () = {
    use namesrv::route::kv::{Kv, KvFileError, Namespace, ORDER_TOPIC_CONFIG};
};
const _: () = {
    use namesrv::route::liveness::{Live, Source, deadline_ms};
};
const _: () = {
    use namesrv::route::overview::{Broker, ClusterSize};
};
const _: () = {
    use namesrv::route::query::{
        cluster_info, member_group, system_topic_list, topic_list, topics_of_cluster, unit_topics,
        write_data_version,
    };
};
const _: () = {
    use namesrv::route::saved::{Saved, SavedError, SavedGroup, SavedMember};
};
const _: () = {
    use namesrv::route::snapshot::{Cluster, GroupName, LiveEntry, SharedBody, Snapshot};
};
const _: () = {
    use namesrv::route::staging::{NewSettings, Staged, split, stage_kv, stage_settings};
};
const _: () = {
    use namesrv::route::table::Table;
};
const _: () = {
    use namesrv::route::tables_file::{
        FileTracker, OUTDATED_MS, RENEW_MS, Save, encode, read_copy, read_file,
    };
};
const _: () = {
    use namesrv::route::topic::{Mapping, Mappings, Pair, Shape, Topic};
};
const _: () = {
    use namesrv::route::writer::{Action, FileWrite, Phase, Reload, StoredFile, Writer};
};
const _: () = {
    use namesrv::server::{cli, main};
};
const _: () = {
    use namesrv::server::mailbox::Mailbox;
};
const _: () = {
    use namesrv::session::{CloseReason, Env, Fed, FrameStart, Next, Session, elsewhere};
};
const _: () = {
    use namesrv::session::access::{ACCESS_KEY, SIGNATURE, VerifyJob, sign};
};
const _: () = {
    use namesrv::session::jobs::{BodyJob, BodyKind, DigestKeys, Done, Job, RegisterJob};
};
const _: () = {
    use namesrv::session::notice::notice_frame;
};
const _: () = {
    use namesrv::session::tally::{Answered, AuditRecord, RegistrationResult, Tally};
};
const _: () = {
    use namesrv::session::upstream::{FROM_CLUSTER_TEST, UpstreamQuery, UpstreamReply};
};
const _: () = {
    use namesrv::settings::{ClientTls, Production, Settings, Surroundings, Tls};
};
const _: () = {
    use namesrv::settings::accounts::{Account, Accounts, Role, SignedRequests};
};
const _: () = {
    use namesrv::settings::keys::{
        Effect, Group, JavaType, KEYS, Key, Kind, Place, TEXT_MAX_BYTES, find, is_secret, similar,
        with_value,
    };
};
const _: () = {
    use namesrv::settings::limits::{Limits, MAX_FRAME_BYTES};
};
const _: () = {
    use namesrv::settings::listing::listing;
};
const _: () = {
    use namesrv::settings::load::{Origin, Sources, tls_config_file};
};
const _: () = {
    use namesrv::settings::print::{all, java_fields};
};
const _: () = {
    use namesrv::settings::properties::{BadEscape, Entry, read, update};
};
const _: () = {
    use namesrv::settings::text::{TextError, decode_strictly, trimmed_lines};
};
const _: () = {
    use namesrv::settings::update::{Reload, Update, UpdateError, reload, update};
};
const _: () = {
    use namesrv::settings::values::{
        AddressRange, AddressRanges, AdminAddress, BadForm, CPU_MAX, ClientAuth, Cores,
        InvalidFormat, Io, LogTarget, Servers, TlsMode, WriterCore,
    };
};
