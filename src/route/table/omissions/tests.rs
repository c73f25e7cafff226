#![allow(clippy::unwrap_used, reason = "tests")]

use super::*;
use crate::route::command::{
    BodyFormat, Command, Identity, Outcome, Registration, RegistrationDigest,
};
use crate::route::read::inventory::MAX_SHORTFALL_BYTES;
use crate::route::table::testing::{apply, table_with};
use crate::settings::limits::{Limits, TableMemory};
use crate::wire::model::{DataVersion, QueueShape};
use crate::wire::pace::run_to_end;
use crate::wire::register::{RegisterBody, TopicConfig};

/// A broker of the group `b`: its connection, which also gives its address, and its id.
type Sender = (u64, i64);

const MASTER: Sender = (1, 0);
const SLAVE: Sender = (2, 1);
const ALL: &str = "b TBW102 t u v w x y";
const EMPTY_DISK: &str = "b TBW102";

struct Scene {
    table: Table,
    now: Now,
    /// Each registration advances the counter, as a changing broker does.
    version: DataVersion,
    /// Whether a core would respond by itself to a repeat of the last registration.
    is_repeatable: bool,
}

impl Scene {
    /// A master and a slave that have [`ALL`] topics. An epoch above 0 means controller mode.
    fn new(master_epoch: i64) -> Self {
        let mut scene = Self {
            table: table_with(&Limits::default()),
            now: Now::default(),
            version: DataVersion {
                state_version: master_epoch,
                ..DataVersion::default()
            },
            is_repeatable: false,
        };
        scene.register(0, MASTER, ALL);
        scene.register(0, SLAVE, ALL);
        assert_eq!(scene.table.omission_bytes, 0);
        scene
    }

    /// Registers `topics` after a pause, and returns the shortfalls.
    fn register(&mut self, pause_seconds: u64, (conn, id): Sender, topics: &str) -> String {
        self.now.mono_ms += 1000 * pause_seconds;
        self.version.counter += 1;
        let shape = QueueShape {
            read_queues: 4,
            write_queues: 4,
            perm: 6,
            topic_sys_flag: 0,
        };
        let topic = |name: &str| TopicConfig {
            key: None,
            name: name.to_owned(),
            shape,
        };
        let registration = Registration {
            identity: Identity {
                cluster: "c".to_owned(),
                broker_name: "b".to_owned(),
                broker_addr: format!("h:{conn}"),
                broker_id: id,
            },
            ha_server_addr: None,
            zone_name: None,
            enable_acting_master: None,
            heartbeat_timeout_ms: None,
            body: RegisterBody {
                topics: topics.split_whitespace().map(topic).collect(),
                data_version: Some(self.version),
                ..RegisterBody::default()
            },
            digest: Some(RegistrationDigest {
                hash: 0,
                format: BodyFormat::V5,
            }),
        };
        let command = Command::Register(Box::new(registration));
        let outcome = apply(&mut self.table, conn, command, self.now);
        self.is_repeatable =
            matches!(outcome, Outcome::Registered(it) if it.accepted.digest.is_some());
        self.shortfalls()
    }

    /// The master finds by a version query that it need not register.
    fn query_version(&mut self) -> String {
        self.now.mono_ms += 30_000;
        let snapshot = &self.table.next;
        snapshot.note_unchanged_version(snapshot.live("c", "h:1").unwrap(), self.now.mono_ms);
        self.shortfalls()
    }

    fn shortfalls(&self) -> String {
        let found = run_to_end(self.table.next.shortfalls(0..1, &Pace::default()));
        let lines = found
            .iter()
            .map(|it| format!("{} lacks {}", it.broker.member.id, it.topics.join(" ")));
        Vec::from_iter(lines).join("; ")
    }
}

#[test]
fn master_with_an_empty_disk_lacks_its_topics_and_keeps_its_routes() {
    let mut scene = Scene::new(0);
    apply(
        &mut scene.table,
        1,
        Command::Gone {
            follows_delay: false,
        },
        scene.now,
    );
    assert_eq!(scene.register(5, MASTER, EMPTY_DISK), "");
    assert_eq!(
        scene.register(10, MASTER, EMPTY_DISK),
        "0 lacks t u v w x y"
    );
    assert_eq!(scene.table.next.queues_of("t").count(), 1);
    scene.register(0, SLAVE, EMPTY_DISK);
    assert_eq!(scene.register(90, SLAVE, EMPTY_DISK), "0 lacks t u v w x y");
    // The slave needs time to copy the recreated topic.
    assert_eq!(scene.register(1, MASTER, "t"), "0 lacks u v w x y");
    assert_eq!(scene.register(1, SLAVE, EMPTY_DISK), "0 lacks u v w x y");
    assert_eq!(
        scene.register(90, SLAVE, EMPTY_DISK),
        "0 lacks u v w x y; 1 lacks t"
    );
}

