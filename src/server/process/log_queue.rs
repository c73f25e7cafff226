//! The queue between the threads that log and the thread that writes the log. Logging never blocks:
//! a line that finds the queue full, or that cannot be written, is dropped and counted.

use std::io::{self, Write};
use std::iter;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use chrono::{SecondsFormat, Utc};
use crossbeam::channel::{Receiver, Sender, bounded};

use super::escape::escape_controls;

/// Lines that may wait for the disk or for the reader of standard error.
const WAITING_LINES: usize = 16 * 1024;
/// Their memory. Usual lines reach the other limit first.
const WAITING_BYTES: u64 = 4 << 20;
/// An optional line is cut after this many bytes.
const OPTIONAL_LINE_BYTES: usize = 2048;
/// How long the end of the process waits for the log.
pub(super) const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the status page reports a loss.
const WARNING_SECONDS: i64 = 600;

pub(crate) static LOG_QUEUE: LazyLock<LogQueue> = LazyLock::new(|| LogQueue::new(WAITING_LINES));

pub(crate) struct LogQueue {
    sender: Sender<Entry>,
    receiver: Receiver<Entry>,
    waiting_bytes: AtomicU64,
    dropped: AtomicU64,
    /// Seconds since 1970.
    last_drop_at: AtomicI64,
    /// The part of `dropped` that the log has reported.
    reported: AtomicU64,
}

enum Entry {
    Line(Vec<u8>),
    /// Acknowledged when all earlier lines are written.
    Flush(Sender<()>),
}

impl LogQueue {
    fn new(capacity: usize) -> Self {
        let (sender, receiver) = bounded(capacity);
        Self {
            sender,
            receiver,
            waiting_bytes: AtomicU64::new(0),
            dropped: AtomicU64::new(0),
            last_drop_at: AtomicI64::new(0),
            reported: AtomicU64::new(0),
        }
    }

    pub(crate) fn dropped_lines(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    pub(crate) fn is_half_full(&self) -> bool {
        Some(2 * self.sender.len()) >= self.sender.capacity()
            || 2 * self.waiting_bytes.load(Ordering::Relaxed) >= WAITING_BYTES
    }

    /// A sentence for the status page, if lines were dropped recently.
    pub(crate) fn loss_warning(&self) -> Option<String> {
        let count = self.dropped_lines();
        let age_seconds = Utc::now().timestamp() - self.last_drop_at.load(Ordering::Relaxed);
        (count > 0 && age_seconds < WARNING_SECONDS).then(|| {
            format!(
                "{count} log lines were dropped since the start: check the disk of the log, or the \
                 program that reads standard error."
            )
        })
    }

    /// Waits until all lines so far are written, but no longer than [`FLUSH_TIMEOUT`].
    pub(crate) fn wait_until_written(&self) {
        let deadline = Instant::now() + FLUSH_TIMEOUT;
        let (done, flushed) = bounded(1);
        let _ = self.sender.send_deadline(Entry::Flush(done), deadline);
        let _ = flushed.recv_deadline(deadline);
    }

    /// Waits for lines and writes them, followed by the number of lines that are missing.
    pub(crate) fn write_batch(&self, target: &mut impl Write) {
        let Ok(first) = self.receiver.recv() else {
            return;
        };
        for entry in iter::once(first).chain(self.receiver.try_iter().take(WAITING_LINES)) {
            match entry {
                Entry::Line(line) => {
                    self.waiting_bytes
                        .fetch_sub(line.len() as u64, Ordering::Relaxed);
                    target
                        .write_all(&line)
                        .unwrap_or_else(|_| self.count_drop());
                }
                Entry::Flush(done) => {
                    self.report_drops(target);
                    let _ = done.send(());
                }
            }
        }
        self.report_drops(target);
    }

    fn count_drop(&self) {
        self.last_drop_at
            .store(Utc::now().timestamp(), Ordering::Relaxed);
        self.dropped.fetch_add(1, Ordering::Relaxed);
    }

    /// This line bypasses the queue, where it could be dropped too.
    fn report_drops(&self, target: &mut impl Write) {
        let count = self.dropped_lines() - self.reported.load(Ordering::Relaxed);
        if count == 0 {
            return;
        }
        let time = Utc::now().to_rfc3339_opts(SecondsFormat::Micros, true);
        let line = format!(
            "{time}  WARN log lines were dropped because the log was blocked or could not be \
             written count={count}\n"
        );
        if target.write_all(line.as_bytes()).is_ok() {
            self.reported.fetch_add(count, Ordering::Relaxed);
        }
    }
}

/// Each call of `write` takes one whole line. Any part of it may come from a peer, so control
/// characters are escaped here.
impl Write for &LogQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line.trim_suffix(b"\n"));
        let escaped = [escape_controls(&text).as_bytes(), b"\n"].concat();
        let bytes = escaped.len() as u64;
        let is_full = self.waiting_bytes.fetch_add(bytes, Ordering::Relaxed) >= WAITING_BYTES;
        if is_full || self.sender.try_send(Entry::Line(escaped)).is_err() {
            self.waiting_bytes.fetch_sub(bytes, Ordering::Relaxed);
            self.count_drop();
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Takes the lines that `RUST_LOG` adds. They leave half of the queue to the standard lines.
pub(crate) struct OptionalLines<'a>(pub(crate) &'a LogQueue);

