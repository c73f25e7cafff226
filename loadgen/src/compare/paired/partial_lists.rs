//! Prepares the phases in which brokers poll for partial lists, and changes the broker list between their polls.
//!
//! The first poll of a connection decides whether it can get partial lists. So these phases have their own
//! brokers ([`Cluster::partial_pollers`](super::cluster::Cluster::partial_pollers)), which poll in no other phase.

use super::driver::Driver;
use crate::compare::Stop;
use crate::compare::paired_metrics::Phase;
use crate::drive::command::with_setting;
use crate::judge::merged::ListKind;
use crate::options::Options;

/// By default, namesrv sends partial lists only in a large cluster. This setting selects the same code in any cluster.
pub(super) const SETTING: &str = "-Dnamesrv.brokerLists=changes";
/// A cluster of this many brokers is large, whatever its shape.
const LARGE_CLUSTER: u32 = 2000;
/// Each poller polls this often between two changes. namesrv repeats a change in three responses, so every
/// response has changes, and the polls still take most of the CPU time.
const POLLS_PER_CHANGE: u32 = 2;

/// Returns the server's command with [`SETTING`], if the cluster needs it and the user has chosen no lists.
pub(super) fn command_with_setting(options: &Options) -> Option<String> {
    let is_needed = options.brokers < LARGE_CLUSTER && options.compares_full_lists;
    with_setting(&options.server, SETTING).filter(|_| is_needed)
}

#[derive(Default)]
pub(super) struct PartialLists {
    /// Whether A and B have answered a poll with a full list.
    has_sent_full: [bool; 2],
}

impl PartialLists {
    /// Brings the table of each poller up to date. Returns whether the phase can take place.
    pub(super) fn prepare(&mut self, driver: &mut Driver<'_>, phase: Phase) -> Result<bool, Stop> {
        let cluster = driver.cluster;
        for number in 0..cluster.partial_pollers() {
            if self.omission(phase, &cluster.plan.options).is_none() {
                let samples = driver.exchange(cluster.next_call(phase, number))?;
                for (has_sent_full, sample) in self.has_sent_full.iter_mut().zip(samples) {
                    *has_sent_full |= sample.list == ListKind::Full;
                }
            }
        }
        Ok(self.omission(phase, &cluster.plan.options).is_none())
    }

    /// The report's note if this phase is left out. A server that has lost its partial lists is still measured.
    pub(super) fn omission(&self, phase: Phase, options: &Options) -> Option<String> {
        let (rows, why) = match self.has_sent_full {
            _ if options.brokers < 2 => ("", "the cluster has only one broker"),
            [true, true] => (
                "",
                "both servers send only full broker lists in this cluster",
            ),
            _ if phase != Phase::ChangedLists => return None,
            [true, false] => (
                "changed.",
                "server A sends only full broker lists in this cluster",
            ),
            [false, true] => (
                "changed.",
                "server B sends only full broker lists in this cluster",
            ),
            [false, false] => return None,
        };
        Some(format!(
            "Not measured: `partial_list.{rows}*`, because {why}."
        ))
    }
}

/// Lets a broker leave or return, if that is due before the poll with this `number`.
pub(super) fn change_if_due(driver: &mut Driver<'_>, number: u32) -> Result<(), Stop> {
    let period = POLLS_PER_CHANGE * driver.cluster.partial_pollers();
    if !number.is_multiple_of(period) {
        return Ok(());
    }
    let mut brokers = driver.cluster.leaving_brokers().cycle();
    let broker = brokers.nth((number / period) as usize);
    broker.map_or(Ok(()), |broker| leave_or_return(driver, broker))
}

/// Lets every broker that has left return.
pub(super) fn restore(driver: &mut Driver<'_>) -> Result<(), Stop> {
    let cluster = driver.cluster;
    let mut gone = cluster.leaving_brokers().filter(|it| cluster.has_left(*it));
    gone.try_for_each(|broker| leave_or_return(driver, broker))
}

/// No poll is in flight meanwhile, so each later list must show the change.
fn leave_or_return(driver: &mut Driver<'_>, broker: u32) -> Result<(), Stop> {
    let call = driver.cluster.leave_or_return(broker);
    driver.exchange(call)?;
    driver.forget_expectations();
    Ok(())
}
