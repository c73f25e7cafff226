//! The only sequence that waits until brokers expire on a release where they cannot set their own
//! timeout.
//!
//! After a minute all connections send something, so that none is closed as idle. One broker is
//! kept alive by a 322 with its own DataVersion.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{End, Event, PAUSE, Sequence};
use crate::differential::tables;
use testkit::peer::Peer;
use testkit::request::{Body, FilterSpec, RegisterForm, RegisterSpec, Request, topic, version};
use testkit::workload::{ADDRS, CLUSTERS, NAMES, TOPICS};

const MINUTE: Duration = Duration::from_mins(1);
/// The second minute, the ten seconds between two scans, and some reserve.
const REST: Duration = Duration::from_secs(60 + 10 + 3);

impl Sequence<'_> {
    /// A master and its slave expire, and another master does not.
    ///
    /// Errors: the first difference, or a connection that did not end as expected.
    pub(crate) fn expire(mut self) -> Result<End, String> {
        for req in tables::preparation(self.fresh) {
            self.exchange(self.lines[0], req, false)?;
        }
        for (line, (name, id)) in [(0, 0), (0, 1), (1, 0)].into_iter().enumerate() {
            self.request(
                self.lines[line],
                registration(name, id, line, &self.suffix),
                false,
            )?;
            self.tally.operations += 1;
        }
        self.pass(MINUTE);
        let mut kept = who(322, 1, 0, 2);
        kept.body = Body::DataVersion(version(1));
        self.exchange(self.lines[2], kept, false)?;
        for line in self.lines.clone() {
            self.exchange(line, Request::new(101), false)?;
        }
        for side in [&mut self.java, &mut self.ours] {
            side.observer = Peer::connect(side.address);
        }
        self.pass(REST);
        self.events.push(Event::Tick(self.now_ms));
        let mut ended = Vec::new();
        for side in [&mut self.java, &mut self.ours] {
            ended.push(side.oracle.tick(self.now_ms));
        }
        let wanted = BTreeSet::from([self.lines[0], self.lines[1]]);
        if ended.iter().any(|ended| *ended != wanted) {
            return Err(format!("the oracles end {ended:?} instead of {wanted:?}"));
        }
        self.compare_tables(Some(PAUSE))?;
        for line in self.lines.clone() {
            for side in [&mut self.java, &mut self.ours] {
                side.expect_end(line, wanted.contains(&line))?;
            }
        }
        self.clean()
    }

    fn pass(&mut self, time: Duration) {
        std::thread::sleep(time);
        self.now_ms += time.as_millis() as u64;
    }
}

fn who(code: i32, name: usize, id: i64, addr: usize) -> Request {
    Request::new(code)
        .with("clusterName", CLUSTERS[0])
        .with("brokerName", NAMES[name])
        .with("brokerAddr", ADDRS[addr])
        .with("brokerId", &id.to_string())
}

fn registration(name: usize, id: i64, addr: usize, suffix: &str) -> Request {
    let topics = TOPICS[..2].iter();
    who(103, name, id, addr)
        .with("haServerAddr", ADDRS[addr])
        .with_body(Body::Register(RegisterSpec {
            form: RegisterForm::V4,
            topics: topics
                .map(|name| topic(&format!("{name}{suffix}")))
                .collect(),
            filters: FilterSpec::List(vec!["f:1".to_owned()]),
            ..RegisterSpec::new(&[], 1)
        }))
}
