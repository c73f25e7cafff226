//! Reads the state of one broker, and of many with a bounded number of connections.

use std::io::ErrorKind;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::cli::drain::broker::{GET_BROKER_RUNTIME_INFO, unreadable};
use crate::cli::drain::metadata::BrokerSettings;
use crate::rt;
use crate::server::remote::client::{Client, Identity, Request};
use crate::wire::answers;
use crate::wire::codes::response;

/// Timeout for connecting to one broker and reading its settings, which is little work for it.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for its state. A broker of 5.x scans its whole timer wheel for that, so a slow response does not
/// show that sends fail.
const STATE_TIMEOUT: Duration = Duration::from_secs(10);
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
}

pub(super) struct State {
    /// End offset of the commit log.
    pub(super) log_end: u64,
    /// Usage of the fuller of the disks with the commit log and the consume queues.
    pub(super) disk_percent: u32,
    pub(super) settings: Result<Settings, String>,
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
            is_dledger: value("enableDLegerCommitLog").eq_ignore_ascii_case("true"),
            replication_addr: quote(&format!("{}:{}", value("brokerIP2"), value("haListenPort"))),
        }
    }
}

/// Reads the brokers, which are given as name and address. Returns the readings in the same order.
pub(super) fn read_all(brokers: &[(&str, &str)], identity: &Identity) -> Vec<Reading> {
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
            readings[index].get_or_init(|| read(name, addr, identity));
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

fn read(name: &str, addr: &str, identity: &Identity) -> Reading {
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
    broker.until = Instant::now() + STATE_TIMEOUT;
    let table = answers::kv_table(&runtime_info(&mut broker)?).unwrap_or_default();
    let log_end = table
        .get("commitLogMaxOffset")
        .and_then(|it| it.parse().ok());
    let log_end = log_end.ok_or_else(|| Failure::Denied(quote(&unreadable("its status"))))?;
    // A ratio is -1 until its folder exists, which the cast turns into 0.
    let percent = |key| Some((table.get(key)?.parse::<f64>().ok()? * 100.0).round() as u32);
    let disk_percent = percent("commitLogDiskRatio").max(percent("consumeQueueDiskRatio"));
    Ok(State {
        log_end,
        disk_percent: disk_percent.unwrap_or(0),
        settings: settings.map(|settings| Settings::of(&settings)),
    })
}

fn runtime_info(broker: &mut Client) -> Result<String, Failure> {
    let request = Request {
        code: GET_BROKER_RUNTIME_INFO,
        ext: &[],
    };
    let (mut body, mut code) = (String::new(), None);
    let result = broker.ask_all(&[request], |_, response| {
        code = Some(response.code);
        response.success()?.clone_into(&mut body);
        Ok(())
    });
    result.map(|()| body).map_err(|error| match code {
        Some(response::REQUEST_CODE_NOT_SUPPORTED) => {
            Failure::Unreachable("the program at this address is no broker".to_owned())
        }
        // ACL 1.0 denies a request with SYSTEM_ERROR.
        Some(_) => Failure::Denied(quote(&error)),
        None if matches!(
            error.kind(),
            ErrorKind::PermissionDenied | ErrorKind::TimedOut
        ) =>
        {
            Failure::Denied(quote(&error))
        }
        None => Failure::Unresponsive(quote(&error)),
    })
}

fn quote(text: &impl ToString) -> String {
    text.to_string().chars().take(MAX_QUOTED_CHARS).collect()
}
