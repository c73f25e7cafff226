//! The options of a switch, and the delays and timeouts derived from them.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use super::error::Error;
use crate::cli::drain::DrainSpec;
use crate::cli::drain::proxies::{DIRECT_POLL, PROXIED_POLL};
use crate::cli::suggest::SettingsArgs;
use crate::route::kv::drain::Drain;
use crate::settings::controller::Peer;
use crate::settings::host::ip_address;

/// Maximum age of the cluster state on which an election request or a KV write is based. This keeps the
/// command from acting on stale state, for example after Ctrl-Z and `fg`.
pub(super) const MAX_READ_AGE: Duration = Duration::from_secs(3);
/// Adds a margin of 1/10 to the clients' route poll interval, to let in-flight sends finish. Java's default
/// interval of 30 s gives 3 s, which is also its send timeout.
const POLL_MARGIN_DIVISOR: u32 = 10;
/// Time for consumers to stop reading from a broker group that is no longer in their routes. Most stop at the
/// next rebalance, within 20 s (`RebalanceService`). Consumers in POP mode continue until their client
/// forgets the broker's address. That takes up to 30 s (`MQClientInstance.cleanOfflineBroker`).
const CONSUMER_LEAVE_TIME: Duration = Duration::from_secs(30);
/// How long a consumer's retry stays visible in the broker's statistics (`StatsItem`).
const RETRY_STATS_WINDOW: Duration = Duration::from_secs(70);
/// Sets the retry interval for failed checks to 1/30 of the clients' route poll interval. The result is
/// clamped to `MIN_INTERVAL..=MAX_INTERVAL`.
const ROUNDS_PER_POLL: u32 = 30;
const MIN_INTERVAL: Duration = Duration::from_millis(20);
const MAX_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) struct Options {
    /// Unique ID of this invocation. Stored on the NameServers to record who drained a group.
    pub(crate) run: String,
    pub(crate) scope: Scope,
    pub(crate) target: Target,
    /// The value of `--pause-consumers`. Without one, each group's plan decides.
    pub(crate) given_pause: Option<bool>,
    pub(crate) is_dry_run: bool,
    pub(crate) force: bool,
    /// Topics for which the user accepts failed or reordered sends (`--accept`).
    pub(crate) accepted_topics: Vec<String>,
    /// Broadcasting consumer groups for which the user accepts skipped messages (`--accept-group`).
    pub(crate) accepted_groups: Vec<String>,
    pub(crate) accepts_skipped_broadcasts: bool,
    pub(crate) given_client_poll: Option<Duration>,
    /// Whether proxies in cluster mode are running. The machine finds that out before it plans.
    pub(crate) has_proxies: bool,
    /// How long the master must receive no writes before the election may start. Applies only to asynchronous
    /// replication.
    pub(crate) quiet_time: Duration,
    /// The timeout of each phase.
    pub(crate) timeout: Duration,
    /// Timeout for slaves to catch up with their masters, with `--away-from` or `--to-host`. No group is
    /// drained during this wait.
    pub(crate) sync_timeout: Duration,
    pub(crate) lease: Duration,
    pub(crate) servers: Vec<String>,
    pub(crate) controllers: Vec<Peer>,
    pub(crate) settings_args: SettingsArgs,
}

/// The groups to switch.
#[derive(Clone)]
pub(crate) enum Scope {
    Groups(Vec<String>),
    AwayFrom(Host),
}

/// The brokers that may become masters.
#[derive(Clone)]
pub(crate) enum Target {
    AnySlave,
    /// The broker with this id, as assigned by the controller (`--to`).
    Id(i64),
    Host(Host),
}

