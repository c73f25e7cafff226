//! `--like`: derives the options of a simulated cluster from a real one.
//!
//! As in the server, the memory usage includes the kernel's memory for each socket.

mod survey;

use std::error::Error;
use std::net::{SocketAddr, ToSocketAddrs};

use namesrv::settings::limits::{Limits, min_memory_limit};

use self::survey::Survey;
use crate::access::Access;
use crate::console::{self, wrap};
use crate::drive::frame_limit;
use crate::drive::server::own_target;
use crate::host;
use crate::options::Options;
use crate::plan::Plan;
use crate::plan::topology::SYSTEM_TOPICS;
use crate::report::result::RunResult;
use crate::report::text::LABEL_COLUMNS;
use crate::run::Target;
use crate::units::Time;

const MIB: u64 = 1 << 20;

/// Threshold for turning on `--same-topics`: the average topic is on 95% of a cluster's broker groups.
const SAME_TOPICS_SHARE: f64 = 0.95;
const MAX_REPLICAS: usize = 64;

/// The shape of a real cluster, read from its NameServer: the numbers of brokers, groups, topics and so on.
#[derive(Debug)]
pub(crate) struct Like {
    survey: Survey,
    /// The value of `--split`, if whole registrations are too large for the server.
    split: Option<u32>,
}

impl Like {
    /// Reads the cluster's shape from the NameServer at `target`, with the credentials in
    /// `options`. `target` may list several addresses, separated by `;` or `,`; the first readable
    /// one is used.
    ///
    /// # Errors
    /// The server cannot be read, or has no brokers.
    pub(crate) fn read(target: &str, options: &Options) -> Result<Self, Box<dyn Error>> {
        let (access, mut errors) = (Access::new(options)?, Vec::new());
        let targets = target.split([';', ',']).map(str::trim);
        for target in targets.filter(|target| !target.is_empty()) {
            match resolve(target).and_then(|addr| Survey::take(addr, &access)) {
                Ok(survey) => {
                    errors
                        .iter()
                        .for_each(|error| console::log(format!("skipped: {error}")));
                    return Ok(Self {
                        survey,
                        split: None,
                    });
                }
                Err(error) => errors.push(error.to_string()),
            }
        }
        match errors.is_empty() {
            true => Err("--like needs an address: write HOST:PORT".into()),
            false => Err(errors.join("\n").into()),
        }
    }

    /// Returns the command-line arguments that simulate a cluster of the same shape as the real one.
    pub(crate) fn words(&self) -> Vec<String> {
        let survey = &self.survey;
        let (groups, clusters) = (survey.groups.max(1), survey.clusters.max(1));
        let replicas = ((survey.brokers + groups / 2) / groups).clamp(1, MAX_REPLICAS);
        let width = survey.widths.iter().sum::<usize>() as f64 / survey.widths.len().max(1) as f64;
        let user_topics = (survey.user_topics as f64 * width / groups as f64).round() as u32;
        let mut words = vec![
            format!("--brokers={}", survey.brokers.max(1)),
            format!("--replicas={replicas}"),
            format!("--clusters={clusters}"),
        ];
        if survey.has_topics() {
            words.push(format!("--topics={}", SYSTEM_TOPICS + user_topics));
        }
        if width >= SAME_TOPICS_SHARE * groups as f64 / clusters as f64 {
            words.push("--same-topics".to_owned());
        } else if user_topics > 0 {
            words.push(format!("--route-width={:.1}", width.max(1.0)));
        }
        if 2 * survey.groups_with_acting_master > groups {
            words.extend(["--acting-master", "--heartbeat-timeout=10s"].map(str::to_owned));
        }
        words.extend(self.split.map(|topics| format!("--split={topics}")));
        words
    }

