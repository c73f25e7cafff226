//! The brokers and topics that each finding is about. The lists take their marks and the parameter `check=` from
//! here, so they agree with `/status`.

use std::collections::{BTreeMap, HashMap};

use serde::{Deserialize, Serialize, Serializer};

use super::json::Pieces;
use crate::collect::CollectTree as _;
use crate::diagnosis::checks::finding::{Failing, Finding};
use crate::diagnosis::checks::table::{self, BROKER_MISSING, Check, Severity, TOPIC_LOST};
use crate::diagnosis::present::Present;
use crate::diagnosis::rules::assessment::Assessment;
use crate::route::Name;
use crate::route::read::inventory::Shortfall;
use crate::route::snapshot::{Snapshot, WALK_UNITS};
use crate::route::topics::records::{bit_of, page_of};
use crate::route::topics::set::TopicSet;
use crate::wire::model::MASTER_ID;
use crate::wire::pace::Pace;

/// The checks whose findings name the topics that a broker lacks.
const OF_SHORTFALLS: [&Check; 3] = [
    table::MASTER_LACKS_TOPICS,
    table::SLAVE_LACKS_TOPICS,
    table::REPLICA_LACKS_TOPICS,
];
/// The key of the finding about broker names without any broker.
const GONE: &str = "gone";

/// `CODE` selects the findings of a check, and `CODE:KEY` one of them. The key is usually one of the finding's
/// brokers. That broker may recover before the others, so a key without a finding selects the whole check.
#[derive(Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Selector {
    code: String,
    key: Option<String>,
}

#[derive(Default)]
pub(super) struct Subjects {
    entries: Vec<Entry>,
    /// For each broker name: the index of an entry, and the address unless it is about the whole name.
    brokers: HashMap<Name, Vec<(usize, Option<Name>)>>,
    /// The index of an entry, and its topics that have a route.
    topics: Vec<(usize, TopicSet)>,
}

struct Entry {
    finding: Finding,
    is_selected: bool,
}

/// The findings about one row. In JSON, it is a list of codes with their severities.
#[derive(Default)]
pub(super) struct Marks<'a>(Vec<&'a Entry>);

/// A finding lists its brokers itself, but leaves longer lists to the [`Assessment`].
enum About<'a> {
    Brokers(&'a [Failing]),
    /// Broker names without any broker.
    Gone(&'a [&'a str]),
    Topics(&'a [&'a str]),
    Nothing,
}

impl TryFrom<String> for Selector {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let (code, key) = match text.split_once(':') {
            Some((code, key)) => (code, Some(key.to_owned())),
            None => (&*text, None),
        };
        let check = table::find(code).ok_or("no health check has this code")?;
        Ok(Self {
            code: check.code.to_owned(),
            key,
        })
    }
}

impl Selector {
    fn names(&self, finding: &Finding, about: &About<'_>) -> bool {
        let has_key = |key: &str| match about {
            About::Brokers(brokers) => brokers.iter().any(|it| key_of(it) == key),
            About::Gone(_) => key == GONE,
            About::Topics(_) | About::Nothing => false,
        };
        finding.code == self.code && self.key.as_deref().is_some_and(has_key)
    }
}

fn key_of(broker: &Failing) -> &str {
    broker.addr.as_ref().unwrap_or(&broker.broker_name)
}

impl<'a> About<'a> {
    fn of(finding: &'a Finding, assessment: &'a Assessment<'_>) -> Self {
        if !finding.subjects.is_empty() {
            return Self::Brokers(&finding.subjects);
        }
        let mut lists = assessment.lists.iter();
        match lists.find(|(list, names)| finding.is(list.check) && !names.is_empty()) {
            Some((_, names)) if finding.is(BROKER_MISSING) => Self::Gone(names),
            Some((_, names)) => Self::Topics(names),
            None => Self::Nothing,
        }
    }
}

