//! The keys of the controller (`ControllerConfig`, `JraftConfig`). They count only where a controller
//! runs, so they have a table of their own.

use super::table::{INT_MAX, RANGES, ignored, key};
use super::{Effect, Group, JavaType, Key, Kind, Place};
use crate::settings::values::AddressRanges;

use Effect::{AtOnce, AtRestart};
use JavaType::{Bool, Int, Long, Text};

/// Like the keys of this group, the settings listing (319) shows them only if the file has them.
const JAVA: Group = Group::NettyClient;

/// A key whose value is stored under its name.
macro_rules! stored {
    ($name:literal, $group:expr, text, $effect:expr, $note:expr) => {
        key(
            $name,
            $group,
            Kind::Optional(Place {
                get: |s| s.inert.get($name).cloned(),
                set: |s, text| s.store($name, text),
            }),
            $effect,
            $note,
        )
    };
    ($name:literal, text = $default:literal, $note:expr) => {
        key(
            $name,
            JAVA,
            Kind::Text(Place {
                get: |s| s.stored($name).unwrap_or_else(|| $default.to_owned()),
                set: |s, text| drop(s.inert.insert($name, text)),
            }),
            AtRestart,
            $note,
        )
    };
    ($name:literal, bool = $default:expr, $effect:expr, $note:expr) => {
        key(
            $name,
            JAVA,
            Kind::Bool(stored!($name, $default)),
            $effect,
            $note,
        )
    };
    ($name:literal, $min:tt..=$max:ident = $default:expr, $effect:expr, $note:expr) => {
        key(
            $name,
            JAVA,
            Kind::Number {
                min: $min,
                max: $max,
                place: stored!($name, $default),
            },
            $effect,
            $note,
        )
    };
    ($name:literal, $default:expr) => {
        Place {
            get: |s| s.stored($name).unwrap_or($default),
            set: |s, value| drop(s.inert.insert($name, value.to_string())),
        }
    };
}

const NO_JRAFT: &str = "the controllers run their own Raft, with fixed timers";
const OWN_METRICS: &str =
    "the controller's metrics are part of /metrics: see namesrv.metricsAddress";
const MILLION: i64 = 1_000_000;
const INT_MIN: i64 = i32::MIN as i64;
const PORT_MAX: i64 = u16::MAX as i64;

#[rustfmt::skip] // one row, one paragraph, as in the other table
pub(crate) static CONTROLLER_KEYS: &[Key] = &[
    stored!("controllerType", text = "DLedger",
        "DLedger, or jRaft to take the group from the jRaft keys; a store of jRaft stops the start"),
    stored!("controllerDLegerGroup", JAVA, text, AtRestart,
        "name of the group of controllers; the same on all of them"),
    stored!("controllerDLegerPeers", JAVA, text, AtRestart,
        "all controllers, as n0-host:port;n1-host:port; each listens on the port of its own entry"),
    stored!("controllerDLegerSelfId", JAVA, text, AtRestart, "id of this controller in that list"),
    stored!("controllerStorePath", JAVA, text, AtRestart,
        "folder of the controller's state; empty means ~/DLedgerController, with jRaft ~/jRaftController"),
    stored!("enableElectUncleanMaster", bool = false, AtOnce,
        "elect a broker outside the sync-state set if none in it is alive, which can lose messages"),
    stored!("notifyBrokerRoleChanged", bool = true, AtOnce,
        "notify brokers of an election (1008); otherwise they notice it within 5 s"),
    stored!("controllerRequestThreadPoolQueueCapacity", 1..=MILLION = 50_000, AtRestart,
        "requests that may wait for the controller's log; more are refused with SYSTEM_BUSY"),
    stored!("mappedFileSize", 1..=INT_MAX = 1 << 30, AtRestart,
        "size in bytes of each log file of Java's controller; needed to import and export its store"),
    stored!("namesrv.controllerSecret", Group::Own, text, AtOnce,
        "key that signs the messages between controllers; the same on all of them, and on no broker"),
    stored!("namesrv.controllerSecretFile", Group::Own, text, AtOnce,
        "file with such a key on each line, in place of the above; the first signs, and all are accepted"),
    key(
        "namesrv.controllerAllow",
        Group::Own,
        Kind::Formatted {
            form: RANGES,
            get: |s| s.controller_allow().to_string(),
            set: |s, text| s.store_as::<AddressRanges>("namesrv.controllerAllow", text),
        },
        AtOnce,
        "further addresses from which other controllers may connect, for example behind a NAT",
    ),
    ignored("controllerThreadPoolNums", JAVA, Int, "16", "the controller has one thread"),
    ignored("scanInactiveMasterInterval", JAVA, Long, "5000",
        "the controller looks for silent masters twice a second"),
    stored!("electMasterMaxRetryCount", INT_MIN..=INT_MAX = 3, AtOnce,
        "0 or less pauses the elections that the controller starts; otherwise it tries until one succeeds"),
    ignored("processReadEvent", JAVA, Bool, "false", "a majority confirms every read"),
    stored!("metricsExporterType", text = "DISABLE",
        "PROM serves health and metrics at the host and port below, unless namesrv.metricsAddress is set"),
    ignored("metricsGrpcExporterTarget", JAVA, Text, "", OWN_METRICS),
    ignored("metricsGrpcExporterHeader", JAVA, Text, "", OWN_METRICS),
    ignored("metricGrpcExporterTimeOutInMills", JAVA, Long, "3000", OWN_METRICS),
    ignored("metricGrpcExporterIntervalInMills", JAVA, Long, "60000", OWN_METRICS),
    ignored("metricLoggingExporterIntervalInMills", JAVA, Long, "10000", OWN_METRICS),
    stored!("metricsPromExporterPort", 0..=PORT_MAX = 5557, AtRestart, "port for metricsExporterType=PROM"),
    stored!("metricsPromExporterHost", text = "", "address for metricsExporterType=PROM; empty means all"),
    ignored("metricsLabel", JAVA, Text, "", OWN_METRICS),
    ignored("metricsInDelta", JAVA, Bool, "false", OWN_METRICS),
    ignored("jRaftElectionTimeoutMs", JAVA, Int, "1000", NO_JRAFT),
    ignored("jRaftScanWaitTimeoutMs", JAVA, Int, "1000", NO_JRAFT),
    ignored("jRaftSnapshotIntervalSecs", JAVA, Int, "3600", NO_JRAFT),
    stored!("jRaftGroupId", text = "jRaft-Controller", "with jRaft: name of the group of controllers"),
    stored!("jRaftServerId", text = "localhost:9880", "with jRaft: this controller's entry in jRaftInitConf"),
    stored!("jRaftInitConf", text = "localhost:9880,localhost:9881,localhost:9882",
        "with jRaft: all controllers, which get the ids n0, n1 and so on; nothing listens on these ports"),
    stored!("jRaftControllerRPCAddr", text = "localhost:9770,localhost:9771,localhost:9772",
        "with jRaft: the addresses on which the controllers listen, in the same order"),
];
