//! The options of a run. The command line, `--help`, the scenarios and the result file all use
//! [`Options`].

use std::path::PathBuf;
use std::sync::LazyLock;

use clap::builder::{ArgPredicate, PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{ArgAction, Args, ValueEnum};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::units::{MILLISECOND, Nanos, SECOND, Time, parse_share};

/// One line per scenario: its name, its help text, and the options that it expands to.
const SCENARIOS: &str = "\
steady           A cluster with Java's defaults, undisturbed
acting-master    Brokers have enableSlaveActingMaster: --acting-master --heartbeat=1s \
                 --heartbeat-timeout=10s
many-topics      Masters that all have the same 10,000 topics start at once: --brokers=300 \
                 --replicas=1 --topics=10013 --same-topics --cold-start --warmup=0
many-clients     Few brokers have many topics, and many clients read them: --brokers=200 --clusters=10 \
                 --topics=10000 --same-topics --clients=15000
cold-start       All brokers register at once with an empty NameServer: --cold-start --warmup=0
restart-storm    All brokers lose their connections within a second and reconnect: --lose=100% \
                 --lose-how=close --lose-spread=1s --return-after=1s
rolling-restart  One broker after the other unregisters and returns: --lose=100% \
                 --lose-how=unregister --lose-spread=30s --return-after=5s
zone-loss        A fifth of the brokers closes its connections and returns: --lose=20% \
                 --lose-how=close --return-after=20s
zone-silence     A fifth of the brokers falls silent with open connections, and expires: --lose=20% \
                 --lose-how=silence --heartbeat-timeout=10s
flapping         A few brokers disconnect and return, again and again: --lose=5% --lose-how=close \
                 --lose-every=3s --return-after=1s
topic-churn      Topics change all the time: --churn=50
thundering-herd  All clients poll at the same instant: --poll-sync --poll=10s
wide-topic       Clients read topics that every broker has: --wide --clients=100 --client-topics=3 \
                 --poll=5s
old-producers    Clients are Java producers of 4.9.3, whose first topic in every poll is TBW102, which \
                 every broker has: --clients=10000
nameserver-restart  The NameServer is killed and started again, and a few brokers die with it: \
                 --restart=kill --lose=1% --heartbeat-timeout=10s
controller-failover  Brokers are in controller mode, a fifth of the masters dies at once, and every \
                 election is checked: --lose=20% --lose-how=close
overload         The server has too little CPU time for its broker lists while a few masters die, and \
                 peers close their connections after a timeout. A slow machine gets fewer brokers: --lose=2% --lose-after=10s \
                 --overload=2 --brokers=10000 --heartbeat=5s --heartbeat-timeout=15s \
                 --lose-spread=30s --duration=120s --slow=100ms \
                 --removal-window=60s --expiry-window=60s --watch=1s
slow-readers     Some connections request the largest responses and hardly read them: --slow-readers=50
reads            Clients read routes as fast as the server responds, and nothing else happens: \
                 --closed --brokers=100 --clients=32 --heartbeat=0 --cluster-poll=0";
/// Defaults of `loadgen compare`, which consists of many short runs. It uses the scenario `reads`, whose
/// results vary least between runs.
const COMPARE_DEFAULTS: [&str; 3] = ["--scenario=reads", "--warmup=1s", "--duration=2s"];
const FIND_MAX_DEFAULTS: [&str; 2] = ["--warmup=2s", "--duration=5s"];
/// How long a NameServer keeps a silent broker by default (Java's `DEFAULT_BROKER_CHANNEL_EXPIRED_TIME`).
const DEFAULT_BROKER_TIMEOUT: Nanos = 120 * SECOND;
pub(crate) const DEFAULT_SLOW: Time = Time(10 * MILLISECOND);
/// Minimum number of simultaneous broker starts that counts as a mass start. In a mass start, the latency
/// limit for registrations is `--visible-within` instead of `--slow`.
const MASS_START_BROKERS: f64 = 32.0;

/// How the NameServer is stopped before it starts again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Restart {
    /// SIGKILL, as after a crash
    Kill,
    /// SIGTERM, as for an upgrade
    Stop,
}

/// How a simulated broker goes down when `--lose` selects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LoseHow {
    /// The broker's connection closes, as when its process is killed
    Close,
    /// The broker stops sending but stays connected, as when the network drops its packets
    Silence,
    /// The broker sends UNREGISTER_BROKER (104) and disconnects, as in a graceful shutdown
    Unregister,
}

