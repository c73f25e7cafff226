#![allow(clippy::unwrap_used, reason = "tests")]
//! The fixture was written by Java's controller 5.3.3 with `mappedFileSize=1024`, and 5.5.0 writes
//! the same bytes. `data` is its three files in a row, and `index` lacks the zeros at its end. The
//! log has every kind of event, and a restart before entry 12.

use std::assert_matches;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};

use testkit::harness::Home;

use super::folder::names_in;
use super::*;

const DATA: &[u8] = include_bytes!("fixture/data");
const INDEX: &[u8] = include_bytes!("fixture/index");
const CHECKPOINT: &[u8] = include_bytes!("fixture/checkpoint");
const FILE_BYTES: usize = 1024;
const LAST_INDEX: usize = 14;
const ID: &str = "n0";

struct Store {
    _home: Home,
    path: PathBuf,
    folder: PathBuf,
}

impl Store {
    fn empty() -> Self {
        let home = Home::below(&std::env::temp_dir());
        let path = home.path("store");
        let folder = path.join("dledger-n0");
        Self {
            _home: home,
            path,
            folder,
        }
    }

    fn of_java() -> Self {
        Self::with_data(DATA)
    }

    fn with_data(data: &[u8]) -> Self {
        let store = Self::empty();
        for (number, file) in data.chunks(FILE_BYTES).enumerate() {
            store.put(&format!("data/{:020}", number * FILE_BYTES), file);
        }
        store.put("index/00000000000000000000", INDEX);
        store.put("checkpoint", CHECKPOINT);
        store
    }

