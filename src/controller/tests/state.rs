//! The replicated state in its stored forms.

use std::collections::BTreeSet;
use std::fmt::Debug;

use crate::controller::event::FormatError;
use crate::controller::{Batch, Event, Groups};
use proptest::prelude::*;

use super::node::{Node, claim, clean, elect, register};

/// An event that Java's controller or ours could log in this state. Java also elects an id that no
/// broker has claimed.
fn event(groups: &Groups, (kind, name, id, bits): (u8, u8, i64, u8)) -> Option<Event> {
    let (group, cluster) = (format!("g{name}"), format!("C{}", bits % 2));
    let known = groups.get(&group);
    let members: Vec<_> = known
        .iter()
        .flat_map(|g| g.members.keys().copied())
        .collect();
    let chosen = |id: &i64| bits >> id & 1 == 1;
    let address = format!("h:{bits}");
    Some(match kind {
        0..4 => Event::IdClaimed {
            group,
            cluster,
            id,
            check_code: format!("{address};7"),
            address,
        },
        4..7 => {
            let set: BTreeSet<_> = members.into_iter().filter(chosen).collect();
            let sync_state_set = (!set.is_empty()).then_some(set)?;
            Event::SetChanged {
                group,
                sync_state_set,
            }
        }
        7..9 => {
            let is_unclaimed = known.is_some_and(|group| id >= group.next_id());
            let master = (members.contains(&id) || is_unclaimed).then_some(id);
            Event::Elected { group, master }
        }
        9..11 => Event::Cleaned {
            group,
            ids: (bits > 10).then_some(id).into_iter().collect(),
        },
        _ => Event::AddressChanged {
            group,
            cluster,
            id,
            address,
        },
    })
}

/// All that requests can show of the groups, without the placeholders that a group with an empty set keeps.
fn visible(groups: &Groups) -> Vec<impl PartialEq + Debug> {
    let groups = groups.iter().map(|(name, group)| {
        let mut members = group.members.clone();
        members.retain(|_, it| !(it.address.is_empty() && group.sync_state_set.is_empty()));
        let master = (group.master, group.master_epoch);
        let set = (group.sync_state_set.clone(), group.sync_state_set_epoch);
        let names = (name.to_owned(), group.cluster.clone());
        (names, members, master, set, group.next_id())
    });
    groups.collect()
}

proptest! {
    #[test]
    fn exported_events_and_stored_bytes_give_the_same_state(
        steps in prop::collection::vec((0..12u8, 0..2u8, 1..7i64, any::<u8>()), 0..80),
    ) {
        let mut groups = Groups::default();
        for step in steps {
            if let Some(event) = event(&groups, step) {
                groups.apply(&event);
            }
        }
        let batch = Batch { base_version: 0, events: groups.events() };
        let mut replayed = Groups::default();
        replayed.apply_batch(&Batch::from_bytes(&batch.to_bytes()).unwrap()).unwrap();
        prop_assert_eq!(visible(&replayed), visible(&groups));
        let members = groups.iter().map(|(_, group)| group.members.len());
        prop_assert_eq!(members.sum::<usize>(), groups.member_count());
        for (name, group) in groups.iter() {
            let is_claim = |it: &&Event| matches!(it, Event::IdClaimed { .. }) && it.group() == name;
            let next_id_of_java = batch.events.iter().filter(is_claim).count() as i64 + 1;
            prop_assert_eq!(next_id_of_java, group.next_id());
        }
        prop_assert!(groups.to_bytes().len() <= groups.size_bytes());
        prop_assert_eq!(Groups::from_bytes(&groups.to_bytes()), Ok(groups));
    }
}

/// Every later release must read these bytes.
#[test]
fn format_1_of_the_controller_stays_readable() {
    const BATCH: &[u8] = b"\x01\x00\x06\
        \x01\x01a\x01C\x02\x03h:1\x05h:1;7\
        \x01\x01a\x01C\x04\x03h:2\x05h:2;7\
        \x02\x01a\x01\x02\
        \x04\x01a\x01C\x02\x03h:9\
        \x03\x01a\x01\x04\
        \x00\x01a\x01\x02";
    const STATE: &[u8] =
        b"\x01\x06\x01\x01a\x01C\x01\x02\x03h:9\x05h:1;7\x01\x02\x02\x01\x02\x04\x02\x04";
    let mut node = Node::new();
    let moved = register("a", 1, "h:9");
    let requests = [
        claim("a", 1),
        claim("a", 2),
        elect("a", 1),
        moved,
        clean("a", &[2], false),
    ];
    let mut batch = node.commit(&requests).batch;
    batch.events.push(Event::SetChanged {
        group: "a".into(),
        sync_state_set: [1].into(),
    });
    node.groups.apply(&batch.events[5]);
    assert_eq!(Batch::from_bytes(BATCH), Ok(batch));
    assert_eq!(Groups::from_bytes(STATE), Ok(node.groups));

    for end in 0..STATE.len() {
        assert_eq!(Groups::from_bytes(&STATE[..end]), Err(FormatError::Damaged));
    }
    let longer = [STATE, b"\0"].concat();
    assert_eq!(Groups::from_bytes(&longer), Err(FormatError::Damaged));
    assert_eq!(Batch::from_bytes(b"\x02\0\0"), Err(FormatError::Unknown(2)));
}
