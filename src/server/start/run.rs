//! Starts the server, runs it, and stops it.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use ahash::RandomState;
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
use signal_hook::flag;
use signal_hook::iterator::Signals;

use super::assemble::{
    Capacity, engine, random_hasher, share, spawn_writer, start_watchers, start_writer_core,
    writer_task,
};
use super::checks::{Checked, Plan, STOP_LIMIT, check_with};
use super::cpus::cpu_list;
use super::port::Inherited;
use super::restore::fill;
use crate::diagnosis::phrases;
use crate::route::table::Table;
use crate::rt::{self, CoreHandle, IoPath};
use crate::server::controller::Controller;
use crate::server::files::config::load_kv;
use crate::server::files::tables_save::Saver;
use crate::server::health::recorder;
use crate::server::http::server;
use crate::server::log::{self, events, journal_queue};
use crate::server::process::clock::Clock;
use crate::server::process::log_queue::LOG_QUEUE;
use crate::server::process::{systemd, threads};
use crate::server::remote::client::Identity;
use crate::server::remote::upstream;
use crate::server::serve::core::Core;
use crate::server::shared::{Shared, SharedRef};
use crate::server::{complain, say};
use crate::settings::Settings;
use crate::settings::limits::TableMemory;
use crate::settings::values::Io;

/// Exit status after a failed start, as in Java.
pub(crate) const FAILED: i32 = 255;
/// How long open connections are served after new ones have begun to wait for the next process. A
/// starting Java client sends several requests, and fails if its connection closes under one of them.
const HANDOVER_LINGER: Duration = Duration::from_millis(500);
/// Time limit for closing the connections after that. The waiting clients give up after 3 s.
const HANDOVER_LIMIT: Duration = Duration::from_millis(1500);
/// The part of [`STOP_LIMIT`] that is reserved for the last save. Changes are saved as they happen, so
/// only a disk that hangs needs longer.
const LAST_SAVE_LIMIT: Duration = Duration::from_secs(2);

/// Runs the server until it receives a signal to stop. Returns the exit status. `read_settings`
/// reads the settings again after SIGHUP.
pub(crate) fn run(
    plan: &Plan,
    inherited: Inherited,
    read_settings: impl Fn(&Settings) -> Result<Settings, Vec<String>>,
) -> Result<i32, Vec<String>> {
    rt::return_free_memory_soon();
    let is_starting = Arc::new(AtomicBool::new(true));
    let mut signals = handle_signals(&is_starting)?;
    // The log is opened after the port is reserved, because a server that already uses the port may
    // also use the log file.
    let checked = check_with(plan, inherited)
        .map_err(|found| Vec::from_iter(found.port_in_use.into_iter().chain(found.others)))?;
    rt::reserve_descriptors(checked.max_connections);
    run_with_log(plan, || {
        let (shared, cores, saver) = start(plan, &checked, |shared| {
            Saver::start(plan.tables_path.clone(), shared)
                .map_err(|error| format!("cannot start the thread that saves the tables: {error}"))
        })?;
        let controller = Controller::start(&shared, checked.addr.ip(), checked.tls.client.clone())?;
        is_starting.store(false, Ordering::Relaxed);
        // Whether systemd keeps the port open after this process.
        let is_port_stored = checked.port.store(plan.socket_buffers());
        announce_start(plan, &checked, &shared, controller.is_some());
        serve_until_stop(&shared, &mut signals, read_settings);
        controller.iter().for_each(Controller::stop);
        let limit = if is_port_stored {
            hand_over(&shared, &mut signals);
            HANDOVER_LIMIT
        } else {
            STOP_LIMIT - LAST_SAVE_LIMIT
        };
        shared.stop();
        // Cores notice the end only at their next sweep, for which new clients should not wait.
        let are_cores_over =
            || is_port_stored && shared.is_over() || cores.iter().all(CoreHandle::is_finished);
        let is_over = || are_cores_over() && controller.iter().all(Controller::is_finished);
        finish(is_over, limit, &saver, &mut signals);
        Ok(())
    })
}

