//! Administrators change keys and settings while the disk is slow or full, the machine crashes, an
//! operator edits and reloads the settings, and another server writes the same key-value file.

use namesrv::route::Now;
use namesrv::route::command::{Command, Envelope, Origin};
use namesrv::route::writer::{Phase, Writer};
use namesrv::settings::keys;
use namesrv::wire::pace::{Pace, run_to_end};
use serde_json::Value;

use super::peer::Ask;
use super::scene::{Scene, master};
use testkit::answer::Answer;
use testkit::requests::{busy, delete_kv, put_kv, update_settings};
use testkit::rng::Rng;
use testkit::server::disk::{DISK_FULL, Files};
use testkit::server::setup::{Fault, Setup, Want};

const STEPS: usize = 400;
/// One for each administrator: keys of the namespace `n`, and settings.
const KEYS: [&str; 5] = ["a", "b", "c", "orderMessageEnable", "enableTopicList"];
const OPERATOR_KEY: &str = "enableAllTopicList";

/// `None` is a deleted key.
type State = Option<String>;

struct Admin {
    key: &'static str,
    conn: u64,
    acknowledged: State,
    in_flight: Option<State>,
}

#[derive(Debug, Default)]
struct Counts {
    acknowledged: u64,
    refused: u64,
    lost_in_crash: u64,
    stored_without_answer: u64,
}

struct Run<'a> {
    scene: Scene,
    rng: Rng,
    admins: Vec<Admin>,
    /// The last values that the operator and the other server have written.
    edited: State,
    foreign: Value,
    counts: &'a mut Counts,
}

fn published(scene: &Scene, key: &str) -> State {
    let snapshot = scene.server.snapshot();
    match keys::find(key) {
        Some(setting) => setting.value(&snapshot.settings),
        None => snapshot.kv.get("n", key).map(ToString::to_string),
    }
}

fn run(seed: u64, fault: Option<Fault>, counts: &mut Counts) -> Result<(), String> {
    let mut run = Run {
        scene: Scene::with(Setup {
            fault,
            ..Setup::default()
        }),
        rng: Rng::new(seed, 0),
        admins: Vec::new(),
        edited: None,
        foreign: Value::Null,
        counts,
    };
    run.connect();
    for _ in 0..STEPS {
        run.step()?;
        run.check()?;
    }
    run.scene.settle();
    run.check()?;
    if let Some(admin) = run.admins.iter().find(|admin| admin.in_flight.is_some()) {
        return Err(format!("the change of {} has no answer", admin.key));
    }
    if run.edited.is_some() && published(&run.scene, OPERATOR_KEY) != run.edited {
        return Err("the last reload is not in force".to_owned());
    }
    run.crash()
}

impl Run<'_> {
    fn connect(&mut self) {
        let admins = KEYS.iter().enumerate().map(|(number, key)| Admin {
            key,
            conn: self.scene.connect(number % 2),
            acknowledged: published(&self.scene, key),
            in_flight: None,
        });
        self.admins = admins.collect();
    }

    fn step(&mut self) -> Result<(), String> {
        let server = &mut self.scene.server;
        match self.rng.below(200) {
            0 => {
                // The volume is lost with the machine.
                server.disk.files = Files::default();
                server.restart();
                (self.edited, self.foreign) = (None, Value::Null);
                self.connect();
            }
            1..4 => return self.crash(),
            4..10 => server.disk.is_full = self.rng.percent(30),
            10..16 => {
                let value = self.rng.percent(50).to_string();
                server
                    .disk
                    .files
                    .settings
                    .extend(format!("{OPERATOR_KEY}={value}\n").bytes());
                server.reload();
                self.edited = Some(value);
            }
            16..18 => {
                let mut file = self.kv_file();
                self.foreign = self.rng.below(1000).to_string().into();
                file["configTable"]["n"]["foreign"] = self.foreign.clone();
                self.scene.server.disk.files.kv = file.to_string().into_bytes();
            }
            18..50 => self.request(),
            // Any step may be overtaken by any other, so the disk is slow now and then.
            _ if !server.wants.is_empty() => {
                let index = self.rng.below(server.wants.len() as u64);
                let want = server.wants.swap_remove(index as usize);
                server.work(want, self.rng.between(1, 3) as usize);
            }
            _ => {}
        }
        Ok(())
    }

    fn request(&mut self) {
        let admin = &mut self.admins[self.rng.below(KEYS.len() as u64) as usize];
        if admin.in_flight.is_some() {
            return;
        }
        let (key, value) = (admin.key, self.rng.percent(50).to_string());
        let (request, state) = match keys::find(key) {
            Some(_) => (update_settings(&format!("{key}={value}")), Some(value)),
            None if self.rng.percent(30) => (delete_kv("n", key), None),
            None => (put_kv("n", key, &value), Some(value)),
        };
        admin.in_flight = Some(state);
        self.scene.send_requests(admin.conn, &[request]);
    }

    fn crash(&mut self) -> Result<(), String> {
        self.scene.server.restart();
        self.check()
            .map_err(|why| format!("after a crash, {why}"))?;
        for admin in &self.admins {
            match &admin.in_flight {
                Some(new) if *new != published(&self.scene, admin.key) => {
                    self.counts.lost_in_crash += 1
                }
                Some(new) if *new != admin.acknowledged => self.counts.stored_without_answer += 1,
                _ => {}
            }
        }
        self.connect();
        Ok(())
    }

    /// Each key has its last acknowledged value, or that of a request without an answer.
    fn check(&mut self) -> Result<(), String> {
        for admin in &mut self.admins {
            for answer in self.scene.answers(admin.conn) {
                let state = admin.in_flight.take().ok_or("a second answer")?;
                if answer == Answer::success() {
                    admin.acknowledged = state;
                    self.counts.acknowledged += 1;
                } else if answer == Answer::failure(1, DISK_FULL) {
                    self.counts.refused += 1;
                } else {
                    return Err(format!("unexpected {answer}"));
                }
            }
            let state = published(&self.scene, admin.key);
            if state != admin.acknowledged && Some(&state) != admin.in_flight.as_ref() {
                return Err(format!(
                    "{} is {state:?}, not {:?}",
                    admin.key, admin.acknowledged
                ));
            }
        }
        if self.kv_file()["configTable"]["n"]["foreign"] != self.foreign {
            return Err("the other server's key is lost".to_owned());
        }
        Ok(())
    }

    fn kv_file(&self) -> Value {
        serde_json::from_slice(&self.scene.server.disk.files.kv).unwrap_or_default()
    }
}

