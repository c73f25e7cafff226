//! Errors and exit codes of `controller switch`, the command that replaces a group's master.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::time::Duration;

use super::model::{Reader, Replica};
use crate::cli::drain::wait::seconds;
use crate::cli::drain::{MAX_LISTED_NAMES, abbreviate};
use crate::diagnosis::phrases::{count, few, list};

/// The result of a switch, which determines the exit code. Variants are ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Status {
    Success,
    /// No election was held. Any changes that this command made to the routes have been undone.
    NotSwitched,
    /// A step failed during or after the election. This command no longer keeps clients away from the group.
    Unconfirmed,
    /// Cleanup is incomplete: this command may have left a group read-only, or missing from the routes.
    DrainLeft,
}

impl Status {
    /// Returns the exit code of the process. Code 2 is skipped, because it is reserved for usage errors.
    pub(crate) fn exit_code(self) -> i32 {
        match self {
            Self::Success => 0,
            Self::NotSwitched => 1,
            Self::DrainLeft => 3,
            Self::Unconfirmed => 4,
        }
    }
}

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("the command was interrupted")]
    Interrupted,
    #[error("timed out after {}: {}", seconds(*.0), .1)]
    TimedOut(Duration, Box<Self>),
    #[error("the last checks are outdated, because this process or a peer has stalled")]
    Stale,
    #[error("{}", joined(.0))]
    Several(Vec<Self>),
    /// Safety checks have failed. The error text deliberately does not suggest `--force`. That flag
    /// would override these checks, but also the later ones that prevent data loss.
    #[error("{}", joined(.0))]
    Risks(Vec<Risk>),
    #[error("{} refused", count(*.0, "group was", "groups were"))]
    GroupsRefused(usize),
    #[error("{addr} cannot be read: {cause}")]
    Unreadable { addr: String, cause: String },
    #[error("a thread cannot be started: {0}")]
    NoThread(String),

    // Errors that concern the NameServers.
    #[error(
        "{0}. Every NameServer must take the drain; leave one out only if it is down and stays down"
    )]
    ServerNeeded(Box<Self>),
    #[error("{server} would not take the drain: {cause}")]
    NotWritable { server: String, cause: String },
    #[error("{0} leads to several NameServers. Name each of them by an address of its own")]
    LoadBalancer(String),
    #[error("{0}")]
    UnnamedServers(String),
    #[error("no server knows a broker named {group}{}",
        nearest.as_ref().map_or_default(|it| format!("; the most similar brokerName is {it}")))]
    UnknownGroup {
        group: String,
        nearest: Option<String>,
    },
    #[error(
        "the controller has {master} as the master, but {server} does not. \
             Try again when that broker has registered there"
    )]
    OtherMaster { server: String, master: Replica },
    #[error("{server} lacks the master, {master}")]
    LacksMaster { server: String, master: Replica },
    #[error("{0} lacks the new master")]
    LacksNewMaster(String),
    #[error(
        "{slave} is not registered at {server}. Check that its namesrvAddr names every NameServer"
    )]
    NotRegistered { server: String, slave: Replica },

    // Errors in draining the group, that is, in keeping clients away from it during the switch.
    #[error("somebody else has just changed its drain on {0}")]
    DrainChanged(String),
    #[error("{0} no longer has the drain")]
    Undrained(String),
    #[error("{0} no longer hides the group")]
    Unhidden(String),
    #[error("its lease on {0} has expired or was overwritten, so consumers may have returned")]
    LeaseEnded(String),
    #[error("timed out after {} in which the group was hidden", seconds(*.0))]
    HiddenTooLong(Duration),
    #[error("another switch has taken over its drain")]
    TakenOver,
    #[error("clients may still have the old routes")]
    ClientsMayBeStale,
    #[error("consumers may still have the old routes")]
    ConsumersMayBeStale,

    // Errors that concern the controllers.
    #[error("no controller responds as the leader: {}", joined(.0))]
    NoLeader(Vec<String>),
    #[error("only an administrator may elect a master, and the controller at {0}")]
    NotAdministrator(Box<Self>),
    #[error(
        "the controller does not know {0}; only brokers with enableControllerMode=true can be switched"
    )]
    NotControlled(String),
    #[error("{group} has no master; `{command}` says why")]
    NoMaster { group: String, command: String },
    #[error("{0} has no slave that is alive and in the sync-state set")]
    NoSlave(String),
    #[error("{group} has no broker {id}; it has {}", list(members.iter().take(MAX_LISTED_NAMES), members.len()))]
    UnknownId {
        group: String,
        id: i64,
        members: Vec<Replica>,
    },
    #[error("{0} is down, or not in the sync-state set")]
    NotInSync(Replica),
    #[error("the sync-state set has {size} of {needed} brokers")]
    TooFewReplicas { size: usize, needed: usize },
    #[error("another election was held meanwhile, and {} is the master",
        .0.as_ref().map_or_else(|| "nobody".to_owned(), ToString::to_string))]
    OtherElection(Option<Replica>),
    #[error("the controller has refused: {0}")]
    ControllerRefused(String),
    /// The controller judges a slave by its heartbeats, so it can still see a lag that has just ended.
    #[error("the controller has refused this slave: {0}")]
    NotElectable(String),
    /// The election request returned an error, but the controllers may have committed the election, or may
    /// still do so.
    #[error("{0}")]
    ElectionUncertain(String),
    #[error("the controller does not show the election")]
    ElectionNotShown,
    #[error("it is Java's controller, and cannot transfer its leadership")]
    TransferUnsupported,
    #[error("no controller is on another host")]
    NoSuccessor,
    #[error("{0} is still the leader")]
    StillLeader(String),
    #[error("no controller leads yet")]
    NoLeaderYet,

    // Errors that concern the master or its slaves.
    #[error(
        "broker {0} at {1}. Check that it runs. This command must reach the brokers, with the same \
             useTLS and the same admin account of namesrv.accounts as the NameServers"
    )]
    BrokerNeeded(i64, Box<Self>),
    #[error(
        "the master has allAckInSyncStateSet=false, so --timeout must be longer than --quiet-time"
    )]
    TimeoutTooShort,
    #[error("it has retries of {}", abbreviate(.0))]
    HasRetries(BTreeSet<String>),
    #[error("the slave lacks the offset of {0}")]
    LacksOffset(Reader),
    #[error("the slave lacks the topic {0}")]
    LacksTopic(String),
    #[error("waiting for a slave to copy the topic {0}")]
    AwaitsTopicCopy(String),
    #[error("the slave lacks {0} bytes of messages")]
    LacksMessages(u64),
    #[error(
        "the slave lacks the topic {0}, which has attributes such as message.type. Unless it is only \
             seconds old, it has stopped the slave's copy of all topics, as it does on brokers of 5.3.2 and \
             5.3.3 (Apache's issue 9403). Upgrade the slave, or delete that topic"
    )]
    TopicCopyBlocked(String),
    #[error(
        "the slave copies no consumer offsets, because a broker of 5.4.0 or 5.5.0 cannot parse those of a \
             master of 5.5.0 (Apache's issue 10284). Upgrade the slave to 5.5.1 first"
    )]
    OffsetCopyBlocked,

    // Errors that concern the hosts of `--away-from` and `--to-host`.
    #[error("no broker is on {host}; the brokers are on {}", abbreviate(hosts))]
    EmptyHost {
        host: String,
        hosts: BTreeSet<String>,
    },
    #[error("{group} has no broker on {host}; it has {}", few(members))]
    NoMemberOnHost {
        group: String,
        host: String,
        members: Vec<Replica>,
    },
    #[error(
        "a switch away from {0} is running, or was killed. Take one host at a time, and let \
             that switch end or run it again"
    )]
    OtherHost(String),
    #[error("{group} needs {} to accept messages, but has {found} on other hosts. Add a slave elsewhere",
        count(*needed, "broker", "brokers"))]
    TooFewElsewhere {
        group: String,
        needed: usize,
        found: usize,
    },
    #[error(
        "{group} lacks brokers on other hosts; down or not in sync: {}",
        few(absent)
    )]
    NotInSyncElsewhere { group: String, absent: Vec<Replica> },
    #[error("another election has put the master of {group} on {host}")]
    MasterReturned { group: String, host: String },
}

