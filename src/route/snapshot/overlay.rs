//! The effect of views and drains on responses. It lies beside the tables, which keep the
//! registered values.
//!
//! A view has its own copy of each group, with the advertised addresses in its JSON. So a route in a
//! view is joined like any other, at the same cost.

use std::sync::Arc;

use super::broker_list::list_group;
use super::group::{Group, Member};
use super::memory;
use crate::route::Name;
use crate::route::collections::chunked_text::{Chunks, Listing};
use crate::route::collections::index::Slots;
use crate::route::kv::Kv;
use crate::route::kv::drain::{self, Drain};
use crate::settings::Settings;
use crate::settings::views::View;

/// A snapshot has one only if there is a view, or a registered broker is drained.
#[derive(Clone, Debug, Default)]
pub(crate) struct Overlay {
    pub(crate) views: Arc<[View]>,
    /// In the order of `views`.
    pub(in crate::route) mapped: Vec<MappedGroups>,
    /// By group id. It ends with the last drained group.
    pub(in crate::route) drains: Arc<Vec<Option<Drain>>>,
    /// Whether `drains` contains [`Drain::Hidden`]. Without that, routes need no filter.
    pub(in crate::route) has_hidden: bool,
}

/// All groups as one view shows them.
#[derive(Clone, Debug, Default)]
pub(in crate::route) struct MappedGroups {
    /// By the ids of the tables.
    pub(in crate::route) groups: Slots<Group>,
    /// Their part of the broker list (106).
    pub(in crate::route) listed: Chunks,
}

/// Keeps the overlay up to date.
#[derive(Debug, Default)]
pub(in crate::route) struct OverlayWriter {
    next: Overlay,
    /// In the order of the views.
    listings: Vec<Listing<Name>>,
    /// Memory of all mapped groups.
    bytes: usize,
    has_changed: bool,
}

impl OverlayWriter {
    /// The group with this id has appeared, changed or gone.
    pub(in crate::route) fn update_group(&mut self, id: u32, groups: &Slots<Group>, kv: &Kv) {
        let group = groups.get(id).map(|group| &**group);
        self.set_drain(id, group.and_then(|group| kv.drain_of(&group.name)));
        self.map_group(id, group);
    }

    /// If the marks differ, looks up all groups.
    pub(in crate::route) fn update_drains(&mut self, old: &Kv, new: &Kv, groups: &Slots<Group>) {
        let marks = |kv: &Kv| kv.namespace(drain::NAMESPACE).map(|marks| marks.body());
        if marks(old) != marks(new) {
            for (id, group) in groups.iter() {
                self.set_drain(id, new.drain_of(&group.name));
            }
        }
    }

    /// If the views differ, maps all groups again, without a pause.
    pub(in crate::route) fn update_views(
        &mut self,
        old: &Settings,
        new: &Settings,
        groups: &Slots<Group>,
    ) {
        if old.views_text() != new.views_text() {
            self.set_views(new);
            for (id, group) in groups.iter() {
                self.map_group(id, Some(group));
            }
        }
    }

    /// Starts with these views and no groups.
    pub(in crate::route) fn set_views(&mut self, settings: &Settings) {
        let views = settings.views();
        self.listings = views.iter().map(|_| Listing::default()).collect();
        self.next.mapped = vec![MappedGroups::default(); views.len()];
        self.next.views = views.into();
        self.bytes = 0;
        self.has_changed = true;
    }

    pub(in crate::route) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Replaces the overlay of the next snapshot, if it has changed.
    pub(in crate::route) fn settle(&mut self, overlay: &mut Option<Arc<Overlay>>) {
        if !std::mem::take(&mut self.has_changed) {
            return;
        }
        for (mapped, listing) in self.next.mapped.iter_mut().zip(&mut self.listings) {
            mapped.listed = listing.share();
        }
        self.next.has_hidden = self.next.drains.contains(&Some(Drain::Hidden));
        let has_effect = !self.next.views.is_empty() || !self.next.drains.is_empty();
        *overlay = has_effect.then(|| Arc::new(self.next.clone()));
    }

    fn set_drain(&mut self, id: u32, drain: Option<Drain>) {
        let id = id as usize;
        if self.next.drains.get(id).copied().flatten() == drain {
            return;
        }
        let drains = Arc::make_mut(&mut self.next.drains);
        drains.resize(drains.len().max(id + 1), None);
        drains[id] = drain;
        while drains.pop_if(|drain| drain.is_none()).is_some() {}
        self.has_changed = true;
    }

    fn map_group(&mut self, id: u32, group: Option<&Group>) {
        let tables = self.next.mapped.iter_mut().zip(&mut self.listings);
        for (view, (mapped, listing)) in self.next.views.iter().zip(tables) {
            self.has_changed = true;
            let old = mapped.groups.get(id);
            self.bytes -= old.map_or(0, |old| memory::of_mapped_group(old));
            if let Some(group) = group {
                let group = advertised(group, view);
                self.bytes += memory::of_mapped_group(&group);
                list_group(listing, &group);
                mapped.groups.set(id, Arc::new(group));
            } else if let Some(old) = old {
                listing.remove(&old.name);
                mapped.groups.clear(id);
            }
        }
    }
}

/// A copy of the parts of a group that responses use, with the addresses of a view.
fn advertised(group: &Group, view: &View) -> Group {
    let map = |member: &Member| {
        let mut member = member.clone();
        if let Some(addr) = view.advertised(&member.addr) {
            member.addr = addr.into();
        }
        member
    };
    let mut copy = Group::new(&group.name, group.cluster.clone());
    copy.enable_acting_master = group.enable_acting_master;
    copy.zone_name.clone_from(&group.zone_name);
    copy.members = group.members.iter().map(map).collect();
    copy.render();
    copy
}
