//! The last events of the log, for the status page.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

use chrono::Utc;
use crossbeam::queue::ArrayQueue;
use serde::Serialize;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

use crate::collect::CollectTree as _;
use crate::diagnosis::lines::{Class, Line};
use crate::diagnosis::phrases::NAMES;
use crate::diagnosis::why::SentAction;
use crate::route::Name;

/// Target of log lines that the status page does not show: they list existing entries, or repeat
/// another event.
pub(crate) const LOG_ONLY: &str = "log_only";

/// Events for the HTTP thread, which collects them every few seconds. If there are too many of a kind,
/// its oldest are dropped.
static LOGGED: LazyLock<[ArrayQueue<LogEvent>; KINDS]> =
    LazyLock::new(|| std::array::from_fn(|_| ArrayQueue::new(EVENTS_OF_KIND)));

pub(crate) const EVENTS_OF_KIND: usize = 200;
pub(crate) const KINDS: usize = Kind::Routine as usize + 1;

/// Events of one kind never push out those of another.
#[derive(Clone, Copy, Debug, Default, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    #[default]
    Ordinary,
    Warning,
    /// The queues of an application's topics have changed.
    Change,
    /// New topics, and changes of those that RocketMQ manages.
    Routine,
}

/// One line of the log.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LogEvent {
    /// Milliseconds since 1970.
    pub(crate) time: i64,
    pub(crate) kind: Kind,
    is_warning: bool,
    message: String,
    fields: BTreeMap<&'static str, String>,
    /// The names that `fields` abbreviate.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) topics: Vec<Name>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) brokers: Vec<Name>,
    #[serde(skip)]
    pub(crate) sent_action: Option<SentAction>,
}

impl LogEvent {
    pub(crate) fn new(
        time: i64,
        message: &str,
        fields: impl IntoIterator<Item = (&'static str, String)>,
    ) -> Self {
        Self {
            time,
            message: message.to_owned(),
            fields: fields.into_iter().collect_tree(),
            ..Self::default()
        }
    }
}

/// The events since the last call, those of each kind oldest first.
pub(crate) fn take() -> impl Iterator<Item = LogEvent> {
    let queues = LOGGED.iter();
    queues.flat_map(|queue| std::iter::from_fn(|| queue.pop()))
}

/// Adds an event that the log lacks, or has in other words.
pub(crate) fn add(event: LogEvent) {
    LOGGED[event.kind as usize].force_push(event);
}

/// Adds a line of the monitor, unless it is about an incident. The status page reads those from the record.
pub(super) fn add_line(line: Line) {
    let kind = match line.class {
        Class::Incident => return,
        Class::Change => Kind::Change,
        Class::Addition | Class::Routine => Kind::Routine,
    };
    let event = LogEvent::new(line.time, line.message, line.fields(NAMES));
    add(LogEvent {
        kind,
        topics: line.topics,
        brokers: line.brokers,
        ..event
    });
}

/// Keeps each event of the log until [`take`].
pub(super) struct KeepRecent;

impl<S: Subscriber> Layer<S> for KeepRecent {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if event.metadata().target() == LOG_ONLY {
            return;
        }
        let mut logged = LogEvent {
            time: Utc::now().timestamp_millis(),
            is_warning: *event.metadata().level() <= Level::WARN,
            ..LogEvent::default()
        };
        if logged.is_warning {
            logged.kind = Kind::Warning;
        }
        event.record(&mut logged);
        add(logged);
    }
}

impl Visit for LogEvent {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.fields.insert(field.name(), value.to_owned());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let text = format!("{value:?}");
        if field.name() == "message" {
            self.message = text;
        } else {
            self.fields.insert(field.name(), text);
        }
    }
}