/// Opens the log, and calls `serve`, which fails if the server cannot start. Returns the exit status.
pub(super) fn run_with_log(
    plan: &Plan,
    serve: impl FnOnce() -> Result<(), String>,
) -> Result<i32, Vec<String>> {
    let _log = events::start(&plan.settings.log).map_err(|error| {
        vec![format!(
            "cannot start the thread that writes the log: {error}"
        )]
    })?;
    for warning in &plan.warnings {
        tracing::warn!("{warning}");
    }
    if !plan.warnings.is_empty() {
        // A warning may be the only explanation of an OOM kill during the start.
        LOG_QUEUE.wait_until_written();
    }
    let Err(problem) = threads::exit_on_panic("main", serve) else {
        return Ok(0);
    };
    tracing::error!("{problem}");
    complain(&problem);
    Ok(FAILED)
}

/// Handles each SIGHUP, and announces the stop at the first other signal.
pub(super) fn serve_until_stop(
    shared: &Shared,
    signals: &mut Signals,
    read_settings: impl Fn(&Settings) -> Result<Settings, Vec<String>>,
) {
    while signals.forever().next() == Some(SIGHUP) {
        log::file::reopen();
        // A further SIGHUP needs no reload of its own, because the files are not read yet.
        let should_stop = || {
            signals
                .pending()
                .inspect(|_| log::file::reopen())
                .any(|signal| signal != SIGHUP)
        };
        if !shared
            .writer_inbox
            .reload(|| read_again(shared, &read_settings), should_stop)
        {
            break;
        }
    }
    tracing::info!("received a signal, shutting down");
    systemd::notify(systemd::STOPPING);
    announce_stop(shared, signals);
}

fn read_again(
    shared: &Shared,
    read_settings: impl Fn(&Settings) -> Result<Settings, Vec<String>>,
) -> Option<Settings> {
    let current = Arc::clone(&shared.published.load().settings);
    let check_views = |read: Settings| {
        let fits = shared.published.load().check_views_fit(&read.views);
        fits.map(|()| read).map_err(|problem| vec![problem])
    };
    match read_settings(&current).and_then(check_views) {
        Ok(read) => {
            shared.refused_reload.store(None);
            shared.pending_restart.note_reload(&read);
            tracing::info!("received SIGHUP: reopened the log and read the settings again");
            Some(read)
        }
        Err(problems) => {
            let refusal = format!(
                "The reload at {} was refused, and the next start would have the same problem: {}. \
                 Correct that, and send SIGHUP again.",
                phrases::time(shared.clock.now().wall_ms),
                phrases::few(&problems)
            );
            shared.refused_reload.store(Some(Arc::new(refusal)));
            for problem in problems {
                tracing::error!("received SIGHUP, but the settings were not changed: {problem}");
            }
            None
        }
    }
}

fn announce_start(plan: &Plan, checked: &Checked, shared: &SharedRef, has_controller: bool) {
    let serialize = plan.settings.serialize_type;
    let (host, port) = (&plan.settings.bind_address, checked.port.port);
    if cfg!(debug_assertions) {
        say("This is a debug build. To measure or deploy the server, build it with --release.");
    }
    // Scripts wait for exactly this line of Java's.
    let line =
        format!("The Name Server boot success. serializeType={serialize}, address {host}:{port}");
    say(&line);
    if has_controller {
        say(&format!(
            "The ControllerManager boot success. serializeType={serialize}"
        ));
    }
    announce_page(server::start(shared, Some(plan.tables_path.clone())));
    if !checked.addr.ip().is_loopback() {
        events::open_access(&plan.settings);
    }
    for view in plan.settings.views.iter() {
        if let Some(port) = view.port {
            let addr = SocketAddr::new(checked.addr.ip(), port);
            tracing::info!("view {} listens on {addr}", view.name);
        }
    }
    tracing::info!(
        cpus = %cpu_list(&checked.cpus.serving),
        writer_cpu = checked.cpus.writer,
        pinned = !checked.cpus.pinned.is_empty(),
        connections = shared.connection_limit(),
        memory_limit_mib = plan.limit_bytes.map(|bytes| bytes >> 20),
        "{line}"
    );
    systemd::notify(systemd::READY);
}

pub(super) fn announce_page(started: io::Result<Option<SocketAddr>>) {
    match started {
        Ok(Some(page)) => say(&format!("Status page: http://{page}/")),
        Ok(None) => {}
        Err(error) => {
            tracing::warn!(%error, "no status page and no metrics: the HTTP thread cannot start")
        }
    }
}

