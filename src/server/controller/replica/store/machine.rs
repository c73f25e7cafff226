//! Raft's state machine. It lives in memory, and starts from the stored snapshot.

use std::io;
use std::sync::Arc;

use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{SnapshotMetaOf, StoredMembershipOf};
use openraft::{LogIdOptionExt, RaftLogReader, RaftSnapshotBuilder};
use tokio::sync::{Mutex, watch};

use super::disk::{Disk, SNAPSHOT, put};
use super::log::Log;
use crate::server::controller::replica::format::PlainSnapshot;
use crate::server::controller::replica::types::{Applied, LogId, Snapshot, Types};

#[derive(Clone)]
pub(crate) struct Machine {
    disk: Disk,
    applied: watch::Sender<Applied>,
    /// Equals the stored snapshot. The lock is held while a new one is written.
    snapshot: Arc<Mutex<Option<Applied>>>,
}

impl Machine {
    pub(crate) async fn load(disk: &Disk) -> io::Result<Self> {
        let stored = disk.get::<PlainSnapshot>(SNAPSHOT).await?;
        let snapshot = stored.map(PlainSnapshot::restore).transpose()?;
        Ok(Self {
            disk: disk.clone(),
            applied: watch::Sender::new(snapshot.clone().unwrap_or_default()),
            snapshot: Arc::new(Mutex::new(snapshot)),
        })
    }

    pub(crate) fn applied(&self) -> watch::Ref<'_, Applied> {
        self.applied.borrow()
    }

    /// The state after all stored entries, including those that may not be committed.
    pub(crate) async fn replay_whole_log(&self) -> io::Result<Applied> {
        let mut state = self.applied().clone();
        let rest = state.log_id.next_index()..;
        for entry in Log(self.disk.clone()).try_get_log_entries(rest).await? {
            state.apply(entry)?;
        }
        Ok(state)
    }

    async fn save(&self, state: Applied) -> io::Result<()> {
        let mut stored = self.snapshot.lock().await;
        // The leader's snapshot can arrive while an older one is being built.
        if stored.as_ref().is_some_and(|old| old.log_id > state.log_id) {
            return Ok(());
        }
        let new = state.clone();
        self.disk
            .write(move |transaction| put(transaction, SNAPSHOT, &PlainSnapshot::new(&new)))
            .await?;
        *stored = Some(state);
        Ok(())
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = Applied;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembershipOf<Types>)> {
        let applied = self.applied();
        Ok((applied.log_id, applied.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let mut state = self.applied().clone();
            let outcome = state.apply(entry)?;
            self.applied.send_replace(state);
            if let Some(responder) = responder {
                responder.send(outcome);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMetaOf<Types>,
        new: Applied,
    ) -> io::Result<()> {
        self.save(new.clone()).await?;
        self.applied.send_replace(new);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let stored = self.snapshot.lock().await;
        Ok(stored.clone().map(Applied::into_snapshot))
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    type SnapshotData = Applied;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let state = self.applied().clone();
        self.save(state.clone()).await?;
        Ok(state.into_snapshot())
    }
}
