//! Reads the state of one broker, and of many with a bounded number of connections.

use std::io::ErrorKind;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use super::replicas::{Demand, HaStatus, demands};
use crate::cli::drain::broker::{GET_BROKER_RUNTIME_INFO, unreadable};
use crate::cli::drain::metadata::BrokerSettings;
use crate::rt;
use crate::server::remote::client::{Client, Identity, Request};
use crate::wire::answers;
use crate::wire::codes::response;

const GET_BROKER_HA_STATUS: i32 = 907;

/// Timeout for connecting to one broker and reading its settings, which is little work for it.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of brokers that are read at once. Each takes a thread.
const MAX_CONNECTIONS: u64 = 1000;
/// Threads that all start at once would spend their timeouts waiting for a CPU.
const THREAD_START_INTERVAL: Duration = Duration::from_millis(2);
/// One for the connection, and the others for resolving a host name.
const DESCRIPTORS_PER_CONNECTION: u64 = 4;
/// A broker's settings take about 20 KiB.
const MAX_RESPONSE_BYTES: usize = 256 * 1024;
/// Maximum length of a broker's own text in a report.
const MAX_QUOTED_CHARS: usize = 200;

/// The default of `diskSpaceWarningLevelRatio`. Brokers of 5.x also limit the setting to this.
const FULL_DISK_PERCENT: u32 = 90;
/// Brokers of 5.x raise a lower `diskSpaceWarningLevelRatio` or `diskSpaceCleanForciblyRatio` to these.
const MIN_FULL_DISK_PERCENT: u32 = 35;
const MIN_CLEAN_DISK_PERCENT: u32 = 30;
/// The default of `diskSpaceCleanForciblyRatio`. Brokers of 5.x also limit the setting to this.
const CLEAN_DISK_PERCENT: u32 = 85;

pub(super) type Reading = Result<State, Failure>;

/// Each variant has the cause.
pub(super) enum Failure {
    /// The connection has failed, or has reached another program.
    Unreachable(String),
    Unresponsive(String),
    /// The broker responds, but does not show its state.
    Denied(String),
    /// The broker responds, but the request for its state has timed out.
    Slow(String),
}

pub(super) struct State {
    /// End offset of the commit log.
    pub(super) log_end: u64,
    /// Usage of the fuller of the disks with the commit log and the consume queues, rounded up.
    pub(super) disk_percent: u32,
    pub(super) settings: Result<Settings, String>,
    pub(super) demands: Vec<Demand>,
    /// `None` if no demand needs it.
    pub(super) ha_status: Option<Result<HaStatus, String>>,
}

pub(super) struct Settings {
    /// Above this usage, the broker refuses sends (`CleanCommitLogService.isSpaceToDelete`).
    pub(super) full_disk_percent: u32,
    /// Above this usage, the broker deletes messages early. One of 5.x also does not resume after a full disk.
    pub(super) clean_disk_percent: u32,
    pub(super) is_dledger: bool,
    /// Where slaves connect to copy the commit log, unless the group uses DLedger.
    pub(super) replication_addr: String,
}

impl Settings {
    /// Brokers of 4.x take both disk limits only from JVM properties, which no request shows.
    pub(super) const DEFAULT: &Self = &Self {
        full_disk_percent: FULL_DISK_PERCENT,
        clean_disk_percent: CLEAN_DISK_PERCENT,
        is_dledger: false,
        replication_addr: String::new(),
    };

    fn of(settings: &BrokerSettings) -> Self {
        let value = |key| settings.value(key);
        let percent = |key, min, max: u32| value(key).parse().unwrap_or(max).clamp(min, max);
        Self {
            full_disk_percent: percent(
                "diskSpaceWarningLevelRatio",
                MIN_FULL_DISK_PERCENT,
                FULL_DISK_PERCENT,
            ),
            clean_disk_percent: percent(
                "diskSpaceCleanForciblyRatio",
                MIN_CLEAN_DISK_PERCENT,
                CLEAN_DISK_PERCENT,
            ),
            is_dledger: settings.is_on("enableDLegerCommitLog"),
            replication_addr: quote(&format!("{}:{}", value("brokerIP2"), value("haListenPort"))),
        }
    }
}

