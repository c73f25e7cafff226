//! The cluster that both forms read and change.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

use testkit::registration::registration;
use testkit::request::{RegisterForm, Request, topic};

pub(crate) const BROKERS: usize = 256;
const BROKERS_PER_TOPIC: usize = 16;
const TOPICS_PER_BROKER: usize = 200;
/// Requests that a connection sends at once.
pub(crate) const BATCH: usize = 16;
const CHANGE_EVERY: Duration = Duration::from_millis(10);

fn topic_name(set: usize, index: usize) -> String {
    format!("orders-{set:04}-{index:04}")
}

/// Each `version` changes the queues of one topic.
pub(crate) fn register(broker: usize, version: usize) -> Vec<u8> {
    let names = (0..TOPICS_PER_BROKER).map(|index| topic_name(broker / BROKERS_PER_TOPIC, index));
    let mut topics: Vec<_> = names.map(|name| topic(&name)).collect();
    topics[0].read = 8 + i32::from(version % 2 == 1);
    let name = format!("broker-{broker:05}");
    let addr = format!("192.0.2.{}:{}", 1 + broker % 250, 10911 + broker / 250 * 10);
    registration(&name, &addr, RegisterForm::V5, topics, version as i64).json_frame()
}

/// Batches of route reads that together cover all topics.
pub(crate) fn read_batches() -> Vec<Vec<u8>> {
    let sets = BROKERS / BROKERS_PER_TOPIC;
    let read = |number: usize| {
        let name = topic_name(number % sets, number / sets);
        Request::new(105).with("topic", &name).json_frame()
    };
    let reads: Vec<_> = (0..sets * TOPICS_PER_BROKER).map(read).collect();
    let (batches, _) = reads.as_chunks::<BATCH>();
    batches.iter().map(|batch| batch.concat()).collect()
}

/// Makes 100 changes a second until `is_over`. Returns the rate that it has reached.
pub(crate) fn change_until(is_over: &AtomicBool, mut change: impl FnMut()) -> f64 {
    let (began, mut count) = (Instant::now(), 0);
    while !is_over.load(Relaxed) {
        change();
        count += 1;
        sleep((CHANGE_EVERY * count).saturating_sub(began.elapsed()));
    }
    f64::from(count) / began.elapsed().as_secs_f64()
}
