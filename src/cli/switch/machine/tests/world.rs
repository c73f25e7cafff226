//! Runs `switch` commands against a simulated cluster and clock. Checks the invariants after each event.

use std::collections::BTreeMap;
use std::time::Duration;

use super::cluster::{CLIENT_POLL, Cluster, GROUPS, SERVERS, TRANSACTION_LIFETIME, server_of};
use crate::cli::drain::owner::Owner;
use crate::cli::switch::machine::Machine;
use crate::cli::switch::machine::error::{Error, Status};
use crate::cli::switch::machine::options::Options;
use crate::cli::switch::machine::request::{Action, Event, Request, RequestId, Response};
use crate::route::kv::drain::{self, Drain};
use crate::route::kv::lease;
use crate::route::kv::times::digest;

const TICK: Duration = Duration::from_millis(500);
const MAX_LATENCY_MS: u64 = 40;
const MAX_RUN_TIME: Duration = Duration::from_secs(1500);
/// Grace period after an operator drains or undrains a group. During it, a `switch` process may still act on
/// the old state. This race is unavoidable, because KV writes and elections have no compare-and-set.
const RACE_WINDOW: Duration = Duration::from_secs(3);

enum Item {
    Tick,
    /// The process with this index sends a request. If the process is suspended, the send waits until it
    /// resumes.
    Send(usize, RequestId, Request),
    /// The second of the two KV writes of a `SetDrain` request. The first marks the group as drained. This
    /// one records which command drained it (`Owner`).
    StoreRecord(usize, RequestId, Request),
    Deliver(usize, Event),
    StartServer(usize),
}

pub(super) struct Process {
    /// `None` once the process has exited or was killed.
    machine: Option<Machine>,
    options: Options,
    began: Duration,
    resumes_at: Duration,
    pub(super) status: Option<Status>,
    /// The process has reported a failure after the election.
    has_given_up: bool,
    pub(super) writes: usize,
    pub(super) elections: usize,
    retries_read_at: Duration,
    renewed_at: [Duration; 2],
}