#[derive(Args, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[command(next_help_heading = "Simulated cluster and load")]
pub struct Options {
    /// Named set of options; explicit options override it
    #[arg(long, default_value = "steady", value_parser = scenario_parser())]
    pub scenario: String,
    /// NameServer under test: host:port, or a binary or command that loadgen starts
    ///
    /// The path of a namesrv binary may be followed by -Dkey=value settings. In a command, write {port} or
    /// {addr} for where the server must listen, and {dir} for an empty folder. If --server is not given and
    /// nothing listens at the default address, loadgen starts the namesrv binary from its own folder or from
    /// the PATH
    #[arg(long, default_value = "127.0.0.1:9876")]
    pub server: String,
    /// Process ID of the running server. Needed if a proxy or another process listens on the server's port
    #[arg(long, hide_short_help = true)]
    pub pid: Option<i32>,
    /// CPUs of a server that loadgen starts [default: those that loadgen does not use]
    #[arg(long, value_delimiter = ',')]
    pub server_cpus: Vec<usize>,
    /// Connect with TLS. The server's certificate is not verified
    #[arg(long, default_value_if("tls_cert", ArgPredicate::IsPresent, "true"))]
    pub tls: bool,
    /// Client certificate (PEM), for a server that requires one
    #[arg(long, requires = "tls_key")]
    pub tls_cert: Option<PathBuf>,
    /// Private key for --tls-cert (PEM, not encrypted)
    #[arg(long, requires = "tls_cert")]
    pub tls_key: Option<PathBuf>,
    /// Sign requests with this account, which must have the role `broker` on the server. The account's secret
    /// key is read from the environment variable LOADGEN_SECRET_KEY
    #[arg(long, value_name = "ACCESS_KEY")]
    pub account: Option<String>,
    /// Restart the NameServer during the run. A list such as kill,stop,kill restarts it several times.
    /// Works only with a server that loadgen starts
    #[arg(long, action = ArgAction::Set, num_args = 1, value_delimiter = ',')]
    pub restart: Vec<Restart>,
    /// Time between two restarts of the NameServer (see --restart)
    #[arg(long, default_value = "60s")]
    pub restart_every: Time,
    /// Number of brokers, slaves included; each has one connection
    #[arg(long, default_value_t = 5000, value_parser = clap::value_parser!(u32).range(1..1 << 20))]
    pub brokers: u32,
    /// Number of brokers in each broker group: one master and its slaves
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub replicas: u32,
    /// Number of clusters [default: one for each 1,000 brokers]
    #[arg(long)]
    pub clusters: Option<u32>,
    /// Number of topics on each broker, its 13 system topics included
    #[arg(long, default_value_t = 200)]
    pub topics: u32,
    /// All brokers of a cluster have the same topics
    #[arg(long)]
    pub same_topics: bool,
    /// Average number of broker groups per topic. Ignored with --same-topics [default: 4 to 16 groups for
    /// most topics, almost all groups for a few]
    #[arg(long, value_name = "GROUPS", value_parser = parse_width)]
    pub route_width: Option<f64>,
    /// Brokers register with enableActingMaster, and read the route of their group each second
    #[arg(long)]
    pub acting_master: bool,
    /// Number of producers and consumers; each has one connection
    #[arg(long, default_value_t = 1000)]
    pub clients: u32,
    /// Number of topics whose routes each client reads
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    pub client_topics: u32,
    /// Interval at which a client polls each of its routes
    #[arg(long, default_value = "30s")]
    pub poll: Time,
    /// All clients poll at the same instant. The latency limit grows with the burst, by --slow per 500 reads.
    /// For example, --slow=10ms allows 200ms for 10,000 reads
    #[arg(long)]
    pub poll_sync: bool,
    /// Clients read topics that every broker has
    #[arg(long)]
    pub wide: bool,
    /// Open loop: route reads per second across all clients, with random arrival times. Replaces --poll
    #[arg(long, overrides_with = "closed")]
    pub rate: Option<f64>,
    /// Closed loop: a client sends its next route read when it has received a response
    #[arg(long, overrides_with = "rate")]
    pub closed: bool,
    /// Route reads that each client has in flight in a closed loop
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub pipeline: u32,
    /// Time between two full registrations of a broker (REGISTER_BROKER, 103)
    #[arg(long, default_value = "30s")]
    pub register: Time,
    /// Broker heartbeat interval (one-way QUERY_DATA_VERSION, 322). 0 disables heartbeats, as on real brokers
    /// without enableSlaveActingMaster. Defaults to 1s with --heartbeat-timeout
    #[arg(long, default_value = "0")]
    #[arg(default_value_if("heartbeat_timeout", "0", "0"))]
    #[arg(default_value_if("heartbeat_timeout", ArgPredicate::IsPresent, "1s"))]
    pub heartbeat: Time,
    /// How long the NameServer should keep a silent broker (heartbeatTimeoutMillis in registrations). 0 omits
    /// the field, so the NameServer uses 120 s
    #[arg(long, default_value = "0")]
    pub heartbeat_timeout: Time,
    /// Time between two reads of the broker list by a broker (GET_BROKER_CLUSTER_INFO, 106). With 0, brokers
    /// never read the list, like RocketMQ 4.x brokers
    #[arg(long, default_value = "5s")]
    pub cluster_poll: Time,
    /// Registrations are compressed (compressedRegister)
    #[arg(long)]
    pub compressed: bool,
    /// Maximum number of topics per registration request (splitRegistrationSize); 0 means no limit
    #[arg(long, default_value_t = 0)]
    pub split: u32,
    /// Brokers register only if the NameServer's copy of their topics is outdated (forceRegister=false). They
    /// check with QUERY_DATA_VERSION (322)
    #[arg(long)]
    pub version_query: bool,
    /// Brokers register for the first time during the measurement
    #[arg(long)]
    pub cold_start: bool,
    /// Time over which the first registrations of a cold start are spread
    #[arg(long, default_value = "0")]
    pub start_spread: Time,
    /// Share of the brokers that go down during the run. In the scenarios controller-failover and overload,
    /// it is a share of the masters only
    #[arg(long, default_value = "0", value_parser = parse_share)]
    pub lose: f64,
    /// How the brokers selected by --lose go down
    #[arg(long, default_value = "close")]
    pub lose_how: LoseHow,
    /// Time from the start of the measurement until brokers are lost or the NameServer restarts
    /// [default: a third of --duration]
    #[arg(long)]
    pub lose_after: Option<Time>,
    /// Spread the broker failures (--lose) over this period. With --scenario=overload, this is also how long
    /// the server is throttled
    #[arg(long, default_value = "0")]
    pub lose_spread: Time,
    /// Interval at which the brokers selected by --lose go down again; with 0 they go down only once
    #[arg(long, default_value = "0")]
    pub lose_every: Time,
    /// Time after which a lost broker returns; 0 means never
    #[arg(long, default_value = "0")]
    pub return_after: Time,
    /// Number of topic changes per second, over all brokers
    #[arg(long, default_value_t = 0.0)]
    pub churn: f64,
    /// Number of extra connections that request the broker list and read only 16 KiB a second
    #[arg(long, default_value_t = 0)]
    pub slow_readers: u32,
    /// How hard --scenario=overload throttles the server. With 2, the server gets half of the CPU time that
    /// it needs to serve the broker lists; 0 disables throttling [default: 2]
    #[arg(long, value_name = "FACTOR", value_parser = parse_factor)]
    pub overload: Option<f64>,
    /// Delay the warm-up until every broker has fetched the broker list once. Only a few brokers fetch it at
    /// a time
    #[arg(long, conflicts_with = "cold_start")]
    pub first_lists: bool,
    /// Time at full load before the measurement
    #[arg(long, default_value = "10s")]
    pub warmup: Time,
    /// Length of the measurement
    #[arg(long, default_value = "60s")]
    pub duration: Time,
    /// Random seed; the same seed gives the same requests
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Number of load threads, each on its own CPU [default: half of the CPUs]
    #[arg(long)]
    pub cores: Option<usize>,
    /// Request timeout; registrations may take eight times as long
    #[arg(long, default_value = "3s")]
    pub timeout: Time,
    /// Latency limit. The server counts as slow if over 0.5% of any one kind of request exceed it. If not
    /// given, the limit is 10ms for route reads and 100ms for other requests
    #[arg(long, default_value_t = DEFAULT_SLOW)]
    pub slow: Time,
    /// Deadline for brokers to appear in routes when many start at once. Replaces --slow for their
    /// registrations. A server that misses the deadline counts as slow
    #[arg(long, default_value = "5s")]
    pub visible_within: Time,
    /// How long the server may still show a broker that unregistered or disconnected
    #[arg(long, default_value = "1s")]
    pub removal_window: Time,
    /// How long the server may still show a silent broker after its timeout (Java scans every 5 s)
    #[arg(long, default_value = "6s")]
    pub expiry_window: Time,
    /// Interval at which loadgen reads the broker list to see brokers disappear, and so the resolution of
    /// milestones.broker_gone; 0 disables it
    #[arg(long, default_value = "100ms")]
    pub watch: Time,
    /// Artificial delay before a simulated broker handles each response. Tests use it to make loadgen lag
    #[arg(long, hide = true)]
    #[serde(skip)]
    pub read_delay: Option<Time>,
    /// Whether `--slow` was on the command line. An explicit value applies to all requests. The default
    /// applies only to route reads.
    #[arg(skip)]
    #[serde(skip)]
    pub has_given_slow: bool,
    /// Set for both sides of a comparison, unless a server's command chooses the kind of its broker lists.
    #[arg(skip)]
    #[serde(skip)]
    pub compares_full_lists: bool,
}

