use std::assert_matches;
use std::sync::Arc;

use ahash::RandomState;

use super::*;
use crate::load::{Load, Sample};
use crate::settings::limits::Limits;

const ENDLESS: usize = 1000;
const TASKS: Rivals = Rivals {
    has_tasks: true,
    has_handshakes: false,
};

fn core() -> Admission {
    let load = Arc::new(Load::new(&Limits::default(), 1, 1));
    Admission::new(load, RandomState::with_seeds(1, 2, 3, 4))
}

fn poll(
    core: &Admission,
    class: Class,
    since_ms: u64,
    pending_work: Rivals,
    now_ms: u64,
) -> String {
    let decision = core.poll_turn(
        WantedTurn::new(class, since_ms, 0),
        pending_work,
        now_ms * 1000,
    );
    match decision {
        Decision::Grant(_) => "Grant".to_owned(),
        other => format!("{other:?}"),
    }
}

/// Polls admission control until it admits a list request. Returns
/// `(first decision, [retries on a normal core, retries on a core that is shedding load])`.
fn waits(pending_work: Rivals, prepare: impl Fn(&Admission)) -> (String, [usize; 2]) {
    let cores = [core(), core(), core()];
    cores.iter().for_each(prepare);
    cores[2].jobs.note_refusal(1000);
    let decide = |core| poll(core, Class::Job, 1000, pending_work, 1000);
    let count = |core| (0..ENDLESS).take_while(|_| decide(core) != "Grant").count();
    (decide(&cores[0]), [count(&cores[1]), count(&cores[2])])
}

#[test]
fn reads_and_handshakes_go_first_but_starve_no_list() {
    assert_eq!(waits(Rivals::default(), |_| ()), ("Grant".into(), [0, 0]));
    assert_eq!(waits(TASKS, |_| ()), ("Yield".into(), [8, 64]));
    let handshakes = Rivals {
        has_handshakes: true,
        ..TASKS
    };
    assert_eq!(waits(handshakes, |_| ()), ("Sleep(1)".into(), [8, 64]));
}

#[test]
fn a_starved_core_delays_a_lone_list_only_once() {
    let starve = |core: &Admission| core.note_yield(985, 1000);
    let expected = ("Sleep(30)".into(), [1, ENDLESS]);
    assert_eq!(waits(Rivals::default(), starve), expected);
}

#[test]
fn batches_take_half_of_a_busy_core_until_refusals_begin() {
    let core = core();
    let decide = |now_ms| poll(&core, Class::BrokerList, now_ms, TASKS, now_ms);
    assert_eq!(decide(1), "Grant");
    core.end_batch(1000, 3000);
    assert_eq!([decide(4), decide(5)], ["Yield", "Grant"]);
    core.broker_lists.note_refusal(5);
    assert_eq!(decide(5), "Yield");
}

#[test]
fn a_burst_may_wait_but_a_standing_queue_may_not() {
    let core = core();
    let times = [
        (0, 999),
        (0, 1000),
        (1500, 1599),
        (1500, 1600),
        (2000, 2600),
    ];
    let decide = |(since_ms, now_ms)| poll(&core, Class::Job, since_ms, TASKS, now_ms);
    let expected = ["Yield", "Refuse", "Yield", "Refuse", "Yield"];
    assert_eq!(times.map(decide), expected);
    assert_eq!(core.load.overload.last_short_ms(Resource::Cpu), 1600);
}

#[test]
fn refusals_yield_to_reads_until_a_list_has_waited_a_second() {
    let last = WantedTurn::new(Class::BrokerList, 0, 0);
    let yields = |pending_work, now_ms| {
        (1..ENDLESS)
            .find(|count| !Admission::should_delay_refusals(last, *count, pending_work, now_ms))
    };
    assert_eq!(yields(TASKS, 999), Some(8));
    assert_eq!(yields(TASKS, 1000), Some(1));
    assert_eq!(yields(Rivals::default(), 100), Some(1));
}

#[test]
fn a_refusal_names_what_the_list_has_waited_for() {
    let core = core();
    (0..3).for_each(|_| core.load.backlog.update(0, 0, 1 << 20));
    let decide = |now_ms| poll(&core, Class::Job, 0, Rivals::default(), now_ms);
    assert_eq!([decide(999), decide(1000)], ["Sleep(1)", "Refuse"]);
    assert_eq!(core.load.overload.last_short_ms(Resource::Network), 1000);
    assert_eq!(poll(&core, Class::Route, 0, TASKS, 1000), "Grant");
}

#[test]
fn allocator_caches_do_not_block_a_single_route() {
    let core = core();
    for process_mib in [20, 45] {
        core.load.note_sample(Sample {
            limit_bytes: Some(64 << 20),
            process_bytes: process_mib << 20,
            socket_bytes: None,
        });
    }
    let route = WantedTurn::new(Class::Route, 0, 600_000);
    let decisions = [(); 2].map(|()| core.poll_turn(route, Rivals::default(), 0));
    assert_matches!(decisions, [Decision::Grant(_), Decision::AwaitMemory]);
}
