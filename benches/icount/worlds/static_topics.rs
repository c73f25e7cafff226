//! A broker joins and leaves a cluster in which every broker has the same static topics. The cost may grow only
//! with the depth of the trees.

use std::assert_matches;

use namesrv::route::command::{Command, Envelope, Outcome};
use namesrv::wire::register::TopicQueueMappingInfo;

use super::gate;
use crate::fixture::{LATE, Node, broker_name, envelope_of, registration, topic};

const TOPICS: usize = 20;

pub(super) fn gates() {
    let (mut node, mut brokers) = (Node::new(), 0);
    for size in [200, 2000] {
        for broker in brokers..size {
            node.apply(LATE, with_mappings(broker));
        }
        brokers = size;
        node.publish();
        let joining = with_mappings(size);
        let leaving = Envelope {
            origin: joining.origin,
            command: Command::Gone {
                follows_delay: false,
            },
        };
        let outcome = gate(&format!("static/join/{size}"), || {
            let outcome = node.apply(LATE, joining);
            node.publish();
            outcome
        });
        assert_matches!(outcome, Outcome::Registered(_));
        assert_eq!(mapped_brokers(&node), size + 1);
        gate(&format!("static/leave/{size}"), || {
            node.apply(LATE, leaving);
            node.publish();
        });
        assert_eq!(mapped_brokers(&node), size);
    }
}

fn mapped_brokers(node: &Node) -> usize {
    let mappings = node.snapshot.mappings("static-0");
    mappings.map_or(0, |mappings| mappings.by_broker.size())
}

fn with_mappings(broker: usize) -> Envelope {
    let names = || (0..TOPICS).map(|number| format!("static-{number}"));
    let mapping = |name: String| {
        let info = TopicQueueMappingInfo {
            topic: Some(name.clone()),
            scope: Some("__global__".to_owned()),
            total_queues: 4096,
            bname: Some(broker_name(broker)),
            epoch: 1,
            dirty: false,
            curr_id_map: Some(vec![(broker as i32, 0)]),
        };
        (name, info)
    };
    let mut registration = registration(broker, 0, &Vec::from_iter(names().map(topic)), 1);
    registration.body.mappings = names().map(mapping).collect();
    envelope_of(broker, registration)
}
