//! The table of keys. Each group is in the order in which Java declares the fields, which is the
//! order of `-p`.

use super::{Effect, Group, JavaType, Key, Kind, Place};
use super::{exemptions, silence};
use crate::settings::limits::MAX_FRAME_BYTES;
use crate::settings::values::{AdminAddress, name_list};
use crate::settings::{ENABLE_CONTROLLER, Settings};

use Effect::{AtOnce, AtRestart, Never};
use Group::{Jvm, Namesrv, NettyClient, NettyServer, Own};
use JavaType::{Bool, Int, Long, Text};

/// Reads and writes a field of [`Settings`] without conversion.
macro_rules! field {
    ($($path:ident).+) => {
        Place { get: |s| s.$($path).+.clone(), set: |s, v| s.$($path).+ = v }
    };
}

/// An integer field of any width. `min` and `max` must fit into that width.
macro_rules! number {
    ($($path:ident).+, $min:expr, $max:expr) => {
        Kind::Number {
            min: $min,
            max: $max,
            place: Place {
                get: |s| i64::from(s.$($path).+),
                set: |s, v| {
                    if let Ok(v) = v.try_into() {
                        s.$($path).+ = v;
                    }
                },
            },
        }
    };
}

/// A field whose type has `FromStr` and `Display`.
macro_rules! form {
    ($form:expr, $($path:ident).+) => {
        Kind::Formatted {
            form: $form,
            get: |s| s.$($path).+.to_string(),
            set: |s, text| {
                s.$($path).+ = text.parse().ok()?;
                Some(())
            },
        }
    };
}

/// A list of names of TLS versions or cipher suites.
macro_rules! names {
    ($form:literal, $($path:ident).+) => {
        Kind::Formatted {
            form: $form,
            get: |s| s.$($path).+.join(","),
            set: |s, text| {
                s.$($path).+ = name_list(text)?;
                Some(())
            },
        }
    };
}

pub(super) use {field, form, number};

pub(super) const fn key(
    name: &'static str,
    group: Group,
    kind: Kind,
    effect: Effect,
    note: &'static str,
) -> Key {
    Key {
        name,
        group,
        kind,
        effect,
        note,
    }
}

/// A key without effect here.
pub(super) const fn ignored(
    name: &'static str,
    group: Group,
    java_type: JavaType,
    default: &'static str,
    why: &'static str,
) -> Key {
    key(name, group, Kind::Ignored(java_type, default), Never, why)
}