/// A failed safety check. `--force` turns it into a warning.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Risk {
    /// Producers may be unable to send to some topics. The strings are parts of the error text:
    /// topic lists and suggested fixes.
    #[error("{}", joined(.0))]
    Topics(Vec<String>),
    #[error(
        "no server lists its topics (enableAllTopicList=false, or a response is too large), so one might \
             have no other writable group. Turn that setting on for the switch, or raise \
             com.rocketmq.remoting.frameMaxLength"
    )]
    UnlistedTopics,
    #[error("the master has stored retries of these consumer groups within the last minute: {}. An \
             election can lose such messages, even with allAckInSyncStateSet=true. \
             --pause-consumers stops the retries first", abbreviate(.0))]
    Retries(BTreeSet<String>),
    #[error("these consumer groups have appeared since the switch began without a pause: {}. An election can \
             lose their retries. Run the command again, and it pauses them", abbreviate(.0))]
    NewConsumers(BTreeSet<String>),
    /// Follows the risks of a pause that the user has not asked for, and names the other choice.
    #[error(
        "the switch pauses consumers to protect the retries of {0}. The other choice is \
             --pause-consumers=false, which has no such risk, but can lose those retries"
    )]
    UnpausedRetries(String),
    #[error("these broadcasting consumer groups can forget their offsets in a pause, and then skip \
             messages: {}. Only Go's client and Java's of 4.9.8, or from 5.2.0 on, are known to keep them. \
             Upgrade these consumers, or add --accept-group GROUP for each group that may lose messages",
        abbreviate(.0))]
    Broadcasting(BTreeSet<String>),
    #[error(
        "the consumers behind the proxies cannot be seen, and a broadcasting one can skip messages after \
             a pause. Only Go's client and Java's of 4.9.8, or from 5.2.0 on, are known not to. Add \
             --accept-skipped-broadcasts if you have no others, or if they may lose messages"
    )]
    UnseenConsumers,
    #[error("the pause of consumers can hide the group from producers for {}, but the master discards an open \
             transaction after {} without one. Raise its transactionCheckMax, or shorten the pause, which \
             grows with --timeout and with the clients' poll interval",
        seconds(*hidden), seconds(*life))]
    Transactions { hidden: Duration, life: Duration },
    #[error(
        "the master has popConsumerKVServiceEnable=true, so no slave knows the messages that \
             pop consumers have not acknowledged, and an election loses them"
    )]
    PopState,
    #[error("the master has allAckInSyncStateSet=false, so it must store nothing for {}", seconds(*.0))]
    NotQuiet(Duration),
    #[error(
        "writes go on in spite of the drain, and an election could lose the last ones. They \
             may be retries, delayed messages, transactions, checkpoints of pop consumers, or \
             sends of clients that poll less often than --client-poll. \
             allAckInSyncStateSet=true on the brokers protects all but the retries"
    )]
    Writes,
    #[error(
        "these groups have a broker on {host}, but no controller: {}. Empty each first, as in: \
             {command}",
        abbreviate(groups)
    )]
    Uncontrolled {
        host: String,
        groups: BTreeSet<String>,
        command: String,
    },
}

