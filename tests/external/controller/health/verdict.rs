//! Compares the verdict of `namesrv status` with the producers' results.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::cluster::Cluster;
use testkit::process::{say, wait_for};

const PAUSE: Duration = Duration::from_secs(2);
const SETTLE_LIMIT: Duration = Duration::from_secs(120);
/// Longer than a server needs to report a missing topic, so a false alarm would appear.
const QUIET_TIME: Duration = Duration::from_secs(50);
/// Longer than the registration period, so a problem that flaps would disappear.
const PROBLEM_TIME: Duration = Duration::from_secs(12);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sends {
    Succeed,
    Fail,
}

struct Observation {
    failed_sends: Vec<String>,
    exit_code: Option<i32>,
    status: Value,
}

impl Observation {
    fn is_well(&self) -> bool {
        self.failed_sends.is_empty() && self.exit_code == Some(0)
    }

    /// Whether a check with this code names `subject`.
    fn reports(&self, code: &str, subject: &str) -> bool {
        let mut checks = self.status["checks"].as_array().into_iter().flatten();
        checks.any(|it| it["code"] == code && it["text"].as_str().unwrap().contains(subject))
    }

    fn describe(&self) -> String {
        let (code, sends, status) = (self.exit_code, &self.failed_sends, &self.status);
        format!("status exits with {code:?}, and these sends fail: {sends:#?}\n{status}")
    }
}

impl Cluster {
    /// All sends succeed and `status` exits with 0, once the step has settled.
    pub(super) fn expect_recovery(&mut self) {
        self.wait_for_sync();
        self.settle("all is well", Observation::is_well);
        self.expect_no_alarm();
    }

    /// The same without time to settle.
    pub(super) fn expect_no_alarm(&mut self) {
        self.hold("all is well", QUIET_TIME, Observation::is_well);
    }

    pub(super) fn expect_notice(&mut self, code: &str, subject: &str) {
        self.settle(code, |seen| seen.is_well() && seen.reports(code, subject));
    }

    pub(super) fn expect_problem(&mut self, code: &str, subject: &str, sends: Sends) {
        let is_reported = |seen: &Observation| {
            seen.failed_sends.is_empty() == (sends == Sends::Succeed)
                && seen.exit_code == Some(1)
                && seen.reports(code, subject)
        };
        let what = format!("{code} names {subject} (sends: {sends:?})");
        self.settle(&what, is_reported);
        self.hold(&what, PROBLEM_TIME, is_reported);
        say(&self.namesrv("status --probe").stdout);
    }

    /// For a frozen master. Its sends end in timeouts, so the usual observations would outlast its
    /// registration. Plain `status` must fail too, before the servers remove the master.
    pub(super) fn expect_freeze(&mut self, name: &str, topic: &str) {
        let began = Instant::now();
        let probed = self.status("status --probe --json");
        let is_reported =
            probed.exit_code == Some(1) && probed.reports("BROKER_UNRESPONSIVE", name);
        assert!(is_reported, "{}", probed.describe());
        let server = self.site.nodes.all[0].name_server;
        assert!(!self.failed_sends_at(server, topic).is_empty());
        let plain = wait_for("plain status fails", SETTLE_LIMIT, || {
            thread::sleep(PAUSE);
            Some(self.status("status --json")).filter(|seen| seen.exit_code != Some(0))
        });
        let is_reported = plain.exit_code == Some(1) && plain.reports("BROKER_LATE", name);
        assert!(is_reported, "{}", plain.describe());
        say(&format!(
            "      {:>6.2} s until plain status fails",
            began.elapsed().as_secs_f64()
        ));
    }

    fn settle(&mut self, what: &str, is_expected: impl Fn(&Observation) -> bool) {
        let began = Instant::now();
        loop {
            let (seen, time) = (self.observe(), began.elapsed());
            if is_expected(&seen) {
                return say(&format!("      {:>6.2} s until {what}", time.as_secs_f64()));
            }
            assert!(
                time < SETTLE_LIMIT,
                "expected that {what}, but {}",
                seen.describe()
            );
        }
    }

    fn hold(&mut self, what: &str, time: Duration, is_expected: impl Fn(&Observation) -> bool) {
        let began = Instant::now();
        while began.elapsed() < time {
            let seen = self.observe();
            assert!(
                is_expected(&seen),
                "no longer true that {what}: {}",
                seen.describe()
            );
        }
    }

    fn observe(&mut self) -> Observation {
        thread::sleep(PAUSE);
        let failed_sends = self.failed_sends();
        Observation {
            failed_sends,
            ..self.status("status --probe --json")
        }
    }

    /// An observation without sends.
    fn status(&self, line: &str) -> Observation {
        let ended = self.namesrv(line);
        Observation {
            failed_sends: Vec::new(),
            exit_code: ended.code,
            status: serde_json::from_str(&ended.stdout).expect(&ended.stderr),
        }
    }
}
