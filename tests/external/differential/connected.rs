//! A property that no deliberate difference may break: a connected broker that keeps registering is
//! in our routes whenever it is in Java's.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use testkit::oracle::{Oracle, Rules};
use testkit::request::Request;
use testkit::workload::{CONNS, Op, sequences};

/// Follows the requests alone, so that it shares no rule with the oracles.
#[derive(Default)]
pub(super) struct Connected {
    /// By name and address.
    brokers: BTreeMap<(String, String), Broker>,
}

#[derive(Debug, Default)]
struct Broker {
    /// The id and the connection of its last registration, until it stops registering.
    last: Option<(i64, u64)>,
    /// The clusters and connections of all its registrations.
    used: BTreeSet<(String, u64)>,
}

impl Connected {
    /// Takes a request that has succeeded.
    pub(super) fn request(&mut self, conn: u64, req: &Request, ours: &Oracle) {
        let field = |key| req.field(key).unwrap_or_default().to_owned();
        let key = (field("brokerName"), field("brokerAddr"));
        if req.code == 104 {
            self.brokers.remove(&key);
        } else if let (103, Ok(id)) = (req.code, field("brokerId").parse()) {
            let source = (field("clusterName"), conn);
            for ((_, addr), broker) in &mut self.brokers {
                let is_renamed = *addr == key.1 && broker.used.contains(&source);
                broker.last.take_if(|_| is_renamed);
            }
            let broker = self.brokers.entry(key).or_default();
            broker.last = Some((id, conn));
            broker.used.insert(source);
        }
        // A route has one address for an id, so one of two competitors must be absent.
        for ((name, addr), broker) in &mut self.brokers {
            let is_taken = |id| {
                ours.address_of(name, id)
                    .is_some_and(|holder| holder != addr)
            };
            broker.last.take_if(|(id, _)| is_taken(*id));
        }
    }

    /// The brokers of this connection send nothing more.
    pub(super) fn stop(&mut self, conn: u64) {
        for broker in self.brokers.values_mut() {
            broker.last.take_if(|(_, own)| *own == conn);
        }
    }

    pub(super) fn check(&self, java: &Oracle, ours: &Oracle) -> Result<(), String> {
        for ((name, addr), broker) in &self.brokers {
            if let Some((id, _)) = broker.last
                && ours.address_of(name, id).is_none()
                && java.address_of(name, id) == Some(addr)
            {
                return Err(format!(
                    "only Java has the connected broker {name} at {addr}: {broker:?}"
                ));
            }
        }
        Ok(())
    }
}

proptest! {
    /// The differential test checks the same with both real servers.
    #[test]
    fn connected_broker_is_in_our_routes_whenever_it_is_in_javas(ops in sequences(150)) {
        let [mut java, mut ours] = [Rules::ALL, Rules::NONE].map(Oracle::following_java);
        let mut conns: Vec<_> = (0..CONNS).map(|_| ours.connect()).collect();
        let mut connected = Connected::default();
        for op in ops {
            match op {
                Op::Send(send) => {
                    let (conn, mut req) = (conns[usize::from(send.conn)], send.request(0));
                    req.oneway = false;
                    java.request(conn, &req, 1000);
                    if ours.request(conn, &req, 1000).is_some_and(|answer| answer.code == 0) {
                        connected.request(conn, &req, &ours);
                    }
                }
                Op::Close(index) => {
                    let conn = std::mem::replace(&mut conns[usize::from(index)], ours.connect());
                    java.close(conn, 1000);
                    ours.close(conn, 1000);
                    connected.stop(conn);
                }
                _ => {}
            }
            if java.is_poisoned() {
                break;
            }
            prop_assert_eq!(connected.check(&java, &ours), Ok(()));
        }
    }
}
