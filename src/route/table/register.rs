//! How a registration changes the tables (`RouteInfoManager.registerBroker`).
//!
//! Two things differ from Java on purpose. A registration that ends in [`Outcome::Refused`] changes
//! nothing. A member and its live entry are always removed together; Java can leave one without the
//! other when a broker changes its address, id, name or cluster.

use std::mem::take;
use std::sync::Arc;

use super::listing::Listing;
use super::register_topics::Version;
use super::{STEP_UNITS, Table};
use crate::route::command::{
    Accepted, Effects, Event, Identity, MinBrokerIdNotice, Outcome, Refusal, Registered,
    Registration, RemovalReason,
};
use crate::route::liveness::REGISTRATION_PERIOD_MS;
use crate::route::snapshot::LiveEntry;
use crate::route::snapshot::collisions::Claim;
use crate::route::snapshot::group::{Group, Member, names_bytes};

use crate::route::{Name, Now};
use crate::wire::model::{DataVersion, MASTER_ID};
use crate::wire::pace::Pace;
use crate::wire::register::FilterServers;

/// Heartbeat timeout if a registration does not set one, as in Java.
const DEFAULT_TIMEOUT_MS: i64 = 120_000;

impl Table {
    pub(super) async fn register(
        &mut self,
        now: Now,
        mut r: Registration,
        conn: u64,
        effects: &mut Effects,
        pace: &Pace,
    ) -> Outcome {
        // From here on, the rules see the topics only as a listing.
        let topics = take(&mut r.body.topics);
        let id = &r.identity;
        let holder = self
            .next
            .group_named(&id.broker_name)
            .and_then(|g| g.member(id.broker_id));
        // A registration with a single topic is usually an update of a full one. If the full one
        // never arrived here, accepting the update would store its version, and the broker would
        // not send its other topics.
        if holder.is_none() && topics.len() == 1 {
            return Outcome::Refused(r.identity, Refusal::SingleTopic);
        }
        let listing = &mut Listing::new(topics, &id.broker_name, self, pace).await;
        if let Some(limit) = self.exceeded_limit(&r, listing, conn, pace).await
            && !self.leave_out_growth(&mut r, listing, conn, pace).await
        {
            // The broker keeps the routes that it has.
            if let Some(entry) = self.next.live_of(&r.identity) {
                entry.live.touch(now.mono_ms);
                // The refused registration may have listed the topics that others omit.
                self.take_omissions(entry.group, &r.identity.broker_addr);
            }
            return Outcome::Refused(r.identity, Refusal::Limit(limit));
        }
        self.note_collision(&r, conn, now);
        self.vacate_address(&r.identity, conn, effects, pace).await;
        if let Some(event) = self.conflict(now, &r) {
            self.reject_conflict(&r, effects);
            effects.events.push(event);
            return Outcome::Conflict(r.identity);
        }
        self.accept(now, r, listing, conn, effects, pace).await
    }

    /// Notes whether another connection holds the id or the address of a registration in its group.
    fn note_collision(&mut self, r: &Registration, conn: u64, now: Now) {
        let id = &r.identity;
        self.dirty |= self.next.collisions.forget_changed(id, conn);
        let holder = self.next.group_named(&id.broker_name).and_then(|group| {
            let member = group
                .member(id.broker_id)
                .or_else(|| group.member_at(&id.broker_addr))?;
            let entry = self
                .next
                .live_member(group, member)
                .filter(|e| e.conn != Some(conn))?;
            Some((
                self.next.claim_of(entry)?,
                entry.data_version,
                entry.live.heard_ms()?,
            ))
        });
        if let Some((holder, version, heard_ms)) = holder {
            let (claims, versions) = (
                [Claim::new(id, conn), holder],
                [r.body.data_version, version],
            );
            self.next
                .collisions
                .add(claims, versions, heard_ms, now.mono_ms);
            self.changed();
        }
    }

