//! Writes the lines about incidents and changed topics.

use std::thread::sleep;
use std::time::{Duration, Instant};

use chrono::{DateTime, SecondsFormat};
use tracing::info;

use super::recent::{self, LOG_ONLY};
use crate::diagnosis::lines::Line;
use crate::server::process::log_queue::LOG_QUEUE;

/// The lines of a large outage do not fit into the log's queue at once. They wait for it this long in all.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(2);
const QUEUE_POLL: Duration = Duration::from_millis(5);

pub(crate) fn write(lines: Vec<Line>) {
    let deadline = Instant::now() + QUEUE_TIMEOUT;
    for line in lines.into_iter().flat_map(Line::into_parts) {
        while LOG_QUEUE.is_half_full() && Instant::now() < deadline {
            sleep(QUEUE_POLL);
        }
        let fields = line.fields(usize::MAX);
        let field = |name: &str| Some(&*fields.iter().find(|it| it.0 == name)?.1);
        let at = DateTime::from_timestamp_millis(line.time).unwrap_or_default();
        info!(
            target: LOG_ONLY,
            at = %at.to_rfc3339_opts(SecondsFormat::Millis, true),
            check = field("check"),
            severity = field("severity"),
            topics = field("topics"),
            unnamed = (line.unnamed > 0).then_some(line.unnamed),
            broker = field("broker"),
            addr = field("addr"),
            why = field("why"),
            old = field("old"),
            new = field("new"),
            outage = field("outage"),
            count = field("count").map(tracing::field::display),
            "{}",
            line.message
        );
        recent::add_line(line);
    }
}
