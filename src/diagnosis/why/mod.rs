//! `/why`: whether clients can use a topic, and if not, why. The status page and `namesrv why` show
//! its sentences.

mod absent;
mod causes;
mod elections;
mod nearest;
mod repair;
mod routed;
pub(crate) mod sentence;

use std::collections::{BTreeMap, BTreeSet};
use std::iter::once;

use serde::{Deserialize, Serialize};

use super::checks::finding::Findings;
use super::checks::table::{self as check, Check};
use super::history::{self, Row};
use super::present::{Present, Scope};
use super::record::open::AbsentTopic;
use super::rules::assessment::Assessment;
use super::rules::brokers::rejected;
use super::rules::fact::Cause;
use super::words::statements;
use super::writable::choice::{Obstacle, Target};
use crate::collect::CollectTree as _;
use crate::session::client_stats::Report;
use crate::session::tally::AdminAction;
use sentence::{Dates, Sentence};

/// The default of [`Query::limit`].
const ROWS: usize = 100;
/// The route does not show what these checks find, so their findings are reasons too.
const UNSEEN: [&Check; 9] = [
    check::BROKER_CONFLICT,
    check::MASTER_DEPOSED,
    check::MASTER_OUTDATED,
    check::MASTER_SILENT,
    check::BROKER_LATE,
    check::MASTER_OVERDUE,
    check::SLAVE_LACKS_TOPICS,
    check::REPLICA_LACKS_TOPICS,
    check::SWITCH_INTERRUPTED,
];

/// An administrator's action that has succeeded.
#[derive(Clone, Debug)]
pub(crate) struct SentAction {
    pub(crate) action: AdminAction,
    /// Address and account, as [`sender`](super::phrases::sender) writes them.
    pub(crate) sender: String,
    /// Milliseconds since 1970.
    pub(crate) time: i64,
}

/// What an explanation reads beside the present.
pub(crate) struct Sources<'a> {
    /// Those of the topic.
    pub(crate) incidents: Vec<Row>,
    pub(crate) broker_incidents: Vec<Row>,
    /// Newest first.
    pub(crate) actions: Vec<SentAction>,
    pub(crate) clients: Report<'a>,
    /// Whether the reader may not see the addresses and accounts of administrators.
    pub(crate) hides_senders: bool,
}

/// When and how a topic lost its route.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Absence<'a> {
    /// Milliseconds since 1970.
    time: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_broker_name: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted_by: Option<&'a str>,
}