/// Whether the command of a server says which broker lists it sends.
pub(crate) fn chooses_lists(command: &str) -> bool {
    command.contains("namesrv.brokerLists")
}

fn parse_factor(text: &str) -> Result<f64, &'static str> {
    let is_valid = |factor: &f64| *factor == 0.0 || (0.1..=100.0).contains(factor);
    text.parse()
        .ok()
        .filter(is_valid)
        .ok_or("write a number from 0.1 to 100, or 0")
}

fn parse_width(text: &str) -> Result<f64, &'static str> {
    let width = text.parse().ok().filter(|width| (1.0..1e6).contains(width));
    width.ok_or("write a number of at least 1")
}

impl Default for Options {
    fn default() -> Self {
        static PARSED: LazyLock<Options> =
            LazyLock::new(|| Options::parse([]).unwrap_or_else(|error| unreachable!("{error}")));
        PARSED.clone()
    }
}

impl Options {
    /// Parses command-line arguments.
    ///
    /// # Errors
    /// An option is unknown, or its value makes no sense.
    pub fn parse<'a>(words: impl IntoIterator<Item = &'a str>) -> Result<Self, clap::Error> {
        #[derive(clap::Parser)]
        #[command(args_override_self = true)]
        struct Line {
            #[command(flatten)]
            options: Options,
        }
        let words = std::iter::once("loadgen").chain(words);
        let line: Line = clap::Parser::try_parse_from(expand_scenario(words.map(str::to_owned)))?;
        Ok(line.options)
    }

    pub(crate) const fn broker_timeout(&self) -> Nanos {
        match self.heartbeat_timeout.0 {
            0 => DEFAULT_BROKER_TIMEOUT,
            given => given,
        }
    }

    /// Whether many brokers start at once, in a cold start or when lost brokers return. "Many" means at least
    /// `MASS_START_BROKERS`, at a rate of at least one per millisecond.
    pub(crate) fn has_mass_start(&self) -> bool {
        let (share, spread) = match self.cold_start {
            true => (1.0, self.start_spread),
            false if self.return_after.0 > 0 => (self.lose, self.lose_spread),
            false => return false,
        };
        share * f64::from(self.brokers) >= MASS_START_BROKERS.max((spread.0 / MILLISECOND) as f64)
    }

    /// Whether the clients act like Java producers up to 5.1.0, which also poll the default topic `TBW102`.
    /// There is no separate flag for this.
    pub(crate) fn has_old_producers(&self) -> bool {
        self.scenario == "old-producers"
    }

    /// Whether the brokers also talk to the controller embedded in the NameServer. There is no separate flag
    /// for this.
    pub(crate) fn has_controller(&self) -> bool {
        self.scenario == "controller-failover"
    }

    /// Whether this is the scenario `overload`. It throttles the server, and makes brokers and clients
    /// disconnect when a request times out.
    pub(crate) fn has_overload(&self) -> bool {
        self.scenario == "overload"
    }

    /// The number of connections that the simulated brokers and clients have to the NameServer.
    pub(crate) fn connections(&self) -> u64 {
        u64::from(self.brokers) + u64::from(self.clients) + u64::from(self.slow_readers)
    }

    /// The value of `--overload`. 0 means that loadgen does not throttle the server.
    pub(crate) fn overload_factor(&self) -> f64 {
        self.overload.unwrap_or_default()
    }

    pub(crate) fn should_throttle(&self) -> bool {
        self.overload_factor() > 0.0
    }

    /// Whether brokers must get the full broker list at each poll. The changes would be too little work to
    /// overload a server, and less work than another server has.
    pub(crate) fn needs_full_lists(&self) -> bool {
        self.compares_full_lists || self.has_overload() && !chooses_lists(&self.server)
    }

    /// Returns the time from the start of the measurement until the first broker loss or NameServer restart.
    pub(crate) fn first_loss(&self) -> Nanos {
        self.lose_after.map_or(self.duration.0 / 3, |after| after.0)
    }

    /// A copy without the machine-specific options: server, CPUs and credentials.
    pub(crate) fn portable(&self) -> Self {
        Self {
            server: Self::default().server,
            pid: None,
            server_cpus: Vec::new(),
            cores: None,
            tls_cert: None,
            tls_key: None,
            account: None,
            ..self.clone()
        }
    }

    /// Returns a normalized copy, for checking whether two runs generated the same load. Resets options that
    /// do not affect the load, such as the server address and `--slow`.
    pub(crate) fn load(&self) -> Self {
        let lose_after = self.first_loss();
        Self {
            account: self.account.as_ref().map(|_| String::new()),
            rate: self.rate.filter(|rate| *rate > 0.0),
            clusters: self
                .clusters
                .filter(|clusters| *clusters != self.brokers.div_ceil(1000)),
            lose_after: Some(Time(lose_after / MILLISECOND * MILLISECOND)),
            slow: Time(0),
            visible_within: Time(0),
            route_width: self.route_width.filter(|_| !self.same_topics),
            read_delay: None,
            has_given_slow: false,
            compares_full_lists: false,
            ..self.portable()
        }
    }

    /// The options as command-line arguments.
    pub(crate) fn words(&self) -> Vec<String> {
        let Ok(Value::Object(all)) = serde_json::to_value(self) else {
            return Vec::new();
        };
        let word = |(key, value): (String, Value)| match value {
            Value::Null | Value::Bool(false) => None,
            Value::Bool(true) => Some(format!("--{key}")),
            Value::String(text) => Some(format!("--{key}={text}")),
            Value::Array(parts) => {
                let parts: Vec<String> = parts
                    .iter()
                    .map(|part| part.to_string().replace('"', ""))
                    .collect();
                (!parts.is_empty()).then(|| format!("--{key}={}", parts.join(",")))
            }
            other => Some(format!("--{key}={other}")),
        };
        all.into_iter().filter_map(word).collect()
    }

    /// Returns a shell command that starts a run with these options.
    pub(crate) fn command(&self) -> String {
        let defaults = Self::default().words();
        let mut words = self.words();
        let given = words.iter().filter(|word| !defaults.contains(word));
        // Omit options that have their default value, unless omitting them would change the run. For example,
        // `--scenario=acting-master` turns heartbeats on, so `--heartbeat=0` must stay.
        let implied = Self::parse(given.map(String::as_str))
            .unwrap_or_default()
            .words();
        let is_given_slow = |word: &str| self.has_given_slow && word.starts_with("--slow=");
        words.retain(|word| {
            !defaults.contains(word) || !implied.contains(word) || is_given_slow(word)
        });
        let words = words.iter().flat_map(|word| word.splitn(2, '='));
        shlex::try_join(["loadgen"].into_iter().chain(words)).unwrap_or_default()
    }
}

