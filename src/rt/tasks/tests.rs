#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use std::future::poll_fn;
use std::io::Write;
use std::os::unix::net::UnixStream;
use std::thread;

use super::overtaking::MAX_PAUSE;
use super::runnable::Runnable;
use super::*;
use crate::rt::yielding::set_reader;
use crate::rt::{Engine, Stream, spawn, spawn_core, yield_now, yield_to_io};

/// One letter for each step, in the order of the steps.
type Steps = Rc<RefCell<String>>;

/// Runs `start` on each engine, and compares the steps that its tasks record.
fn assert_steps(expected: &'static str, start: impl AsyncFnOnce(Steps) + Copy + Send + 'static) {
    for engine in [Engine::Auto, Engine::Epoll] {
        let main = move || async move {
            let steps = Steps::default();
            start(Rc::clone(&steps)).await;
            while steps.borrow().len() < expected.len() {
                yield_to_io().await;
            }
            assert_eq!(*steps.borrow(), expected, "{engine:?}");
        };
        spawn_core(None, engine, "test", main, |_| {})
            .unwrap()
            .join()
            .unwrap();
    }
}

fn start(queue: Queue, steps: &Steps, task: impl AsyncFnOnce(Steps) + 'static) {
    spawn(queue, task(Rc::clone(steps)), |panicked| {
        panic!("{panicked}")
    });
}

/// A request arrives during each slice. A slow machine only makes the slices longer, which changes no order.
#[test]
fn a_ready_read_runs_before_the_next_slice() {
    for queue in [Queue::Urgent, Queue::Default, Queue::Background] {
        assert_steps("SrSrSrSr", async move |steps| {
            let (client, socket) = UnixStream::pair().unwrap();
            socket.set_nonblocking(true).unwrap();
            start(Queue::Default, &steps, async move |steps| {
                let mut stream = Stream::from_fd(socket.into());
                set_reader(true);
                while let bytes @ 1.. = poll_fn(|cx| stream.poll_recv(cx, &mut [0; 8]))
                    .await
                    .unwrap()
                {
                    steps.borrow_mut().push_str(&"r".repeat(bytes));
                }
            });
            yield_now().await;
            for _ in 0..4 {
                let mut client = client.try_clone().unwrap();
                start(queue, &steps, async move |steps| {
                    steps.borrow_mut().push('S');
                    client.write_all(b"?").unwrap();
                    thread::sleep(MAX_PAUSE);
                });
            }
        });
    }
}

/// The writer's next slice waits for a poll, so it would otherwise run only once in 16 such steps.
#[test]
fn a_long_step_of_the_default_queue_is_followed_by_a_poll() {
    assert_steps("PPPP", async |steps| {
        let seen_polls = Rc::new(Cell::new(None));
        for _ in 0..4 {
            let seen_polls = Rc::clone(&seen_polls);
            start(Queue::Default, &steps, async move |steps| {
                let polls = Some(Core::with(|core| core.polls.get()));
                let has_polled = seen_polls.replace(polls) != polls;
                steps.borrow_mut().push(if has_polled { 'P' } else { '-' });
                thread::sleep(POLL_PERIOD);
            });
        }
    });
}

#[test]
fn readers_that_do_not_overtake_keep_their_place() {
    let mut runnable = Runnable::default();
    for (id, is_reader) in [false, true, true, false, true].into_iter().enumerate() {
        runnable.push(Queue::Default, id, is_reader);
    }
    assert_eq!(runnable.pop(Queue::Urgent), None);
    assert_eq!(runnable.pop_reader(), Some(1));
    assert!(std::iter::from_fn(|| runnable.pop(Queue::Default)).eq([0, 2, 3, 4]));
}

#[test]
fn endless_reads_overtake_for_a_tenth_of_the_time() {
    let (mut now, step) = (Instant::now(), Duration::from_micros(50));
    let (overtaking, mut reads) = (Overtaking::new(now), 0);
    for _slice in 0..900 {
        if overtaking.begin_bulk_step(now) {
            overtaking.charge(now, now + step);
            (now, reads) = (now + step, reads + 1);
        }
        now += step;
    }
    assert_eq!(reads, 100);
    let after_preemption = now + Duration::from_secs(1);
    overtaking.charge(now, after_preemption);
    assert!(overtaking.begin_bulk_step(after_preemption + MAX_PAUSE));
}
