//! The last message of each other controller, which is tested against the access rules in force. So a wrong
//! rule shows right after its reload, before any timeout.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::collect::CollectTree as _;
use crate::settings::controller::ControllerSettings;

/// Further addresses get no sample.
const MAX_SAMPLES: usize = 16;
/// Controllers poll each other several times in this period.
const RETENTION_MS: u64 = 5000;

/// Tests one message against the rules. The error is the reason for its rejection.
type Sample = Box<dyn Fn(&ControllerSettings) -> Result<(), String> + Send>;

#[derive(Default)]
pub(crate) struct PeerSamples(Mutex<BTreeMap<IpAddr, (u64, Sample)>>);

impl PeerSamples {
    /// A rejected message only replaces a sample, so that a stranger cannot raise an alarm.
    #[cfg_attr(
        not(feature = "controller"),
        expect(dead_code, reason = "only a controller has peers")
    )]
    pub(crate) fn add(&self, address: IpAddr, is_admitted: bool, now_ms: u64, sample: Sample) {
        let mut samples = self.recent(now_ms);
        if samples.contains_key(&address) || is_admitted && samples.len() < MAX_SAMPLES {
            samples.insert(address, (now_ms, sample));
        }
    }

    pub(crate) fn rejections(
        &self,
        rules: &ControllerSettings,
        now_ms: u64,
    ) -> BTreeMap<IpAddr, String> {
        let samples = self.recent(now_ms);
        samples
            .iter()
            .filter_map(|(address, (_, test))| Some((*address, test(rules).err()?)))
            .collect_tree()
    }

    fn recent(&self, now_ms: u64) -> MutexGuard<'_, BTreeMap<IpAddr, (u64, Sample)>> {
        let mut samples = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        samples.retain(|_, (taken_ms, _)| now_ms < *taken_ms + RETENTION_MS);
        samples
    }
}

#[cfg(all(test, feature = "controller"))]
mod tests {
    use super::*;

    #[test]
    fn samples_are_limited_expire_and_need_an_admitted_message() {
        let samples = PeerSamples::default();
        for (is_admitted, count) in [(false, 0), (true, MAX_SAMPLES)] {
            for host in 0..100 {
                samples.add(
                    [10, 0, 0, host].into(),
                    is_admitted,
                    0,
                    Box::new(|_| Ok(())),
                );
            }
            assert_eq!(samples.recent(0).len(), count);
        }
        assert!(samples.recent(RETENTION_MS).is_empty());
    }
}
