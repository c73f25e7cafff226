//! A bounded queue with many senders and one reader, which waits without blocking its core.

use std::task::{Context, Poll};

use atomic_waker::AtomicWaker;
use crossbeam::queue::ArrayQueue;

#[derive(Debug)]
pub struct Mailbox<T> {
    pub queue: ArrayQueue<T>,
    waker: AtomicWaker,
}

impl<T> Mailbox<T> {
    pub fn new(capacity: usize) -> Self {
        Self {
            queue: ArrayQueue::new(capacity),
            waker: AtomicWaker::new(),
        }
    }

    /// Adds an item and wakes the reader. Gives the item back if the queue is full.
    pub fn push(&self, item: T) -> Result<(), T> {
        self.queue.push(item)?;
        self.waker.wake();
        Ok(())
    }

    /// Takes the oldest item, or waits for one.
    pub fn poll_pop(&self, cx: &mut Context<'_>) -> Poll<T> {
        if let Some(item) = self.queue.pop() {
            return Poll::Ready(item);
        }
        self.waker.register(cx.waker());
        // An item that came before the waker was registered has woken nobody.
        self.queue.pop().map_or(Poll::Pending, Poll::Ready)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Wake, Waker};

    use super::*;

    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    #[test]
    fn only_the_first_push_of_a_burst_wakes() {
        let mailbox = Mailbox::new(3);
        let wakes = Arc::new(Wakes::default());
        let waker = Waker::from(Arc::clone(&wakes));
        let mut cx = Context::from_waker(&waker);
        assert_eq!(mailbox.poll_pop(&mut cx), Poll::Pending);
        for item in 1..=3 {
            assert_eq!(mailbox.push(item), Ok(()));
        }
        assert_eq!(mailbox.push(4), Err(4));
        assert_eq!(wakes.0.load(Ordering::SeqCst), 1);
        assert_eq!(mailbox.poll_pop(&mut cx), Poll::Ready(1));
    }

    /// Pushes an item while the reader registers a new waker, which is the one moment at which a
    /// wake could be lost. The mailbox drops the old waker then, and this pushes in its `drop`.
    struct PushesWhenReplaced(Arc<Mailbox<u32>>);

    #[expect(clippy::manual_noop_waker, reason = "the test needs its `drop`")]
    impl Wake for PushesWhenReplaced {
        fn wake(self: Arc<Self>) {}
    }

    impl Drop for PushesWhenReplaced {
        fn drop(&mut self) {
            assert_eq!(self.0.push(1), Ok(()));
        }
    }

    #[test]
    fn an_item_that_arrives_between_poll_and_sleep_is_found() {
        let mailbox = Arc::new(Mailbox::new(4));
        let pushes = Waker::from(Arc::new(PushesWhenReplaced(Arc::clone(&mailbox))));
        let first = mailbox.poll_pop(&mut Context::from_waker(&pushes));
        assert_eq!(first, Poll::Pending);
        drop(pushes);
        let second = mailbox.poll_pop(&mut Context::from_waker(Waker::noop()));
        assert_eq!(second, Poll::Ready(1));
    }
}
