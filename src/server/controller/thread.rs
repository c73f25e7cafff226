//! Starts and stops the controller's thread. Whatever happens on it, the routes are still served.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use socket2::SockRef;
use tokio::runtime;
use tokio::sync::Notify;
use tokio::task::LocalSet;
use tokio::time::{sleep, timeout};

use super::limits::{Budgets, NAME_LOOKUPS};
use super::link::{CurrentSettings, TcpLink};
use super::node::Node;
use super::notices::Notifier;
use super::replica::{Replica, ReplicaOptions, TIME_UNIT};
use super::{calls, decide, port, report};
use crate::diagnosis::controller::report::{NodeReport, NodeState, Report};
use crate::rt::{self, Panicked};
use crate::server::outgoing::ClientTls;
use crate::server::process::threads;
use crate::server::shared::SharedRef;
use crate::server::shared::controller::ControllerRef;
use crate::server::warn_on_console;
use crate::settings::limits::memory::CONTROLLER_SOCKET_BYTES;

/// All brokers connect at once after a restart.
const BACKLOG: usize = 4096;
/// Connections that wait to be accepted can fill their receive buffers too.
const LIMIT_BYTES_PER_BACKLOG_SLOT: usize = 256 * 1024;
/// Pause before another attempt to open the port.
const RETRY: Duration = Duration::from_secs(1);
/// A stop does not wait longer for a disk that hangs. The store loses nothing without a shutdown.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(2);
/// Threads for the store and for host names.
const BLOCKING_THREADS: usize = NAME_LOOKUPS + 32;

pub(crate) struct Controller {
    thread: JoinHandle<()>,
    stop: Arc<Notify>,
}

/// Everything that moves to the thread.
struct Launch {
    shared: SharedRef,
    state: ControllerRef,
    addr: SocketAddr,
    tls: Option<ClientTls>,
    stop: Arc<Notify>,
}

impl Controller {
    /// Opens the port, and starts the thread, which retries whatever fails. Only a controller that runs
    /// alone does not start without its port. `None` if this process has no controller.
    pub(crate) fn start(
        shared: &SharedRef,
        ip: IpAddr,
        tls: Option<ClientTls>,
    ) -> Result<Option<Self>, String> {
        let Some(state) = shared.controller.clone() else {
            return Ok(None);
        };
        let stop = Arc::default();
        let launch = Launch {
            shared: Arc::clone(shared),
            addr: SocketAddr::new(ip, state.members.own.port),
            state,
            tls,
            stop: Arc::clone(&stop),
        };
        let listener = match listen(launch.addr, shared) {
            Err(problem) if shared.settings().controller.is_alone => return Err(problem),
            listener => listener,
        };
        if let Err(problem) = &listener {
            warn_on_console(&shared.published.load().settings, problem);
        }
        let thread = threads::spawn("namesrv-control", move || launch.run(listener))
            .map_err(|error| format!("cannot start the thread of the controller: {error}"))?;
        Ok(Some(Self { thread, stop }))
    }

    /// The controller hands its leadership over, stops deciding, and only then closes its connections.
    pub(crate) fn stop(&self) {
        self.stop.notify_one();
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.thread.is_finished()
    }
}

fn listen(addr: SocketAddr, shared: &SharedRef) -> Result<TcpListener, String> {
    let open = || {
        let listener = rt::listen_alone(addr)?;
        let socket = SockRef::from(&listener);
        if shared.first_limit_bytes.is_some() {
            // Accepted sockets inherit these sizes, which the kernel doubles.
            socket.set_recv_buffer_size(CONTROLLER_SOCKET_BYTES / 2)?;
            socket.set_send_buffer_size(CONTROLLER_SOCKET_BYTES / 2)?;
        }
        socket.listen(shared.fit_to_memory(BACKLOG, LIMIT_BYTES_PER_BACKLOG_SLOT) as i32)?;
        listener.set_nonblocking(true)?;
        Ok(listener)
    };
    open().map_err(|error: io::Error| {
        format!(
            "The controller cannot listen on {addr}: {error}. Stop the program that listens there, \
             or correct bindAddress or controllerDLegerPeers."
        )
    })
}