    /// A conflict: another address holds the broker id, is alive in the request's cluster, and has
    /// a higher state version. The rest of the version is not compared. A holder that has expired
    /// does not count. An unconfirmed one counts for one registration period after a sign of life,
    /// so that a rebuilt broker is not locked out.
    fn conflict(&self, now: Now, r: &Registration) -> Option<Event> {
        let id = &r.identity;
        let group = self.next.group_named(&id.broker_name)?;
        let holder = group
            .member(id.broker_id)
            .filter(|m| *m.addr != *id.broker_addr)?;
        let live = self.next.live_named(&group.name, &id.cluster, &holder.addr);
        let is_recent = |seen_ms: u64| now.mono_ms < seen_ms + REGISTRATION_PERIOD_MS;
        let live = live.filter(|entry| {
            !entry.is_unconfirmed() || entry.live.last_seen_ms().is_some_and(is_recent)
        })?;
        let state = |version: Option<DataVersion>| version.map_or(0, |v| v.state_version);
        let versions = (state(live.data_version), state(r.body.data_version));
        if versions.0 <= versions.1 {
            return None;
        }
        // If the holder has expired, its heartbeat clock is stopped here, because this registration
        // replaces it.
        if live
            .live
            .kill_if_expired(live.effective_timeout_ms(), now.mono_ms)
        {
            return None;
        }
        let member = new_member(id, Name::from(&*id.cluster), Name::from(&*id.broker_addr));
        Some(Event::StateVersionConflict {
            broker: group.broker_ref(&member),
            holder: holder.addr.clone(),
            state_versions: versions,
        })
    }

    /// Applies what Java keeps of a registration that lost a conflict: the broker name joins the
    /// cluster, and the zone and the acting-master flag are stored. The losing broker itself is
    /// removed from the group.
    fn reject_conflict(&mut self, r: &Registration, effects: &mut Effects) {
        let id = &r.identity;
        let cluster = self.cluster_name(&id.cluster);
        let Some(group) = self.next.group_id(&id.broker_name) else {
            return;
        };
        self.join_cluster(&cluster, group);
        let own = self
            .next
            .group(group)
            .and_then(|g| g.member_at(&id.broker_addr))
            .cloned();
        self.change_group(group, |g| {
            set_flags(g, r);
            g.members.retain(|m| *m.addr != *id.broker_addr);
        });
        if let Some(member) = own {
            self.take_live(group, &member.addr, None);
            self.report_departure(group, &member, RemovalReason::Conflict, effects);
        }
    }

    async fn accept(
        &mut self,
        now: Now,
        r: Registration,
        listing: &mut Listing,
        conn: u64,
        effects: &mut Effects,
        pace: &Pace,
    ) -> Outcome {
        let id = r.identity.clone();
        let before = self.next.live_of(&id).cloned();
        let epoch = |table: &Self| {
            let group = table.next.group_named(&id.broker_name);
            group.map(|group| group.epoch)
        };
        let epoch_before = epoch(self);
        let cluster = self.cluster_name(&id.cluster);
        let group = self.group_or_new(&id.broker_name, &cluster);
        let has_confirmed_member = self.has_confirmed_member(group);
        if self.join_cluster(&cluster, group) && has_confirmed_member {
            self.note_second_cluster(group, &cluster, &id, effects);
        }
        let previous_min = self
            .next
            .group(group)
            .and_then(|g| g.min_id())
            .unwrap_or(MASTER_ID);
        let has_lost_store = self.has_lost_store(&r, listing, group);
        let first = self.place_member(&r, group, &cluster, before.as_deref(), effects);

        if !has_confirmed_member {
            self.move_to_cluster(group, &cluster);
        }
        let same_version = before.as_ref().is_some_and(|entry| {
            entry.data_version.is_some() && entry.data_version == r.body.data_version
        });
        let is_unknown =
            |entry: &Arc<LiveEntry>| entry.is_imported() && entry.data_version.is_none();
        let version = match first {
            _ if has_lost_store => Version::Earlier,
            false if same_version => Version::Same,
            false if before.as_ref().is_some_and(is_unknown) => Version::Unknown,
            _ => Version::New,
        };
        self.merge_topics(now, &r, listing, group, version, pace)
            .await;

        let addr = self.member_addr(group, id.broker_id);
        // A registration may have waited on a connection that the broker has already replaced.
        let owner = before
            .as_ref()
            .map_or(conn, |entry| self.brokers.choose_owner(entry, conn));
        let live = match &before {
            Some(entry) if entry.conn == Some(owner) && entry.live.touch(now.mono_ms) => {
                Arc::clone(&entry.live)
            }
            _ => self.brokers.new_clock(now.mono_ms),
        };
        let ha_server_addr = r.ha_server_addr.as_deref().map(Name::from);
        let timeout_ms = r.heartbeat_timeout_ms.unwrap_or(DEFAULT_TIMEOUT_MS);
        let is_same = before.as_ref().is_some_and(|before| {
            before.conn == Some(owner)
                && before.ha_server_addr == ha_server_addr
                && before.timeout_ms == timeout_ms
        });
        if before
            .as_ref()
            .is_some_and(|before| before.ha_server_addr != ha_server_addr)
        {
            // The responses to the slaves' registrations name this address.
            self.renew_epoch(group);
        }
        let entry = self.insert_live_entry(LiveEntry {
            cluster: cluster.clone(),
            addr: addr.clone(),
            group,
            broker_id: id.broker_id,
            data_version: r.body.data_version,
            conn: Some(owner),
            ha_server_addr: ha_server_addr.clone(),
            timeout_ms,
            live: Arc::clone(&live),
        });
        if id.broker_id < previous_min && self.next.settings.notify_min_broker_id_changed {
            effects
                .notices
                .extend(self.lower_id_notice(group, ha_server_addr));
        }
        let is_change = !is_same || epoch(self) != epoch_before || !same_version;
        let is_first = before
            .as_ref()
            .is_none_or(|before| before.broker_id != id.broker_id);
        let awaits_repeat = self
            .note_omissions(now, &entry, listing, is_first, pace)
            .await;
        if owner != conn {
            // The next registration on the newest connection no longer repeats the last one.
            self.renew_epoch(group);
        }
        let is_repeatable =
            owner == conn && !awaits_repeat && self.is_repeatable(&r, listing, group, pace).await;
        let snapshot = &self.next;
        let found = snapshot.group(group);
        Outcome::Registered(Registered {
            master: found.and_then(|g| snapshot.master_for(g, id.broker_id, &id.cluster)),
            is_change,
            accepted: Accepted {
                digest: r.digest.filter(|_| is_repeatable),
                live,
                group,
                group_epoch: found.map_or(0, |g| g.epoch),
                settings_epoch: snapshot.settings_epoch,
                cluster,
                addr,
                broker_id: id.broker_id,
            },
        })
    }