/// Expands `--scenario` in a command line into the options that it stands for, and adds the subcommand's
/// defaults. Both go before the user's options, which therefore override them.
pub(crate) fn expand_scenario(words: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut words: Vec<String> = words.into_iter().collect();
    let mut first = words.len().min(1);
    let defaults: Option<&[&str]> = match words.get(1).map(String::as_str) {
        Some("compare") => Some(&COMPARE_DEFAULTS),
        Some("find-max") => Some(&FIND_MAX_DEFAULTS),
        _ => None,
    };
    if let Some(defaults) = defaults {
        first = 2 + defaults.len();
        words.splice(2..2, defaults.iter().map(ToString::to_string));
    }
    let name = |(at, word): (usize, &String)| {
        let rest = word.strip_prefix("--scenario")?.to_owned();
        let value = rest.strip_prefix('=').map(str::to_owned);
        value.or_else(|| words.get(at + 1).cloned())
    };
    let name = words.iter().enumerate().rev().find_map(name);
    let scenario = scenarios().find(|(known, _)| Some(*known) == name.as_deref());
    let words_of_scenario = scenario.map_or("", |(_, meaning)| meaning).split(' ');
    let options = words_of_scenario.filter(|word| word.starts_with("--"));
    // The scenario `overload` has 10,000 brokers, and must begin with a server that keeps up. TLS makes broker
    // lists several times as expensive, so use half as many brokers with it.
    let is_halved =
        name.as_deref() == Some("overload") && words.iter().any(|word| word.starts_with("--tls"));
    let options = options.chain(is_halved.then_some("--brokers=5000"));
    words.splice(first..first, options.map(str::to_owned));
    words
}