    /// Adds `--split` to the derived options and to `options`, if whole registrations would not fit into a
    /// frame. A NameServer does not show whether its brokers split their registrations.
    pub(crate) fn derive_split(&mut self, options: &mut Options) {
        let plan = Plan::new(options.clone());
        let access = Access::new(options).unwrap_or_default();
        let bytes = frame_limit::registration_bytes(&plan, &access);
        // The server may have a higher limit than the default. If it cannot start, the run says why.
        let is_accepted =
            |target: Target| !frame_limit::is_refused(target.server.addr, &access, bytes);
        if bytes > Limits::default().frame.frame_bytes
            && !Target::new(options).is_ok_and(is_accepted)
        {
            options.split = frame_limit::USUAL_SPLIT;
            self.split = Some(options.split);
        }
    }

    /// Returns the `--like` report for the user. It describes the real cluster, and shows which options were
    /// derived from it and which are assumptions.
    pub(crate) fn report(&self, options: &Options) -> String {
        let Survey {
            brokers,
            groups,
            clusters,
            user_topics,
            widths,
            ..
        } = &self.survey;
        let Options {
            clients,
            client_topics,
            poll,
            register,
            cluster_poll,
            ..
        } = options;
        let reads = match options.rate {
            _ if options.closed => "as fast as they can".to_owned(),
            Some(rate) if rate > 0.0 => format!("{rate} times a second in total"),
            _ => format!("every {poll}"),
        };
        let found = [
            (brokers, "broker"),
            (groups, "group"),
            (clusters, "cluster"),
            (user_topics, "topic"),
        ];
        let [brokers, groups, clusters, user_topics] = found.map(|(count, noun)| match count {
            1 => format!("1 {noun}"),
            _ => format!("{count} {noun}s"),
        });
        let timeout = match options.acting_master {
            true => format!(
                "Assumed      the brokers' heartbeat timeout is {}, which a NameServer does not show\n",
                Time(options.broker_timeout())
            ),
            false => String::new(),
        };
        let mut topics = match self.survey.has_topics() {
            true => format!(
                ", and {user_topics} besides the system's; read the routes of {} of them",
                widths.len()
            ),
            false => format!(
                "\nAssumed      each broker has {} topics, so give --topics and --route-width",
                options.topics
            ),
        };
        let unrouted = widths.iter().filter(|&&width| width == 0).count();
        topics.extend((unrouted > 0).then(|| {
            format!(
                "\nAssumed      no broker has the topics without a route ({unrouted} in the sample). If brokers are \
                 down, the derived cluster is too small"
            )
        }));
        topics.extend(
            self.survey
                .error
                .iter()
                .map(|error| format!("\nIncomplete   {error}")),
        );
        let text = format!(
            "Found        {brokers} in {groups} and {clusters}{topics}\n\
             Derived      {}\n\
             Assumed      {clients} clients, which read {client_topics} routes each {reads}. loadgen does \
             not derive the clients, so give --clients and --client-topics\n\
             Assumed      each broker registers every {register}, and reads the broker list every {cluster_poll} \
             (for brokers of 4.x, give --cluster-poll=0)\n\
             Assumed      all groups, clusters and routes have the average size, and no topic spans clusters\n\
             {timeout}",
            self.words().join(" ")
        );
        wrap(&text, LABEL_COLUMNS)
    }
}

fn resolve(target: &str) -> Result<SocketAddr, Box<dyn Error>> {
    let addr = host::resolve(target);
    let addr = addr.map_err(|error| format!("--like {target}: {error}; write HOST:PORT"))?;
    Ok(addr.ok_or_else(|| format!("--like {target}: the host has no address"))?)
}

/// Returns the server to start for a run with `--like`. This is `given` (`--server`), or by default the
/// `namesrv` binary next to loadgen.
///
/// # Errors
/// No binary was found, or `given` is the address of a running server. An address is refused because it might
/// lead to the production server.
pub(crate) fn server_to_start(given: Option<&str>) -> Result<String, String> {
    match given {
        Some(server) if server.to_socket_addrs().is_ok() => Err(
            "--like registers brokers only at a server that it starts: leave out --server, or give a \
             binary or a command"
                .to_owned(),
        ),
        Some(server) => Ok(server.to_owned()),
        None => own_target().map_err(|why| format!("--like starts a server of its own, but {why}")),
    }
}

