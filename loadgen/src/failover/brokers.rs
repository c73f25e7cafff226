//! Simulates the brokers' traffic to the controller: their startup, their periodic requests, and
//! the death of some masters. The steps and periods follow `ReplicasManager` in Java 5.3.3.
//!
//! The brokers register under loopback addresses on which loadgen listens, so that it receives the notices (1008).

use std::cell::{Cell, RefCell};
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError};
use std::time::Duration;

use namesrv::rt::{Listener, Queue, Stream, sleep, spawn};
use namesrv::wire::codes::controller::{request, response};
use namesrv::wire::codes::request::BROKER_HEARTBEAT;
use namesrv::wire::codes::response::{SUCCESS, SYSTEM_BUSY};
use serde_json::json;

use super::Progress;
use super::elections::{Elections, FIRST_MASTER, Source, max_offset};
use super::link::{Link, Message, Request};
use crate::host;
use crate::judge::Fault;
use crate::judge::run::Run;
use crate::options::{LoseHow, Options};
use crate::plan::topology::{cluster_name, group_name};
use crate::units::{MILLISECOND, Nanos, SECOND};

/// Each broker's periodic requests to the controller, as (request code, interval in heartbeats).
const POLLS: [(i32, u32); 2] = [
    (request::GET_REPLICA_INFO, 5),
    (request::GET_METADATA_INFO, 10),
];
const GROUP_START_CONCURRENCY: u32 = 16;
const LEADER_TIMEOUT: Nanos = 60 * SECOND;
/// Timeout for electing the new masters. Starts when the dead masters' heartbeat timeout expires.
const ELECTION_TIMEOUT: Nanos = 30 * SECOND;
const POLL_INTERVAL: Duration = Duration::from_millis(5);

pub(super) fn heartbeat_timeout(options: &Options) -> Nanos {
    match options.heartbeat_timeout.0 {
        0 => 10 * SECOND,
        given => given,
    }
}

struct Cluster {
    run: Arc<Run>,
    controller: SocketAddr,
    report: Sender<Progress>,
    /// The address that each broker gives to the controller.
    addresses: Vec<String>,
    elections: RefCell<Elections>,
    /// The connections of the masters that will die.
    dying_masters: RefCell<Vec<Rc<Link>>>,
    /// Index of the next broker group to start. `started_groups` is the number of fully started groups.
    next_group: Cell<u32>,
    started_groups: Cell<u32>,
    is_over: Cell<bool>,
}

pub(super) async fn simulate(
    run: Arc<Run>,
    controller: SocketAddr,
    report: Sender<Progress>,
    stop: Receiver<()>,
) {
    let result = async {
        let cluster = Cluster::listen(run, controller, report.clone())?;
        let result = cluster.run_scenario(&stop).await;
        cluster.is_over.set(true);
        result
    };
    if let Err(error) = result.await {
        // The receiver is gone if the run has already failed.
        let _ = report.send(Err(format!("the controller at {controller}: {error}")));
    }
}

impl Cluster {
    /// Creates the cluster, and listens for the controller's role change notices.
    ///
    /// Only the port tells us which broker a notice is for. So a slave gets its own port if its
    /// master will die. All other brokers share one port, to save file descriptors.
    fn listen(
        run: Arc<Run>,
        controller: SocketAddr,
        report: Sender<Progress>,
    ) -> io::Result<Rc<Self>> {
        let bind = || TcpListener::bind("127.0.0.1:0");
        let (plan, shared) = (&run.plan, bind()?);
        let mut addresses = vec![shared.local_addr()?.to_string(); plan.topology.brokers as usize];
        let mut listeners = vec![(None, shared)];
        for group in (0..plan.topology.groups).filter(|group| plan.loses_master(*group)) {
            for slave in plan.topology.members(group).skip(1) {
                let listener = bind()?;
                addresses[slave as usize] = listener.local_addr()?.to_string();
                listeners.push((Some(slave), listener));
            }
        }
        let cluster = Rc::new(Self {
            elections: RefCell::new(Elections::new(plan, &addresses)),
            run,
            controller,
            report,
            addresses,
            dying_masters: RefCell::default(),
            next_group: Cell::new(0),
            started_groups: Cell::new(0),
            is_over: Cell::new(false),
        });
        for (broker, listener) in listeners {
            let listener = Listener::from_fd(listener.into())?;
            cluster.spawn(Rc::clone(&cluster).accept(listener, broker));
        }
        Ok(cluster)
    }