    /// Whether a master has a lower counter than the restored one, at whatever address. A registration with a single
    /// topic is usually an update, and says nothing about the others.
    fn has_lost_store(&self, r: &Registration, listing: &Listing, group: u32) -> bool {
        let saved = || {
            let group = self.next.group(group)?;
            let entry = self.next.live_member(group, group.member(MASTER_ID)?)?;
            entry.data_version.filter(|_| entry.is_imported())
        };
        r.identity.broker_id == MASTER_ID
            && (saved().zip(r.body.data_version))
                .is_some_and(|(saved, own)| own.counter < saved.counter)
            && !r.body.version_defaulted
            && listing.len() != 1
    }

    /// Whether the same registration, sent again, would change nothing while the epochs stay the
    /// same. For that it must have a complete data version, its topics must be listed under their
    /// own names (if `deleteTopicWithBrokerRegistration` is on), and its static mappings must not
    /// belong to another broker name.
    async fn is_repeatable(
        &self,
        r: &Registration,
        listing: &Listing,
        group: u32,
        pace: &Pace,
    ) -> bool {
        if r.body.data_version.is_none() || r.body.version_defaulted {
            return false;
        }
        if self.next.settings.delete_topic_with_broker_registration && listing.has_differing_keys()
        {
            return false;
        }
        let Some(name) = self.next.group(group).map(|g| &g.name) else {
            return false;
        };
        for (topic, mapping) in &r.body.mappings {
            let found = self.next.mappings(topic);
            let by_broker = found.zip(mapping.bname.as_deref());
            let stored = by_broker.and_then(|(m, bname)| m.by_broker.get(bname));
            if stored.is_some_and(|stored| stored.owner != *name) {
                return false;
            }
            pace.step(STEP_UNITS).await;
        }
        true
    }