/// Returns the report line that recommends a memory limit for the NameServer, based on its peak usage in the
/// run. Returns `None` if that usage was not measured.
pub(crate) fn memory_advice(result: &RunResult) -> Option<String> {
    let peak_mib = result.server.as_ref()?.peak_memory_bytes?.div_ceil(MIB);
    let min_mib = min_limit_mib(&result.options, peak_mib);
    let text = format!(
        "Memory       the server used {peak_mib} MiB at most. For namesrv, choose a memory limit of at least \
         {min_mib} MiB, or {} MiB to leave headroom for growth. Distant brokers and an embedded controller \
         need more: see docs/capacity.md",
        min_mib * 3 / 2
    );
    Some(wrap(&text, LABEL_COLUMNS).trim_end().to_owned())
}

/// Returns the minimum memory limit for a NameServer whose usage peaked at `peak_mib`. The limit covers
/// normal usage and the routing tables. It also covers the socket buffers that fill when all brokers register
/// at once. See `docs/capacity.md`.
fn min_limit_mib(options: &Options, peak_mib: u64) -> u64 {
    const FULL_SOCKET_BYTES: u64 = 200 * 1024;
    const TOPICS_OF_FULL_SOCKET: u64 = 650;
    const QUEUE_ENTRY_BYTES: u64 = 40;
    let [brokers, replicas, topics] =
        [options.brokers, options.replicas, options.topics].map(u64::from);
    let socket_bytes =
        FULL_SOCKET_BYTES * topics.min(TOPICS_OF_FULL_SOCKET) / TOPICS_OF_FULL_SOCKET;
    let table_bytes = brokers.div_ceil(replicas) * topics * QUEUE_ENTRY_BYTES;
    let connections = options.brokers as usize + options.clients as usize;
    let limit = |tables: u64| {
        min_memory_limit((peak_mib * MIB) as usize, connections, tables as usize) as u64
    };
    let usage_bytes = limit(0) / 2;
    limit(table_bytes)
        .max(usage_bytes + brokers * socket_bytes)
        .div_ceil(MIB)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_limit_covers_the_usage_a_burst_and_the_tables() {
        for (words, expected_mib) in [
            (["--brokers=20", "--topics=200"], 90),
            (["--brokers=20", "--clients=15000"], 200),
            (["--brokers=1800", "--topics=650"], 404),
            (["--brokers=200", "--topics=30000"], 245),
        ] {
            let options = Options::parse(words).expect("valid options");
            assert_eq!(min_limit_mib(&options, 41), expected_mib, "{words:?}");
        }
    }

    #[test]
    fn topics_without_a_route_are_reported() {
        let options = Options::parse(["--brokers=2"]).expect("valid options");
        let report = |widths| {
            let survey = Survey {
                widths,
                ..Survey::default()
            };
            Like {
                survey,
                split: None,
            }
            .report(&options)
        };
        assert!(report(vec![1, 0, 0]).contains("without a route (2 in the sample)"));
        assert!(!report(vec![1, 1, 1]).contains("without a route"));
    }

    #[test]
    fn the_options_keep_the_number_of_queue_entries() {
        let words = |user_topics, widths: &[usize], groups_with_acting_master| {
            let survey = Survey {
                brokers: 199,
                groups: 100,
                groups_with_acting_master,
                clusters: 10,
                user_topics,
                widths: widths.to_vec(),
                error: None,
            };
            Like {
                survey,
                split: None,
            }
            .words()
            .join(" ")
        };
        let size = "--brokers=199 --replicas=2 --clusters=10";
        for (found, expected) in [
            (words(5000, &[10, 10], 0), "--topics=513 --same-topics"),
            (words(5000, &[2, 3], 50), "--topics=138 --route-width=2.5"),
            (
                words(0, &[], 51),
                "--topics=13 --acting-master --heartbeat-timeout=10s",
            ),
        ] {
            assert_eq!(found, format!("{size} {expected}"));
        }
    }
}