#[derive(Clone)]
pub(crate) struct Host {
    pub(crate) name: String,
    /// The host's IP addresses. Empty if this machine cannot resolve `name`.
    pub(crate) ips: Vec<IpAddr>,
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// Parses an IP address. Brackets are optional, because Java writes IPv6 addresses both with and without
/// them.
pub(crate) fn parse_ip(name: &str) -> Option<IpAddr> {
    ip_address(name.trim_matches(['[', ']']))
}

impl Options {
    pub(super) fn away_from(&self) -> Option<&Host> {
        match &self.scope {
            Scope::AwayFrom(host) => Some(host),
            Scope::Groups(_) => None,
        }
    }

    pub(super) fn target_host(&self) -> Option<&Host> {
        match &self.target {
            Target::Host(host) => Some(host),
            Target::AnySlave | Target::Id(_) => None,
        }
    }

    pub(super) fn is_for_one_group(&self) -> bool {
        matches!(&self.scope, Scope::Groups(names) if names.len() == 1)
    }

    /// Describes the drain for a survey, which precedes the decision to pause consumers. A hide puts no further
    /// topics at risk, because the switch also refuses those whose producers ignore a read-only drain.
    pub(crate) fn drain_spec<'a>(
        &'a self,
        brokers: &'a [String],
        drained_together: &'a [String],
    ) -> DrainSpec<'a> {
        DrainSpec {
            brokers,
            drain: Some(Drain::ReadOnly),
            force: self.force,
            accepted_topics: &self.accepted_topics,
            wait: None,
            drained_together,
        }
    }

    /// Returns a command for the operator, with the NameServers and settings of this one.
    pub(super) fn command(&self, words: &[&str]) -> String {
        self.settings_args.command(words, &self.servers)
    }

    /// Like [`Self::command`], for another switch. That must wait as long for the clients as this one.
    pub(super) fn switch_command(&self, words: &[&str]) -> String {
        let poll = self
            .given_client_poll
            .map(|poll| format!("--client-poll={}ms", poll.as_millis()));
        self.command(&[&["controller", "switch"], words, poll.as_deref().as_slice()].concat())
    }

    /// `controller status` takes its addresses from the settings.
    pub(super) fn status_command(&self) -> String {
        self.settings_args.command(&["controller", "status"], &[])
    }

    /// The longest time in which a running client learns a new route.
    pub(super) fn client_poll(&self) -> Duration {
        self.given_client_poll.unwrap_or(match self.has_proxies {
            true => PROXIED_POLL,
            false => DIRECT_POLL,
        })
    }

    pub(super) fn retry_interval(&self) -> Duration {
        (self.client_poll() / ROUNDS_PER_POLL).clamp(MIN_INTERVAL, MAX_INTERVAL)
    }

    /// Time for a route change to reach every client.
    pub(super) fn one_poll(&self) -> Duration {
        self.client_poll() + self.client_poll() / POLL_MARGIN_DIVISOR
    }

    /// Time for all affected clients to stop using a drained group.
    pub(super) fn client_leave_time(&self, drain: Drain) -> Duration {
        self.one_poll() + CONSUMER_LEAVE_TIME * u32::from(drain == Drain::Hidden)
    }

    /// Returns the timeout for a route change to reach all clients: normally `wait` plus `--timeout`.
    ///
    /// Every NameServer must serve the new routes for `wait` without interruption. After an interruption, the
    /// wait starts over. So if all NameServers respond (`ClientsMayBeStale`), allow time for a second `wait`.
    pub(super) fn clients_timeout(&self, wait: Duration, error: &Error) -> Duration {
        match error {
            Error::ClientsMayBeStale => 2 * wait + self.timeout,
            _ => wait + self.timeout,
        }
    }

    pub(super) fn retries_timeout(&self) -> Duration {
        RETRY_STATS_WINDOW + self.timeout
    }

    /// Maximum time that a group may be omitted from routes before the election. This is the sum of the
    /// normal timeouts for `AwaitClients`, `AwaitRetries` and `AwaitSlave`.
    pub(super) fn max_hidden_time(&self) -> Duration {
        self.client_leave_time(Drain::Hidden) + self.retries_timeout() + 2 * self.timeout
    }
}
