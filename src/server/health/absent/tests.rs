#![allow(clippy::unwrap_used, reason = "tests")]

use std::sync::Arc;

use ahash::RandomState;

use super::brokers::Departure;
use super::file::{self, RecordFile};
use super::*;
use crate::route::table::Table;
use crate::settings::limits::Limits;

/// Enough for 15 topics.
const LIMIT_BYTES: usize = 4096;

fn lose(absent: &mut Absent, broker: &str, prefix: &str, count: usize) {
    for number in 0..count {
        let fate = Fate::BrokerLeft(broker.into(), Departure::Unregistered);
        absent.vanished(1, format!("{prefix}{number}").as_str().into(), fate);
    }
}

fn gaps(absent: &Absent) -> Vec<&str> {
    absent.gaps.iter().map(|gap| &*gap.broker_name).collect()
}

#[test]
fn retry_topics_neither_displace_a_lost_topic_nor_leave_a_gap() {
    let mut absent = Absent::new(LIMIT_BYTES, 0);
    lose(&mut absent, "a", "first", 1);
    lose(&mut absent, "b", "%RETRY%", 100);
    lose(&mut absent, "c", "last", 10);
    for name in ["first0", "last0", "last9"] {
        assert!(absent.topics.get(name).is_some(), "{name}");
    }
    assert_eq!(gaps(&absent), [""; 0]);
}

#[test]
fn gap_outlasts_a_restart_until_its_broker_is_forgotten() {
    let hasher = RandomState::with_seeds(1, 2, 3, 4);
    let snapshot =
        Table::new(hasher, Arc::default(), Arc::default(), &Limits::default()).snapshot();
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("missing");
    let mut record = RecordFile::new(path.clone(), usize::MAX);
    let mut save_and_load = |absent: &mut Absent| {
        let changes = absent.take_changes();
        (record.save(absent, changes.as_ref(), || Ok(path.clone()))).unwrap();
        let mut loaded = Absent::new(LIMIT_BYTES, 0);
        let saved = file::read(&path, 1 << 20).unwrap().unwrap();
        loaded.add_content(saved.content, &snapshot);
        loaded
    };
    let mut absent = Absent::new(LIMIT_BYTES, 0);
    lose(&mut absent, "a", "first", 1);
    lose(&mut absent, "b", "many", 100);
    assert!(absent.topics.get("first0").is_some());
    assert_eq!(gaps(&save_and_load(&mut absent)), ["b"]);
    lose(&mut absent, "c", "last", 1);
    assert_eq!(gaps(&save_and_load(&mut absent)), ["b", "c"]);
    absent.forget(&["c"].into(), |_| false, &snapshot);
    assert_eq!(gaps(&save_and_load(&mut absent)), ["b"]);
    absent.expire(RETENTION_MS + 2);
    assert_eq!(gaps(&absent), [""; 0]);
}