/// Reads the brokers, which are given as name and address. Returns the readings in the same order.
pub(super) fn read_all(
    brokers: &[(&str, &str)],
    identity: &Identity,
    [first_timeout, retry_timeout]: [Duration; 2],
) -> Vec<Reading> {
    // A shortage of descriptors would make healthy brokers look unreachable.
    let (descriptors, _) = rt::raise_descriptor_limit(MAX_CONNECTIONS * DESCRIPTORS_PER_CONNECTION);
    let connections = MAX_CONNECTIONS.min(descriptors / DESCRIPTORS_PER_CONNECTION) as usize;
    let readings = Vec::from_iter(brokers.iter().map(|_| OnceLock::new()));
    let next = AtomicUsize::new(0);
    let work = || {
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some((name, addr)) = brokers.get(index) else {
                break;
            };
            readings[index].get_or_init(|| match read(name, addr, identity, first_timeout) {
                Err(Failure::Slow(_)) => read(name, addr, identity, retry_timeout),
                reading => reading,
            });
        }
    };
    thread::scope(|scope| {
        // If a container allows fewer threads, those that have started read all brokers.
        for _ in 1..connections.min(brokers.len()) {
            let is_done = next.load(Ordering::Relaxed) >= brokers.len();
            if is_done || thread::Builder::new().spawn_scoped(scope, work).is_err() {
                break;
            }
            thread::sleep(THREAD_START_INTERVAL);
        }
        work();
    });
    let readings = readings.into_iter();
    readings.filter_map(OnceLock::into_inner).collect()
}

fn read(name: &str, addr: &str, identity: &Identity, state_timeout: Duration) -> Reading {
    let connect = || {
        let mut broker = Client::connect(addr, Instant::now() + TIMEOUT, identity)
            .map_err(|error| Failure::Unreachable(quote(&error)))?;
        broker.limits.frame_bytes = MAX_RESPONSE_BYTES;
        Ok(broker)
    };
    let mut broker = connect()?;
    let settings = match BrokerSettings::read(&mut broker) {
        Ok(settings) => Ok(settings),
        // The peer has sent something. Its next response shows whether it is a broker.
        Err(error) if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::Other) => {
            // After an error, a client still has that response in its buffer.
            broker = connect()?;
            Err(quote(&error))
        }
        Err(error) => return Err(Failure::Unresponsive(quote(&error))),
    };
    let own_name = settings.as_ref().map_or("", |it| it.value("brokerName"));
    if !own_name.is_empty() && own_name != name.trim() {
        let cause = format!("the address leads to broker {}", quote(&own_name));
        return Err(Failure::Unreachable(cause));
    }
    broker.until = Instant::now() + state_timeout;
    let (info, version) = ask_state(&mut broker, GET_BROKER_RUNTIME_INFO)?;
    let table = answers::kv_table(&info).unwrap_or_default();
    let log_end = table
        .get("commitLogMaxOffset")
        .and_then(|it| it.parse().ok());
    let log_end = log_end.ok_or_else(|| Failure::Denied(quote(&unreadable("its status"))))?;
    let percent = |key| table.get(key)?.parse().ok().map(percent_rounded_up);
    let disk_percent = percent("commitLogDiskRatio").max(percent("consumeQueueDiskRatio"));
    let demands = Vec::from_iter(settings.iter().flat_map(|it| demands(it, version)));
    let mut ha_status = None;
    if demands.iter().any(Demand::needs_ha_status) {
        ha_status = Some(match ask_state(&mut broker, GET_BROKER_HA_STATUS) {
            Ok((body, _)) => serde_json::from_str(&body).map_err(|_| quote(&unreadable("them"))),
            Err(Failure::Denied(cause)) => Err(cause),
            Err(failure) => return Err(failure),
        });
    }
    Ok(State {
        log_end,
        disk_percent: disk_percent.unwrap_or(0),
        settings: settings.map(|settings| Settings::of(&settings)),
        demands,
        ha_status,
    })
}

/// Compares as a broker does with its limits, because `(0.55 * 100.0).ceil()` is 56. A ratio is -1 until its
/// folder exists.
fn percent_rounded_up(ratio: f64) -> u32 {
    let exceeded = (0..100).filter(|limit| ratio > f64::from(*limit) / 100.0);
    exceeded.count() as u32
}

/// Returns the body of the response, and the broker's version.
fn ask_state(broker: &mut Client, code: i32) -> Result<(String, i32), Failure> {
    let (mut state, mut response_code) = ((String::new(), 0), None);
    let result = broker.ask_all(&[Request { code, ext: &[] }], |_, response| {
        response_code = Some(response.code);
        state = (response.success()?.to_owned(), response.version);
        Ok(())
    });
    result.map_err(|error| match (response_code, error.kind()) {
        (Some(response::REQUEST_CODE_NOT_SUPPORTED), _) if code == GET_BROKER_RUNTIME_INFO => {
            Failure::Unreachable("the program at this address is no broker".to_owned())
        }
        // ACL 1.0 denies a request with SYSTEM_ERROR.
        (Some(_), _) | (None, ErrorKind::PermissionDenied) => Failure::Denied(quote(&error)),
        (None, ErrorKind::TimedOut) => Failure::Slow(quote(&error)),
        (None, _) => Failure::Unresponsive(quote(&error)),
    })?;
    Ok(state)
}

fn quote(text: &impl ToString) -> String {
    text.to_string().chars().take(MAX_QUOTED_CHARS).collect()
}