    /// Spawns a task. If it fails, the run ends.
    fn spawn(&self, task: impl Future<Output = io::Result<()>> + 'static) {
        let (report, on_panic, addr) = (self.report.clone(), self.report.clone(), self.controller);
        let task = async move {
            if let Err(error) = task.await {
                let _ = report.send(Err(format!("the controller at {addr}: {error}")));
            }
        };
        spawn(Queue::Urgent, task, move |panicked| {
            drop(on_panic.send(Err(panicked.to_string())))
        });
    }

    async fn run_scenario(self: &Rc<Self>, stop: &Receiver<()>) -> io::Result<()> {
        let is_partial = Cell::new(false);
        let is_stopped = || {
            let received = stop.try_recv();
            is_partial.set(is_partial.get() || received.is_ok());
            received != Err(TryRecvError::Empty)
        };
        let report_partial = || {
            let outcome = self.elections.borrow_mut().take_outcome();
            let _ = self.report.send(Ok(Some(outcome)));
            Ok(())
        };
        let (run, options) = (&self.run, &self.run.plan.options);
        self.wait_for_leader().await?;
        for _ in 0..GROUP_START_CONCURRENCY {
            self.spawn(Rc::clone(self).start_groups());
        }
        while self.started_groups.get() < run.plan.topology.groups
            && !is_stopped()
            && !run.is_cut_short()
        {
            sleep(POLL_INTERVAL).await;
        }
        let _ = self.report.send(Ok(None));

        let is_due = |start: Nanos| host::now() >= start + run.phases.disturbed_from;
        while !run.started_at().is_some_and(is_due) {
            if is_stopped() {
                return match is_partial.get() {
                    true => report_partial(),
                    false => Err(io::Error::other("the run ended before the masters died")),
                };
            }
            sleep(POLL_INTERVAL).await;
        }
        let died_at = host::now();
        self.elections.borrow_mut().died_at = Some(died_at);
        if options.lose_how != LoseHow::Silence {
            self.dying_masters
                .borrow()
                .iter()
                .for_each(|link| link.close());
        }

        let deadline = died_at + heartbeat_timeout(options) + ELECTION_TIMEOUT;
        let is_settled = || self.elections.borrow().is_settled() || host::now() > deadline;
        while !(is_stopped() && is_settled()) {
            if is_partial.get() {
                return report_partial();
            }
            sleep(POLL_INTERVAL).await;
        }
        let link = Link::connect(self.controller).await?;
        for group in 0..run.plan.topology.groups {
            let (code, sent_at) = (request::GET_REPLICA_INFO, host::now());
            let request = self.request(code, group, []);
            let mut response = link.call(&run.access, request.clone()).await?;
            if matches!(response.code, SYSTEM_BUSY | response::NOT_LEADER) {
                response = self.call_with_retries(&link, request).await?;
            }
            self.check_poll(group, None, code, &response, sent_at);
        }
        let _ = self
            .report
            .send(Ok(Some(self.elections.borrow_mut().finish())));
        Ok(())
    }

    async fn wait_for_leader(&self) -> io::Result<()> {
        let deadline = host::now() + LEADER_TIMEOUT;
        loop {
            let response = async {
                let request = self.request(request::GET_REPLICA_INFO, 0, []);
                let link = Link::connect(self.controller).await?;
                link.call(&self.run.access, request).await
            };
            let error = match response.await {
                Ok(found) if found.code == response::BROKER_METADATA_NOT_EXIST => return Ok(()),
                Ok(found) if found.code == SUCCESS => {
                    return Err(io::Error::other("it has the groups of an earlier run"));
                }
                Ok(found) => io::Error::other(found.refusal(request::GET_REPLICA_INFO)),
                Err(error) => error,
            };
            if self.run.is_cut_short() {
                return Ok(());
            }
            if host::now() > deadline {
                return Err(error);
            }
            sleep(20 * POLL_INTERVAL).await;
        }
    }