/// For the text of each finding, the part of the status page that lists its subjects.
pub(super) fn links<'a>(assessment: &'a Assessment<'_>) -> BTreeMap<&'a str, String> {
    let findings = &assessment.findings.0;
    let mut counts = HashMap::<&str, usize>::new();
    for finding in findings.iter().filter(|it| !it.subjects.is_empty()) {
        *counts.entry(&finding.code).or_default() += 1;
    }
    let link = |finding: &'a Finding| {
        let code = &*finding.code;
        let own = table::find(code).map(|check| check.link);
        let own = own.filter(|it| !it.is_empty()).unwrap_or("#brokers");
        let list = own.split_once('/').map_or(own, |(list, _)| list);
        let link = match About::of(finding, assessment) {
            About::Brokers([first, ..]) if counts[code] > 1 => {
                format!("{list}/{code}:{}", percent_encoded(key_of(first)))
            }
            About::Brokers(_) => format!("{list}/{code}"),
            About::Gone(_) => format!("{list}/{code}:{GONE}"),
            About::Topics(_) => format!("#topics/{code}"),
            About::Nothing => (own != "#brokers").then_some(own)?.to_owned(),
        };
        Some((&*finding.text, link))
    };
    findings.iter().filter_map(link).collect_tree()
}

fn percent_encoded(text: &str) -> String {
    let encode = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}

impl Subjects {
    pub(super) async fn of_brokers(present: &Present, selector: Option<&Selector>) -> Self {
        let assessment = Assessment::of(present).await;
        let mut subjects = Self::new(&assessment, selector);
        for (index, finding) in assessment.findings.0.iter().enumerate() {
            match About::of(finding, &assessment) {
                About::Brokers(brokers) => {
                    for broker in brokers {
                        let addrs = addrs_of(broker, &finding.code, &present.snapshot);
                        subjects.add_brokers(index, &broker.broker_name, addrs);
                    }
                }
                About::Gone(names) => {
                    let missing = assessment.missing_brokers.iter();
                    for broker in missing.filter(|it| names.binary_search(&&*it.name).is_ok()) {
                        subjects.add_brokers(index, &broker.name, vec![Some(broker.addr.clone())]);
                    }
                }
                About::Topics(_) | About::Nothing => {}
            }
        }
        subjects
    }

    pub(super) async fn of_topics(present: &Present, selector: Option<&Selector>) -> Self {
        let (assessment, pace) = (Assessment::of(present).await, Pace::default());
        let snapshot = &*present.snapshot;
        let mut subjects = Self::new(&assessment, selector);
        let shortfalls = assessment.shortfalls.iter().map(|it| {
            let key = (&it.broker.group.name, Some(&it.broker.member.addr));
            (key, it)
        });
        let shortfalls: HashMap<_, _> = shortfalls.collect();
        for (index, finding) in assessment.findings.0.iter().enumerate() {
            let mut topics = TopicSet::default();
            match About::of(finding, &assessment) {
                About::Topics(names) => add_named(&mut topics, names, snapshot, &pace).await,
                About::Brokers(brokers)
                    if OF_SHORTFALLS.iter().any(|it| it.code == finding.code) =>
                {
                    let keys = brokers.iter().map(|it| (&it.broker_name, it.addr.as_ref()));
                    for shortfall in keys.filter_map(|key| shortfalls.get(&key)) {
                        add_lacking(&mut topics, shortfall, snapshot, &pace).await;
                    }
                }
                _ => {}
            }
            if !topics.is_empty() {
                subjects.topics.push((index, topics));
            }
        }
        subjects
    }

    fn new(assessment: &Assessment<'_>, selector: Option<&Selector>) -> Self {
        let findings = &assessment.findings.0;
        let is_named = |finding: &Finding| {
            selector.is_some_and(|it| it.names(finding, &About::of(finding, assessment)))
        };
        let whole_check = selector.filter(|_| !findings.iter().any(is_named));
        let entry = |finding: &Finding| Entry {
            finding: finding.clone(),
            is_selected: is_named(finding) || whole_check.is_some_and(|it| it.code == finding.code),
        };
        Self {
            entries: findings.iter().map(entry).collect(),
            ..Self::default()
        }
    }

    fn add_brokers(&mut self, index: usize, name: &Name, addrs: Vec<Option<Name>>) {
        let known = self.brokers.entry(name.clone()).or_default();
        known.extend(addrs.into_iter().map(|addr| (index, addr)));
    }