impl<'a> Absence<'a> {
    pub(crate) fn of(topic: AbsentTopic<'a>) -> Self {
        Self {
            time: topic.time,
            last_broker_name: topic.broker_name(),
            deleted_by: topic.fate.deleted_by(),
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Query {
    pub(crate) topic: String,
    /// Explains the route that a client in zone mode gets.
    pub(crate) zone: Option<String>,
    /// The maximum number of rows in [`Explanation::queues`] and [`Explanation::targets`]. Above its default,
    /// it also limits [`Explanation::commands`].
    pub(crate) limit: Option<usize>,
}

impl Query {
    pub(crate) fn validate(&self, limit: usize) -> Result<(), String> {
        if self.topic.is_empty() || self.topic.len() > limit {
            return Err(format!("topic must be a name of 1 to {limit} bytes"));
        }
        Ok(())
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Verdict {
    #[default]
    Ok,
    NeverSeen,
    /// The topic's last broker has left without unregistering.
    Lost,
    Deleted,
    /// The topic's last broker has unregistered, or no longer lists the topic.
    Removed,
    Unwritable,
    /// Producers also choose queues to which sends fail.
    PartlyWritable,
    HiddenByZone,
    HiddenByDrain,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Explanation<'a> {
    topic: &'a str,
    verdict: Verdict,
    summary: Sentence,
    reasons: Vec<Sentence>,
    /// One entry for the summary, and one for each reason.
    dates: Vec<Option<Dates>>,
    /// The shell commands that the last reason introduces.
    commands: Vec<String>,
    /// The failed health checks that concern the topic or its brokers.
    checks: Findings,
    /// Topics with similar names. Empty unless the verdict is [`Verdict::NeverSeen`].
    nearest: Vec<&'a str>,
    #[serde(flatten)]
    absence: Option<Absence<'a>>,
    /// The number of broker names with queues of the topic.
    brokers: usize,
    /// One row for each broker name. Rows that producers cannot write to come first.
    queues: Vec<Queues<'a>>,
    /// The queues that producers choose, by broker name.
    targets: BTreeMap<&'a str, Target>,
    /// Those of the topic and of its brokers within the last day.
    incidents: Vec<Row>,
}

/// The queues of a topic at one broker name, as they are registered.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Queues<'a> {
    broker_name: &'a str,
    broker_addrs: BTreeMap<i64, &'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    zone_name: Option<&'a str>,
    perm: i32,
    read_queues: i32,
    write_queues: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    obstacle: Option<Obstacle>,
    /// `None` if the request has no zone.
    #[serde(skip_serializing_if = "Option::is_none")]
    is_in_zone: Option<bool>,
}

impl<'a> Explanation<'a> {
    fn new(topic: &'a str, verdict: Verdict, summary: impl Into<Sentence>) -> Self {
        Self {
            topic,
            verdict,
            summary: summary.into(),
            ..Self::default()
        }
    }

    fn with(mut self, reasons: impl IntoIterator<Item: Into<Sentence>>) -> Self {
        self.reasons.extend(reasons.into_iter().map(Into::into));
        self
    }

    /// The causes that the route does not show. `holders` are the topic's broker names.
    fn unseen_causes(&self, present: &Present, holders: &BTreeSet<&str>) -> Vec<String> {
        let mut causes = Vec::new();
        // A topic may be absent because the tables were too full to take its registration.
        if [Verdict::NeverSeen, Verdict::Lost, Verdict::Removed].contains(&self.verdict) {
            causes.clone_from(&present.facts.full_tables);
        }
        // The topics of a broker without a master in the tables are unknown, so it may have this one.
        let may_have_topic = |name: &str| {
            !present.snapshot.has_master(name)
                || holders.contains(name)
                || self.verdict == Verdict::NeverSeen
        };
        let rejected = rejected(present, may_have_topic);
        let rejected = statements(present, &rejected);
        let checks = self.checks.0.iter();
        let unseen = checks.filter(|it| UNSEEN.iter().any(|check| it.is(check)));
        causes.extend(
            rejected
                .iter()
                .map(|it| &it.finding)
                .chain(unseen)
                .map(|it| it.text.clone()),
        );
        causes
    }
}

pub(crate) async fn explain<'a>(
    present: &'a Present,
    query: &'a Query,
    sources: Sources<'_>,
) -> Explanation<'a> {
    let (snapshot, topic) = (&present.snapshot, &*query.topic);
    let holders = snapshot.queues_of(topic).map(|(group, _)| &*group.name);
    let vanished = present.open.absent_topic(topic);
    let holders: BTreeSet<_> = holders
        .chain(vanished.and_then(|it| it.broker_name()))
        .chain(history::departed(&present.open, topic))
        .collect_tree();
    let assessment = Assessment::within(present, Scope::Topic(topic, &holders)).await;
    let mut explanation = if let Some(id) = snapshot.topic_id(topic) {
        routed::explain(&assessment.doubtful_masters(), present, query, id, &sources)
    } else if let Some(vanished) = vanished {
        absent::vanished(present, vanished, sources.hides_senders)
    } else if let Some(forgotten) = absent::forgotten(topic, &sources.incidents) {
        forgotten
    } else {
        absent::never_seen(present, topic).await
    };
    explanation.checks = assessment.findings();
    if (assessment.facts.iter()).any(|it| matches!(it.cause, Cause::Conflict(_))) {
        explanation
            .summary
            .push(" A conflict between brokers can strand its messages.");
    }
    let unseen = explanation.unseen_causes(present, &holders);
    (explanation.reasons).splice(..0, unseen.into_iter().map(Into::into));
    let mut reasons = Vec::new();
    if explanation.verdict != Verdict::Ok {
        reasons.extend(causes::earlier_cause(&sources.incidents));
    }
    if explanation.brokers == 0 {
        reasons.extend(absent::prospects(present, topic));
    }
    let is_lost = explanation.verdict == Verdict::Lost;
    reasons.extend(elections::reasons(present, &holders, is_lost));
    let max_commands = query.limit.unwrap_or_default().max(ROWS);
    if let Some(repair) = repair::plan(present, topic, max_commands) {
        reasons.extend(repair.reasons);
        explanation.commands = repair.commands;
    }
    let mut explanation = explanation.with(reasons);
    let sentences = once(&explanation.summary).chain(&explanation.reasons);
    explanation.dates = sentences.map(|it| it.dates.clone()).collect();
    explanation.incidents = history::join(sources.incidents, sources.broker_incidents);
    explanation
}
