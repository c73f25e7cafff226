//! The notice about the bandwidth of full broker lists (106), which names their causes.

use std::cmp::Reverse;

use crate::diagnosis::phrases::few;
use crate::server::shared::counters::FullListTraffic;
use crate::session::client_stats::release_name;
use crate::session::tally::FullListCause;
use crate::settings::keys::broker_lists::BrokerLists;

/// The notice appears from this bandwidth on.
const COSTLY_MBIT_PER_SECOND: u64 = 100;
/// The notice leaves out a cause with a smaller share. All releases count as one cause.
const MIN_PERCENT: u64 = 10;

pub(super) fn notice(lists: BrokerLists, traffic: &FullListTraffic) -> Option<String> {
    let mbit = traffic.mbit_per_second;
    if mbit < COSTLY_MBIT_PER_SECOND {
        return None;
    }
    let (mut causes, mut releases) = (Vec::new(), Vec::new());
    for &(cause, bytes) in &traffic.bytes {
        let receivers = match cause {
            FullListCause::Release(version) => {
                releases.push((version, bytes));
                continue;
            }
            FullListCause::Setting => {
                "brokers. Remove namesrv.brokerLists=full to send them only what has changed."
            }
            FullListCause::ShortList => {
                "brokers, because the list is short. Set namesrv.brokerLists=changes to send them only what has changed."
            }
            FullListCause::OtherPeer => {
                "tools, and to brokers that have not registered yet or are not written in Java."
            }
        };
        causes.push((bytes, receivers.to_owned()));
    }
    let release_bytes = releases.iter().map(|(_, bytes)| bytes).sum();
    causes.push((release_bytes, describe_releases(releases, lists)));
    causes.sort_by_key(|(bytes, _)| Reverse(*bytes));

    let total_bytes: u64 = causes.iter().map(|(bytes, _)| bytes).sum();
    let shares = causes.iter().filter_map(|(bytes, receivers)| {
        let percent = (100 * bytes).checked_div(total_bytes)?;
        (percent >= MIN_PERCENT).then(|| format!("{percent} % goes to {receivers}"))
    });
    let shares = Vec::from_iter(shares).join(" ");
    Some(format!(
        "Full broker lists take {mbit} Mbit/s, on average over the last minute. {shares}"
    ))
}

/// Names the releases with the most bytes, and says how their brokers can get partial lists.
fn describe_releases(mut releases: Vec<(i32, u64)>, lists: BrokerLists) -> String {
    releases.sort_by_key(|(_, bytes)| Reverse(*bytes));
    let name =
        |version| release_name(version).unwrap_or_else(|| "a release other than 5.x".to_owned());
    let names = Vec::from_iter(releases.into_iter().map(|(version, _)| name(version)));
    let replace = match names.iter().any(|name| name.ends_with("SNAPSHOT")) {
        true => " Replace each snapshot with a release.",
        false => "",
    };
    let also = match lists {
        BrokerLists::Full => " Also remove namesrv.brokerLists=full.",
        BrokerLists::Auto | BrokerLists::Changes => "",
    };
    format!(
        "brokers of {}, which are not known to merge partial lists. If a release passes the checks in \
         docs/reference/broker-lists.md, add it to namesrv.brokerListReleases.{replace}{also}",
        few(&names)
    )
}
