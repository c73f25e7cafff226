//! The simulated cluster of a paired comparison: generates requests and verifies responses.

use namesrv::wire::codes::response;

use crate::compare::paired_metrics::Phase;
use crate::drive::inbound::{Answer, effective_master};
use crate::host;
use crate::judge::answers::{Truth, check_broker_list, check_route, refused, wrong_master};
use crate::judge::state::ClusterState;
use crate::judge::{Fault, Finding};
use crate::plan::Plan;
use crate::plan::request::{Op, Part, Registration, Request};
use crate::plan::topology::broker_addr;
use crate::units::Nanos;

/// Limits the brokers that poll for partial lists, because the first list of each one has the whole cluster.
const MAX_PARTIAL_POLLERS: u32 = 64;
/// This many groups lose a broker and get it back in [`Phase::ChangedLists`].
const CHANGING_GROUPS: usize = 4;

/// A request and its sender.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    /// Index of the simulated broker or client that sends the request. Brokers come first, then clients.
    pub(super) peer: u32,
    pub(super) op: Op,
    pub(super) request: Request,
}

pub(super) struct Cluster<'a> {
    pub(super) plan: &'a Plan,
    state: ClusterState,
}

impl<'a> Cluster<'a> {
    /// Creates the expected cluster state, in which every broker already counts as registered. The caller
    /// must therefore register all brokers with the servers before the first read.
    pub(super) fn new(plan: &'a Plan) -> Self {
        let (state, now) = (ClusterState::new(&plan.topology), host::now());
        for broker in 0..plan.options.brokers {
            state.registering(broker, now);
            state.registered(broker, now);
        }
        Self { plan, state }
    }

    pub(super) fn registration(&self, broker: u32) -> Call {
        let versions = self.state.sent_versions(self.plan.topology.group(broker));
        Call {
            peer: broker,
            op: Op::Register,
            request: Request::Register(Registration {
                broker,
                versions,
                part: Part::Chunk(0),
            }),
        }
    }

    /// The brokers below this number poll for partial lists. The others poll in [`Phase::Lists`].
    pub(super) fn partial_pollers(&self) -> u32 {
        MAX_PARTIAL_POLLERS.min(self.plan.options.brokers / 2)
    }

    /// The brokers that leave and return in [`Phase::ChangedLists`]. Each is the last of its group, and no poller.
    pub(super) fn leaving_brokers(&self) -> impl Iterator<Item = u32> + Clone {
        let (topology, pollers) = (&self.plan.topology, self.partial_pollers());
        let groups = (0..topology.groups).rev().take(CHANGING_GROUPS);
        let brokers = groups.map(|group| topology.members(group).end - 1);
        brokers.filter(move |broker| *broker >= pollers)
    }

    pub(super) fn has_left(&self, broker: u32) -> bool {
        self.state.down_from(broker).is_some()
    }

    /// Returns the request with which a broker leaves, or returns if it has left. The expected state changes at
    /// once, so no other request may be in flight until both servers have acknowledged this one.
    pub(super) fn leave_or_return(&self, broker: u32) -> Call {
        let now = host::now();
        if self.has_left(broker) {
            self.state.registering(broker, now);
            self.state.registered(broker, now);
            return self.registration(broker);
        }
        self.state.leaving(broker, now);
        self.state.left(broker, now);
        Call {
            peer: broker,
            op: Op::Unregister,
            request: Request::Unregister(broker),
        }
    }

    /// Builds the next request of a phase. A topic change also updates the state against which reads are
    /// verified, so both servers must acknowledge the change before the next read is sent.
    pub(super) fn next_call(&self, phase: Phase, number: u32) -> Call {
        let Plan { options, topology } = self.plan;
        let (op, pollers) = (phase.op(), self.partial_pollers());
        let poll = |peer| Call {
            peer,
            op,
            request: Request::BrokerList,
        };
        match phase {
            Phase::Lists => poll(pollers + number % (options.brokers - pollers)),
            Phase::UnchangedLists | Phase::ChangedLists => poll(number % pollers),
            Phase::Registrations => self.registration(number % options.brokers),
            Phase::Bursts | Phase::Reads | Phase::DuringRegistration => {
                self.read(number % options.clients, number / options.clients)
            }
            Phase::Changes => {
                let group = number % topology.groups;
                let master = topology.members(group).start;
                self.state.changing(master, group, 0);
                let version = self.state.sent_versions(group)[0];
                self.state.changed(master, group, 0, version, host::now());
                Call {
                    op,
                    ..self.registration(master)
                }
            }
        }
    }

    pub(super) fn read(&self, client: u32, number: u32) -> Call {
        let options = &self.plan.options;
        Call {
            peer: options.brokers + client,
            op: Op::Route,
            request: self
                .plan
                .client_request(client, number % options.client_topics),
        }
    }

    /// Returns route reads for the topics that [`Phase::Changes`] modifies. Each broker group has one such
    /// topic.
    pub(super) fn reads_of_changes(&self) -> impl Iterator<Item = Call> {
        let Plan { options, topology } = self.plan;
        (0..topology.groups).filter_map(|group| {
            Some(Call {
                peer: options.brokers + group % options.clients,
                op: Op::RouteCheck,
                request: Request::Route(topology.hot_topics(group).next()?),
            })
        })
    }

    /// What a response may show that arrives now.
    pub(super) fn truth(&self, sent: Nanos) -> Truth<'_> {
        Truth {
            topology: &self.plan.topology,
            state: &self.state,
            sent,
            arrived: host::now(),
        }
    }

    /// Verifies any response but a partial list, which depends on the earlier lists of its connection.
    pub(super) fn verify(
        &self,
        request: Request,
        sent: Nanos,
        answer: &Answer,
    ) -> Result<(), Finding> {
        let (topology, truth) = (&self.plan.topology, &self.truth(sent));
        match (request, answer.code) {
            (_, response::SYSTEM_BUSY) => Err(Finding::new(Fault::Overloaded, "SYSTEM_BUSY")),
            (Request::Route(topic), code) => check_route(truth, topic, code, &answer.body),
            (Request::AbsentRoute(_), response::TOPIC_NOT_EXIST)
            | (Request::Unregister(_), response::SUCCESS) => Ok(()),
            (Request::BrokerList, code) => check_broker_list(truth, code, &answer.body).map(drop),
            (Request::Register(Registration { broker, .. }), response::SUCCESS) => {
                let master = topology.members(topology.group(broker)).start;
                let named = effective_master(answer.master_addr.as_deref(), broker == master);
                if named == (broker != master).then(|| broker_addr(master)).as_deref() {
                    return Ok(());
                }
                Err(wrong_master(Fault::Wrong, broker, named))
            }
            (_, code) => Err(refused(code)),
        }
    }
}
