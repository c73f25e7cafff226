//! Raft's log and vote.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogIdOptionExt, LogState, RaftLogReader};
use redb::ReadableTable;

use super::disk::{Disk, LOG, PURGED, VOTE, get, put};
use crate::server::controller::replica::format::{PlainEntry, PlainVote, Position, decode, encode};
use crate::server::controller::replica::types::{Entry, LogId, Types, Vote};

/// A message to a follower has at most this many bytes of entries, or one larger entry.
const MESSAGE_BYTES: usize = 1 << 20;

#[derive(Clone)]
pub(crate) struct Log(pub(crate) Disk);

impl Log {
    async fn entries(
        &self,
        range: (Bound<u64>, Bound<u64>),
        max_bytes: usize,
    ) -> io::Result<Vec<Entry>> {
        let read = self.0.read(move |transaction| {
            let table = transaction.open_table(LOG)?;
            let (mut entries, mut bytes) = (Vec::new(), 0);
            for row in table.range(range)? {
                let (_, value) = row?;
                bytes += value.value().len();
                if bytes > max_bytes && !entries.is_empty() {
                    break;
                }
                entries.push(decode::<PlainEntry>(value.value())?.restore()?);
            }
            Ok(entries)
        });
        read.await
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        let range = (range.start_bound().cloned(), range.end_bound().cloned());
        self.entries(range, usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let range = (Bound::Included(start), Bound::Excluded(end));
        self.entries(range, MESSAGE_BYTES).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        let vote = self.0.get::<PlainVote>(VOTE).await?.map(Into::into);
        self.0.note_vote(vote);
        Ok(vote)
    }
}

/// Raft does not get the committed index back, because it is not synced. After a start, the
/// state machine lags until a leader has committed an entry, and only such a leader reads it.
impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let read = self.0.read(|transaction| {
            let purged = get::<Position>(transaction, PURGED)?;
            let table = transaction.open_table(LOG)?;
            let last = match table.last()? {
                Some((_, value)) => Some(decode::<PlainEntry>(value.value())?.position),
                None => purged,
            };
            Ok(LogState {
                last_purged_log_id: purged.map(Into::into),
                last_log_id: last.map(Into::into),
            })
        });
        read.await
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.0.note_vote(Some(*vote));
        let vote = PlainVote::from(*vote);
        self.0
            .write(move |transaction| put(transaction, VOTE, &vote))
            .await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        match committed {
            Some(committed) => self.0.note_committed(committed.into()).await,
            None => Ok(()),
        }
    }

    /// Raft waits for the sync, so a leader whose disk hangs sends no heartbeats and is replaced.
    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let entries: Vec<_> = entries.into_iter().map(PlainEntry::new).collect();
        let write = self.0.write(move |transaction| {
            let mut table = transaction.open_table(LOG)?;
            for entry in entries {
                table.insert(entry.position.index, encode(&entry).as_slice())?;
            }
            Ok(())
        });
        write.await?;
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let write = self.0.write(move |transaction| {
            let mut table = transaction.open_table(LOG)?;
            Ok(table.retain_in(last.next_index().., |_, _| false)?)
        });
        write.await
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        let write = self.0.write(move |transaction| {
            let mut table = transaction.open_table(LOG)?;
            table.retain_in(..=last.index, |_, _| false)?;
            put(transaction, PURGED, &Position::from(last))
        });
        write.await
    }
}
