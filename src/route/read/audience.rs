//! The brokers as one sender of requests sees them, after views and drains.

use bytes::Bytes;

use crate::route::JsonFormat;
use crate::route::collections::chunked_text::Chunks;
use crate::route::collections::index::Slots;
use crate::route::kv::drain::Drain;
use crate::route::snapshot::Snapshot;
use crate::route::snapshot::group::{Group, Member};
use crate::settings::views::View;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Audience<'a> {
    pub(super) groups: &'a Slots<Group>,
    /// The view's part of the broker list (106).
    listed: Option<&'a Chunks>,
    /// By group id; empty if no drain applies.
    pub(super) drains: &'a [Option<Drain>],
    /// Whether any group is hidden. If not, [`Drain::Hidden`] means read-only.
    pub(super) hides: bool,
}

impl<'a> Audience<'a> {
    /// Sees the tables as brokers have registered them.
    #[inline]
    pub(crate) fn raw(snapshot: &'a Snapshot) -> Self {
        Self {
            groups: &snapshot.groups,
            listed: None,
            drains: &[],
            hides: false,
        }
    }

    /// Sees all brokers at their own addresses, and drained ones as read-only.
    #[inline]
    pub(crate) fn broker(snapshot: &'a Snapshot) -> Self {
        Self {
            drains: snapshot.overlay.as_ref().map_or(&[], |o| &o.drains),
            ..Self::raw(snapshot)
        }
    }

    /// `view` is an index of [`Snapshot::views`].
    #[inline]
    pub(crate) fn client(snapshot: &'a Snapshot, view: Option<usize>) -> Self {
        let mapped = view.and_then(|view| snapshot.overlay.as_ref()?.mapped.get(view));
        Self {
            groups: mapped.map_or(&snapshot.groups, |mapped| &mapped.groups),
            listed: mapped.map(|mapped| &mapped.listed),
            hides: snapshot.overlay.as_ref().is_some_and(|o| o.has_hidden),
            ..Self::broker(snapshot)
        }
    }

    #[inline]
    pub(super) fn drain(&self, group: u32) -> Option<Drain> {
        *self.drains.get(group as usize)?
    }

    #[inline]
    pub(super) fn is_hidden(&self, group: u32) -> bool {
        self.hides && self.drain(group) == Some(Drain::Hidden)
    }

    /// The parts of the broker list (106), if a view changes it. Drains do not: admin tools must
    /// still find a hidden broker.
    pub(crate) fn mapped_broker_list(
        &self,
        snapshot: &'a Snapshot,
        format: JsonFormat,
    ) -> Option<impl Iterator<Item = Bytes> + use<'a>> {
        Some(snapshot.broker_list.parts_with(self.listed?, format))
    }
}

impl Snapshot {
    /// The views in force, in the order of their file.
    pub(crate) fn views(&self) -> &[View] {
        self.overlay.as_ref().map_or(&[], |overlay| &overlay.views)
    }

    /// The brokers for which `view` has no rule, by name and id. Its clients get their registered
    /// addresses. Walks over all brokers, so a serving core must not call it.
    pub(crate) fn unmapped_brokers(&self, view: &View) -> Vec<(&Group, &Member)> {
        let groups = self.groups.iter().map(|(_, group)| &**group);
        let all = groups.flat_map(|group| group.members.iter().map(move |member| (group, member)));
        let unmapped = all.filter(|(_, member)| view.advertised(&member.addr).is_none());
        let mut unmapped: Vec<_> = unmapped.collect();
        unmapped.sort_by_key(|(group, member)| (&group.name, member.id));
        unmapped
    }
}
