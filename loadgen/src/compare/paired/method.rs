//! Decides whether two servers can be measured at the same time (paired), or need separate runs.

use namesrv::rt::raise_descriptor_limit;

use crate::compare::CompareArgs;
use crate::compare::paired_metrics::Metric;
use crate::host;
use crate::options::Options;
use crate::plan::topology::SYSTEM_TOPICS;
use crate::units::{SECOND, Time};

/// Upper limit for `--warmup` plus `--duration`, and for the time that they take on a busy host. Must stay below the NameServer's broker timeout of 120 s,
/// because the simulated brokers send no heartbeats for most of a measurement.
pub(super) const MAX_PAIR_TIME: Time = Time(100 * SECOND);
/// Limit on the total number of connections to the two servers. Avoids running out of ephemeral ports,
/// because all connections share one source address.
const MAX_CONNECTIONS: u64 = 40_000;
const OTHER_DESCRIPTORS: u64 = 64;
/// The options that work when both servers are measured at once. If the user changes any other option, the
/// servers are measured in separate runs.
const SUPPORTED: &str = "server pid server-cpus cores tls tls-cert tls-key account brokers replicas clusters \
    topics same-topics route-width clients client-topics wide pipeline compressed warmup duration seed \
    timeout slow visible-within removal-window expiry-window";

/// Checks that both servers can be measured at the same time. The error says why they cannot.
pub(in crate::compare) fn check(args: &CompareArgs, has_scenario: bool) -> Result<(), String> {
    let (Some(a), Some(b)) = (&args.a, &args.b) else {
        return Err("the results are stored".to_owned());
    };
    if has_scenario {
        return Err("--scenario has its own schedule of requests".to_owned());
    }
    check_load(&args.options)?;
    if let Some(name) = args
        .named_metrics()
        .find(|name| Metric::find(name).is_none())
    {
        return Err(format!("only separate runs have `{name}`"));
    }
    let addrs = [a, b].map(|server| host::resolve(server).ok()?);
    if addrs[0].is_some() && addrs[0] == addrs[1] {
        return Err("A and B are the same server".to_owned());
    }
    for (addr, pid) in addrs.into_iter().zip([args.a_pid, args.b_pid]) {
        if let Some(addr) = addr.filter(|addr| pid.or_else(|| host::listener(*addr)).is_none()) {
            return Err(format!("no visible process of this machine serves {addr}"));
        }
    }
    Ok(())
}

fn check_load(options: &Options) -> Result<(), String> {
    let defaults = Options::parse(["--scenario=reads"])
        .unwrap_or_default()
        .words();
    for word in options
        .words()
        .iter()
        .filter(|word| !defaults.contains(word))
    {
        let flag = word.split('=').next().unwrap_or(word);
        if !SUPPORTED
            .split(' ')
            .any(|name| flag.strip_prefix("--") == Some(name))
        {
            return Err(format!("{flag} applies only to separate runs"));
        }
    }
    if options.clients == 0 || options.topics <= SYSTEM_TOPICS {
        return Err("the cluster has no clients or no user topics".to_owned());
    }
    let connections = 2 * (u64::from(options.brokers) + u64::from(options.clients));
    if connections + OTHER_DESCRIPTORS > raise_descriptor_limit(u64::MAX).0
        || connections > MAX_CONNECTIONS
    {
        return Err(format!(
            "there are too few file descriptors or ports for {connections} connections"
        ));
    }
    if options.warmup.0 + options.duration.0 > MAX_PAIR_TIME.0 {
        return Err(format!("--warmup and --duration exceed {MAX_PAIR_TIME}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use super::*;

    #[test]
    fn no_option_of_the_load_is_ignored() {
        let of = |words: &str| {
            check_load(
                &Options::parse(["--scenario=reads"].into_iter().chain(words.split(' '))).unwrap(),
            )
        };
        assert_eq!(
            of("--brokers=900 --topics=50 --tls --wide --route-width=3 --pipeline=4"),
            Ok(())
        );
        for word in [
            "--rate=9",
            "--lose=1%",
            "--churn=5",
            "--cold-start",
            "--restart=kill",
            "--split=9",
            "--duration=3m",
        ] {
            assert!(
                of(word)
                    .unwrap_err()
                    .contains(word.split('=').next().unwrap()),
                "{word}"
            );
        }
        assert!(of("--clients=0").is_err() && of("--topics=13").is_err());
    }
}