/// The start may take a while, because it waits for the port or copies the tables of another server.
/// Until it has ended, a signal to stop ends the process at once. The kernel alone would not do so in a
/// container.
pub(super) fn handle_signals(is_starting: &Arc<AtomicBool>) -> Result<Signals, Vec<String>> {
    let problem = |error| vec![format!("signals cannot be handled: {error}")];
    for signal in [SIGTERM, SIGINT] {
        flag::register_conditional_shutdown(signal, 0, Arc::clone(is_starting)).map_err(problem)?;
    }
    // Java prints its threads and goes on.
    flag::register(SIGQUIT, Arc::default()).map_err(problem)?;
    Signals::new([SIGTERM, SIGINT, SIGHUP]).map_err(problem)
}

/// `enableShutdownGracefully`: fails `/readyz`, and goes on serving for `shutdownWaitTimeSeconds`, so
/// that load balancers can deregister this server first. A second signal ends this at once.
fn announce_stop(shared: &Shared, signals: &mut Signals) {
    let settings = Arc::clone(&shared.published.load().settings);
    if !settings.enable_shutdown_gracefully {
        return;
    }
    shared.lifecycle.announce_stop();
    let wait = Duration::from_secs(settings.shutdown_wait_time_seconds.into());
    tracing::info!(
        seconds = wait.as_secs(),
        "no longer ready, but serving before the stop"
    );
    let end = Instant::now() + wait;
    while Instant::now() < end && !has_stop_signal(signals) {
        thread::sleep(Duration::from_millis(20));
    }
}

/// Accepts no more connections, and gives the newest clients time to finish their start.
fn hand_over(shared: &Shared, signals: &mut Signals) {
    shared.hand_over();
    let end = Instant::now() + HANDOVER_LINGER;
    // A ring goes on accepting until its core has cancelled that.
    while Instant::now() < end && shared.lifecycle.acceptors() > 0 {
        thread::sleep(Duration::from_millis(1));
    }
    tracing::info!("new connections wait for the next server");
    let has_clients = || shared.load.connections.load(Ordering::SeqCst) > 0;
    while Instant::now() < end && has_clients() && !has_stop_signal(signals) {
        thread::sleep(Duration::from_millis(5));
    }
}

pub(super) fn has_stop_signal(signals: &mut Signals) -> bool {
    signals.pending().any(|signal| signal != SIGHUP)
}

/// Waits up to `limit` until the connections have ended, and then for the last save. Another signal
/// ends the wait.
fn finish(is_over: impl Fn() -> bool, limit: Duration, saver: &Saver, signals: &mut Signals) {
    let start = Instant::now();
    let mut wait = |has_ended: &dyn Fn() -> bool, until: Instant| {
        while Instant::now() < until && !has_ended() {
            if has_stop_signal(signals) {
                tracing::info!(
                    "received a second signal, stopping at once: unsent answers are lost"
                );
                return false;
            }
            thread::sleep(Duration::from_millis(5));
        }
        true
    };
    if !wait(&is_over, start + limit) {
        return;
    }
    if !is_over() {
        tracing::warn!(?limit, "the stop has timed out: unsent answers are lost");
    }
    saver.stop();
    let is_recorded = recorder::flush();
    let until = Instant::now() + LAST_SAVE_LIMIT;
    if wait(&|| saver.is_finished() && is_recorded(), until) && !saver.is_finished() {
        tracing::warn!("the last save of the tables has timed out");
    }
}

/// Fills the tables, calls `before_serving`, and starts the threads that serve.
pub(crate) fn start<T>(
    plan: &Plan,
    checked: &Checked,
    before_serving: impl FnOnce(&SharedRef) -> Result<T, String>,
) -> Result<(SharedRef, Vec<CoreHandle>, T), String> {
    let hasher = random_hasher()?;
    let clock = Clock::start();
    let mut table = empty_table(plan, checked, &hasher)?;
    let mut identity = Identity::new(checked.tls.client.clone(), &plan.settings.accounts);
    identity.own_addr = Some(checked.addr);
    let follower = fill(plan, identity.clone(), &mut table, clock);
    table.begin_service(clock.now());
    journal_queue::open(&mut table);
    let capacity = Capacity {
        cores: checked.cpus.serving.len(),
        connections: checked.max_connections,
        controller: checked.controller_descriptors,
    };
    let shared = share(plan, &table, capacity, &checked.tls, hasher, clock)?;
    identity.follow_reloads(&shared);
    let prepared = before_serving(&shared)?;
    let handles = start_cores(plan, checked, table, &shared)?;
    if let Some(follower) = follower {
        follower.start(&shared).map_err(|error| {
            format!("cannot start the thread that follows namesrv.warmFrom: {error}")
        })?;
    }
    report_io_paths(&shared, &handles);
    start_watchers(plan, &checked.tls, &shared)?;
    Ok((shared, handles, prepared))
}

