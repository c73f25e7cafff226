//! The table of health checks. The status page, `status`, `why`, the metrics and
//! `docs/reference/health-checks.md` all use it. Users' scripts name the codes, so never change one.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub(crate) enum Severity {
    /// Clients fail now or would fail after a failover, or the server is in danger.
    Problem,
    /// The state may be intended.
    Notice,
}

pub(crate) struct Check {
    pub(crate) code: &'static str,
    pub(crate) severity: Severity,
    /// The part of the status page that lists the subjects. Empty if there is none.
    pub(crate) link: &'static str,
    pub(crate) condition: &'static str,
    pub(super) remedy: &'static str,
}

impl PartialEq for Check {
    fn eq(&self, other: &Self) -> bool {
        self.code == other.code
    }
}

/// Defines a constant for each row, and a list for each section.
macro_rules! checks {
    ($($(#[$doc:meta])* $list:ident { $($code:ident: $severity:ident, $link:literal, $condition:literal, $remedy:literal;)+ })+) => {$(
        $(pub(crate) const $code: &Check = &Check {
            code: stringify!($code),
            severity: Severity::$severity,
            link: $link,
            condition: $condition,
            remedy: $remedy,
        };)+
        $(#[$doc])*
        pub(crate) const $list: &[&Check] = &[$($code),+];
    )+};
}

checks! {
    /// The checks that each server runs.
    OF_SERVERS {
        BROKER_REJECTED: Problem, "#brokers",
            "The access rules or TLS settings reject a broker, or will reject its next request. Or its registration was \
             refused for its size or content within the last 75 seconds.",
            "End the cause that the rejection names. Correct the broker's namesrvAddr, keys or TLS options, or correct the \
             access rules and send SIGHUP. A refused registration stays listed for 75 seconds after its repair.";
        BROKER_MISSING: Problem, "#brokers/missing",
            "A broker has left without unregistering, and has not returned.",
            "Start the broker, or restart it if it hangs. If it is retired, run `namesrv forget BROKER`.";
        BROKER_LATE: Problem, "#brokers/late",
            "The server has not heard a broker for 5/8 of its timeout, which is usually 75 of 120 seconds. Or a topic is writable only at \
             such masters.",
            "Check the broker's host, its network, and its pauses for garbage collection. Stop it if it is frozen, \
             because the routes name it until its timeout.";
        NO_MASTER: Problem, "#brokers/no_master",
            "A broker name has slaves, but no master. A drained name counts only if its master is missing.",
            "Start the master, or let a slave take over. A controller does that only for brokers that have \
             enableControllerMode=true and its controllerAddr.";
        MASTER_LACKS_TOPICS: Problem, "#topics",
            "The routes send clients to a master for application topics that it does not have.",
            "Create the topics on that broker as docs/brokers.md says, because consumers can skip \
             messages otherwise. Automatic creation makes only 4 queues by default, so sends to further queues still \
             fail. If nobody needs a topic, run `mqadmin deleteTopic` of 5.3.3; that of 4.9.4 fails if there is a slave.";
        SLAVE_LACKS_TOPICS: Problem, "#brokers",
            "A slave that can take over has not copied some application topics of its master.",
            "Look for SyncTopicConfig in the slave's log. Slaves of 5.3.2 and 5.3.3 stop copying at any topic with an \
             attribute. Upgrade them, or remove the attribute with `mqadmin updateTopic` as docs/brokers.md says.";
        TOPIC_LOST: Problem, "#topics/lost",
            "An application topic has no route, because its last broker has stopped or failed, or lacks it.",
            "Start the broker if it is down, or create the topic as docs/brokers.md says. If nobody needs the topic, run \
             `mqadmin deleteTopic` of 5.3.3 (that of 4.9.4 fails if there is a slave), or `namesrv forget BROKER` \
             for all topics of a retired broker.";
        TOPIC_UNWRITABLE: Problem, "#topics/unwritable",
            "A topic has no queue that stores messages, and its own configuration is not the cause.",
            "Remove the cause that `namesrv why TOPIC` names. If the writable queues have left with a \
             retired broker, run `namesrv forget BROKER`.";
        TOPIC_PARTLY_WRITABLE: Problem, "#topics",
            "Producers of an ordered or static topic choose some queues to which sends fail.",
            "Start the broker that `namesrv why TOPIC` names, or correct the orderTopicConf or static mapping.";
        QUEUES_UNREAD: Problem, "#topics",
            "Producers of a readable application topic write to queues that no consumer reads.",
            "Run the commands that `namesrv why TOPIC` prints. They make each write queue readable, so consumers get \
             the waiting messages.";
        MASTER_SILENT: Problem, "#brokers/silent",
            "A master does not respond to probes.",
            "Check the broker's host, its network, and its pauses for garbage collection.";
        MASTER_DEPOSED: Problem, "#brokers",
            "A broker keeps registering as master after the controllers have replaced it.",
            "Check its controllerAddr, and its network path to the controllers. Stop it until it reaches them.";
        MASTER_OUTDATED: Problem, "#controller",
            "The routes name a master that the embedded controller has deposed.",
            "Wait until the elected master registers. If this lasts, check that it runs, and has this server in \
             namesrvAddr.";
        BROKER_CONFLICT: Problem, "#brokers",
            "Two live brokers have the same address, or the same name and id.",
            "Stop the broker that does not belong there, and correct its configuration or its store.";
        SWITCH_INTERRUPTED: Problem, "#brokers/drained",
            "An interrupted switch has left a broker name drained.",
            "Run the switch again with --to, or run `namesrv undrain BROKER`.";
        CONTROLLER_UNHEALTHY: Problem, "#controller",
            "The controllers have no leader, or one of them is down, lags, does not vote or cannot connect to the leader.",
            "Stop no other controller, unless the problem says so. `namesrv controller status` shows the state of each.";
        CONTROLLER_REJECTED: Problem, "#controller",
            "The access rules reject a connected controller, or will reject its next message.",
            "Correct namesrv.controllerAllow or the secret file, and send SIGHUP.";
        CONTROLLER_STORE_OUTDATED: Problem, "#controller",
            "Brokers report a master epoch that the controller does not know.",
            "Start the controllers with the store that these brokers used last. Or stop a stray broker, and remove \
             it with `mqadmin cleanBrokerMetadata -b ID` as docs/controller-repair.md says.";
        ELECTIONS_PAUSED: Problem, "#controller",
            "A controller is configured to replace no master.",
            "Set electMasterMaxRetryCount to 3.";
        MASTER_UNHEARD: Problem, "#controller",
            "A controller cannot hear a master that another controller hears, or whose slave still copies from it.",
            "Repair the network between them, and list every controller in the master's controllerAddr; \
             rocketmq-operator gives it only one service address. Do not restart the master: a broker that cannot \
             reach the leader starts only after the repair, or once another node leads. A master that the leader \
             misses keeps its role, and a follower relays for it. `mqadmin electMaster` moves the role, which can \
             lose messages.";
        NO_ELECTED_MASTER: Problem, "#controller",
            "The controller knows a broker name without a living master.",
            "Start all brokers of its sync-state set. If they run, check that they reach the leader. \
             Only if the name is retired or all its disks are lost, stop its brokers, \
             run `mqadmin cleanBrokerMetadata` without -b, and delete brokerIdentity in each new store, as \
             docs/brokers.md says.";
        NO_FAILOVER: Problem, "#controller",
            "A master has slaves, but no living one is in sync.",
            "Start a slave, and let it catch up. If it runs, check its network to the master and the controllers, and \
             that it does not have asyncLearner=true, because a learner never joins the sync-state set. \
             Remove a retired one with `mqadmin cleanBrokerMetadata -b ID` as \
             docs/brokers.md says.";
        NOT_READY: Problem, "",
            "The server is starting or stopping.",
            "Wait 30 seconds, in which every broker registers.";
        OVERLOAD: Problem, "",
            "The server sheds load, or has refused requests within 15 minutes.",
            "Give the server more of the resource that it is short of.";
        LIMIT_NEAR: Problem, "",
            "The connections, the tables or the memory are near their limit.",
            "Raise the limit, or reduce the usage.";
        TABLES_NOT_SAVED: Problem, "",
            "The routing table file cannot be written.",
            "Repair the disk beside kvConfigPath, or give each server its own folder.";
        RELOAD_REFUSED: Problem, "",
            "The last reload was refused, so the old settings are in force.",
            "Correct the file, and send SIGHUP again.";
        CERTIFICATE_INVALID: Problem, "",
            "A certificate in use is not valid now, or its replacement does not work.",
            "Replace the file. The server loads it without a restart.";
        LOG_LINES_DROPPED: Problem, "",
            "The server has recently dropped log lines.",
            "Check the disk of the log, or the program that reads standard error.";
        BROKER_UNCONFIRMED: Notice, "#brokers/unconfirmed",
            "A restored or copied broker has not registered yet.",
            "Wait 30 seconds, in which every broker registers.";
        MASTER_OVERDUE: Notice, "#brokers",
            "The server has not heard a master for 35 seconds, but it is not late yet.",
            "Check the broker, unless its registerNameServerPeriod is longer than the usual 30 seconds.";
        BROKER_STOPPED: Notice, "#brokers/unregistered",
            "A broker has unregistered, as it does at SIGTERM, and has not returned. A drained name without any broker \
             does not count.",
            "Start the broker before you stop the next one. If it is retired, run `namesrv forget BROKER`.";
        BROKER_DRAINED: Notice, "#brokers/drained",
            "A broker name is drained.",
            "To end the drain, run `namesrv undrain BROKER`.";
        DRAINED_BROKER_GONE: Notice, "#brokers/missing",
            "All brokers of a drained name are gone, and some did not unregister.",
            "Start the broker if it still has unconsumed messages. If it is retired, run `namesrv forget BROKER`.";
        GROUP_EMPTY: Notice, "#brokers",
            "A master has no application topic, so it gets no traffic.",
            "Create topics there as docs/brokers.md says.";
        REPLICA_LACKS_TOPICS: Notice, "#brokers",
            "A slave that is not known to be able to take over has not copied some application topics of its master. \
             A DLedger follower looks like such a slave, but can be elected.",
            "With DLedger, repair this before the next election. Look for SyncTopicConfig in the slave's log. Slaves of \
             5.3.2 and 5.3.3 stop copying at any topic with an attribute, such as the type that Apache's dashboard sets. \
             Upgrade them, or remove the attribute as docs/brokers.md says.";
        TOPIC_READ_ONLY: Notice, "#topics",
            "An application topic is configured to be read-only on all its brokers.",
            "If producers need it, run the commands that `namesrv why TOPIC` prints. They keep each broker's queue \
             counts, and the topic's order.";
        TOPIC_WRITE_ONLY: Notice, "#topics",
            "An application topic takes messages, but has no readable queue.",
            "If consumers need it, run the commands that `namesrv why TOPIC` prints.";
        VIEW_INCOMPLETE: Notice, "#brokers/unmapped",
            "An address view has no rule for a broker.",
            "Add a rule to the views file, and send SIGHUP.";
        MASTER_UNPROBED: Notice, "#brokers",
            "Probes do not reach a master, or it refuses them.",
            "Allow this server to connect to the broker.";
        CLIENTS_IGNORE_DRAIN: Notice, "#clients",
            "Some clients of a drained broker may keep sending to it.",
            "Upgrade or restart these clients.";
        BROKER_LISTS_COSTLY: Notice, "#clients/broker",
            "Full broker lists take 100 Mbit/s or more.",
            "See namesrv.brokerLists in the manual.";
        EVENT_LOOP_LAG: Notice, "",
            "The event loops were over 10 ms late for more than 1 % of the last two minutes. A single burst of \
             up to 10 seconds does not count.",
            "Raise or remove the CPU limit, or move other processes off the server's CPUs. docs/troubleshooting.md \
             shows how to find the cause.";
        PEERS_AT_RISK: Notice, "#clients",
            "Some connected peers do not meet an access rule that is prepared or in force.",
            "Give these peers their keys or certificates.";
        RESTART_PENDING: Notice, "#settings",
            "A changed setting takes effect only after a restart.",
            "Restart the server, or undo the change.";
        CERTIFICATE_EXPIRING: Notice, "",
            "A certificate in use expires soon.",
            "Replace the file. The server loads it without a restart.";
        REPORT_INCOMPLETE: Notice, "",
            "A server runs only some checks, because it is Java's, or has a full outage record.",
            "Replace Java's server, or end the outage.";
    }
    /// The checks that only `namesrv status` shows.
    OF_COMMAND {
        REGISTRATION_PENDING: Problem, "",
            "A broker has not confirmed its restored or copied application topics.",
            "Wait. If this lasts, check that the broker has this server in namesrvAddr, and can reach it.";
        SERVERS_DISAGREE: Problem, "",
            "The servers differ in a broker, an application topic, a drain or a KV entry.",
            "`namesrv diff` has the details. Repeat the change on the server that has missed it, or correct the \
             broker's namesrvAddr.";
        BROKER_UNREACHABLE: Problem, "",
            "With `--probe`: a client on this host cannot connect to a broker, or reaches another program there.",
            "Set the broker's brokerIP1 to an address that clients can reach, and open its listenPort in the \
             firewall. For clients in another network, add a view as docs/views.md says.";
        BROKER_UNRESPONSIVE: Problem, "",
            "With `--probe`: a broker accepts the connection, but does not respond within 5 seconds.",
            "Check the broker's host and its pauses for garbage collection. Also check that its brokerIP1 and \
             listenPort lead to it, and that its tls.server.mode fits useTLS here.";
        BROKER_DISK_FULL: Problem, "",
            "With `--probe`: a broker's disk usage exceeds its diskSpaceWarningLevelRatio, 90 % by default.",
            "Free or enlarge the disk of the broker's storePathRootDir, or lower its fileReservedTime. A broker of \
             5.x resumes only at its diskSpaceCleanForciblyRatio, 85 % by default.";
        SLAVE_STALLED: Problem, "",
            "With `--probe`: a slave is behind its master, and copies nothing for 6 seconds.",
            "Correct the master's brokerIP2 and open its haListenPort, or the dLegerPeers with DLedger. If the slave \
             can connect, its store.log names the cause.";
        TOO_FEW_REPLICAS: Problem, "",
            "With `--probe`: a master has fewer replicas than its release and settings demand for a send.",
            "Start a slave, and check that it reaches the master's brokerIP2 and haListenPort. To send with fewer \
             copies meanwhile, relax the named setting with `mqadmin updateBrokerConfig -b ADDRESS`. Set it back \
             afterwards, because the broker stores the change.";
        BROKER_STATE_UNKNOWN: Problem, "",
            "With `--probe`: a broker responds, but twice does not report its state within 10 seconds.",
            "Sends may still succeed, but the broker's disk and slaves are unchecked. Check the load on its CPUs and \
             disk, and run the command again.";
        BROKER_DISK_HIGH: Notice, "",
            "With `--probe`: a broker's disk usage exceeds its diskSpaceCleanForciblyRatio, 85 % by default.",
            "Free or enlarge the disk of the broker's storePathRootDir, or lower its fileReservedTime.";
        PROBE_DENIED: Notice, "",
            "With `--probe`: a broker responds, but does not show its state, its settings or its slaves.",
            "If the broker has aclEnable or authenticationEnabled, give it the admin account of namesrv.accounts.";
    }
}

pub(crate) fn all() -> impl Iterator<Item = &'static Check> {
    OF_SERVERS.iter().chain(OF_COMMAND).copied()
}

pub(crate) fn find(code: &str) -> Option<&'static Check> {
    all().find(|check| check.code == code)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manual::{assert_page_has, table};

    #[test]
    fn manual_lists_the_checks() {
        let section = |checks: &[&Check]| {
            let rows = checks.iter().map(|check| {
                let code = format!("`{}`", check.code);
                [&*code, check.severity.into(), check.condition, check.remedy].map(str::to_owned)
            });
            table(["code", "severity", "condition", "remedy"], rows)
        };
        let text = format!(
            "## Checks of each server\n\n{}\n## Checks of `namesrv status`\n\n{}",
            section(OF_SERVERS),
            section(OF_COMMAND)
        );
        assert_page_has("docs/reference/health-checks.md", &text);
    }
}