fn check_seeds(seeds: u64) {
    let mut counts = Counts::default();
    for seed in 0..seeds {
        run(seed, None, &mut counts).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
    }
    let crashed = counts.lost_in_crash.min(counts.stored_without_answer);
    assert!(
        crashed.min(counts.acknowledged).min(counts.refused) > seeds / 2,
        "{counts:?}"
    );
}

#[test]
fn acknowledged_changes_last_and_refused_ones_do_not() {
    check_seeds(30);
}

#[test]
#[ignore = "heavy, extra: a thousand seeds"]
fn acknowledged_changes_last_with_many_seeds() {
    check_seeds(1000);
}

#[test]
fn planted_storage_faults_are_found() {
    for fault in [
        Fault::AnswerBeforePublish,
        Fault::WriteNotSynced,
        Fault::WriteErrorIgnored,
        Fault::KvFileNotReadAgain,
        Fault::ReloadOutOfTurn,
    ] {
        let is_found = |seed| run(seed, Some(fault), &mut Counts::default()).is_err();
        assert!((0..100).any(is_found), "{fault:?} was not found");
    }
}

#[test]
fn hanging_disk_delays_no_registration_and_queues_within_a_limit() {
    let mut setup = Setup::default();
    setup.limits.changes_waiting_bytes = 5;
    let mut scene = Scene::with(setup);
    let [writing, waiting, refused] = ["a", "b", "c"].map(|key| {
        let conn = scene.connect(0);
        scene.send_requests(conn, &[put_kv("n", key, "v")]);
        scene.server.settle(1, Some(Want::Write));
        conn
    });
    assert_eq!(scene.answers(refused), [busy()]);
    scene.send(refused, &[Ask::Register(master("b", "a:1"))]);
    scene.server.settle(1, Some(Want::Write));
    assert_eq!(scene.route("b.t0").code, 0);
    assert_eq!(
        (scene.answers(writing), published(&scene, "a")),
        (vec![], None)
    );
    scene.server.work(Want::Write, 1);
    scene.settle();
    for conn in [writing, waiting] {
        assert_eq!(scene.answers(conn), [Answer::success()]);
    }
}

#[test]
fn batch_ends_after_its_time_or_1024_commands() {
    let mut writer = Writer::new(
        Setup::default().table(&Files::default()),
        Default::default(),
    );
    let origin = Origin {
        core: 0,
        conn: 1,
        code: 0,
        opaque: 0,
        oneway: true,
    };
    let pace = Pace::default();
    for _ in 0..1024 {
        assert!(writer.has_room(1, 0));
        let envelope = Envelope {
            origin,
            command: Command::Gone {
                follows_delay: false,
            },
        };
        run_to_end(writer.apply(envelope, Now::default(), Phase::Serving, &pace));
        assert!(!writer.has_room(2, 0));
    }
    assert!(!writer.has_room(0, 0));
    run_to_end(writer.next_action(&pace));
    assert!(writer.has_room(2, 0));

    let command = Command::Gone {
        follows_delay: false,
    };
    let envelope = Envelope { origin, command };
    run_to_end(writer.apply(envelope, Now::default(), Phase::Serving, &pace));
    for (waited_ms, batch_ms) in [(0, 2), (40, 10), (60_000, 200)] {
        assert!(writer.has_room(batch_ms - 1, waited_ms));
        assert!(!writer.has_room(batch_ms, waited_ms));
    }

    // A response waits for the batch from now on.
    let command = Command::DeleteTopic {
        topic: "absent".to_owned(),
        cluster: None,
    };
    let envelope = Envelope { origin, command };
    run_to_end(writer.apply(envelope, Now::default(), Phase::Serving, &pace));
    assert!(writer.has_room(47, 60_000) && !writer.has_room(48, 60_000));
}