/// Tells the log and the status page how the cores move their bytes.
fn report_io_paths(shared: &Shared, handles: &[CoreHandle]) {
    let mut lines = BTreeMap::<_, usize>::new();
    for (core, handle) in shared.cores.iter().zip(handles) {
        let (name, reason) = match handle.io_path() {
            IoPath::Completions => ("io_uring", None),
            IoPath::Readiness(reason) => ("io_uring_readiness", reason.clone()),
            IoPath::Epoll(reason) => ("epoll", reason.as_ref().map(ToString::to_string)),
        };
        core.io.get_or_init(|| name);
        *lines.entry((name, reason)).or_default() += 1;
    }
    for ((name, reason), cores) in lines {
        match reason {
            Some(reason) => tracing::info!(cores, "cores run on {name}: {reason}"),
            None => tracing::info!(cores, "cores run on {name}"),
        }
    }
}

fn empty_table(plan: &Plan, checked: &Checked, hasher: &RandomState) -> Result<Table, String> {
    // If the kernel has chosen the port, the list of settings (319) shows that port, as in Java.
    let settings = Arc::new(Settings {
        listen_port: checked.port.port,
        ..plan.settings.clone()
    });
    // Read now that the port is reserved: until then the server before this one may have changed it.
    let kv = Arc::new(load_kv(&plan.settings, &plan.limits)?.0);
    let mut table = Table::new(hasher.clone(), settings, kv, &plan.limits);
    table.limit_memory(plan.limit_bytes.map(TableMemory::within));
    Ok(table)
}

/// Starts the serving cores and the writer, which is a task of the first one unless it has its own.
fn start_cores(
    plan: &Plan,
    checked: &Checked,
    table: Table,
    shared: &SharedRef,
) -> Result<Vec<CoreHandle>, String> {
    let start_upstream = || {
        let capacity = shared.limits.upstream_queries;
        upstream::start(&plan.settings, checked.tls.client.clone(), capacity)
    };
    let upstream = plan.settings.cluster_test.then(start_upstream).transpose();
    let upstream =
        upstream.map_err(|error| format!("cannot start the thread for clusterTest: {error}"))?;
    let mut writer = Some(writer_task(plan, &checked.tls, table, shared)?);
    let cpus = &checked.cpus;
    if let Some(cpu) = cpus.writer
        && let Some(writer) = writer.take()
    {
        let cpu = cpus.pinned.get(&cpu).copied();
        start_writer_core(cpu, engine(plan.settings.io), writer)?;
    }
    let mut handles = Vec::new();
    let addr = checked.addr;
    let listeners = checked
        .port
        .listen(addr, plan.socket_buffers(), cpus.serving.len());
    let listeners = listeners.map_err(|error| format!("cannot listen on {addr}: {error}"))?;
    for (index, (cpu, listeners)) in cpus.serving.iter().zip(listeners).enumerate() {
        let (shared, upstream) = (Arc::clone(shared), upstream.clone());
        let writer = writer.take();
        let main = move || async move {
            rt::shorten_time_slice();
            if let Some(writer) = writer {
                spawn_writer(writer);
            }
            Rc::new(Core::new(index, shared, upstream))
                .serve(listeners)
                .await;
        };
        let started = threads::spawn_core(
            &format!("namesrv-{index}"),
            cpus.pinned.get(cpu).copied(),
            engine(plan.settings.io),
            plan.settings.io != Io::IoUringReadiness,
            main,
        );
        handles.push(started.map_err(|e| format!("core {index} cannot start: {e}"))?);
    }
    Ok(handles)
}
