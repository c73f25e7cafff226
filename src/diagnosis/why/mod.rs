//! `/why`: whether clients can use a topic, and if not, why. The status page and `namesrv why` show
//! its sentences.

mod absent;
mod causes;
mod elections;
mod nearest;
mod routed;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::checks::finding::{Finding, Findings};
use super::checks::table as check;
use super::history::Row;
use super::incident::Fate;
use super::phrases::few;
use super::present::{Present, Scope};
use super::record::open::AbsentTopic;
use super::rules::assessment::Assessment;
use super::writable::choice::{Obstacle, Target};
use crate::collect::CollectTree as _;
use crate::route::read::purpose::Purpose;
use crate::session::client_stats::Report;
use crate::session::tally::AdminAction;

/// The default of [`Query::limit`].
const ROWS: usize = 100;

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
    /// The maximum number of rows in [`Explanation::queues`] and [`Explanation::targets`].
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

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Verdict {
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

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Explanation<'a> {
    topic: &'a str,
    verdict: Verdict,
    summary: String,
    reasons: Vec<String>,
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
    /// Those of the last day: the open ones first, and then the latest.
    incidents: Vec<Row>,
    /// The topic's broker names without a master. For a lost topic, its last broker name.
    #[serde(skip)]
    without_master: Vec<&'a str>,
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
    fn new(topic: &'a str, verdict: Verdict, summary: String) -> Self {
        Self {
            topic,
            verdict,
            summary,
            reasons: Vec::new(),
            checks: Findings::default(),
            nearest: Vec::new(),
            absence: None,
            brokers: 0,
            queues: Vec::new(),
            targets: BTreeMap::new(),
            incidents: Vec::new(),
            without_master: Vec::new(),
        }
    }

    /// Adds the failed checks. Those that the route does not show become reasons too.
    fn add_checks(&mut self, assessment: Assessment<'_>) {
        let unseen = [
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
        self.checks = assessment.findings;
        let found = self
            .checks
            .0
            .iter()
            .filter(|it| unseen.iter().any(|check| check.code == it.code));
        self.reasons.splice(..0, found.map(|it| it.text.clone()));
        let is_conflict =
            |it: &Finding| it.is(check::BROKER_CONFLICT) || it.is(check::MASTER_DEPOSED);
        if self.checks.0.iter().any(is_conflict) {
            self.summary += " A conflict between brokers can strand its messages.";
        }
    }

    /// If this server has a controller, adds its explanation for each missing or silent master.
    fn add_elections(&mut self, present: &Present, holders: &BTreeSet<&str>) {
        if let Some((summary, report)) = &present.facts.controller {
            self.reasons.extend(elections::reasons(
                &self.without_master,
                holders,
                summary,
                report,
            ));
        }
    }

    /// A topic may be absent because the tables were too full to take its registration. So warnings about
    /// full tables go before all other reasons.
    fn add_full_tables(&mut self, present: &Present) {
        if matches!(
            self.verdict,
            Verdict::NeverSeen | Verdict::Lost | Verdict::Removed
        ) {
            let warnings = present.facts.full_tables.iter().cloned();
            self.reasons.splice(..0, warnings);
        }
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
        .collect_tree();
    let assessment = Assessment::within(present, Scope::Topic(topic, &holders)).await;
    let mut explanation = if let Some(id) = snapshot.topic_id(topic) {
        routed::explain(&assessment.doubtful_masters, present, query, id, &sources)
    } else if let Some(vanished) = vanished {
        let mut explanation = absent::vanished(present, vanished, sources.hides_senders);
        if let (Verdict::Lost, Fate::BrokerLeft(broker, _)) = (explanation.verdict, vanished.fate) {
            explanation.without_master.push(broker);
        }
        explanation
    } else if let Some(forgotten) = absent::forgotten(topic, &sources.incidents) {
        forgotten
    } else {
        absent::never_seen(present, topic).await
    };
    if explanation.verdict != Verdict::Ok {
        explanation
            .reasons
            .extend(causes::earlier_cause(&sources.incidents));
    }
    explanation.add_checks(assessment);
    // The topics of a broker without a master in the tables are unknown, so it may have this one.
    let may_have_topic = |name: &str| {
        snapshot
            .group_named(name)
            .is_none_or(|group| !group.has_master())
            || holders.contains(name)
            || explanation.verdict == Verdict::NeverSeen
    };
    let rejected = present.rejected.findings(may_have_topic);
    explanation
        .reasons
        .splice(..0, rejected.into_iter().map(|it| it.text));
    if explanation.brokers == 0
        && let Some(reason) = present.facts.not_ready
    {
        let reason = format!("This server is not ready: {reason}.");
        explanation.reasons.push(reason);
    }
    let creators = Vec::from_iter(causes::auto_creators(snapshot));
    if explanation.brokers == 0
        && !creators.is_empty()
        && snapshot.purpose_of(topic) == Purpose::Application
        && !topic.starts_with('%')
    {
        let reason = "With autoCreateTopicEnable, a producer's first send creates the topic, without any old messages";
        explanation
            .reasons
            .push(format!("{reason}: {}.", few(&creators)));
    }
    explanation.add_elections(present, &holders);
    explanation.add_full_tables(present);
    explanation.incidents = sources.incidents;
    explanation
}
