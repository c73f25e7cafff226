//! The rule of the health checks of a topic that has a route.

use smallvec::SmallVec;

use super::watches::{Silence, Watch};
use crate::diagnosis::faults::Fault;
use crate::diagnosis::incident::Cause;
use crate::diagnosis::writable::choice::{Choice, Holder, Obstacle, Rule};
use crate::diagnosis::writable::{is_listed, route_of};
use crate::route::Name;
use crate::route::read::purpose::Purpose;
use crate::route::snapshot::Snapshot;
use crate::route::topics::records::{Mask, bit_of};
use crate::wire::model::QueueShape;

const LACKS: &str = "the master does not have them";

/// A Bloom filter of groups, with one bit for each.
pub(super) type GroupFilter = u16;

/// Queues of one shape that some topics of a page have at one group.
pub(super) struct Queues<'a> {
    topics: Mask,
    /// Those of the topics that the master lacks, and that it is newly known to lack.
    lacking: Mask,
    newly_lacking: Mask,
    never_listed: Mask,
    holder: Holder<'a>,
    watch: &'a Watch,
    group: GroupFilter,
}

/// A topic with its queues.
pub(super) struct Topic<'a> {
    name: &'a str,
    bit: Mask,
    queues: SmallVec<&'a Queues<'a>, 16>,
    /// `None` if the permissions decide where producers write.
    choice: Option<Choice<'a>>,
    /// Whether it had an outage when it was last examined, and the cause if the record has it.
    had_outage: bool,
    last_cause: Option<Cause>,
}

/// The groups that would take a topic's messages, if all masters responded and had the topic.
#[derive(Default)]
pub(super) struct Service<'a> {
    /// Those that really take them, and the one that has changed last.
    pub(super) serving: usize,
    pub(super) newest: Option<&'a Watch>,
    pub(super) serving_groups: GroupFilter,
    /// Those that are newly known to have stopped earlier.
    pub(super) newly_stopped: usize,
    pub(super) newly_stopped_groups: GroupFilter,
    /// When the last of the others stopped.
    pub(super) stopped: Option<i64>,
    /// Those that may take them. They have not listed the topic yet, but may do so in their next part.
    unproven: usize,
    suspects: usize,
    late: usize,
}

impl<'a> Queues<'a> {
    pub(super) fn new(
        (page, topics): (u32, Mask),
        queues: QueueShape,
        group: u32,
        watch: &'a Watch,
    ) -> Self {
        Self {
            topics,
            lacking: watch.lacking.of_page(page),
            newly_lacking: watch.newly_lacking.of_page(page),
            never_listed: watch.never_listed.of_page(page),
            holder: Holder {
                name: &watch.name,
                queues,
                has_master: watch.service.has_master,
                zone: None,
                drain: watch.service.drain,
                is_silent: false,
                lacks_topic: false,
            },
            watch,
            group: 1 << (group % GroupFilter::BITS),
        }
    }
}

