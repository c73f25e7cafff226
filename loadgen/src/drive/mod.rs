//! Sends the planned load to the server. Each of loadgen's CPUs runs two threads. The load thread sends and
//! receives. The verifier thread checks responses in the remaining CPU time.
//!
//! Each load thread owns a share of the simulated brokers and clients, and sends its measurements to the main
//! thread as [`Message`]s. Its state is a single `RefCell<Core>`. Invariant: no borrow of that cell is held
//! across an await.

pub(crate) mod broker;
mod buffers;
pub(crate) mod capacity;
pub(crate) mod command;
mod conn;
mod core;
mod drain;
mod encoding;
pub(crate) mod frame_limit;
pub(crate) mod gap;
pub(crate) mod inbound;
pub(crate) mod jvm;
mod lag;
mod lists;
pub(crate) mod local_ports;
pub(crate) mod outbound;
mod ports;
pub mod probe;
mod react;
pub(crate) mod real_brokers;
pub mod server;
mod setup;
pub(crate) mod start_log;
mod timeouts;

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use namesrv::rt::{Engine, Panicked, Queue, sleep, spawn, spawn_core, yield_if_needed};
use thread_priority::ThreadPriority;
use thread_priority::unix::{
    NormalThreadSchedulePolicy, ThreadSchedulePolicy, set_thread_priority_and_policy,
    thread_native_id,
};

use self::core::Core;
use crate::host;
use crate::judge::Judge;
use crate::judge::measure::{Findings, Interval};
use crate::judge::run::Run;

/// Name prefix of the load threads.
pub(crate) const CORE_NAME: &str = "load-";
/// The longest time that a load thread sleeps before it checks for work again.
const IDLE_TICK: Duration = Duration::from_millis(5);

#[derive(Debug)]
pub(crate) enum Message {
    /// One more simulated client has connected, or one more simulated broker has registered.
    Connected,
    /// All brokers and clients of one load thread are set up.
    Ready,
    /// The index of a one-second interval, and what one load thread measured in that interval.
    Second(usize, Box<Interval>),
    /// Final results of one load thread. The verifier thread returns its results through its join handle.
    Ended(Box<Findings>),
    Failed(String),
}

/// Starts a load thread and a verifier thread on each of `cpus`. Returns the receiver for the load threads'
/// messages, and the verifiers' join handles. A verifier ends after its load thread has finished the run.
///
/// # Errors
/// A thread could not be started.
pub(crate) fn start(
    run: &Arc<Run>,
    cpus: &[usize],
) -> io::Result<(Receiver<Message>, Vec<JoinHandle<Findings>>)> {
    let (messages, received) = channel();
    let running = Arc::new(());
    let mut verifiers = Vec::new();
    for (number, cpu) in cpus.iter().copied().enumerate() {
        let (mut verifier, verifier_queue) = Judge::new(Arc::clone(run));
        let (run, to_main, cores) = (Arc::clone(run), messages.clone(), cpus.len());
        let (is_closed_loop, running) = (run.plan.options.closed, Arc::clone(&running));
        spawn_core(
            Some(cpu),
            Engine::Auto,
            &format!("{CORE_NAME}{number}"),
            move || {
                run_core(
                    Core::new(run, number, cores, verifier_queue, to_main),
                    running,
                )
            },
            report_panic(&messages),
        )?;
        let thread = thread::Builder::new().name(format!("verifier-{number}"));
        verifiers.push(thread.spawn(move || {
            let _ = host::pin(&[cpu]);
            let during_run = || {
                // Run at idle priority, so that verification cannot delay requests.
                if !is_closed_loop {
                    let _ = use_idle_time_only();
                }
                verifier.work_until_closed();
            };
            thread::scope(|scope| drop(scope.spawn(during_run)));
            // After the run, verify the remaining responses at normal priority. At idle priority,
            // they might never get CPU time on a busy machine.
            verifier.work()
        })?);
    }
    Ok((received, verifiers))
}

/// Lowers the calling thread's priority with `nice`. On a busy CPU, the thread still gets about 10 % of the
/// time. `SCHED_IDLE` would starve it.
pub(crate) fn lower_priority() -> rustix::io::Result<()> {
    rustix::process::nice(10).map(drop)
}

fn use_idle_time_only() -> Result<(), thread_priority::Error> {
    let idle = ThreadSchedulePolicy::Normal(NormalThreadSchedulePolicy::Idle);
    set_thread_priority_and_policy(thread_native_id(), ThreadPriority::Min, idle)
}

fn report_panic(messages: &Sender<Message>) -> impl FnOnce(&Panicked) + Send + 'static {
    let messages = messages.clone();
    move |panicked| {
        let _ = messages.send(Message::Failed(panicked.to_string()));
    }
}

/// Main task of a load thread. `running` acts as a wait group: each load thread drops its clone when it
/// finishes.
async fn run_core(core: Core, running: Arc<()>) {
    let on_panic = report_panic(&core.messages);
    let core = Rc::new(RefCell::new(core));
    core.borrow_mut().weak_self = Rc::downgrade(&core);
    let schedule = {
        let core = Rc::clone(&core);
        async move { run_schedule(&core).await }
    };
    spawn(Queue::Urgent, schedule, |panicked| on_panic(&panicked));
    while !core.borrow().is_over() {
        sleep(IDLE_TICK).await;
    }
    let others = Arc::downgrade(&running);
    drop(running);
    // Keep this thread's brokers connected until all load threads have finished, because clients on
    // other threads still expect these brokers in their routes.
    while others.strong_count() > 0 {
        sleep(IDLE_TICK).await;
    }
    core.borrow_mut().close_all();
    // Let the connection tasks exit.
    sleep(IDLE_TICK).await;
}

/// Timer loop of a load thread. Sends requests as they become due, until the run is over. A flood of
/// responses can delay this loop, so the connection tasks also send due requests.
async fn run_schedule(core: &Rc<RefCell<Core>>) {
    loop {
        let wait = {
            let mut core = core.borrow_mut();
            Arc::clone(&core.work).step(|| core.tick());
            if core.is_over() {
                return;
            }
            core.until_next_event()
        };
        match wait {
            0 => yield_if_needed().await,
            nanos => sleep(Duration::from_nanos(nanos).min(IDLE_TICK)).await,
        }
    }
}