impl Launch {
    fn run(self, listener: Result<TcpListener, String>) {
        let work = || {
            let runtime = runtime::Builder::new_current_thread()
                .enable_all()
                .thread_name("namesrv-store")
                .max_blocking_threads(BLOCKING_THREADS)
                .build()?;
            let tasks = LocalSet::new();
            let result = catch_unwind(AssertUnwindSafe(|| {
                tasks.block_on(&runtime, self.serve_until_stop(listener));
            }));
            drop(tasks);
            // Dropping the runtime would wait for a disk that hangs.
            runtime.shutdown_background();
            result.map_err(|payload| {
                io::Error::other(format!("it {}", Panicked::from_payload(&*payload)))
            })
        };
        if let Err(error) = work() {
            self.report_failure(&error);
        }
    }

    fn report_failure(&self, error: &io::Error) {
        let advice = format!("The controller has ended, because {error}. Restart this server.");
        if self.shared.settings().controller.is_alone {
            threads::fail(&advice);
        }
        tracing::error!("{advice}");
        let node = NodeReport {
            state: NodeState::Failed,
            advice: Some(advice),
            ..NodeReport::starting(&self.state.members)
        };
        self.state.report.store(Arc::new(Report {
            made_ms: u64::MAX,
            node,
            groups: Vec::new(),
        }));
    }

    async fn serve_until_stop(&self, listener: Result<TcpListener, String>) {
        let (shared, state) = (Arc::clone(&self.shared), Arc::clone(&self.state));
        let node = Rc::new(Node::new(shared, state));
        let stop = async {
            self.stop.notified().await;
            if let Some(replica) = node.replica.get() {
                replica.prepare_stop().await;
            }
        };
        // The end of this statement drops the task that decides, so no later close starts an election.
        tokio::select! {
            biased;
            () = stop => {}
            () = self.serve(&node, listener) => {}
            () = decide::tick(&node) => {}
            () = report::publish(&node) => {}
        }
        if let Some(replica) = node.replica.get() {
            let _ = timeout(SHUTDOWN_LIMIT, replica.shutdown()).await;
        }
    }

    async fn serve(&self, node: &Rc<Node>, mut listener: Result<TcpListener, String>) {
        // While another program has the port, it may be Java's controller with the same store.
        let listener = loop {
            let register =
                |listener| tokio::net::TcpListener::from_std(listener).map_err(|e| e.to_string());
            match listener.and_then(register) {
                Ok(listener) => break listener,
                Err(problem) => pause_after(node, problem).await,
            }
            listener = listen(self.addr, &self.shared);
        };
        node.start_problem.take();
        tracing::info!(
            id = self.state.members.own.id,
            "the controller listens on {}",
            self.addr
        );
        let decide = async {
            let replica = node.replica.get_or_init(|| self.start_replica(node));
            let state = Arc::clone(&self.state);
            // The node owns the notifier.
            let weak_node = Rc::downgrade(node);
            let is_name_stale = move |address: &str, hosts: &[IpAddr]| {
                let node = weak_node.upgrade();
                node.is_some_and(|node| node.rules.borrow().is_name_stale(address, hosts))
            };
            let notifier = Notifier::new(
                &self.shared.settings(),
                state,
                self.tls.clone(),
                is_name_stale,
            );
            let notifier = node.notifier.get_or_init(|| notifier);
            // In this order, the rules know of a new leadership before they decide.
            tokio::join!(
                biased;
                decide::follow_leadership(node, replica),
                decide::run(node, replica, notifier),
                calls::run(node, replica),
            );
        };
        tokio::join!(
            decide,
            port::serve(node, listener, self.state.descriptors.connections)
        );
    }

    fn start_replica(&self, node: &Node) -> Replica {
        let (controller, members) = (&self.shared.settings().controller, &self.state.members);
        let options = ReplicaOptions {
            group: members.group.clone().unwrap_or_default(),
            self_id: members.own.id.clone(),
            peers: members.all.iter().map(|peer| peer.id.clone()).collect(),
            store_path: self.shared.settings().controller_store_path().into(),
            mapped_file_size: controller.mapped_file_bytes.into(),
            cache_bytes: Budgets::within(self.shared.first_limit_bytes).cache_bytes,
            time_unit: TIME_UNIT,
        };
        let shared = Arc::clone(&self.shared);
        let current: CurrentSettings = Arc::new(move || shared.settings());
        let link = TcpLink::new(members, &node.peers, self.tls.as_ref(), &current);
        Replica::start(options, Arc::new(link))
    }
}

async fn pause_after(node: &Node, problem: String) {
    if node.start_problem.replace(Some(problem.clone())).as_ref() != Some(&problem) {
        tracing::error!("the controller cannot start: {problem}");
    }
    sleep(RETRY).await;
}