/// A JVM property that only sets the default of other keys.
const fn jvm_default(name: &'static str, of: &'static [&'static str]) -> Key {
    key(
        name,
        Jvm,
        Kind::DefaultOf(of),
        AtRestart,
        "sets the default of the key with the same meaning",
    )
}

/// A JVM property that only sets the default of keys without effect here.
const fn jvm_inert(name: &'static str, of: &'static [&'static str], why: &'static str) -> Key {
    key(name, Jvm, Kind::DefaultOf(of), Never, why)
}

const NO_POOL: &str =
    "there are no thread pools; namesrv.cores sets the number of threads that serve requests";
const NO_NETTY: &str = "there are no Netty threads: namesrv.cores sets the serving cores";
const NO_SEMAPHORE: &str = "notifications to brokers have a bounded queue of their own";
const OWN_LIMITS: &str =
    "the server has its own limits for unsent responses, for each connection and in total";
const NO_CLIENT: &str = "connections that this server opens do not use it";

pub(super) const RANGES: &str =
    "address ranges like 10.0.0.0/8,::1, without bits behind the prefix";

pub(super) const INT_MAX: i64 = i32::MAX as i64;
const DAY_MS: i64 = 86_400_000;

#[rustfmt::skip] // one row, one paragraph: a table that can be read down its columns
pub static KEYS: &[Key] = &[
    // NamesrvConfig
    key("rocketmqHome", Namesrv, Kind::Optional(field!(rocketmq_home)), Never,
        "only searched for Java's runserver.sh"),
    key("kvConfigPath", Namesrv, Kind::NonEmpty(field!(kv_config_path)), AtRestart,
        "file of the KV tables"),
    key("configStorePath", Namesrv, Kind::NonEmpty(field!(config_store_path)), AtRestart,
        "file into which updateNamesrvConfig (318) writes; with -c, it is always that file"),
    key("productEnvName", Namesrv, Kind::Text(field!(product_env_name)), AtRestart,
        "production environment that clusterTest queries"),
    key("clusterTest", Namesrv, Kind::Bool(field!(cluster_test)), AtRestart,
        "query a production environment for unknown topics"),
    key("orderMessageEnable", Namesrv, Kind::Bool(field!(order_message_enable)), AtOnce,
        "include an ordered topic's orderTopicConf in its route"),
    key("returnOrderTopicConfigToBroker", Namesrv,
        Kind::Bool(field!(return_order_topic_config_to_broker)), AtOnce,
        "include the order topics in the response to a registration"),
    ignored("clientRequestThreadPoolNums", Namesrv, Int, "8", NO_POOL),
    ignored("defaultThreadPoolNums", Namesrv, Int, "16", NO_POOL),
    ignored("clientRequestThreadPoolQueueCapacity", Namesrv, Int, "50000",
        "short reads never wait in a queue; lists and wide routes wait for a limited time"),
    key("defaultThreadPoolQueueCapacity", Namesrv,
        number!(default_thread_pool_queue_capacity, 1, 1_000_000), AtRestart,
        "requests that may wait for the writer; further ones get SYSTEM_BUSY"),
    key("scanNotActiveBrokerInterval", Namesrv,
        number!(scan_not_active_broker_interval_ms, 1, DAY_MS), AtRestart,
        "milliseconds between two checks for expired brokers"),
    ignored("unRegisterBrokerQueueCapacity", Namesrv, Int, "3000",
        "brokers to remove wait in the same queue as all other changes, and are never dropped"),
    key("supportActingMaster", Namesrv, Kind::Bool(field!(support_acting_master)), AtOnce,
        "if a group has no master, show its member with the lowest id as master"),
    key("enableAllTopicList", Namesrv, Kind::Bool(field!(enable_all_topic_list)), AtOnce,
        "serve the list of all topics (206)"),
    key("enableTopicList", Namesrv, Kind::Bool(field!(enable_topic_list)), AtOnce,
        "serve the topic lists of a cluster (224) and of units (311, 312, 313)"),
    key("notifyMinBrokerIdChanged", Namesrv, Kind::Bool(field!(notify_min_broker_id_changed)),
        AtOnce, "notify brokers when the lowest id in their group changes (905)"),
    key(ENABLE_CONTROLLER, Namesrv, Kind::Bool(field!(controller.is_embedded)), AtRestart,
        "also run the controller, which elects the master of each broker name"),
    key("needWaitForService", Namesrv, Kind::Bool(field!(need_wait_for_service)), AtOnce,
        "refuse route requests for waitSecondsForService after the start"),
    key("waitSecondsForService", Namesrv, number!(wait_seconds_for_service, 0, INT_MAX), AtOnce,
        "seconds after the start in which needWaitForService refuses route requests"),
    key("deleteTopicWithBrokerRegistration", Namesrv,
        Kind::Bool(field!(delete_topic_with_broker_registration)), AtOnce,
        "remove a broker's topics that its registration does not list; with a broker's enableSplitRegistration, each part removes the topics of the others"),
    key("configBlackList", Namesrv, Kind::Text(field!(config_black_list)), AtRestart,
        "keys that updateNamesrvConfig (318) may not change, separated by ;"),
    // NettyServerConfig
    key("bindAddress", NettyServer, Kind::NonEmpty(field!(bind_address)), AtRestart,
        "host name or address to listen on"),
    key("listenPort", NettyServer, number!(listen_port, 0, 65_535), AtRestart,
        "port to listen on; 0 lets the system choose"),
    ignored("serverWorkerThreads", NettyServer, Int, "8", NO_NETTY),
    ignored("serverCallbackExecutorThreads", NettyServer, Int, "0", NO_NETTY),
    ignored("serverSelectorThreads", NettyServer, Int, "3", NO_NETTY),
    ignored("serverOnewaySemaphoreValue", NettyServer, Int, "256", NO_SEMAPHORE),
    ignored("serverAsyncSemaphoreValue", NettyServer, Int, "64", NO_SEMAPHORE),
    // With 0 or less, Java never closes an idle connection. Then a silent peer would use memory for
    // ever.
    key("serverChannelMaxIdleTimeSeconds", NettyServer,
        number!(server_channel_max_idle_time_seconds, 1, INT_MAX), AtOnce,
        "seconds without a frame after which a connection is closed"),
    key("serverSocketSndBufSize", NettyServer, number!(server_socket_snd_buf_size, 0, INT_MAX),
        AtRestart, "bytes of the sockets' send buffer; 0 leaves it to the system"),
    key("serverSocketRcvBufSize", NettyServer, number!(server_socket_rcv_buf_size, 0, INT_MAX),
        AtRestart, "bytes of the sockets' receive buffer; 0 leaves it to the system"),
    ignored("writeBufferHighWaterMark", NettyServer, Int, "0", OWN_LIMITS),
    ignored("writeBufferLowWaterMark", NettyServer, Int, "0", OWN_LIMITS),
    ignored("serverSocketBacklog", NettyServer, Int, "1024",
        "RocketMQ 5's NameServer ignores it too; the backlog is always 4096"),
    ignored("serverNettyWorkerGroupEnable", NettyServer, Bool, "true", NO_NETTY),
    ignored("serverPooledByteBufAllocatorEnable", NettyServer, Bool, "true",
        "there are no Netty buffers"),
    key("enableShutdownGracefully", NettyServer, Kind::Bool(field!(enable_shutdown_gracefully)),
        AtOnce, "before stopping, fail /readyz and go on serving"),
    key("shutdownWaitTimeSeconds", NettyServer, number!(shutdown_wait_time_seconds, 0, INT_MAX),
        AtOnce, "seconds to wait before stopping, with enableShutdownGracefully"),
    ignored("useEpollNativeSelector", NettyServer, Bool, "false", "see namesrv.io"),
    // NettyClientConfig
    ignored("clientWorkerThreads", NettyClient, Int, "4", NO_CLIENT),
    ignored("clientCallbackExecutorThreads", NettyClient, Int, "4", NO_CLIENT),
    ignored("clientOnewaySemaphoreValue", NettyClient, Int, "65535", NO_SEMAPHORE),
    ignored("clientAsyncSemaphoreValue", NettyClient, Int, "65535", NO_SEMAPHORE),
    key("connectTimeoutMillis", NettyClient, number!(connect_timeout_millis, 1, INT_MAX), AtRestart,
        "milliseconds to wait for a connection to a broker that is notified or probed"),
    ignored("channelNotActiveInterval", NettyClient, Long, "60000", NO_CLIENT),
    ignored("scanAvailableNameSrv", NettyClient, Bool, "true", NO_CLIENT),
    ignored("clientChannelMaxIdleTimeSeconds", NettyClient, Int, "120", NO_CLIENT),
    ignored("clientSocketSndBufSize", NettyClient, Int, "0", NO_CLIENT),
    ignored("clientSocketRcvBufSize", NettyClient, Int, "0", NO_CLIENT),
    ignored("clientPooledByteBufAllocatorEnable", NettyClient, Bool, "false",
        "there are no Netty buffers"),
    ignored("clientCloseSocketIfTimeout", NettyClient, Bool, "true", NO_CLIENT),
    key("useTLS", NettyClient, Kind::Bool(field!(use_tls)), AtRestart,
        "use TLS for connections to brokers and to other NameServers"),
    ignored("socksProxyConfig", NettyClient, Text, "{}",
        "notifications to brokers (905) use no proxy"),
    ignored("writeBufferHighWaterMark", NettyClient, Int, "0", OWN_LIMITS),
    ignored("writeBufferLowWaterMark", NettyClient, Int, "0", OWN_LIMITS),
    ignored("disableCallbackExecutor", NettyClient, Bool, "false", NO_CLIENT),
    ignored("disableNettyWorkerGroup", NettyClient, Bool, "false", NO_CLIENT),
    ignored("maxReconnectIntervalTimeSeconds", NettyClient, Long, "60", NO_CLIENT),
    ignored("enableReconnectForGoAway", NettyClient, Bool, "true", NO_CLIENT),
    // JVM properties, NettySystemConfig among them
    key("user.home", Jvm, Kind::Surrounding(|s, text| s.user_home = text.to_owned()), AtRestart,
        "folder that contains the default files"),
    key("rocketmq.home.dir", Jvm,
        Kind::Surrounding(|s, text| s.rocketmq_home = Some(text.to_owned())), AtRestart,
        "sets the default of rocketmqHome"),
    key("rocketmq.serialize.type", Jvm,
        form!("JSON or ROCKETMQ", serialize_type), AtRestart, "format of the headers of responses"),
    key("rocketmq.namesrv.addr", Jvm, Kind::Optional(field!(production.namesrv_addr)), AtRestart,
        "addresses of the production NameServers that clusterTest queries, instead of an HTTP \
         list"),
    key("rocketmq.namesrv.domain", Jvm, Kind::NonEmpty(field!(production.domain)), AtRestart,
        "host of the HTTP list of production NameServers; the port is 8080 if none is given"),
    key("rocketmq.namesrv.domain.subgroup", Jvm, Kind::NonEmpty(field!(production.subgroup)),
        AtRestart, "first part of the HTTP list's name; productEnvName is the second"),
    // Even a frame of this size gets its memory once no other frame holds any.
    key("com.rocketmq.remoting.frameMaxLength", Jvm,
        number!(frame_max_length, 4_096, MAX_FRAME_BYTES as i64), AtRestart,
        "largest request in bytes, including its length field; a value above 16 MiB also allows larger \
         responses"),
    jvm_default("com.rocketmq.remoting.socket.sndbuf.size",
        &["serverSocketSndBufSize", "clientSocketSndBufSize"]),
    jvm_default("com.rocketmq.remoting.socket.rcvbuf.size",
        &["serverSocketRcvBufSize", "clientSocketRcvBufSize"]),
    jvm_inert("com.rocketmq.remoting.socket.backlog", &["serverSocketBacklog"],
        "RocketMQ 5's NameServer ignores it too; the backlog is always 4096"),
    jvm_inert("com.rocketmq.remoting.clientAsyncSemaphoreValue", &["clientAsyncSemaphoreValue"],
        NO_SEMAPHORE),
    jvm_inert("com.rocketmq.remoting.clientOnewaySemaphoreValue", &["clientOnewaySemaphoreValue"],
        NO_SEMAPHORE),
    jvm_inert("com.rocketmq.remoting.client.worker.size", &["clientWorkerThreads"], NO_CLIENT),
    jvm_default("com.rocketmq.remoting.client.connect.timeout", &["connectTimeoutMillis"]),
    jvm_inert("com.rocketmq.remoting.client.channel.maxIdleTimeSeconds",
        &["clientChannelMaxIdleTimeSeconds"], NO_CLIENT),
    jvm_inert("com.rocketmq.remoting.client.closeSocketIfTimeout", &["clientCloseSocketIfTimeout"],
        NO_CLIENT),
    jvm_inert("com.rocketmq.remoting.write.buffer.high.water.mark", &["writeBufferHighWaterMark"],
        OWN_LIMITS),
    jvm_inert("com.rocketmq.remoting.write.buffer.low.water.mark", &["writeBufferLowWaterMark"],
        OWN_LIMITS),
    ignored("com.rocketmq.remoting.nettyPooledByteBufAllocatorEnable", Jvm, Bool, "false",
        "there are no Netty buffers"),
    // TlsSystemConfig
    key("tls.server.mode", Jvm, form!("disabled, permissive or enforcing", tls.mode), AtRestart,
        "whether TLS and plain connections are accepted"),
    key("tls.config.file", Jvm, Kind::NonEmpty(field!(tls.config_file)), AtRestart,
        "file with tls. keys, which override all other sources; it cannot set tls.server.mode or tls.enable"),
    key("tls.test.mode.enable", Jvm, Kind::Bool(field!(tls.test_mode)), AtRestart,
        "use a temporary certificate and ignore the configured files"),
    key("tls.server.need.client.auth", Jvm,
        form!("none, optional or require", tls.need_client_auth), AtRestart,
        "whether a client must send a certificate"),
    key("tls.server.keyPath", Jvm, Kind::Optional(field!(tls.key_path)), AtRestart, "PEM file with the server's private key"),
    key("tls.server.keyPassword", Jvm, Kind::Optional(field!(tls.key_password)), AtRestart,
        "password of the key"),
    key("tls.server.certPath", Jvm, Kind::Optional(field!(tls.cert_path)), AtRestart,
        "PEM file with the server's certificate chain"),
    key("tls.server.authClient", Jvm, Kind::Bool(field!(tls.auth_client)), AtRestart,
        "verify the certificates of clients"),
    key("tls.server.trustCertPath", Jvm, Kind::Optional(field!(tls.trust_cert_path)), AtRestart,
        "PEM certificates of the CAs for clients"),
    key("tls.protocols", Jvm, names!("names like TLSv1.3,TLSv1.2", tls.protocols), AtRestart,
        "allowed versions of TLS; empty means 1.2 and 1.3"),
    key("tls.ciphers", Jvm, names!("names like TLS_AES_256_GCM_SHA384", tls.ciphers), AtRestart,
        "allowed cipher suites; empty means all that this server has"),
    jvm_default("tls.enable", &["useTLS"]),
    key("tls.client.keyPath", Jvm, Kind::Optional(field!(client_tls.key_path)), AtRestart,
        "PEM key for brokers and NameServers that ask for a certificate"),
    key("tls.client.keyPassword", Jvm, Kind::Optional(field!(client_tls.key_password)), AtRestart,
        "password of the key"),
    key("tls.client.certPath", Jvm, Kind::Optional(field!(client_tls.cert_path)), AtRestart,
        "PEM file with the certificate chain for outgoing connections"),
    key("tls.client.authServer", Jvm, Kind::Bool(field!(client_tls.auth_server)), AtRestart,
        "verify the certificates of brokers and NameServers"),
    key("tls.client.trustCertPath", Jvm, Kind::Optional(field!(client_tls.trust_cert_path)),
        AtRestart, "PEM file with the CAs that sign the certificates of brokers and NameServers"),
    // our own
    key("namesrv.cores", Own,
        form!("auto, all, a number of CPUs (4), or CPUs (0-3,5; one alone is 5-5)", cores),
        AtRestart, "CPUs that serve connections; a CPU that is listed twice runs two cores"),
    key("namesrv.writerCore", Own, form!("auto or the number of a CPU", writer_core), AtRestart,
        "CPU of the thread that changes the tables"),
    key("namesrv.pinThreads", Own,
        Kind::Formatted {
            form: "auto, true or false",
            get: |s| s.pins_threads.map_or_else(|| "auto".to_owned(), |pins| pins.to_string()),
            set: |s, text| {
                s.pins_threads = match text.trim() {
                    "auto" => None,
                    _ => Some(super::boolean(text)?),
                };
                Some(())
            },
        },
        AtRestart, "bind each core to its CPU; auto does so only for CPUs that are named or isolated"),
    key("namesrv.io", Own, form!("auto, io_uring, io_uring_readiness or epoll", io),
        AtRestart, "kernel interface for network I/O"),
    key("namesrv.log", Own, form!("stderr or a file", log), AtRestart, "log file, or stderr"),
    key("namesrv.adminAddress", Own,
        form!("auto, off or host:port ([::1]:port for IPv6)", admin_address), AtRestart,
        "where the status page, JSON tables, health and metrics are served; auto is 127.0.0.1 at \
         listenPort + 10, or for a controller alone at its port + 1000"),
    key(
        "namesrv.metricsAddress",
        Own,
        Kind::Formatted {
            form: "off or host:port ([::1]:port for IPv6)",
            get: |s| s.metrics_address.to_string(),
            set: |s, text| {
                let address = text.parse().ok()?;
                (address != AdminAddress::Auto).then(|| s.metrics_address = address)
            },
        },
        AtRestart,
        "address that serves only health and metrics, for probes and Prometheus on other hosts",
    ),
    key("namesrv.adminAllow", Own, form!(RANGES, admin_allow), AtOnce,
        "addresses that may send requests of administrators; empty allows all"),
    key("namesrv.brokerAllow", Own, form!(RANGES, broker_allow), AtOnce,
        "addresses that may send requests of brokers, such as registrations; empty allows all"),
    key("namesrv.requireSignature", Own, form!("none, changes or all", require_signature), AtOnce,
        "which requests must be signed; `changes` means all requests of brokers and administrators"),
    key("namesrv.accounts", Own, Kind::Optional(field!(accounts_path)), AtOnce,
        "file with an account on each line: access key, secret key, and client, broker or admin"),
    key(exemptions::CLIENTS_KEY, Own, form!(RANGES, exemptions.clients), AtOnce,
        "addresses that may read without a signature; empty means nobody"),
    key(exemptions::BROKERS_KEY, Own, form!(RANGES, exemptions.brokers), AtOnce,
        "addresses that may read and act as brokers without a signature; empty means nobody"),
    key("namesrv.restoreRoutes", Own, Kind::Bool(field!(restores_routes)),
        AtRestart, "start with the saved routes and the outage record; the KV tables are kept either way"),
    key("namesrv.warmFrom", Own, form!("host:port;host:port", warm_from), AtRestart,
        "NameServers whose tables a starting server copies, and follows until brokers register"),
    key("namesrv.trustedProxies", Own, form!(RANGES, trusted_proxies), AtOnce,
        "proxies whose PROXY header names the client, for the allow lists, views and the log"),
    key("namesrv.views", Own, Kind::Optional(field!(views_path)), AtOnce,
        "file of the views, which give some clients other addresses for the brokers"),
    key("namesrv.brokerLists", Own, form!("auto, changes or full", broker_lists),
        AtOnce, "whether brokers get the full broker list (106) or its changes; auto sends changes \
                 if the list is longer than 32 KiB, or while the server is short of capacity"),
    key("namesrv.brokerListReleases", Own,
        form!("releases from 5.0.0 to 5.9.9 with one digit in each part, like 5.5.2,5.6.0", merging_releases),
        AtOnce, "further releases of RocketMQ whose brokers may get changes instead of full lists"),
    key("namesrv.queueOrder", Own, form!("java or name", queue_order),
        AtOnce, "the order of the brokers in a route; set all servers alike, because some Go and Erlang \
                 producers hash their keys over it"),
    key(silence::KEY, Own,
        Kind::Formatted {
            form: "0, or milliseconds from 1000 to 3600000",
            get: |s| s.silent_broker_ms.unwrap_or(0).to_string(),
            set: Settings::set_silent_broker_ms,
        },
        AtOnce, "probe masters, and show one as read-only in routes after this time without a sign of \
                 life; 0 is off; 10000 is recommended, but keyed sends then move to other queues"),
    key(silence::EXEMPT_KEY, Own,
        Kind::Formatted {
            form: "whole topic names, like orders,payments",
            get: |s| s.silence_exempt_topics.join(","),
            set: Settings::set_silence_exempt_topics,
        },
        AtOnce, "topics whose queues stay writable on a silent master, so that their keys do not move"),
];