fn joined(parts: &[impl Display]) -> String {
    Vec::from_iter(parts.iter().map(ToString::to_string)).join("; ")
}

/// The result of one step of a task: a value, or the reason why the task cannot go on.
pub(super) type Step<T = ()> = Result<T, Blocked>;

#[derive(Clone)]
pub(super) enum Blocked {
    /// Waiting for a response, another task or a timer.
    Pending,
    /// The step has failed, but may succeed when it is retried with fresh responses.
    Retryable(Error),
    Fatal(Error),
}

impl From<Error> for Blocked {
    fn from(error: Error) -> Self {
        Self::Retryable(error)
    }
}

impl Blocked {
    pub(super) fn context(self, wrap: impl FnOnce(Box<Error>) -> Error) -> Self {
        match self {
            Self::Pending => self,
            Self::Retryable(error) => Self::Retryable(wrap(error.into())),
            Self::Fatal(error) => Self::Fatal(wrap(error.into())),
        }
    }
}

pub(super) fn require(is_met: bool, error: impl FnOnce() -> Error) -> Step {
    is_met.ok_or_else(|| error().into())
}

pub(super) fn wait_until(is_met: bool) -> Step {
    is_met.ok_or(Blocked::Pending)
}

/// Separates `Pending` from real errors. Like `ready!`, `settled(step)?` returns early while the step is
/// pending. Otherwise it yields the step's `Result`.
pub(super) fn settled<T>(step: Step<T>) -> Step<Result<T, Error>> {
    match step {
        Ok(value) => Ok(Ok(value)),
        Err(Blocked::Pending) => Err(Blocked::Pending),
        Err(Blocked::Retryable(error) | Blocked::Fatal(error)) => Ok(Err(error)),
    }
}

/// Like `join_all` for steps: stays pending while any step is pending, and lets their requests run
/// concurrently. Then returns all values, or all retryable errors. A fatal error is returned at once.
pub(super) fn all<T>(steps: impl IntoIterator<Item = Step<T>>) -> Step<Vec<T>> {
    let (mut values, mut errors, mut is_pending) = (Vec::new(), Vec::new(), false);
    for step in steps {
        match step {
            Ok(value) => values.push(value),
            Err(Blocked::Pending) => is_pending = true,
            Err(Blocked::Retryable(error)) => errors.push(error),
            Err(fatal) => return Err(fatal),
        }
    }
    wait_until(!is_pending)?;
    require(errors.is_empty(), || Error::Several(errors))?;
    Ok(values)
}
