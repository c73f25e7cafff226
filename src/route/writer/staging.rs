//! Prepares changes that take effect only once they are written to a file. Each change is checked
//! against the result of those before it. Then all are written together and applied, and get their
//! responses.

use crate::route::command::{KvChange, Origin, Outcome};
use crate::route::kv::Kv;
use crate::route::kv::copy::KvCopy;
use crate::route::kv::file::{Copied, KvWrite};
use crate::route::table::Table;
use crate::settings::Settings;
use crate::settings::launch::Launch;
use crate::settings::limits::Limits;
use crate::settings::protection::losses;
use crate::settings::update::update;
use crate::wire::codes::response::SYSTEM_ERROR;
use crate::wire::pace::Pace;

/// The work of one change, besides reading it.
const CHANGE_UNITS: usize = 2048;

/// The result of checking a batch of changes.
#[derive(Debug)]
pub(crate) struct Staged<T> {
    /// The new value to write and apply; `None` if nothing changes.
    pub value: Option<T>,
    /// Changes that are refused at once.
    pub refused: Vec<(Origin, Outcome)>,
    /// The responses to send once the write has succeeded.
    pub waiting: Vec<(Origin, Outcome)>,
}

/// Checks changes of the key-value tables.
pub(crate) async fn stage_kv(
    current: &Kv,
    changes: impl IntoIterator<Item = (Origin, KvChange)>,
    limits: &Limits,
    pace: &Pace,
) -> Staged<Kv> {
    let mut staged = Staged {
        value: None,
        refused: Vec::new(),
        waiting: Vec::new(),
    };
    for (origin, change) in changes {
        pace.step(CHANGE_UNITS).await;
        let base = staged.value.as_ref().unwrap_or(current);
        match base.changed(&change, limits) {
            Ok(new) => {
                let outcome = new.as_ref().map_or(Outcome::Unchanged, |_| Outcome::Done);
                staged.value = new.or(staged.value);
                staged.waiting.push((origin, outcome));
            }
            Err(reason) => {
                let outcome = Outcome::Failed(SYSTEM_ERROR, reason.into());
                staged.refused.push((origin, outcome));
            }
        }
    }
    staged
}

/// Checks the changes of another server, and leaves out those that a request has overtaken.
pub(crate) async fn stage_kv_copy(table: &Table, copy: &KvCopy, pace: &Pace) -> KvWrite {
    let (mut write, limits) = (KvWrite::new(table.kv()), table.kv_limits());
    let mut refused = Vec::new();
    for (dated, compared) in &copy.changes {
        pace.step(CHANGE_UNITS).await;
        let change = &dated.change;
        let current = table.kv().times().of(&change.namespace, &change.key);
        if current != *compared && !current.is_undated() {
            continue;
        }
        match write.tables().changed(change, &limits) {
            Ok(changed) => write.push(dated.clone(), changed),
            Err(reason) => refused.push((change.clone(), reason)),
        }
    }
    let server = copy.server.clone();
    write.copied = Some(Copied { server, refused });
    write
}

/// The new settings, and the keys and values to write into the properties file.
pub(crate) type NewSettings = (Settings, Vec<(String, String)>);

/// Checks the bodies of requests that change settings (318).
pub(crate) async fn stage_settings(
    launch: &Launch,
    current: &Settings,
    bodies: impl IntoIterator<Item = (Origin, bytes::Bytes)>,
    pace: &Pace,
) -> Staged<NewSettings> {
    let mut staged: Staged<NewSettings> = Staged {
        value: None,
        refused: Vec::new(),
        waiting: Vec::new(),
    };
    for (origin, body) in bodies {
        pace.step(CHANGE_UNITS + body.len()).await;
        let base = staged
            .value
            .as_ref()
            .map_or(current, |(settings, _)| settings);
        match update(base, &body) {
            Ok(update) => {
                let mut remarks = launch.remarks(base, &update.persist);
                remarks.extend(update.remark);
                remarks.extend(losses(base, &update.settings));
                let outcome = match remarks.is_empty() {
                    true if update.persist.is_empty() => Outcome::Unchanged,
                    true => Outcome::Done,
                    false => Outcome::DoneWithRemark(remarks.join("; ")),
                };
                staged.waiting.push((origin, outcome));
                if update.persist.is_empty() {
                    continue;
                }
                let (settings, persist) = staged
                    .value
                    .get_or_insert_with(|| (current.clone(), Vec::new()));
                *settings = update.settings;
                persist.extend(update.persist);
            }
            Err(error) => {
                let outcome = Outcome::Failed(error.code(), error.to_string().into());
                staged.refused.push((origin, outcome));
            }
        }
    }
    staged
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;
    use std::task::{Context, Waker};

    use super::*;
    use crate::route::kv::copy::DatedChange;
    use crate::route::kv::times::ChangeTime;
    use crate::wire::pace::run_to_end;

    #[test]
    fn copy_leaves_out_what_a_request_has_overtaken_or_a_limit_refuses() {
        let limits = Limits {
            kv_value_bytes: 6,
            ..Limits::default()
        };
        let dated = |key: &str, value: Option<&str>| DatedChange {
            change: KvChange {
                namespace: "n".to_owned(),
                key: key.to_owned(),
                value: value.map(str::to_owned),
            },
            time: ChangeTime::at(1),
        };
        let compared = Kv::default().times().of("n", "a");
        let changes = [("a", "copied"), ("b", "too long"), ("c", "copied")];
        let copy = KvCopy {
            server: String::new(),
            changes: changes.map(|(k, v)| (dated(k, Some(v)), compared)).into(),
        };
        let mut request = KvWrite::new(&Arc::default());
        request.push(dated("a", None), None);
        let hasher = ahash::RandomState::with_seeds(1, 2, 3, 4);
        let table = Table::new(hasher, Arc::default(), request.tables().clone(), &limits);
        let write = run_to_end(stage_kv_copy(&table, &copy, &Pace::default()));
        assert!(write.tables().entries().eq([("n", "c", "copied")]));
        assert_eq!(write.copied.map(|copied| copied.refused.len()), Some(1));
    }

    /// A slow disk lets thousands of changes wait, and the writer must not stall for them.
    #[test]
    fn many_changes_are_checked_with_pauses() {
        let (kv, limits, settings) = (Kv::default(), Limits::default(), Settings::default());
        let origin = Origin {
            core: 0,
            conn: 0,
            code: 0,
            opaque: 0,
            oneway: false,
        };
        let change = |number: i32| KvChange {
            namespace: "n".to_owned(),
            key: number.to_string(),
            value: Some("v".to_owned()),
        };
        let body = || bytes::Bytes::from_static(b"orderMessageEnable=true");
        let pace = Pace::default();
        let changes = (0..100).map(|number| (origin, change(number)));
        let mut of_kv = pin!(stage_kv(&kv, changes, &limits, &pace));
        let bodies = (0..100).map(|_| (origin, body()));
        let launch = Launch::default();
        let mut of_settings = pin!(stage_settings(&launch, &settings, bodies, &pace));
        let mut cx = Context::from_waker(Waker::noop());
        assert!(of_kv.as_mut().poll(&mut cx).is_pending());
        assert!(of_settings.as_mut().poll(&mut cx).is_pending());
    }
}
