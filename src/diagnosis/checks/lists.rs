//! The findings that count topics, and name the first few. A report has the whole lists.

use super::finding::Finding;
use super::table::{self, Check};
use crate::diagnosis::phrases::{count, naming};

pub(crate) struct List {
    pub(crate) check: &'static Check,
    /// The key in the `lists` of a report.
    pub(crate) key: &'static str,
    /// What follows the number of names.
    one: &'static str,
    many: &'static str,
}

impl List {
    /// `None` if there are no `names`.
    pub(crate) fn finding(&self, names: &[&str]) -> Option<Finding> {
        let text = naming(&count(names.len(), self.one, self.many), names)?;
        Some(Finding::new(self.check, text))
    }
}

/// Defines a constant for each row, and the list of all.
macro_rules! lists {
    ($($name:ident: $check:ident, $key:literal, $one:literal, $many:literal;)+) => {
        $(pub(crate) const $name: &List = &List { check: table::$check, key: $key, one: $one, many: $many };)+
        pub(crate) const ALL: &[&List] = &[$($name),+];
    };
}

lists! {
    LOST_TOPICS: TOPIC_LOST, "lostTopics",
        "topic has lost its route", "topics have lost their routes";
    UNWRITABLE_TOPICS: TOPIC_UNWRITABLE, "unwritableTopics",
        "topic has no writable queue", "topics have no writable queue";
    PARTLY_WRITABLE_TOPICS: TOPIC_PARTLY_WRITABLE, "partlyWritableTopics",
        "ordered or static topic has queues to which sends fail", "ordered or static topics have queues to which sends fail";
    SILENT_TOPICS: MASTER_SILENT, "topicsOnSilentMasters",
        "topic has writable queues only on silent masters", "topics have writable queues only on silent masters";
    LATE_TOPICS: BROKER_LATE, "topicsOnLateMasters",
        "topic has writable queues only on late masters", "topics have writable queues only on late masters";
    READ_ONLY_TOPICS: TOPIC_READ_ONLY, "readOnlyTopics",
        "topic is read-only", "topics are read-only";
    UNREAD_TOPICS: QUEUES_UNREAD, "topicsWithUnreadQueues",
        "topic gets messages that no consumer reads", "topics get messages that no consumer reads";
    WRITE_ONLY_TOPICS: TOPIC_WRITE_ONLY, "writeOnlyTopics",
        "topic is write-only", "topics are write-only";
}