impl<'a> Topic<'a> {
    pub(super) fn new(
        id: u32,
        name: &'a str,
        of_page: &'a [Queues<'a>],
        snapshot: &'a Snapshot,
    ) -> Self {
        let bit = bit_of(id);
        Self {
            name,
            bit,
            queues: of_page.iter().filter(|it| it.topics & bit != 0).collect(),
            choice: is_listed(snapshot, name)
                .then(|| route_of(snapshot, name, id, None).choice(None)),
            had_outage: false,
            last_cause: None,
        }
    }

    pub(super) fn with_outage(self, last_cause: Option<Cause>) -> Self {
        Self {
            had_outage: true,
            last_cause,
            ..self
        }
    }

    /// An outage needs proof that the master lacks the topic, but only a master that lists the topic ends one.
    fn lacks(&self, queues: &Queues<'_>) -> bool {
        let is_blamed = |cause: &Cause| matches!(cause, Cause::Blocked(name, why) if *name == queues.watch.name && why == LACKS);
        queues.lacking & self.bit != 0
            || self.had_outage && queues.never_listed & self.bit != 0
            || queues.watch.service.master_conn.is_none()
                && self.last_cause.as_ref().is_some_and(is_blamed)
    }

    /// The number of queues that producers choose there and that exist, or why there is none.
    fn chosen(&self, queues: &Queues<'_>) -> Result<u64, Obstacle> {
        let Some(choice) = &self.choice else {
            let count = queues.holder.queues.write_queues.max(0) as u64;
            return queues.holder.obstacle().map_or(Ok(count), Err);
        };
        let target = choice.at(queues.holder.name);
        match target.obstacle {
            Some(Obstacle::MissingTopic | Obstacle::Silent) => Ok(target.chosen),
            Some(obstacle) if target.writable == 0 => Err(obstacle),
            _ => Ok(target.writable),
        }
    }

    /// `added` has groups that began to take the topic's messages at that time, if their masters were still running.
    pub(super) fn service(&self, added: (GroupFilter, i64)) -> Service<'a> {
        let mut service = Service::default();
        for queues in self.queues.iter().filter(|it| self.chosen(it).is_ok()) {
            let (watch, has_listed) = (queues.watch, queues.never_listed & self.bit == 0);
            let (since, is_new) = match watch.service.silence {
                _ if self.lacks(queues) => (
                    if has_listed {
                        watch.lacking_since
                    } else {
                        i64::MIN
                    },
                    queues.newly_lacking & self.bit != 0,
                ),
                Some(silence) => {
                    service.suspects += usize::from(silence == Silence::Suspect);
                    service.late += usize::from(silence == Silence::Late);
                    (watch.silent_since, watch.is_newly_silent)
                }
                None if !has_listed => {
                    service.unproven += 1;
                    continue;
                }
                None => {
                    service.serving += 1;
                    service.serving_groups |= queues.group;
                    let newer = service.newest.filter(|it| it.changed >= watch.changed);
                    service.newest = newer.or(Some(watch));
                    continue;
                }
            };
            if is_new {
                service.newly_stopped += 1;
                service.newly_stopped_groups |= queues.group;
            }
            let has_served = added.0 & queues.group == 0 || since >= added.1;
            service.stopped = service
                .stopped
                .max(Some(if has_served { since } else { i64::MIN }));
        }
        service
    }

    /// Whether any queues are writable as they are registered.
    pub(super) fn has_writable_queues(&self) -> bool {
        self.queues.iter().any(|it| it.holder.queues.is_writable())
    }

    /// `is_bereft` tells that the topic's writable queues have left with a broker that is still gone.
    pub(super) fn faults(
        &self,
        service: &Service<'_>,
        is_bereft: bool,
        snapshot: &Snapshot,
    ) -> SmallVec<Fault, 3> {
        let mut faults = SmallVec::new();
        let responding = service.serving + service.unproven;
        let is_writable = responding + service.suspects + service.late > 0;
        let fails_partly = is_writable
            && self
                .choice
                .as_ref()
                .is_some_and(|it| it.failing_queues() > 0);
        let has_unread_queues = self.unread_queues().is_some();
        if responding > 0 && !fails_partly && !has_unread_queues {
            return faults;
        }
        let purpose = snapshot.purpose_of(self.name);
        let is_application = purpose == Purpose::Application;
        if !purpose.has_producers() {
            return faults;
        }
        faults.extend(match (responding, is_writable) {
            (1.., _) => None,
            (0, true) if service.late == 0 => Some(Fault::Silent),
            (0, true) => Some(Fault::Late),
            _ if !is_bereft && self.is_configured_read_only(is_application) => {
                is_application.then_some(Fault::ReadOnly)
            }
            _ if is_application => Some(Fault::Unwritable),
            _ => Some(Fault::BuiltInUnwritable),
        });
        faults.extend(fails_partly.then_some(Fault::PartlyWritable));
        if has_unread_queues && is_application {
            let is_readable = self.queues.iter().any(|it| it.holder.readable_queues() > 0);
            faults.push(if is_readable {
                Fault::Unread
            } else {
                Fault::WriteOnly
            });
        }
        faults
    }

    fn is_configured_read_only(&self, is_application: bool) -> bool {
        let is_configured = |queues: &&Queues<'_>| {
            let service = queues.watch.service;
            service.has_master && !service.is_protected && !queues.holder.queues.is_writable()
                // Brokers drop a built-in topic when its feature is turned off.
                || !is_application && self.lacks(queues)
        };
        self.choice
            .as_ref()
            .is_none_or(|it| it.rule == Rule::Permissions)
            && self.queues.iter().all(is_configured)
    }

    fn unread_queues(&self) -> Option<&Queues<'a>> {
        self.queues.iter().copied().find(|it| match &self.choice {
            Some(choice) => choice.has_unread_queues(&it.holder),
            None => {
                !self.lacks(it)
                    && self
                        .chosen(it)
                        .is_ok_and(|count| count > it.holder.readable_queues())
            }
        })
    }

    fn why_blocked(&self, queues: &Queues<'_>) -> &'static str {
        match self.chosen(queues) {
            Ok(_) if self.lacks(queues) => LACKS,
            Ok(_) => "the master is silent",
            Err(Obstacle::NoMaster) => "the broker has no master",
            Err(Obstacle::Drained | Obstacle::Hidden) => "the broker is drained",
            Err(Obstacle::ReadOnly) => "the queues lack the write permission",
            Err(Obstacle::NoWriteQueues) => "the broker has no write queues of them",
            Err(_) => "producers choose no queue that exists; run namesrv why",
        }
    }

    /// Whether the broker name that an outage blames still has that obstacle.
    pub(super) fn still_has(&self, cause: &Cause) -> bool {
        let Cause::Blocked(name, why) = cause else {
            return false;
        };
        self.queues
            .iter()
            .any(|it| it.watch.name == *name && self.why_blocked(it) == why)
    }

    /// An outage blames the group that was the last to change.
    pub(super) fn cause_of(&self, fault: Fault) -> Cause {
        let blocked = |name: &Name, why: &'static str| Cause::Blocked(name.clone(), why.into());
        let cause = match fault {
            Fault::PartlyWritable => {
                let mut targets = self.choice.iter().flat_map(|it| &it.targets);
                let failing = targets.find(|(_, it)| it.writable < it.chosen);
                failing.map(|(name, _)| blocked(&Name::from(*name), "sends to some queues fail"))
            }
            Fault::Unread | Fault::WriteOnly => {
                let unread = self.unread_queues();
                unread.map(|it| {
                    blocked(
                        &it.watch.name,
                        "it has more write queues than readable ones",
                    )
                })
            }
            _ => {
                let is_silence = matches!(fault, Fault::Silent | Fault::Late);
                let last = self.queues.iter().max_by_key(|it| match self.chosen(it) {
                    Ok(_) => (true, is_silence && !self.lacks(it), it.watch.changed),
                    Err(obstacle) => (obstacle != Obstacle::NotChosen, false, it.watch.changed),
                });
                last.map(|it| blocked(&it.watch.name, self.why_blocked(it)))
            }
        };
        cause.unwrap_or_else(|| Cause::Text("run namesrv why".into()))
    }
}
