//! The lines for events that fall into one sample, and their limits.

use ahash::RandomState;

use super::*;
use crate::route::Now;
use crate::route::command::{Command, Effects, Envelope, Origin};
use crate::route::table::Table;
use crate::route::table::journal::Note;
use crate::route::table::testing::master;
use crate::settings::limits::Limits;
use crate::wire::model::{DataVersion, QueueShape};
use crate::wire::register::TopicConfig;

/// Tables whose commands are 10 ms apart. Each broker has a connection of its own.
struct Cluster {
    table: Table,
    sample: Sample,
    log: RouteLog,
    time: i64,
}

impl Cluster {
    fn new() -> Self {
        let hasher = RandomState::with_seeds(1, 2, 3, 4);
        let mut table = Table::new(hasher, Arc::default(), Arc::default(), &Limits::default());
        table.journal.enable(usize::MAX);
        Self {
            table,
            sample: Sample::default(),
            log: RouteLog::new(10_000),
            time: 0,
        }
    }

    fn apply(&mut self, group: u64, id: u64, command: Command) {
        self.time += 10;
        let origin = Origin {
            core: 0,
            conn: 1 + 2 * group + id,
            code: 0,
            opaque: 0,
            oneway: false,
        };
        let (mut effects, envelope) = (Effects::default(), Envelope { origin, command });
        let pace = Pace::default();
        run_to_end((self.table).apply(Now::default(), envelope, &mut effects, &pace));
        for event in &effects.events {
            self.sample.add_event(self.time, event);
        }
        for note in self.table.journal.take_notes().list {
            self.sample.add_note(self.time, note);
        }
    }

    fn register(&mut self, group: u64, id: u64, topics: &[impl AsRef<str>], perm: i32) {
        let shape = QueueShape {
            read_queues: 4,
            write_queues: 4,
            perm,
            topic_sys_flag: 0,
        };
        let (name, counter) = (format!("b{group}"), self.time);
        let names = topics.iter().map(AsRef::as_ref).chain([&*name]);
        let topics = names.map(|name| TopicConfig {
            key: None,
            name: name.to_owned(),
            shape,
        });
        let mut registration = master(name.clone(), format!("h{group}:{id}"), topics);
        registration.identity.broker_id = id as i64;
        registration.body.data_version = Some(DataVersion {
            counter,
            ..DataVersion::default()
        });
        self.apply(group, id, Command::Register(Box::new(registration)));
    }

    fn kill(&mut self, group: u64, id: u64) {
        let follows_delay = false;
        self.apply(group, id, Command::Gone { follows_delay });
    }

    fn lines(&mut self) -> Vec<Line> {
        let snapshot = Arc::new(self.table.snapshot());
        self.log.lines(take(&mut self.sample), &snapshot, self.time)
    }

    /// The time, the message and the topics of each line.
    fn story(&mut self) -> Vec<String> {
        let lines = self.lines().into_iter();
        Vec::from_iter(
            lines.map(|it| format!("{} {}: {}", it.time, it.message(), it.topics.join(" "))),
        )
    }
}

#[test]
fn outages_within_one_sample_keep_their_order_and_times() {
    let mut cluster = Cluster::new();
    for _ in 0..2 {
        cluster.register(0, 0, &["t"], 6);
        cluster.kill(0, 0);
    }
    cluster.register(0, 0, &["t"], 6);
    let story = cluster.story();
    assert_eq!(story[0], "20 topics lost their route: t");
    assert!(story[1].ends_with("topics are back: t"), "{story:?}");
    assert_eq!(
        story[2..],
        ["40 topics lost their route: t", "50 topics are back: t"]
    );
    assert_eq!(cluster.story(), [""; 0]);
}

#[test]
fn short_absence_of_a_master_is_an_outage_unless_another_master_served() {
    let mut cluster = Cluster::new();
    let topics = [["only", "shared"], ["shared", "other"]];
    for (group, id) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        cluster.register(group, id, &topics[group as usize], 6);
    }
    assert_eq!(cluster.story(), [""; 0]);
    for group in [0, 1] {
        cluster.kill(group, 0);
        cluster.register(group, 0, &topics[group as usize], 6);
    }
    let in_turns = [
        "50 topics have no writable queue: only",
        "60 topics are back: only",
        "70 topics have no writable queue: other",
        "80 topics are back: other",
    ];
    assert_eq!(cluster.story(), in_turns);
    cluster.kill(0, 0);
    cluster.kill(1, 0);
    cluster.register(0, 0, &topics[0], 6);
    cluster.register(1, 0, &topics[1], 6);
    let together = [
        "90 topics have no writable queue: only",
        "100 topics have no writable queue: other shared",
        "110 topics are back: shared",
        "110 topics are back: only",
        "120 topics are back: other",
    ];
    assert_eq!(cluster.story(), together);
}

#[test]
fn outage_lasts_from_the_loss_of_the_master_until_producers_can_write_again() {
    let mut cluster = Cluster::new();
    cluster.register(0, 0, &["t"], 6);
    cluster.register(0, 1, &["t"], 6);
    let mut story = Vec::new();
    cluster.lines();
    for (id, perm) in [(0, None), (1, None), (0, Some(4)), (0, Some(6))] {
        match perm {
            Some(perm) => cluster.register(0, id, &["t"], perm),
            None => cluster.kill(0, id),
        }
        story.extend(cluster.lines().into_iter().map(|it| (it.what, it.detail)));
    }
    story.retain(|(what, _)| *what != What::Changed);
    let kinds = Vec::from_iter(story.iter().map(|(what, _)| *what));
    let (unwritable, back) = (What::NoWritableQueue, What::Back);
    assert_eq!(kinds, [unwritable, What::NoRoute, unwritable, back]);
    let (length, may_be_longer) = (Duration::from_millis(30), false);
    assert_eq!(
        story[3].1,
        Detail::Outage {
            length,
            may_be_longer
        }
    );
}