fn scenarios() -> impl Iterator<Item = (&'static str, &'static str)> {
    SCENARIOS.lines().filter_map(|line| line.split_once(' '))
}

fn scenario_parser() -> impl TypedValueParser<Value = String> {
    let value = |(name, meaning): (&'static str, &'static str)| {
        PossibleValue::new(name).help(meaning.trim_start())
    };
    PossibleValuesParser::new(scenarios().map(value))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use super::*;

    #[test]
    fn every_way_to_enable_tls_halves_the_overload() {
        for (option, is_halved) in [
            ("--tls", true),
            ("--tls-cert=c", true),
            ("--topics=9", false),
        ] {
            let words =
                expand_scenario(["loadgen", "--scenario=overload", option].map(String::from));
            assert_eq!(words.contains(&"--brokers=5000".to_owned()), is_halved);
        }
    }

    #[test]
    fn every_scenario_is_repeated_by_the_options_in_its_result() {
        for (name, _) in scenarios() {
            let options = Options::parse(["--scenario", name]).unwrap();
            assert_eq!(options.scenario, name);
            let words = options.words();
            let words = || words.iter().map(String::as_str);
            assert_eq!(Options::parse(words()).unwrap(), options);
            // The expanded arguments give the same options without `--scenario`.
            let without_name = words().filter(|word| !word.starts_with("--scenario"));
            let mut plain = Options::parse(without_name).unwrap();
            plain.scenario = name.to_owned();
            assert_eq!(plain, options);
        }
    }

    #[test]
    fn a_given_option_wins_over_the_scenario_wherever_it_stands() {
        let options = Options::parse(["--lose=50%", "--scenario=zone-loss"]).unwrap();
        assert_eq!((options.lose, options.lose_how), (0.5, LoseHow::Close));
        assert_eq!(options.return_after, Time(20 * SECOND));
        assert!(Options::parse(["--scenario=zone"]).is_err());
        let options = Options::parse(["--scenario=nameserver-restart", "--restart=stop"]).unwrap();
        assert_eq!(options.restart, [Restart::Stop]);
    }

    #[test]
    fn only_brokers_with_a_timeout_of_their_own_send_heartbeats() {
        for (words, period) in [
            ("--scenario=steady", 0),
            ("--heartbeat-timeout=0", 0),
            ("--heartbeat-timeout=10s", SECOND),
            ("--scenario=zone-silence", SECOND),
            ("--scenario=acting-master --heartbeat=0", 0),
        ] {
            let options = Options::parse(words.split(' ')).unwrap();
            assert_eq!(options.heartbeat, Time(period), "{words}");
            let repeated = Options::parse(options.command().split(' ').skip(1));
            assert_eq!(repeated.unwrap(), options);
        }
    }

    #[test]
    fn a_command_keeps_a_given_limit_that_equals_the_default() {
        let mut options = Options::parse(["--slow=10ms"]).unwrap();
        options.has_given_slow = true;
        assert_eq!(options.command(), "loadgen --slow 10ms");
    }

    #[test]
    fn a_comparison_has_short_runs_of_its_own_scenario() {
        let of = |given: &str| {
            let words = format!("loadgen compare {given}");
            let words = expand_scenario(words.split_ascii_whitespace().map(str::to_owned));
            assert_eq!(words[..2], ["loadgen", "compare"]);
            Options::parse(words[2..].iter().map(String::as_str)).unwrap()
        };
        let usual = of("");
        assert_eq!((usual.scenario.as_str(), usual.closed), ("reads", true));
        assert_eq!(usual.duration, Time(2 * SECOND));
        let churn = of("--scenario topic-churn --duration 9s");
        assert_eq!((churn.churn, churn.closed), (50.0, false));
        assert_eq!(churn.duration, Time(9 * SECOND));
        let open = of("--rate 200");
        assert_eq!((open.rate, open.closed), (Some(200.0), false));
    }
}