#[test]
fn slave_that_cannot_copy_lacks_its_topics_before_and_after_a_failover() {
    // A failed copy can leave a slave without any topic, even its own.
    for (topics, lacking) in [
        ("b TBW102 u v w x y", "t"),
        ("y", "t u v w x"),
        ("", "t u v w x y"),
    ] {
        let mut scene = Scene::new(1);
        for _ in 0..3 {
            assert_eq!(scene.register(10, SLAVE, topics), "");
            scene.register(0, SLAVE, "%RETRY%group");
        }
        assert_eq!(
            scene.register(10, SLAVE, topics),
            format!("1 lacks {lacking}")
        );
        assert_eq!(
            scene.register(0, (2, 0), topics),
            format!("0 lacks {lacking}")
        );
    }
}

#[test]
fn slave_that_omits_one_topic_and_then_loses_all_lacks_all() {
    let mut scene = Scene::new(1);
    scene.register(10, SLAVE, "b t u v w x y");
    assert!(scene.is_repeatable);
    scene.register(10, SLAVE, "");
    assert!(!scene.is_repeatable);
    scene.register(10, SLAVE, "");
    assert!(scene.is_repeatable);
    assert_eq!(scene.register(30, SLAVE, ""), "1 lacks t u v w x y");
}

#[test]
fn slave_may_need_a_minute_for_each_new_topic() {
    let mut scene = Scene::new(0);
    let topics = |count: usize| (0..count).fold(ALL.to_owned(), |all, n| format!("{all} new{n}"));
    for count in 1..30 {
        scene.register(0, MASTER, &topics(count));
        assert_eq!(scene.register(10, SLAVE, &topics(count / 7 * 7)), "");
    }
    let stuck = (30..50).map(|count| {
        scene.register(0, MASTER, &topics(count));
        scene.register(10, SLAVE, &topics(28))
    });
    assert!(Vec::from_iter(stuck)[19].starts_with("1 lacks new28 new29"));
}

#[test]
fn split_registrations_prove_only_what_no_part_lists() {
    for sender in [MASTER, SLAVE] {
        let mut scene = Scene::new(0);
        // Each part can wait long for another NameServer, and one is lost.
        let parts = ["t u v", "w b x", "y TBW102", ""]
            .repeat(5)
            .into_iter()
            .enumerate();
        for (_, part) in parts.filter(|(index, _)| *index != 8) {
            assert_eq!(scene.register(100, sender, part), "");
        }
        assert!(sender == SLAVE || scene.table.omission_bytes == 0);
        for part in ["t u w", "b x y", "TBW102"].repeat(4) {
            scene.register(100, sender, part);
        }
        assert_eq!(scene.shortfalls(), format!("{} lacks v", sender.1));
    }
}

#[test]
fn increments_and_version_queries_prove_nothing_without_a_whole_list() {
    let mut scene = Scene::new(0);
    for increment in ["t", "b", "t u", "t u v w x"] {
        for _ in 0..4 {
            assert_eq!(scene.register(60, MASTER, increment), "");
            assert_eq!(scene.query_version(), "");
        }
    }
    scene.register(1, MASTER, "b TBW102 u v w x y");
    assert_eq!(scene.query_version(), "0 lacks t");
}

#[test]
fn omissions_end_with_their_topic_or_broker() {
    let mut scene = Scene::new(0);
    for sender in [MASTER, SLAVE, MASTER, SLAVE] {
        scene.register(60, sender, "b v w x y");
    }
    let (topic, cluster) = ("t".to_owned(), None);
    apply(
        &mut scene.table,
        9,
        Command::DeleteTopic { topic, cluster },
        scene.now,
    );
    assert_eq!(scene.register(1, MASTER, "heir-of-the-id"), "0 lacks u");
    apply(
        &mut scene.table,
        1,
        Command::Gone {
            follows_delay: false,
        },
        scene.now,
    );
    apply(
        &mut scene.table,
        2,
        Command::Gone {
            follows_delay: false,
        },
        scene.now,
    );
    assert_eq!(scene.table.omission_bytes, 0);
}