#[test]
fn outage_that_the_start_has_found_may_be_longer() {
    let mut cluster = Cluster::new();
    cluster.register(0, 0, &["t"], 4);
    cluster.lines();
    cluster.register(0, 0, &["t"], 6);
    assert_eq!(cluster.lines()[1].fields(1)["outage"], "at least 0.0 s");
}

#[test]
fn same_change_at_many_brokers_is_one_line() {
    let mut cluster = Cluster::new();
    (0..50).for_each(|group| cluster.register(group, 0, &["t"], 6));
    for topics in [&["t", "u"][..], &["t", "u", "v"]] {
        (0..50).for_each(|group| cluster.register(group, 0, topics, 6));
    }
    let lines = cluster.lines();
    assert_eq!(lines.len(), 1, "{lines:?}");
    let fields = lines[0].fields(usize::MAX);
    assert_eq!(fields["topics"], "u, v");
    assert!(fields["broker"].ends_with("b9 and 40 more"), "{fields:?}");
}

#[test]
fn each_kind_has_its_own_budget_and_counts_what_it_leaves_out() {
    let mut cluster = Cluster::new();
    let many = Vec::from_iter((0..9000).map(|number| format!("{number:040}")));
    cluster.register(0, 0, &many, 6);
    cluster.register(1, 0, &["payments"], 6);
    let mut written = cluster.lines();
    for number in 0..2000 {
        for prefix in ["%RETRY%", "new"] {
            cluster.register(1, 0, &[format!("{prefix}{number:030}")], 6);
        }
    }
    written.extend(cluster.lines());
    cluster.kill(0, 0);
    cluster.register(1, 0, &["payments"], 4);
    written.extend(cluster.lines());
    for (what, is_routine, total, budget) in [
        (What::Added, true, 2000, 10_000),
        (What::Added, false, 2000, 50_000),
        (What::NoRoute, false, 9000, 200_000),
    ] {
        let lines = (written.iter()).filter(|it| (it.what, it.is_routine) == (what, is_routine));
        let names = lines.clone().flat_map(|it| &it.topics);
        let bytes: usize = names.clone().map(|name| name.len() + 2).sum();
        assert!(
            (budget * 8 / 10..budget).contains(&bytes),
            "{what:?}: {bytes}"
        );
        assert_eq!(
            names.count() + lines.map(|it| it.unnamed).sum::<usize>(),
            total
        );
    }
    let is_perm = |it: &&Line| it.what == What::Changed && it.topics == ["payments".into()];
    assert_eq!(written.iter().filter(is_perm).count(), 1);

    cluster.time += 5000;
    cluster.register(2, 0, &["invoices"], 6);
    cluster.kill(2, 0);
    assert!(cluster.story()[0].ends_with("lost their route: invoices"));
}

#[test]
fn full_sample_says_that_lines_are_missing() {
    let mut cluster = Cluster::new();
    let note = || Note::Vanished("t".into(), Loss::Route, Cause::Deleted);
    (0..=sample::MAX_ENTRIES).for_each(|_| cluster.sample.add_note(0, note()));
    assert_eq!(cluster.sample.vanished.len(), sample::MAX_ENTRIES);
    assert!(cluster.lines().iter().any(|it| it.what == What::Unknown));
}

#[test]
fn old_outages_make_room_for_new_ones() {
    let mut cluster = Cluster::new();
    cluster.log.max_outages = 2;
    cluster.register(0, 0, &["a", "b", "c"], 6);
    cluster.kill(0, 0);
    cluster.lines();
    assert_eq!(cluster.log.outages.len(), 2);
    cluster.time += KEPT_OUTAGE_MS;
    cluster.register(1, 0, &["t"], 6);
    cluster.kill(1, 0);
    cluster.register(1, 0, &["t"], 6);
    assert!(cluster.story()[1].ends_with("are back: t"));
}

/// Groups 1 to 30 have a master, a slave and a topic of their own. Group 0 makes the cluster large.
fn large_cluster(topics: usize) -> Cluster {
    let mut cluster = Cluster::new();
    let many = Vec::from_iter((0..topics).map(|number| number.to_string()));
    cluster.register(0, 0, &many, 6);
    for (group, id) in (1..=30).flat_map(|group| [(group, 0), (group, 1)]) {
        cluster.register(group, id, &[format!("t{group}")], 6);
    }
    cluster.lines();
    cluster
}

#[test]
fn steady_failures_in_a_large_cluster_cost_few_searches_and_keep_their_times() {
    for (topics, period) in [(1000, 1), (25_000, 3), (120_000, 10)] {
        let mut cluster = large_cluster(topics);
        let mut expected = Vec::new();
        for group in 1..=30 {
            cluster.kill(group, 0);
            let time = cluster.time;
            expected.push(format!("{time} topics have no writable queue: t{group}"));
            let is_due = group % period == 0;
            let due = Vec::from_iter(expected.drain(..if is_due { period as usize } else { 0 }));
            assert_eq!(cluster.story(), due, "{topics} topics, sample {group}");
        }
    }
}

#[test]
fn deferred_search_needs_no_further_event_and_precedes_the_stop() {
    let mut cluster = large_cluster(120_000);
    cluster.kill(1, 0);
    let counts = Vec::from_iter((0..20).map(|_| cluster.lines().len()));
    assert_eq!(counts.iter().position(|&lines| lines == 1), Some(9));
    cluster.kill(2, 0);
    assert_eq!(cluster.lines().len(), 1, "a quiet time ends the wait");
    cluster.kill(3, 0);
    cluster.sample.is_last = true;
    assert_eq!(cluster.lines().len(), 1);
}
