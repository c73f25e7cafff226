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
use crate::session::tally::AdminAction;

/// Target of log lines that the status page does not show: they list existing entries, or repeat
/// another event.
pub(super) const LOG_ONLY: &str = "log_only";

/// Events for the HTTP thread, which collects them every few seconds. If there are too many, the
/// oldest are dropped.
static LOGGED: LazyLock<ArrayQueue<LogEvent>> = LazyLock::new(|| ArrayQueue::new(1000));

/// One line of the log.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LogEvent {
    /// Milliseconds since 1970.
    pub(crate) time: i64,
    pub(crate) is_warning: bool,
    message: String,
    fields: BTreeMap<&'static str, String>,
    #[serde(skip)]
    pub(crate) sent_action: Option<SentAction>,
}

/// An administrator's action that has succeeded.
#[derive(Clone, Debug)]
pub(crate) struct SentAction {
    pub(crate) action: AdminAction,
    /// Address and account, as [`sender`](super::phrases::sender) writes them.
    pub(crate) sender: String,
}

/// The events since the last call, oldest first.
pub(crate) fn take() -> impl Iterator<Item = LogEvent> {
    std::iter::from_fn(|| LOGGED.pop())
}

/// Adds an event that the log lacks, or has in other words.
pub(crate) fn add(
    time: i64,
    message: &str,
    fields: impl IntoIterator<Item = (&'static str, String)>,
) {
    LOGGED.force_push(LogEvent {
        time,
        is_warning: false,
        message: message.to_owned(),
        fields: fields.into_iter().collect_tree(),
        sent_action: None,
    });
}

/// Adds the event of an action whose log line has the target [`LOG_ONLY`].
pub(super) fn add_action(
    message: &str,
    fields: impl IntoIterator<Item = (&'static str, String)>,
    sent_action: SentAction,
) {
    LOGGED.force_push(LogEvent {
        time: Utc::now().timestamp_millis(),
        is_warning: false,
        message: message.to_owned(),
        fields: fields.into_iter().collect_tree(),
        sent_action: Some(sent_action),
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
        event.record(&mut logged);
        LOGGED.force_push(logged);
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