#[test]
fn omissions_and_their_list_are_limited() {
    let mut scene = Scene::new(0);
    let long_names = Vec::from_iter((0..1200).map(|n| format!("{n:01000}")));
    scene.register(0, MASTER, &format!("{ALL} {}", long_names.join(" ")));
    scene.register(0, MASTER, ALL);
    let listed_bytes = scene.register(10, MASTER, ALL).len();
    assert!((MAX_SHORTFALL_BYTES / 2..MAX_SHORTFALL_BYTES).contains(&listed_bytes));
    let (snapshot, pace) = (&scene.table.next, Pace::default());
    let shortfall = run_to_end(snapshot.shortfalls(0..1, &pace)).remove(0);
    assert_eq!(shortfall.count, long_names.len());
    let is_lacking = |name: &str| snapshot.lacks(&shortfall.broker, name).is_some();
    assert!(long_names.iter().all(|name| is_lacking(name)) && !is_lacking("t"));
    let scope = run_to_end(snapshot.drain_scope("b", &pace));
    assert_eq!(scope.shortfalls[0].topics, long_names);
    assert!(scope.unchecked_masters.is_empty());

    let limit_bytes = scene.table.omission_bytes + PAGE_BYTES;
    scene.table.limit_memory(Some(TableMemory {
        serving_bytes: limit_bytes * SHARE_OF_TABLES,
        restoring_bytes: 0,
    }));
    scene.register(0, SLAVE, ALL);
    assert_eq!(scene.table.omission_bytes, limit_bytes);
}

#[test]
fn master_is_unchecked_while_its_omissions_do_not_fit() {
    let mut scene = Scene::new(0);
    let unchecked = |scene: &Scene| {
        let scope = run_to_end(scene.table.next.drain_scope("b", &Pace::default()));
        scope.unchecked_masters.join(" ")
    };
    scene.table.next.size.limit_bytes = Some(0);
    scene.register(0, MASTER, EMPTY_DISK);
    assert_eq!(scene.register(10, MASTER, EMPTY_DISK), "");
    assert_eq!(unchecked(&scene), "b");
    scene.register(10, MASTER, ALL);
    assert_eq!(unchecked(&scene), "");
}

#[test]
fn deleted_topics_of_consumer_groups_keep_their_routes_and_do_not_fill_the_record() {
    let mut scene = Scene::new(0);
    let dropped = Vec::from_iter((0..500).map(|n| format!("%RETRY%g_{n} %DLQ%g{n}")));
    scene.register(0, MASTER, &format!("{ALL} {}", dropped.join(" ")));
    scene.table.next.size.limit_bytes = Some(4 * PAGE_BYTES * SHARE_OF_TABLES);
    for sender in [MASTER, SLAVE, MASTER, SLAVE] {
        scene.register(90, sender, ALL);
    }
    let scope = run_to_end(scene.table.next.drain_scope("b", &Pace::default()));
    assert_eq!(scope.unchecked_masters, [""; 0]);
    assert_eq!(scene.table.omission_bytes, 0);
    scene.register(10, MASTER, "b TBW102 u v w x y");
    assert_eq!(
        scene.register(10, MASTER, "b TBW102 u v w x y"),
        "0 lacks t"
    );
    let snapshot = &scene.table.next;
    assert_eq!(snapshot.queues_of("%RETRY%g_7").count(), 1);
    // Such a route does not show that its master has a topic, for example a writable one.
    let topics = std::collections::BTreeSet::from_iter(snapshot.topics_of_master(0, |_| true));
    assert!(topics.contains("u") && !topics.iter().any(|it| it.starts_with('%')));
}

#[test]
fn master_is_unchecked_if_its_topics_do_not_fit_into_the_scope_of_a_drain() {
    let mut scene = Scene::new(0);
    let long_names = Vec::from_iter((0..4200).map(|n| format!("{n:01000}")));
    scene.register(0, MASTER, &format!("{ALL} {}", long_names.join(" ")));
    scene.register(0, MASTER, ALL);
    scene.register(10, MASTER, ALL);
    let scope = run_to_end(scene.table.next.drain_scope("b", &Pace::default()));
    assert!(scope.shortfalls[0].topics.len() < long_names.len());
    assert_eq!(scope.unchecked_masters, ["b"]);
}

#[test]
fn master_may_delete_a_topic_shortly_before_the_server_does() {
    let mut scene = Scene::new(0);
    for pause_seconds in [0, 1, 1, 5] {
        assert_eq!(
            scene.register(pause_seconds, MASTER, "b TBW102 u v w x y"),
            ""
        );
    }
}

#[test]
fn lacking_topic_makes_no_disagreement_with_a_server_that_never_had_it() {
    let mut scenes = [Scene::new(0), Scene::new(0)];
    scenes[0].register(0, MASTER, "dropped");
    let digests = scenes.map(|mut scene| {
        scene.register(10, MASTER, ALL);
        scene.register(10, MASTER, ALL);
        let snapshot = &scene.table.next;
        run_to_end(snapshot.topic_digests(&Pace::default()))["b"]
    });
    assert_eq!(digests[0], digests[1]);
}