impl OptionalLines<'_> {
    pub(crate) fn add(&self, line: &[u8]) {
        let mut queue = self.0;
        match queue.is_half_full() {
            true => queue.count_drop(),
            false => drop(queue.write_all(&line[..line.len().min(OPTIONAL_LINE_BYTES)])),
        }
    }
}

impl Write for OptionalLines<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.add(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    fn log(mut queue: &LogQueue, lines: usize) {
        (0..lines).for_each(|_| queue.write_all(b"line\n").unwrap());
    }

    fn written(queue: &LogQueue) -> String {
        let mut text = Vec::new();
        queue.write_batch(&mut text);
        String::from_utf8(text).unwrap()
    }

    #[test]
    fn long_lines_are_limited_by_their_memory() {
        let (mut queue, line) = (&LogQueue::new(100), vec![b'x'; 1 << 20]);
        for dropped in [1, 2] {
            assert!((0..5).all(|_| queue.write_all(&line).is_ok()));
            assert_eq!(queue.dropped_lines(), dropped);
            queue.write_batch(&mut io::sink());
        }
    }

    #[test]
    fn optional_lines_are_cut_and_leave_half_of_the_queue() {
        for (capacity, taken) in [(4, 2), (WAITING_LINES, 1024)] {
            let queue = LogQueue::new(capacity);
            (0..3000).for_each(|_| OptionalLines(&queue).add(&[b'x'; 5000]));
            log(&queue, 2);
            assert_eq!(queue.dropped_lines(), 3000 - taken);
            let optional = ("x".repeat(OPTIONAL_LINE_BYTES) + "\n").repeat(taken as usize);
            assert!(written(&queue).starts_with(&(optional + "line\nline\n")));
        }
    }

    #[test]
    fn lines_beyond_the_capacity_are_reported_once() {
        let queue = LogQueue::new(3);
        log(&queue, 3);
        assert_eq!(queue.loss_warning(), None);
        log(&queue, 7);
        assert!(queue.loss_warning().unwrap().starts_with("7 log lines"));
        let text = written(&queue);
        assert!(
            text.starts_with("line\nline\nline\n") && text.ends_with(" count=7\n"),
            "{text}"
        );
        log(&queue, 1);
        assert_eq!(written(&queue), "line\n");
    }

    #[test]
    fn lines_that_a_full_disk_refuses_are_reported_when_it_has_room() {
        let queue = LogQueue::new(3);
        log(&queue, 2);
        queue.write_batch(&mut [0; 0].as_mut_slice());
        assert_eq!(queue.dropped_lines(), 2);
        log(&queue, 1);
        assert!(written(&queue).ends_with(" count=2\n"));
    }
}
