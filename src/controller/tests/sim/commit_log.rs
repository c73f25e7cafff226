//! A broker's messages. A master writes one unit of offset in each millisecond, so a difference of offsets is a time.

#[derive(Clone, Copy, Debug)]
struct Segment {
    epoch: i32,
    end: i64,
    /// The start in the broker's epoch file, unless the epoch is missing there.
    stored_start: Option<i64>,
}

/// Each epoch has one master, so two logs that have an offset in the same epoch have the same message there.
#[derive(Clone, Debug, Default)]
pub(super) struct CommitLog(Vec<Segment>);

impl CommitLog {
    pub(super) fn epoch(&self) -> i32 {
        self.0.last().map_or(-1, |segment| segment.epoch)
    }

    /// The epoch of the heartbeats, which is the last one in the epoch file.
    pub(super) fn reported_epoch(&self) -> i32 {
        let stored = self.0.iter().rfind(|it| it.stored_start.is_some());
        stored.map_or(-1, |segment| segment.epoch)
    }

    pub(super) fn end(&self) -> i64 {
        self.0.last().map_or(0, |segment| segment.end)
    }

    /// A broker stores only an epoch that begins after its last stored one (`EpochFileCache.appendEntry`).
    pub(super) fn append(&mut self, epoch: i32, length: i64) {
        let (start, end) = (self.end(), self.end() + length);
        let last_start = self.0.iter().rev().find_map(|it| it.stored_start);
        match self.0.last_mut() {
            Some(last) if last.epoch >= epoch => last.end = end,
            _ => self.0.push(Segment {
                epoch,
                end,
                stored_start: Some(start).filter(|start| Some(*start) > last_start),
            }),
        }
    }

    /// The epoch file stays as it is, so its last epoch can begin after the end of the log.
    pub(super) fn lose_tail(&mut self, length: i64) {
        let end = (self.end() - length).max(0);
        self.0.iter_mut().for_each(|it| it.end = it.end.min(end));
    }

    /// A slave cuts off what its master lacks. It may learn an epoch only with that epoch's first message.
    pub(super) fn copy_from(&mut self, master: &Self, skips_empty_epoch: bool) {
        self.0.clone_from(&master.0);
        if skips_empty_epoch && matches!(self.0[..], [.., before, last] if before.end == last.end) {
            self.0.pop();
        }
    }

    /// The offset up to which both logs have the same messages.
    pub(super) fn common_end(&self, other: &Self) -> i64 {
        let shared = self.0.iter().filter_map(|own| {
            let same = other.0.iter().find(|it| it.epoch == own.epoch)?;
            Some(own.end.min(same.end))
        });
        shared.max().unwrap_or(0)
    }
}