pub(super) struct World {
    pub(super) now: Duration,
    pub(super) cluster: Cluster,
    pub(super) processes: Vec<Process>,
    /// Pending events, ordered by time and then by creation.
    queue: BTreeMap<(Duration, u64), Item>,
    created: u64,
    seed: u64,
    operator_wrote_at: Option<Duration>,
    /// For each NameServer, whether an operator has manually taken `GROUPS[0]` out of service. A `switch`
    /// process must never undo that.
    has_operator_drain: [bool; 2],
    /// The lines that the processes have printed and the changes that they have made. Shown if a test fails.
    pub(super) log: Vec<String>,
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!(
                "{}\nseed {} failed at {:?}",
                self.log.join("\n"),
                self.seed,
                self.now
            );
        }
    }
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            now: Duration::ZERO,
            cluster: Cluster::new(),
            processes: Vec::new(),
            queue: [((Duration::ZERO, 0), Item::Tick)].into(),
            created: 0,
            seed,
            operator_wrote_at: None,
            has_operator_drain: [false; 2],
            log: Vec::new(),
        }
    }

    pub(super) fn note(&mut self, text: &str) {
        self.log.push(format!("{:?} {text}", self.now));
    }

    /// Starts a simulated `switch` process, and returns its index in `processes`.
    pub(super) fn start(&mut self, options: &Options) -> usize {
        let index = self.processes.len();
        let options = Options {
            run: index.to_string(),
            ..options.clone()
        };
        self.processes.push(Process {
            machine: Some(Machine::new(options.clone())),
            options,
            began: self.now,
            resumes_at: self.now,
            status: None,
            has_given_up: false,
            writes: 0,
            elections: 0,
            retries_read_at: self.now,
            renewed_at: [self.now; 2],
        });
        self.deliver(index, Event::Tick);
        index
    }

    pub(super) fn kill(&mut self, process: usize) {
        self.processes[process].machine = None;
    }

    pub(super) fn suspend(&mut self, process: usize, time: Duration) {
        self.processes[process].resumes_at = self.now + time;
    }

    pub(super) fn interrupt(&mut self, process: usize) {
        self.schedule_with_latency(Item::Deliver(process, Event::Interrupt));
    }

    pub(super) fn restart_server(&mut self, server: usize, downtime: Duration) {
        self.cluster.servers[server].crash();
        self.schedule(self.now + downtime, Item::StartServer(server));
    }

    /// Takes `GROUPS[0]` out of service on all NameServers, as an operator would with `mqadmin`. `None` puts
    /// the group back. Does not touch the `Owner` record, which says which `switch` process drained the
    /// group.
    pub(super) fn set_operator_drain(&mut self, drain: Option<Drain>) {
        // Advance the clock, so that this write is newer than the last one. KV timestamps are in
        // milliseconds.
        self.now += Duration::from_millis(1);
        let is_amid_write = self
            .queue
            .values()
            .any(|item| matches!(item, Item::StoreRecord(..)));
        for (server, has_drain) in self
            .cluster
            .servers
            .iter_mut()
            .zip(&mut self.has_operator_drain)
        {
            let is_stored = server.write(
                self.now,
                drain::NAMESPACE,
                GROUPS[0],
                drain.map(Drain::value),
            );
            *has_drain = is_stored && drain.is_some() && !is_amid_write;
        }
        self.operator_wrote_at = Some(self.now);
        self.cluster.update_clients(self.now);
    }

    pub(super) fn is_running(&self) -> bool {
        self.processes
            .iter()
            .any(|process| process.machine.is_some())
    }

    pub(super) fn run_to_end(&mut self) {
        while self.is_running() || self.queue.len() > 1 {
            self.step();
        }
    }

    pub(super) fn run_for(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.step();
        }
    }

    fn schedule(&mut self, at: Duration, item: Item) {
        self.created += 1;
        self.queue.insert((at, self.created), item);
    }

    fn schedule_with_latency(&mut self, item: Item) {
        let random = digest(&(self.seed << 32 | self.created).to_le_bytes());
        self.schedule(
            self.now + Duration::from_millis(1 + random % MAX_LATENCY_MS),
            item,
        );
    }

    pub(super) fn step(&mut self) {
        let ((at, _), item) = self.queue.pop_first().unwrap();
        self.now = self.now.max(at);
        match item {
            Item::Tick => self.tick(),
            Item::Send(process, ..) | Item::Deliver(process, _)
                if self.now < self.processes[process].resumes_at =>
            {
                self.schedule(self.processes[process].resumes_at, item);
            }
            Item::Send(process, ..) if self.processes[process].machine.is_none() => {}
            Item::Send(process, id, request) => match (self.serve(process, &request), request) {
                (Ok(_), request @ Request::SetDrain { .. }) => {
                    self.schedule_with_latency(Item::StoreRecord(process, id, request))
                }
                (result, _) => {
                    self.schedule_with_latency(Item::Deliver(process, Event::Response(id, result)))
                }
            },
            Item::StoreRecord(process, id, request) => {
                let result = self.store_record(&request);
                self.schedule_with_latency(Item::Deliver(process, Event::Response(id, result)));
            }
            Item::Deliver(process, event) => self.deliver(process, event),
            Item::StartServer(server) => self.cluster.servers[server].start(self.now),
        }
    }

    fn tick(&mut self) {
        assert!(self.now < MAX_RUN_TIME, "a command hangs");
        self.cluster
            .servers
            .iter_mut()
            .for_each(|server| server.tick(self.now));
        self.cluster.update_clients(self.now);
        for clients in self
            .cluster
            .groups
            .values()
            .flat_map(|group| &group.clients)
        {
            let hidden = clients
                .hidden_since()
                .map_or_default(|since| self.now - since);
            let is_in_time = hidden + CLIENT_POLL <= TRANSACTION_LIFETIME + TICK;
            assert!(
                is_in_time || self.operator_wrote_at.is_some(),
                "transactions were discarded"
            );
        }
        for process in 0..self.processes.len() {
            if self.now >= self.processes[process].resumes_at {
                self.deliver(process, Event::Tick);
            }
        }
        self.schedule(self.now + TICK, Item::Tick);
    }

    fn deliver(&mut self, index: usize, event: Event) {
        let Process {
            machine: Some(machine),
            began,
            ..
        } = &mut self.processes[index]
        else {
            return;
        };
        for action in machine.step(event, self.now - *began) {
            match action {
                Action::Send(id, request) => {
                    self.schedule_with_latency(Item::Send(index, id, request))
                }
                Action::Print(line) | Action::PrintError(line) => {
                    self.processes[index].has_given_up |= line.contains("is not complete");
                    self.note(&format!("#{index} {line}"));
                }
                Action::Exit(status) => self.exit(index, status),
            }
        }
    }

    fn exit(&mut self, index: usize, status: Status) {
        self.note(&format!("#{index} exits with {status:?}"));
        let process = &mut self.processes[index];
        (process.machine, process.status) = (None, Some(status));
        let mut owners = self
            .cluster
            .servers
            .iter()
            .flat_map(|server| server.drains().owners);
        let has_drain = owners.any(|(_, owner)| owner.run == process.options.run);
        assert!(
            !has_drain || status == Status::DrainLeft,
            "the status conceals a drain"
        );
        if status == Status::NotSwitched && process.options.is_for_one_group() {
            assert_eq!(process.elections, 0, "the status conceals an election");
        }
        if status == Status::Success && process.options.away_from().is_some() {
            assert_ne!(self.cluster.leader, 1, "the leader is still on the host");
            for group in self.cluster.groups.values() {
                let has_moved =
                    group.master() == 2 && group.clients.iter().all(|it| it.know_master());
                assert!(has_moved, "the host is still in use");
            }
        }
    }

    fn require_up(&self, request: &Request) -> Result<(), Error> {
        match server_of(request).filter(|server| !self.cluster.servers[*server].is_up()) {
            Some(server) => Err(Error::Unreadable {
                addr: SERVERS[server].to_owned(),
                cause: "it is down".to_owned(),
            }),
            None => Ok(()),
        }
    }

    fn serve(&mut self, index: usize, request: &Request) -> Result<Response, Error> {
        self.require_up(request)?;
        let (process, server) = (
            &mut self.processes[index],
            server_of(request).unwrap_or_default(),
        );
        if request
            .deadline()
            .is_some_and(|deadline| self.now - process.began > deadline)
        {
            return Err(Error::Stale);
        }
        match request {
            Request::SetDrain { group, drain, .. } => self.set_drain(index, server, group, *drain),
            Request::Renew { group, record, .. } => {
                if !self.cluster.servers[server].write(
                    self.now,
                    lease::NAMESPACE,
                    group,
                    Some(&record.text()),
                ) {
                    return Err(Error::LeaseEnded(SERVERS[server].to_owned()));
                }
                process.renewed_at[server] = self.now;
            }
            Request::SetOwner { group, record, .. } => {
                process.writes += 1;
                assert!(self.cluster.servers[server].write(
                    self.now,
                    lease::NAMESPACE,
                    group,
                    Some(&record.text())
                ));
                self.note(&format!(
                    "#{index} takes over {group} on {}",
                    SERVERS[server]
                ));
            }
            Request::Elect { .. } if self.now < self.cluster.controller_sees_lag_until => {
                return Err(Error::NotElectable("it lags".to_owned()));
            }
            Request::Elect { group, id, .. } => self.elect(index, group, *id),
            Request::TransferLeadership { successors, .. } => {
                self.cluster.leader = successors[0].parse().unwrap()
            }
            Request::Probe { .. } => process.writes += 1,
            Request::Retries(..) => process.retries_read_at = self.now,
            _ => {}
        }
        Ok(self.cluster.read(request, self.now))
    }

    fn races_with_operator(&self) -> bool {
        self.operator_wrote_at
            .is_some_and(|at| self.now <= at + RACE_WINDOW)
    }

    fn set_drain(&mut self, index: usize, at: usize, name: &str, drain: Option<Drain>) {
        self.note(&format!(
            "#{index} sets {name} on {} to {drain:?}",
            SERVERS[at]
        ));
        self.has_operator_drain[at] &= !self.races_with_operator();
        self.cluster.update_clients(self.now);
        let (process, group) = (&mut self.processes[index], &self.cluster.groups[name]);
        process.writes += 1;
        if drain.is_none() {
            assert!(
                name != GROUPS[0] || !self.has_operator_drain[at],
                "an operator's drain was removed"
            );
            let is_safe = group.elections.is_empty() || group.clients[at].know_master();
            assert!(
                is_safe || process.has_given_up,
                "producers return to the old master"
            );
        }
        let server = &mut self.cluster.servers[at];
        assert!(server.write(self.now, drain::NAMESPACE, name, drain.map(Drain::value)));
        let is_writable = GROUPS[1..]
            .iter()
            .any(|name| server.kv.drain_of(name).is_none());
        assert!(is_writable, "a topic has no writable group");
        self.cluster.update_clients(self.now);
    }

    fn store_record(&mut self, request: &Request) -> Result<Response, Error> {
        self.require_up(request)?;
        if let (Request::SetDrain { group, record, .. }, Some(server)) =
            (request, server_of(request))
        {
            let record = record.as_ref().map(Owner::text);
            assert!(self.cluster.servers[server].write(
                self.now,
                lease::NAMESPACE,
                group,
                record.as_deref()
            ));
        }
        Ok(().into())
    }

    fn elect(&mut self, index: usize, name: &str, id: i64) {
        self.note(&format!("#{index} elects {id} in {name}"));
        self.cluster.update_clients(self.now);
        let races_with_operator = self.races_with_operator();
        let drain = (self.cluster).needed_drain(&self.processes[index].options, self.now);
        let (process, group) = (
            &mut self.processes[index],
            self.cluster.groups.get_mut(name).unwrap(),
        );
        if group.master() == id {
            return;
        }
        let have_left = group.clients.iter().all(|it| it.have_left(drain, self.now));
        assert!(
            have_left || races_with_operator,
            "clients still use the old master"
        );
        assert!(
            self.now
                >= self
                    .cluster
                    .slave_lags_until
                    .max(self.cluster.retries_until),
            "the slave lacks messages"
        );
        assert!(
            self.now <= process.retries_read_at + Duration::from_secs(10),
            "the check of retries is old"
        );
        if drain == Drain::Hidden && self.operator_wrote_at.is_none() {
            let is_renewed = process
                .renewed_at
                .iter()
                .all(|at| *at > process.retries_read_at);
            assert!(
                is_renewed,
                "a lease was not renewed just before the election"
            );
        }
        process.elections += 1;
        group.elections.push(self.now);
        self.cluster.update_clients(self.now);
    }
}