    fn request<const N: usize>(
        &self,
        code: i32,
        group: u32,
        fields: [(&'static str, String); N],
    ) -> Request {
        let cluster = cluster_name(self.run.plan.topology.cluster(group));
        let mut ext = vec![("clusterName", cluster), ("brokerName", group_name(group))];
        ext.extend(fields);
        let body = String::new();
        Request { code, ext, body }
    }

    /// Returns a broker's group, and the broker id that the controller should assign to it (1, 2, and so on).
    fn identity(&self, broker: u32) -> (u32, i64) {
        let topology = &self.run.plan.topology;
        (
            topology.group(broker),
            FIRST_MASTER + i64::from(topology.broker_id(broker)),
        )
    }

    fn heartbeat(&self, broker: u32, epoch: i64) -> Request {
        let (group, id) = self.identity(broker);
        let timeout_ms = heartbeat_timeout(&self.run.plan.options) / MILLISECOND;
        let offset = if epoch < 0 {
            0
        } else {
            max_offset(&self.run.plan, group, id)
        };
        let fields = [
            ("brokerAddr", self.addresses[broker as usize].clone()),
            ("brokerId", id.to_string()),
            ("epoch", epoch.to_string()),
            ("maxOffset", offset.to_string()),
            ("confirmOffset", offset.to_string()),
            ("heartbeatTimeoutMills", timeout_ms.to_string()),
            ("electionPriority", i32::MAX.to_string()),
        ];
        self.request(BROKER_HEARTBEAT, group, fields)
    }

    /// Sends a request and returns its response. Retries while the controller is busy or has no
    /// leader, as a starting broker does.
    async fn call_with_retries(&self, link: &Link, request: Request) -> io::Result<Message> {
        let (deadline, mut is_repeated) = (host::now() + LEADER_TIMEOUT, false);
        loop {
            let found = link.call(&self.run.access, request.clone()).await?;
            match found.code {
                SUCCESS => return Ok(found),
                // On a retry, these errors can mean that an earlier attempt succeeded, so ignore
                // them. If it did not, the later `GET_REPLICA_INFO` polls reveal the failure.
                response::MASTER_STILL_EXIST | response::ALTER_SYNC_STATE_SET_FAILED
                    if is_repeated =>
                {
                    return Ok(found);
                }
                SYSTEM_BUSY | response::NOT_LEADER if host::now() < deadline => is_repeated = true,
                _ => return Err(io::Error::other(found.refusal(request.code))),
            }
            sleep(20 * POLL_INTERVAL).await;
        }
    }

    async fn start_groups(self: Rc<Self>) -> io::Result<()> {
        let plan = &self.run.plan;
        while self.next_group.get() < plan.topology.groups {
            let group = self.next_group.replace(self.next_group.get() + 1);
            let mut links = Vec::new();
            for broker in plan.topology.members(group) {
                links.push((broker, Rc::new(self.start_broker(broker).await?)));
            }
            let master = &links[0].1;
            if links.len() > 1 {
                let fields = [
                    ("masterBrokerId", FIRST_MASTER.to_string()),
                    ("masterEpoch", "1".into()),
                ];
                let mut change = self.request(request::ALTER_SYNC_STATE_SET, group, fields);
                let ids: Vec<_> = (1..=links.len()).collect();
                change.body = json!({"syncStateSet": ids, "syncStateSetEpoch": 1}).to_string();
                self.call_with_retries(master, change).await?;
            }
            if plan.loses_master(group) {
                self.dying_masters.borrow_mut().push(Rc::clone(master));
            }
            for (broker, link) in links {
                self.spawn(Rc::clone(&self).run_broker(broker, link));
            }
            self.started_groups.set(self.started_groups.get() + 1);
        }
        Ok(())
    }

    async fn start_broker(&self, broker: u32) -> io::Result<Link> {
        let (group, id) = self.identity(broker);
        let address = &self.addresses[broker as usize];
        let link = Link::connect(self.controller).await?;
        let offer = self.request(request::GET_NEXT_BROKER_ID, group, []);
        let offered = self
            .call_with_retries(&link, offer)
            .await?
            .ext
            .remove("nextBrokerId");
        if offered != Some(id.to_string()) {
            let name = group_name(group);
            return Err(io::Error::other(format!(
                "broker {id} of {name} got the id {offered:?}"
            )));
        }
        let claim = [
            ("appliedBrokerId", id.to_string()),
            ("registerCheckCode", format!("{address};{broker}")),
        ];
        self.call_with_retries(&link, self.request(request::APPLY_BROKER_ID, group, claim))
            .await?;
        let register = [
            ("brokerId", id.to_string()),
            ("brokerAddress", address.clone()),
        ];
        self.call_with_retries(
            &link,
            self.request(request::REGISTER_BROKER, group, register),
        )
        .await?;
        // Heartbeats are normally one-way. The ones below wait for a response, so that the
        // controller has handled them before the next request arrives.
        if id == FIRST_MASTER {
            self.call_with_retries(&link, self.heartbeat(broker, -1))
                .await?;
            let elect = [
                ("brokerId", id.to_string()),
                ("designateElect", "false".into()),
            ];
            self.call_with_retries(&link, self.request(request::ELECT_MASTER, group, elect))
                .await?;
        }
        self.call_with_retries(&link, self.heartbeat(broker, 1))
            .await?;
        Ok(link)
    }

    async fn run_broker(self: Rc<Self>, broker: u32, link: Rc<Link>) -> io::Result<()> {
        let (group, id) = self.identity(broker);
        let will_die = id == FIRST_MASTER && self.run.plan.loses_master(group);
        let is_gone =
            || self.is_over.get() || will_die && self.elections.borrow().died_at.is_some();
        if let Err(error) = self.send_periodic_requests(broker, &link, is_gone).await
            && !is_gone()
        {
            let detail = format!("the connection of broker {id} has ended: {error}");
            self.elections
                .borrow_mut()
                .fault(Fault::Closed, group, &detail);
        }
        Ok(())
    }

    async fn send_periodic_requests(
        &self,
        broker: u32,
        link: &Link,
        is_gone: impl Fn() -> bool,
    ) -> io::Result<()> {
        let ((group, id), access) = (self.identity(broker), &self.run.access);
        // Send times of the in-flight requests, indexed like `POLLS`. The index is also the request
        // id (`opaque`).
        let mut sent_at = [None; POLLS.len()];
        let mut due_at = host::now() + Nanos::from(broker) * 7919 % 1000 * MILLISECOND;
        for beat in broker.. {
            while let Some(response) = link
                .receive(Duration::from_nanos(due_at.saturating_sub(host::now())))
                .await?
            {
                let index = usize::try_from(response.opaque).unwrap_or(usize::MAX);
                let sent_at = sent_at.get_mut(index).and_then(Option::take);
                let sent_at =
                    sent_at.ok_or_else(|| io::Error::other("a response has no request"))?;
                self.check_poll(group, Some(id), POLLS[index].0, &response, sent_at);
            }
            if is_gone() {
                break;
            }
            due_at = (due_at + SECOND).max(host::now());
            link.send(access, self.heartbeat(broker, 1), None).await?;
            for (index, (code, period)) in POLLS.into_iter().enumerate() {
                if beat % period == 0 && sent_at[index].is_none() {
                    sent_at[index] = Some(host::now());
                    link.send(access, self.request(code, group, []), Some(index as i32))
                        .await?;
                }
            }
        }
        Ok(())
    }

    fn check_poll(
        &self,
        group: u32,
        id: Option<i64>,
        code: i32,
        response: &Message,
        sent_at: Nanos,
    ) {
        let (mut elections, now) = (self.elections.borrow_mut(), host::now());
        let timeout = self.run.plan.options.timeout;
        if self.run.started_at().is_some() && sent_at >= self.run.measured_from() {
            elections.outcome.responses += 1;
            if now - sent_at > timeout.0 {
                elections.fault(
                    Fault::Late,
                    group,
                    &format!("request {code} took over {timeout}"),
                );
            }
        }
        match response.code {
            SUCCESS if code == request::GET_REPLICA_INFO => {
                elections.check(group, id, &response.role(), Source::Poll(sent_at), now);
            }
            SUCCESS => {}
            SYSTEM_BUSY | response::NOT_LEADER => {
                elections.fault(Fault::Overloaded, group, &response.refusal(code))
            }
            _ => elections.fault(Fault::Refused, group, &response.refusal(code)),
        }
    }

    /// Accepts the controller's connections to `broker`'s port, and reads role change notices from
    /// them. `broker` is `None` for the port that many brokers share, whose notices are ignored.
    async fn accept(self: Rc<Self>, listener: Listener, broker: Option<u32>) -> io::Result<()> {
        loop {
            let link = Link::new(Stream::from_fd(listener.accept().await?));
            self.spawn(Rc::clone(&self).read_notices(link, broker));
        }
    }

    async fn read_notices(self: Rc<Self>, link: Link, broker: Option<u32>) -> io::Result<()> {
        // A receive error ends this task without a fault, because the controller may close the
        // connection at any time.
        while let Ok(message) = link.receive(Duration::from_secs(60)).await {
            let (Some(notice), Some(broker)) = (message, broker) else {
                continue;
            };
            let ((group, id), mut elections) = (self.identity(broker), self.elections.borrow_mut());
            if notice.code == request::NOTIFY_BROKER_ROLE_CHANGED {
                elections.check(group, Some(id), &notice.role(), Source::Notice, host::now());
            } else {
                let detail = format!("broker {id} got a request with code {}", notice.code);
                elections.fault(Fault::Garbled, group, &detail);
            }
        }
        Ok(())
    }
}