    fn put(&self, name: &str, content: &[u8]) {
        let path = self.folder.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    fn read(&self) -> Result<Option<JavaStore>, StoreError> {
        read(&self.path, ID)
    }

    fn state(&self) -> JavaStore {
        self.read().unwrap().unwrap()
    }

    fn error(&self) -> String {
        self.read().unwrap_err().to_string()
    }

    fn names(&self, folder: &str) -> Vec<String> {
        let names = names_in(&self.folder.join(folder)).unwrap().into_iter();
        names.map(|name| name.into_string().unwrap()).collect()
    }
}

/// The bytes of an entry in the fixture.
fn span_of(index: usize) -> std::ops::Range<usize> {
    let unit = &INDEX[index * 32..];
    let start = u64::from_be_bytes(unit[4..12].try_into().unwrap()) as usize;
    start..start + u32::from_be_bytes(unit[12..16].try_into().unwrap()) as usize
}

/// The first 4 KiB of each file below a folder.
fn files_below(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for name in names_in(folder).unwrap() {
        let path = folder.join(&name);
        if path.is_dir() {
            let inner = files_below(&path).into_iter();
            files.extend(inner.map(|(path, bytes)| (Path::new(&name).join(path), bytes)));
        } else {
            let mut bytes = vec![0; 4096];
            let file = fs::File::open(path).unwrap();
            let len = file.read_at(&mut bytes, 0).unwrap();
            files.insert(name.into(), bytes[..len].to_vec());
        }
    }
    files
}

fn entries_of_java() -> Vec<Entry> {
    let store = Store::of_java();
    let folder = Folder::new(&store.path, ID);
    let mut log = log::Reader::open(&folder).unwrap();
    std::iter::from_fn(|| log.next_entry().unwrap()).collect()
}

#[test]
fn a_store_of_java_gives_the_state_that_java_reported() {
    let state = Store::of_java().state();
    assert_eq!((state.last_term, state.last_index), (0, LAST_INDEX as u64));
    let groups = state.groups.iter().map(|(name, group)| {
        let addresses: Vec<_> = group.members.values().map(|m| &m.address).collect();
        format!(
            "{} {name} {addresses:?} next {} master {:?} at {} set {:?} at {}",
            group.cluster,
            group.next_id(),
            group.master,
            group.master_epoch,
            group.sync_state_set,
            group.sync_state_set_epoch,
        )
    });
    let reported = [
        r#"C a ["10.0.0.1:10911", "10.0.0.9:10911"] next 4 master Some(2) at 2 set {2} at 3"#,
        r#"C 队列"b ["10.0.0.1:10911"] next 2 master None at 2 set {1} at 1"#,
    ];
    assert_eq!(groups.collect::<Vec<_>>(), reported);
}

#[test]
fn the_same_events_give_the_bytes_of_java() {
    let mut entries = entries_of_java();
    for entry in &mut entries {
        if let Some(event) = events::decode(&entry.body).unwrap() {
            entry.body = events::encode(&event);
        }
    }
    let mut written = BTreeMap::<_, Vec<u8>>::new();
    for mut file in log::encode(&entries, FILE_BYTES as u64).unwrap() {
        if file.path.starts_with("data") {
            file.content.resize(file.len as usize, 0);
        }
        let top = file.path.iter().next().unwrap().to_str().unwrap();
        written
            .entry(top.to_owned())
            .or_default()
            .extend(file.content);
    }
    assert_eq!(written["data"], DATA);
    assert_eq!(written["index"], INDEX);
    assert_eq!(written["checkpoint"], CHECKPOINT);
}

#[test]
fn no_store_and_no_entry_are_nothing_to_import() {
    let store = Store::empty();
    assert!(store.read().unwrap().is_none() && !is_retired(&store.path, ID).unwrap());
    store.put("checkpoint", b"committedIndex=-1\nendIndex=-1\n");
    store.put("data/00000000000000000000", &[0; FILE_BYTES]);
    assert!(store.read().unwrap().is_none());
}

#[test]
fn a_store_of_jraft_is_refused() {
    let store = Store::empty();
    fs::create_dir_all(store.path.join("raft_meta")).unwrap();
    assert!(store.error().contains("mqcontroller -c FILE"));
}

#[test]
fn entries_after_the_checkpoint_count() {
    let (store, whole) = (Store::of_java(), Store::of_java().state());
    for checkpoint in [&b"committedIndex=3\n"[..], b"", &[0; 30]] {
        store.put("checkpoint", checkpoint);
        assert_eq!(store.state().groups, whole.groups);
    }
    store.put("checkpoint", b"committedIndex=\"14\"\n");
    assert!(store.error().contains("is not a number"));
}

#[test]
fn a_torn_last_entry_is_dropped_unless_it_was_committed() {
    let last = span_of(LAST_INDEX);
    for cut in last.clone().step_by(12) {
        let mut data = DATA.to_vec();
        data[cut..last.end].fill(0);
        let store = Store::with_data(&data);
        assert!(store.error().contains("entry 14 "), "{}", store.error());
        store.put("checkpoint", b"committedIndex=13\n");
        assert_eq!(store.state().last_index, 13, "cut at {cut}");
    }
}

#[test]
fn a_hole_in_the_log_is_refused_even_without_a_checkpoint() {
    for index in 0..LAST_INDEX {
        let span = span_of(index);
        let tail = (span.len() > 48).then(|| span.end - 5..span.end);
        for hole in tail.into_iter().chain([span]) {
            let mut data = DATA.to_vec();
            data[hole].fill(0);
            let store = Store::with_data(&data);
            store.put("checkpoint", b"");
            let error = store.error();
            assert!(error.contains(&format!("entry {index} ")), "{error}");
        }
    }
}

#[test]
fn a_missing_or_short_file_is_refused() {
    for number in 0..3 {
        let (store, name) = (
            Store::of_java(),
            format!("data/{:020}", number * FILE_BYTES),
        );
        store.put(&name, &DATA[number * FILE_BYTES..][..100]);
        assert!(store.error().contains("is incomplete"));
        fs::remove_file(store.folder.join(name)).unwrap();
        assert!(store.error().contains("is incomplete"));
    }
}

#[test]
fn dropped_entries_of_an_earlier_term_do_not_count() {
    let mut data = DATA.to_vec();
    // The last byte of the term.
    data[span_of(12).start + 23] = 1;
    let store = Store::with_data(&data);
    store.put("checkpoint", b"committedIndex=12\n");
    let state = store.state();
    assert_eq!((state.last_term, state.last_index), (1, 12));
}

#[test]
fn no_changed_byte_hides_a_committed_entry() {
    let store = Store::of_java();
    let last_file = format!("data/{:020}", 2 * FILE_BYTES);
    for (name, original) in [
        (last_file.as_str(), &DATA[2 * FILE_BYTES..span_of(14).end]),
        ("index/00000000000000000000", INDEX),
    ] {
        for position in (0..original.len()).step_by(7) {
            let mut bytes = original.to_vec();
            bytes[position] ^= 0xff;
            store.put(name, &bytes);
            if let Ok(state) = store.read() {
                assert_eq!(state.unwrap().last_index, 14, "{name} {position}");
            }
        }
        store.put(name, original);
    }
}

#[test]
fn events_of_an_earlier_protocol_are_refused() {
    let old =
        b"\0\x03{\"brokerName\":\"a\",\"newMasterAddress\":\"h:1\",\"newMasterElected\":true}";
    assert!(
        events::decode(old)
            .unwrap_err()
            .contains("newMasterBrokerId")
    );
    assert!(events::decode(b"\0\x09{}").unwrap_err().contains("event 9"));
}

#[test]
fn retiring_keeps_a_backup_and_can_be_repeated() {
    let store = Store::of_java();
    let before = files_below(&store.folder);
    let backup = retire(&store.path, ID).unwrap().unwrap();
    assert_eq!(backup, store.folder.join("backup-1"));
    assert_eq!(files_below(&backup), before);
    assert_eq!(retire(&store.path, ID).unwrap(), None);
    assert!(store.read().unwrap().is_none() && is_retired(&store.path, ID).unwrap());
    assert_eq!(store.names(""), ["backup-1", "index"]);
}

#[test]
fn a_folder_without_a_store_is_fenced_too() {
    let store = Store::empty();
    assert_eq!(retire(&store.path, ID).unwrap(), None);
    assert!(is_retired(&store.path, ID).unwrap());
}

#[test]
fn an_interrupted_retirement_is_finished() {
    let store = Store::of_java();
    let before = files_below(&store.folder);
    store.put("fence.tmp", b"");
    let backup = retire(&store.path, ID).unwrap().unwrap();
    let unfinished = store.folder.join("backup-unfinished");
    fs::rename(&backup, &unfinished).unwrap();
    fs::rename(unfinished.join("data"), store.folder.join("data")).unwrap();
    assert!(store.read().unwrap().is_none());
    assert_eq!(retire(&store.path, ID).unwrap(), Some(backup.clone()));
    assert_eq!(files_below(&backup), before);
}

#[test]
fn an_export_is_read_back_with_any_size_of_files() {
    let groups = Store::of_java().state().groups;
    for file_bytes in [256, 1000, 1 << 30] {
        let store = Store::of_java();
        retire(&store.path, ID).unwrap();
        write(&store.path, ID, &groups, 7, file_bytes).unwrap();
        let state = store.state();
        assert_eq!(state.last_term, 7);
        assert!(state.groups.iter().eq(groups.iter()));
        let first = fs::metadata(store.folder.join("data/00000000000000000000")).unwrap();
        assert!(first.len() == file_bytes && first.blocks() < 4096);

        let backup = retire(&store.path, ID).unwrap();
        assert_eq!(backup, Some(store.folder.join("backup-2")));
    }
}

#[test]
fn an_export_without_groups_has_its_term() {
    let store = Store::empty();
    write(&store.path, ID, &Groups::default(), 7, 1024).unwrap();
    assert_eq!(store.state().last_term, 7);
}

#[test]
fn an_export_never_replaces_a_store_that_java_can_use() {
    let store = Store::of_java();
    let before = files_below(&store.folder);
    let refused = write(&store.path, ID, &Groups::default(), 7, 1024);
    assert_matches!(refused, Err(StoreError::NotRetired(_)));
    assert_eq!(files_below(&store.folder), before);
}

#[test]
fn a_failed_export_leaves_the_fence_and_can_be_repeated() {
    let store = Store::of_java();
    let groups = store.state().groups;
    retire(&store.path, ID).unwrap();
    let error = write(&store.path, ID, &groups, 7, 100).unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("mappedFileSize=100 is too small")
    );
    // No file can have this size, so the export fails after its first bytes.
    let failed = write(&store.path, ID, &groups, 7, u64::MAX);
    assert_matches!(failed, Err(StoreError::Io { .. }));
    assert!(is_retired(&store.path, ID).unwrap() && store.names("data").len() == 1);

    write(&store.path, ID, &groups, 7, 1024).unwrap();
    assert!(store.state().groups.iter().eq(groups.iter()));
    let expected = ["backup-1", "checkpoint", "currterm", "data", "index"];
    assert_eq!(store.names(""), expected);
}
