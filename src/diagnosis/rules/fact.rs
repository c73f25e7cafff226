//! What a rule returns. Readers select facts by these types, and the module `words` describes them.

use std::borrow::Cow;
use std::net::IpAddr;

use crate::diagnosis::checks::lists::List;
use crate::diagnosis::checks::table::Check;
use crate::diagnosis::conflicts::LocatedConflict;
use crate::diagnosis::controller::groups::GroupCause;
use crate::diagnosis::record::brokers::AbsentBroker;
use crate::route::Name;
use crate::route::kv::drain::Drain;
use crate::route::read::inventory::Shortfall;

/// A subject fails a health check.
pub(crate) struct Fact<'a> {
    pub(crate) check: &'static Check,
    pub(crate) subject: Subject<'a>,
    pub(crate) cause: Cause<'a>,
    /// Milliseconds since 1970, if the rule knows when the failure began.
    pub(crate) began: Option<i64>,
}

pub(crate) enum Subject<'a> {
    Server,
    BrokerName(&'a str),
    /// Whichever broker is the master of this name.
    Master(&'a str),
    /// A broker name and an address.
    Broker(&'a str, &'a Name),
    /// One fact stands for all of them, because an outage can have a million.
    Topics(Vec<&'a str>),
}

pub(crate) enum Cause<'a> {
    Rejected {
        host: IpAddr,
        reason: &'a str,
    },
    Absent {
        broker: &'a AbsentBroker,
        /// Whether all brokers of its name have left.
        is_name_gone: bool,
    },
    DrainedAndGone,
    NoTopics,
    Lacks(Shortfall<'a>),
    /// The record of omitted topics is full, so its brokers may lack some.
    Unchecked,
    Conflict(&'a LocatedConflict),
    LeaseExpired,
    OnlySlaves {
        cluster: &'a str,
    },
    Probes(ProbeState),
    Late {
        is_master: bool,
    },
    Overdue,
    /// The embedded controller has elected another master.
    Deposed,
    Drained(Drain),
    /// The embedded controller's verdict on a broker name.
    Controller(GroupCause<'a>),
    /// `gaps` are the absent broker names that may have taken along more topics than the record has.
    RoutesLost {
        gaps: Vec<&'a str>,
    },
    /// The monitor has found the fault that this list is for.
    TopicFault(&'static List),
    NotReady(&'static str),
    RecordFull,
    Unconfirmed {
        brokers: usize,
    },
    /// A part of the server, such as its certificates or its controller, describes a failure of its own.
    Reported {
        text: Cow<'a, str>,
        is_of_controller: bool,
    },
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProbeState {
    /// The routes show its queues as read-only.
    Suspect,
    /// It is silent too, but the fault may be this server's.
    Spared,
    /// It registers, and has stopped responding.
    CutOff,
    Unreached,
    Refusing,
}

impl<'a> Fact<'a> {
    pub(super) fn new(check: &'static Check, subject: Subject<'a>, cause: Cause<'a>) -> Self {
        Self {
            check,
            subject,
            cause,
            began: None,
        }
    }

    pub(super) fn since(self, began: Option<i64>) -> Self {
        Self { began, ..self }
    }

    pub(crate) fn broker_name(&self) -> Option<&'a str> {
        match self.subject {
            Subject::BrokerName(name) | Subject::Master(name) | Subject::Broker(name, _) => {
                Some(name)
            }
            Subject::Server | Subject::Topics(_) => None,
        }
    }

    pub(crate) fn addr(&self) -> Option<&'a Name> {
        match self.subject {
            Subject::Broker(_, addr) => Some(addr),
            _ => None,
        }
    }

    pub(crate) fn topics(&self) -> &[&'a str] {
        match &self.subject {
            Subject::Topics(topics) => topics,
            _ => &[],
        }
    }

    pub(crate) fn absent_broker(&self) -> Option<&'a AbsentBroker> {
        match self.cause {
            Cause::Absent { broker, .. } => Some(broker),
            _ => None,
        }
    }

    /// The name of an absent broker, if all brokers of that name have left.
    pub(crate) fn gone_name(&self) -> Option<&'a str> {
        match self.cause {
            Cause::Absent {
                broker,
                is_name_gone: true,
            } => Some(&broker.name),
            _ => None,
        }
    }

    pub(crate) fn shortfall(&self) -> Option<&Shortfall<'a>> {
        match &self.cause {
            Cause::Lacks(shortfall) => Some(shortfall),
            _ => None,
        }
    }

    pub(crate) fn is_of_controller(&self) -> bool {
        match self.cause {
            Cause::Reported {
                is_of_controller, ..
            } => is_of_controller,
            _ => matches!(self.cause, Cause::Controller(_)),
        }
    }
}

/// Sorted, and each once.
pub(crate) fn sorted<'a>(names: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut names = Vec::from_iter(names);
    names.sort_unstable();
    names.dedup();
    names
}