    /// Without `addr`, those of all brokers of the name.
    pub(super) fn broker(&self, name: &str, addr: Option<&str>) -> Marks<'_> {
        let all = self.brokers.get(name).into_iter().flatten();
        let own = all.filter(|(_, own)| addr.is_none() || own.is_none() || own.as_deref() == addr);
        Marks(own.map(|(index, _)| &self.entries[*index]).collect())
    }

    pub(super) fn topic(&self, id: u32) -> Marks<'_> {
        let own = self.topics.iter().filter(|(_, topics)| has(topics, id));
        Marks(own.map(|(index, _)| &self.entries[*index]).collect())
    }

    /// Those of each topic that has lost its route.
    pub(super) fn lost_topics(&self) -> Marks<'_> {
        let entries = self.entries.iter();
        Marks(Vec::from_iter(
            entries.filter(|it| it.finding.code == TOPIC_LOST.code),
        ))
    }

    /// The broker names of the selected findings, sorted.
    pub(super) fn selected_names(&self) -> Vec<&str> {
        let names = self.brokers.keys().map(|name| &**name);
        let mut names = Vec::from_iter(names.filter(|name| self.broker(name, None).is_selected()));
        names.sort_unstable();
        names
    }

    /// Has the next table say which findings it shows.
    pub(super) fn add_selected(&self, pieces: &mut Pieces) -> Option<()> {
        let selected = self.entries.iter().filter(|it| it.is_selected);
        pieces.add_field("findings", &Vec::from_iter(selected.map(|it| &it.finding)))
    }
}

/// A finding about a broker name marks its live brokers, or only its master if the check is one of masters.
fn addrs_of(broker: &Failing, code: &str, snapshot: &Snapshot) -> Vec<Option<Name>> {
    let group = snapshot.group_named(&broker.broker_name);
    let Some(group) = group.filter(|_| broker.addr.is_none()) else {
        return vec![broker.addr.clone()];
    };
    let wants_master = code.starts_with("MASTER_") && group.has_master();
    let members = group.members.iter();
    let members = members.filter(|it| !wants_master || it.id == MASTER_ID);
    members.map(|it| Some(it.addr.clone())).collect()
}

fn has(topics: &TopicSet, id: u32) -> bool {
    topics.of_page(page_of(id)) & bit_of(id) != 0
}

async fn add_named(topics: &mut TopicSet, names: &[&str], snapshot: &Snapshot, pace: &Pace) {
    for id in names.iter().filter_map(|name| snapshot.topic_id(name)) {
        topics.insert(page_of(id), bit_of(id));
        pace.step(WALK_UNITS).await;
    }
}

/// The shortfall's own list of names may be cut, so this reads the broker's omissions.
async fn add_lacking(
    topics: &mut TopicSet,
    Shortfall { broker, .. }: &Shortfall<'_>,
    snapshot: &Snapshot,
    pace: &Pace,
) {
    let (lacked, _) = snapshot.lacked_by(broker.live).unwrap_or_default();
    let counts = |name: &str| snapshot.lacks(broker, name).is_some();
    for id in lacked.ids() {
        if !has(topics, id) && snapshot.topic_name(id).is_some_and(counts) {
            topics.insert(page_of(id), bit_of(id));
        }
        pace.step(WALK_UNITS).await;
    }
}

impl Marks<'_> {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn has(&self, check: &Check) -> bool {
        self.0.iter().any(|it| it.finding.code == check.code)
    }

    pub(super) fn has_problem(&self) -> bool {
        (self.0.iter()).any(|it| it.finding.severity == Severity::Problem)
    }

    pub(super) fn is_selected(&self) -> bool {
        self.0.iter().any(|it| it.is_selected)
    }
}

impl Serialize for Marks<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Mark<'a> {
            code: &'a str,
            severity: Severity,
        }
        let findings = self.0.iter().map(|it| &it.finding);
        let by_code: BTreeMap<_, _> = findings.map(|it| (&*it.code, it.severity)).collect_tree();
        let marks = by_code.into_iter();
        serializer.collect_seq(marks.map(|(code, severity)| Mark { code, severity }))
    }
}
