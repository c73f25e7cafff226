//! Decides which events reach the log: the standard lines, and those that `RUST_LOG` adds.
//!
//! Added lines never displace standard ones. They are rate-limited here, may use only half of the queue, and stay
//! off the status page. So a `debug!` anywhere in the server needs no precautions, except to leave out secrets.

use std::cell::RefCell;
use std::collections::HashMap;

use chrono::{SecondsFormat, Utc};
use tracing::callsite::Identifier;
use tracing::{Event, Level, Metadata};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::Context;
use tracing_subscriber::{Layer, Registry, fmt};

use super::{debug, recent};
use crate::server::process::log_queue::{LOG_QUEUE, OptionalLines};

/// Added lines that each thread may write for each statement in the source.
const LINES_PER_SECOND: usize = 100;
/// The same for the lines that any peer can cause.
const PEER_LINES_PER_SECOND: usize = 10;
/// The crates that have log statements.
const CRATES: [&str; 3] = ["namesrv", "openraft", "glommio"];

thread_local! {
    /// For each statement, the last second that had lines, and their number.
    static COUNTS: RefCell<HashMap<Identifier, (i64, usize)>> = RefCell::default();
}

pub(super) struct Log {
    wanted: Targets,
    standard: Box<dyn Layer<Registry> + Send + Sync>,
    added: Box<dyn Layer<Registry> + Send + Sync>,
}

impl Log {
    pub(super) fn new(wanted: Targets) -> Self {
        let lines = || fmt::layer().with_ansi(false);
        let standard = lines().with_target(false).with_writer(|| &*LOG_QUEUE);
        Self {
            wanted,
            standard: standard.and_then(recent::KeepRecent).boxed(),
            added: lines().with_writer(|| OptionalLines(&LOG_QUEUE)).boxed(),
        }
    }
}

impl Layer<Registry> for Log {
    fn enabled(&self, metadata: &Metadata<'_>, context: Context<'_, Registry>) -> bool {
        // A span would put its name and fields before the standard lines too.
        !metadata.is_span() && (is_standard(metadata) || self.wanted.enabled(metadata, context))
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Layer::<Registry>::max_level_hint(&self.wanted).max(Some(LevelFilter::INFO))
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, Registry>) {
        if is_standard(event.metadata()) {
            self.standard.on_event(event, context);
        } else if is_within_rate_limit(event.metadata()) {
            self.added.on_event(event, context);
        }
    }
}

/// openraft logs an error for each missed heartbeat. The controller reports its state itself.
fn is_standard(metadata: &Metadata<'_>) -> bool {
    *metadata.level() <= Level::INFO && !metadata.target().starts_with("openraft")
}

/// Counts an added line. The first one beyond the limit is replaced by a note.
fn is_within_rate_limit(metadata: &Metadata<'_>) -> bool {
    let (now, target) = (Utc::now(), metadata.target());
    let limit = match target {
        debug::CONNECTION | debug::REQUEST => PEER_LINES_PER_SECOND,
        _ => LINES_PER_SECOND,
    };
    let count = COUNTS.try_with(|counts| {
        let mut counts = counts.borrow_mut();
        let (second, lines) = counts.entry(metadata.callsite()).or_default();
        *lines = if *second == now.timestamp() {
            *lines + 1
        } else {
            1
        };
        *second = now.timestamp();
        *lines
    });
    if count == Ok(limit + 1) {
        let time = now.to_rfc3339_opts(SecondsFormat::Micros, true);
        let line =
            format!("{time} DEBUG {target}: similar lines are omitted for the rest of this second");
        OptionalLines(&LOG_QUEUE).add(line.as_bytes());
    }
    count.is_ok_and(|count| count <= limit)
}

/// The targets that a value of `RUST_LOG` selects, and a warning if all or a part of it has no effect.
pub(super) fn parse(value: &str) -> (Targets, Option<String>) {
    // `Targets` would take an empty directive for the level `error`, which turns on openraft's errors.
    let directives = Vec::from_iter(value.split(',').map(str::trim).filter(|it| !it.is_empty()));
    if directives.is_empty() {
        return (Targets::new(), None);
    }
    let targets = match directives.join(",").parse::<Targets>() {
        Ok(targets) => targets,
        Err(error) => return (Targets::new(), Some(format!("it is ignored: {error}"))),
    };
    // A misspelt level is valid syntax, because it could be a target.
    let is_known = |target: &str| {
        CRATES
            .iter()
            .any(|it| target.starts_with(it) || it.starts_with(target))
    };
    let unknown = targets.iter().find(|(target, _)| !is_known(target));
    let problem = unknown
        .map(|(target, _)| format!("{target} is neither a level nor a target of this server"));
    (targets, problem)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_without_effect_get_a_warning() {
        for (value, selects_openraft, problem) in [
            ("", false, ""),
            ("namesrv=debug,", false, ""),
            ("namesrv::writer=debug, openraft=info", true, ""),
            ("debug", true, ""),
            ("degub", false, "degub is neither"),
            ("hyper=info,openraft", true, "hyper is neither"),
            ("openraft=loud", false, "it is ignored"),
        ] {
            let (targets, found) = parse(value);
            assert_eq!(
                targets.would_enable("openraft::core", &Level::ERROR),
                selects_openraft,
                "{value}"
            );
            assert_eq!(found.is_some(), !problem.is_empty(), "{value}");
            assert!(found.unwrap_or_default().starts_with(problem), "{value}");
        }
    }
}