    /// Puts the broker into its group. Removes the broker that held the id before, and the entry
    /// that this broker had under another id. Returns true if nobody held the id before.
    fn place_member(
        &mut self,
        r: &Registration,
        group: u32,
        cluster: &Name,
        before: Option<&LiveEntry>,
        effects: &mut Effects,
    ) -> bool {
        let id = &r.identity;
        let Some(current) = self.next.group(group).cloned() else {
            return true;
        };
        let addr = before.map_or_else(|| Name::from(&*id.broker_addr), |entry| entry.addr.clone());
        let mut member = new_member(id, cluster.clone(), addr);
        member.zone_name = r.zone_name.as_deref().map(Name::from);
        member.filter_servers = match &r.body.filter_servers {
            FilterServers::Unchanged => before
                .filter(|entry| !entry.is_unconfirmed())
                .and_then(|entry| self.filter_servers(entry)),
            FilterServers::List(list) if list.is_empty() => None,
            FilterServers::List(list) => Some(list.iter().map(|s| Name::from(&**s)).collect()),
        };
        let filter_servers = member.filter_servers.iter().flat_map(|names| names.iter());
        member.filter_bytes = names_bytes(filter_servers.map(|name| &**name));
        let holder = current.member(id.broker_id).cloned();
        let renumbered = current
            .member_at(&member.addr)
            .filter(|m| m.id != id.broker_id)
            .cloned();
        let keeps_others = renumbered.is_none() && has_same_flags(&current, r);
        let is_above_lowest = current.min_id().is_some_and(|min| min < member.id);
        if keeps_others && holder.is_none() && is_above_lowest {
            // A further slave does not change what the registrations of the other members do.
            self.change_group_in_epoch(group, current.epoch, |g| _ = g.put(member.clone()));
        } else if !keeps_others || holder.as_ref() != Some(&member) {
            self.change_group(group, |g| {
                set_flags(g, r);
                g.members
                    .retain(|m| m.addr != member.addr || m.id == member.id);
                g.put(member.clone());
            });
        }
        let moved_in = holder.as_ref().is_none_or(|h| h.addr != member.addr);
        for old in holder.iter().chain(&renumbered) {
            if old.addr != member.addr || old.cluster != member.cluster {
                self.take_live(group, &old.addr, None);
            }
            if old.addr != member.addr || old.id != member.id {
                self.report_departure(group, old, RemovalReason::Replaced, effects);
            }
        }
        if moved_in && let Some(g) = self.next.group(group) {
            self.announce(Event::BrokerJoined(g.broker_ref(&member)), effects);
        }
        holder.is_none_or(|h| h.addr.is_empty())
    }

    /// The notice of a new lowest broker id. It goes to all members except the one that has the id;
    /// a broker that is alone in its group gets it too.
    fn lower_id_notice(&self, group: u32, ha: Option<Name>) -> Option<MinBrokerIdNotice> {
        let members = &self.next.group(group)?.members;
        let min = members.first()?;
        let others = members.iter().skip(usize::from(members.len() > 1));
        Some(MinBrokerIdNotice {
            targets: others.map(|m| m.addr.clone()).collect(),
            min_broker_id: min.id,
            min_broker_addr: min.addr.clone(),
            offline_broker_addr: None,
            ha_broker_addr: ha,
        })
    }

    fn note_second_cluster(
        &self,
        group: u32,
        cluster: &Name,
        id: &Identity,
        effects: &mut Effects,
    ) {
        let Some(found) = self.next.group(group).filter(|g| g.cluster != *cluster) else {
            return;
        };
        let member = new_member(id, cluster.clone(), Name::from(&*id.broker_addr));
        effects.events.push(Event::NameInTwoClusters {
            broker: found.broker_ref(&member),
            group_cluster: found.cluster.clone(),
        });
    }

    fn filter_servers(&self, entry: &LiveEntry) -> Option<Arc<[Name]>> {
        self.next
            .group(entry.group)?
            .member_at(&entry.addr)?
            .filter_servers
            .clone()
    }

    fn member_addr(&self, group: u32, broker_id: i64) -> Name {
        let member = self.next.group(group).and_then(|g| g.member(broker_id));
        member.map_or_else(|| Name::from(""), |m| m.addr.clone())
    }

    fn cluster_name(&self, cluster: &str) -> Name {
        self.next
            .cluster(cluster)
            .map_or_else(|| Name::from(cluster), |c| c.name.clone())
    }
}

fn new_member(id: &Identity, cluster: Name, addr: Name) -> Member {
    Member {
        id: id.broker_id,
        addr,
        cluster,
        zone_name: None,
        filter_servers: None,
        filter_bytes: 0,
    }
}

/// Sets the flags of the group. As in Java, the last registration of any member decides; one
/// without a zone clears the zone.
fn set_flags(group: &mut Group, r: &Registration) {
    group.enable_acting_master = r.enable_acting_master == Some(true);
    if group.zone_name.as_deref() != r.zone_name.as_deref() {
        group.zone_name = r.zone_name.as_deref().map(Name::from);
    }
}

fn has_same_flags(group: &Group, r: &Registration) -> bool {
    group.enable_acting_master == (r.enable_acting_master == Some(true))
        && group.zone_name.as_deref() == r.zone_name.as_deref()
}
