//! Finds live brokers that compete for one id or address within a broker name. The tables hold only
//! one of them at a time, so the writer remembers which connections have collided.
//!
//! One collision is a restart, a reconnect or a failover. It becomes a conflict when the same
//! registration collides again, and the other broker has been heard in between. A request of that
//! broker shortly after the first collision does not count, because it may have been in flight.

use std::sync::Arc;

use crate::route::Name;
use crate::route::command::Identity;
use crate::route::liveness::REGISTRATION_PERIOD_MS;
use crate::wire::model::{DataVersion, MASTER_ID};

/// Further collisions are not tracked until one of these ends.
const MAX_COLLISIONS: usize = 256;
/// Longer than a deposed master needs to learn its role (5 s), and shorter than the shortest
/// registration period (10 s).
const MIN_CONFLICT_MS: u64 = 8000;
/// A collision is forgotten if it does not recur within this time.
const RETENTION_MS: u64 = 4 * REGISTRATION_PERIOD_MS;

/// The identity under which a connection has registered.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Claim {
    pub(crate) broker_name: Name,
    pub(crate) broker_id: i64,
    pub(crate) addr: Name,
    pub(crate) conn: u64,
}

impl Claim {
    pub(in crate::route) fn new(id: &Identity, conn: u64) -> Self {
        Self {
            broker_name: id.broker_name.as_str().into(),
            broker_id: id.broker_id,
            addr: id.broker_addr.as_str().into(),
            conn,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Conflict {
    /// Sorted, except that a deposed master comes first.
    pub(crate) claims: [Claim; 2],
    pub(crate) kind: ConflictKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ConflictKind {
    TwoBrokers,
    /// A master registers with an earlier master epoch than its successor.
    DeposedMaster,
    /// Both connections register the same identity and data version, so they may belong to one process.
    Mirrored,
}

#[derive(Clone, Debug)]
struct Collision {
    /// The registering broker, and the one that was in the tables.
    claims: Arc<[Claim; 2]>,
    first_ms: u64,
    last_ms: u64,
    is_conflict: bool,
    /// The data versions of the claims at the last collision.
    versions: [Option<DataVersion>; 2],
    /// The registering broker's version at the collision before.
    earlier_version: Option<DataVersion>,
}

impl Collision {
    fn kind(&self) -> ConflictKind {
        let ([new, holder], [version, held]) = (&*self.claims, self.versions);
        let [epoch, held_epoch] = self.versions.map(|it| it.map_or(0, |it| it.state_version));
        if new.broker_id != holder.broker_id {
            ConflictKind::TwoBrokers
        } else if new.addr == holder.addr && [version, self.earlier_version].contains(&held) {
            // Either of the two copies of a registration can arrive first.
            ConflictKind::Mirrored
        } else if new.broker_id == MASTER_ID && (1..held_epoch).contains(&epoch) {
            ConflictKind::DeposedMaster
        } else {
            ConflictKind::TwoBrokers
        }
    }
}

/// Cloning is cheap. Each method that removes collisions returns whether it has removed any.
#[derive(Clone, Debug, Default)]
pub(in crate::route) struct Collisions(Arc<Vec<Collision>>);

impl Collisions {
    pub(in crate::route) fn add(
        &mut self,
        claims: [Claim; 2],
        versions: [Option<DataVersion>; 2],
        holder_heard_ms: u64,
        now_ms: u64,
    ) {
        if let Some(index) = self.0.iter().position(|known| *known.claims == claims) {
            let known = &mut Arc::make_mut(&mut self.0)[index];
            known.is_conflict |=
                holder_heard_ms > known.last_ms.max(known.first_ms + MIN_CONFLICT_MS);
            known.last_ms = now_ms;
            known.earlier_version = std::mem::replace(&mut known.versions, versions)[0];
        } else if self.0.len() < MAX_COLLISIONS {
            Arc::make_mut(&mut self.0).push(Collision {
                claims: Arc::new(claims),
                first_ms: now_ms,
                last_ms: now_ms,
                is_conflict: false,
                versions,
                earlier_version: None,
            });
        }
    }

    /// Removes the collisions of a broker that now registers under another name or id.
    pub(in crate::route) fn forget_changed(&mut self, id: &Identity, conn: u64) -> bool {
        let has_changed = |claim: &Claim| {
            claim.conn == conn
                && *claim.addr == *id.broker_addr
                && (claim.broker_id != id.broker_id || *claim.broker_name != *id.broker_name)
        };
        self.remove_if(|collision| collision.claims.iter().any(has_changed))
    }

    pub(in crate::route) fn close(&mut self, conn: u64) -> bool {
        self.remove_if(|collision| collision.claims.iter().any(|claim| claim.conn == conn))
    }

    pub(in crate::route) fn expire(&mut self, now_ms: u64) -> bool {
        self.remove_if(|collision| now_ms > collision.last_ms + RETENTION_MS)
    }

    /// A pair of brokers may occur in both orders.
    pub(in crate::route) fn conflicts(&self) -> impl Iterator<Item = Conflict> {
        self.0
            .iter()
            .filter(|it| it.is_conflict)
            .map(|it| Conflict {
                claims: (*it.claims).clone(),
                kind: it.kind(),
            })
    }

    fn remove_if(&mut self, has_ended: impl Fn(&Collision) -> bool) -> bool {
        let has_any = self.0.iter().any(&has_ended);
        if has_any {
            Arc::make_mut(&mut self.0).retain(|collision| !has_ended(collision));
        }
        has_any
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(conn: u64) -> Claim {
        Claim {
            broker_name: "b".into(),
            broker_id: 0,
            addr: "a".into(),
            conn,
        }
    }

    #[test]
    fn late_request_on_the_old_connection_is_no_conflict() {
        for (holder_heard_ms, conflicts) in [(1, 0), (3000, 0), (10_000, 1)] {
            let mut collisions = Collisions::default();
            collisions.add([2, 1].map(claim), [None; 2], 0, 0);
            collisions.add([2, 1].map(claim), [None; 2], holder_heard_ms, 30_000);
            assert_eq!(collisions.conflicts().count(), conflicts);
        }
    }

    /// `versions` has the master epoch and the counter of both claims, for each collision.
    fn kind_of(addrs: [&str; 2], versions: [[(i64, i64); 2]; 2]) -> ConflictKind {
        let mut collisions = Collisions::default();
        for (versions, now_ms) in versions.into_iter().zip([0, 30_000]) {
            let claims = [0, 1].map(|index| Claim {
                addr: addrs[index].into(),
                ..claim(index as u64)
            });
            let versions = versions.map(|(state_version, counter)| {
                Some(DataVersion {
                    state_version,
                    counter,
                    timestamp: 0,
                })
            });
            collisions.add(claims, versions, now_ms, now_ms);
        }
        collisions.conflicts().next().expect("a conflict").kind
    }

    #[test]
    fn two_connections_of_one_broker_mirror_each_other_in_any_order() {
        let kind =
            |counters: [[i64; 2]; 2]| kind_of(["a", "a"], counters.map(|it| it.map(|n| (0, n))));
        assert_eq!(kind([[1, 1], [2, 2]]), ConflictKind::Mirrored);
        assert_eq!(kind([[2, 1], [3, 2]]), ConflictKind::Mirrored);
        assert_eq!(kind([[7, 1], [7, 1]]), ConflictKind::TwoBrokers);
    }

    #[test]
    fn only_a_master_of_an_earlier_epoch_is_deposed() {
        let kind = |epochs: [i64; 2]| kind_of(["a", "b"], [epochs.map(|epoch| (epoch, 1)); 2]);
        assert_eq!(kind([1, 2]), ConflictKind::DeposedMaster);
        assert_eq!([[0, 2], [2, 2]].map(kind), [ConflictKind::TwoBrokers; 2]);
    }

    #[test]
    fn collisions_are_limited_and_expire() {
        let mut collisions = Collisions::default();
        for conn in 1..=2 * MAX_COLLISIONS as u64 {
            collisions.add([conn, 0].map(claim), [None; 2], 0, 0);
        }
        assert_eq!(collisions.0.len(), MAX_COLLISIONS);
        assert!(!collisions.expire(RETENTION_MS));
        assert!(collisions.expire(RETENTION_MS + 1) && collisions.0.is_empty());
    }
}
