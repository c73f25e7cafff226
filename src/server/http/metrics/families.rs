//! The table of metrics. `/metrics` and `docs/reference/metrics.md` are both made from it.

use prometheus::proto::MetricType;

pub(super) struct Family {
    pub(super) name: &'static str,
    pub(super) kind: MetricType,
    pub(super) labels: &'static [&'static str],
    pub(super) help: &'static str,
}

/// Labels as Java's brokers have them.
pub(super) const REQUEST_LABELS: &[&str] = &[
    "node_type",
    "protocol_type",
    "request_code",
    "response_code",
    "is_long_polling",
    "result",
];

/// Defines a constant for each row, and `ALL` for the manual.
macro_rules! families {
    ($($id:ident: $kind:ident, $name:literal, $labels:expr, $help:literal;)+) => {
        $(pub(super) const $id: Family =
            Family { name: $name, kind: MetricType::$kind, labels: $labels, help: $help };)+
        #[cfg(test)]
        const ALL: &[Family] = &[$($id),+];
    };
}

families! {
    RPC_LATENCY_MILLISECONDS: HISTOGRAM, "rocketmq_rpc_latency_milliseconds", REQUEST_LABELS,
        "Time from reading a request to sending its response, under the name that Java's brokers use. Its \
         count is the number of requests. It leaves out the wait until the event loop reads the request: see \
         rocketmq_nameserver_event_loop_lag_seconds.";
    RPC_LATENCY_MICROSECONDS: HISTOGRAM, "rocketmq_rpc_latency_microseconds", REQUEST_LABELS,
        "Time from reading a request to sending its response, with buckets from 5 us on. It leaves out the \
         wait until the event loop reads the request: see rocketmq_nameserver_event_loop_lag_seconds.";
    EVENT_LOOP_LAG_SECONDS: HISTOGRAM, "rocketmq_nameserver_event_loop_lag_seconds", &[],
        "How late the event loops ran a timer, because they were throttled, preempted or busy. A request \
         can wait as long before it is read. Each core with connections takes about four samples a second.";
    RECEIVED_BYTES_TOTAL: COUNTER, "rocketmq_nameserver_received_bytes_total", &[],
        "Bytes received from brokers and clients.";
    SENT_BYTES_TOTAL: COUNTER, "rocketmq_nameserver_sent_bytes_total", &[],
        "Bytes sent to brokers and clients.";
    BROKER_LISTS_TOTAL: COUNTER, "rocketmq_nameserver_broker_lists_total", &["kind"],
        "Broker lists (106) that were sent: full, changes, or incomplete if some groups were left for \
         later polls.";
    BROKER_LIST_BYTES_TOTAL: COUNTER, "rocketmq_nameserver_broker_list_bytes_total", &["kind"],
        "Bytes of the responses with broker lists, before encryption.";
    REGISTRATIONS_TOTAL: COUNTER, "rocketmq_nameserver_registrations_total", &["result"],
        "Registrations of brokers, by result. An applied one was stored in the tables. An unchanged one \
         repeated the previous registration, and did not need the writer. All others were refused or \
         ignored.";
    CONNECTIONS: GAUGE, "rocketmq_nameserver_connections", &[],
        "Open connections.";
    CONNECTIONS_LIMIT: GAUGE, "rocketmq_nameserver_connections_limit", &[],
        "Connections that may be open at once. Limited by file descriptors and by memory.";
    CONNECTIONS_ACCEPTED_TOTAL: COUNTER, "rocketmq_nameserver_connections_accepted_total", &[],
        "Accepted connections.";
    CONNECTIONS_MOVED_TOTAL: COUNTER, "rocketmq_nameserver_connections_moved_total", &[],
        "Accepted connections that were passed to a core with fewer connections.";
    CONNECTIONS_CLOSED_TOTAL: COUNTER, "rocketmq_nameserver_connections_closed_total", &["reason"],
        "Closed connections, by reason.";
    BROKERS: GAUGE, "rocketmq_nameserver_brokers", &["cluster"],
        "Live brokers, slaves included.";
    BROKER_GROUPS: GAUGE, "rocketmq_nameserver_broker_groups", &["cluster"],
        "Broker names: each stands for a master and its slaves.";
    BROKER_GROUPS_WITHOUT_MASTER: GAUGE,
        "rocketmq_nameserver_broker_groups_without_master", &["cluster"],
        "Broker names of the check NO_MASTER. They take no sends.";
    TOPICS: GAUGE, "rocketmq_nameserver_topics", &["cluster"],
        "Topics with queues in the cluster.";
    ROUTED_TOPICS: GAUGE, "rocketmq_nameserver_routed_topics", &[],
        "Topics with a route. A topic of several clusters counts once.";
    DRAINED_BROKER_GROUPS: GAUGE, "rocketmq_nameserver_drained_broker_groups", &[],
        "Broker names that are drained, whether or not they are registered.";
    BROKER_CONFLICT: GAUGE, "rocketmq_nameserver_broker_conflict", &["first", "second"],
        "1 for each of up to ten pairs of live brokers with the same address, or the same name and id.";
    EXPIRED_SWITCH_LEASES: GAUGE, "rocketmq_nameserver_expired_switch_leases", &[],
        "Broker names that an interrupted switch had hidden, and that are now served as read-only.";
    SILENT_MASTERS: GAUGE, "rocketmq_nameserver_silent_masters", &[],
        "Masters that are suspects because they gave no sign of life for namesrv.silentBrokerMillis.";
    UNWATCHED_MASTERS: GAUGE, "rocketmq_nameserver_unwatched_masters", &[],
        "Masters that probes do not reach, and that are therefore never marked as silent.";
    HEALTH_CHECK: GAUGE, "rocketmq_nameserver_health_check", &["code", "severity"],
        "1 while the health check with this code fails, otherwise 0. The severity is problem or notice.";
    MISSING_BROKERS: GAUGE, "rocketmq_nameserver_missing_brokers", &[],
        "Brokers that left within a day without unregistering, and have not returned. A drained name without any broker does not count.";
    ABSENT_BROKERS: GAUGE, "rocketmq_nameserver_absent_brokers", &["cluster"],
        "Brokers of the checks BROKER_MISSING and BROKER_STOPPED, except the stopped ones of drained names. A cluster \
         without any has no series.";
    LATE_BROKERS: GAUGE, "rocketmq_nameserver_late_brokers", &[],
        "Brokers of the check BROKER_LATE. They are still in the routes.";
    REJECTED_BROKERS: GAUGE, "rocketmq_nameserver_rejected_brokers", &[],
        "Brokers that the access rules or TLS have rejected within 75 seconds, and not accepted since, or will reject next.";
    LOST_TOPICS: GAUGE, "rocketmq_nameserver_lost_topics", &[],
        "Topics of applications that lost their route when their last broker stopped or failed, and have not returned.";
    UNWRITABLE_TOPICS: GAUGE, "rocketmq_nameserver_unwritable_topics", &[],
        "Topics with a route but no queue that a producer can write to, unless they are configured to be read-only.";
    OLDEST_HEARTBEAT_AGE_SECONDS: GAUGE, "rocketmq_nameserver_oldest_heartbeat_age_seconds", &[],
        "Time since the last heartbeat of the broker that has been silent longest.";
    UNCONFIRMED_BROKERS: GAUGE, "rocketmq_nameserver_unconfirmed_brokers", &["source"],
        "Brokers that are in the routes but have not registered since they were restored, were copied, or \
         lost their connection. The source of the last kind is registered.";
    TABLES_SAVED: GAUGE, "rocketmq_nameserver_tables_saved", &[],
        "0 while saving the tables fails or hangs, otherwise 1.";
    SAVED_TABLES_AGE_SECONDS: GAUGE, "rocketmq_nameserver_saved_tables_age_seconds", &[],
        "Time since the file with the tables was last known to be up to date; normally below 1.";
    KV_ENTRIES: GAUGE, "rocketmq_nameserver_kv_entries", &[],
        "Entries of the key-value tables.";
    BROKERS_REMOVED_TOTAL: COUNTER, "rocketmq_nameserver_brokers_removed_total", &["reason"],
        "Brokers that left the tables.";
    PUBLICATION_SECONDS: HISTOGRAM, "rocketmq_nameserver_publication_seconds", &[],
        "Time until a change of the tables was visible to all clients.";
    FILE_WRITES_TOTAL: COUNTER, "rocketmq_nameserver_file_writes_total", &["file"],
        "Writes of the files with the key-value tables and the settings.";
    UPSTREAM_QUERIES_TOTAL: COUNTER, "rocketmq_nameserver_upstream_queries_total", &[],
        "Routes that were requested from the production environment (clusterTest).";
    REFUSED_TOTAL: COUNTER, "rocketmq_nameserver_refused_total", &["what"],
        "Requests, notices and connections that were refused or dropped, mostly because of \
         overload.";
    SHEDDING_LOAD: GAUGE, "rocketmq_nameserver_shedding_load", &["resource"],
        "1 if work was refused or waited for over a second in the last 30 seconds, by the resource \
         that was short: cpu, memory, network or connections.";
    LOG_LINES_DROPPED_TOTAL: COUNTER, "rocketmq_nameserver_log_lines_dropped_total", &[],
        "Log lines, audit lines included, that were dropped because the log was blocked or could \
         not be written.";
    TABLES_USAGE_RATIO: GAUGE, "rocketmq_nameserver_tables_usage_ratio", &["limit"],
        "Share of each limit of the tables that is in use. At 1, the server refuses anything that would add \
         to the tables.";
    LIMIT_NEAR: GAUGE, "rocketmq_nameserver_limit_near", &["limit"],
        "1 for each limit that fails the check LIMIT_NEAR, otherwise 0: connections, process for the memory limit, \
         and each limit of the tables.";
    MEMORY_USED_BYTES: GAUGE, "rocketmq_nameserver_memory_used_bytes", &["budget"],
        "Memory in use, by budget. large_frames: large requests that are arriving or being \
         parsed. changes: commands that wait for the writer. kept: data that connections keep \
         between requests. tables: an upper estimate, if the memory has a limit. process: all that \
         counts against that limit.";
    MEMORY_LIMIT_BYTES: GAUGE, "rocketmq_nameserver_memory_limit_bytes", &["budget"],
        "Size of each budget. process: the memory limit.";
    SHARED_ROUTES_BYTES: GAUGE, "rocketmq_nameserver_shared_routes_bytes", &[],
        "Memory of the bodies of wide routes that connections share.";
    WRITER_QUEUE_LENGTH: GAUGE, "rocketmq_nameserver_writer_queue_length", &[],
        "Changes that wait for the writer.";
    WRITER_QUEUE_LIMIT: GAUGE, "rocketmq_nameserver_writer_queue_limit", &[],
        "Changes that may wait for the writer; more are refused with SYSTEM_BUSY.";
    CERTIFICATE_EXPIRY: GAUGE, "rocketmq_nameserver_certificate_expiry_timestamp_seconds",
        &["setting", "position", "subject"],
        "When each certificate in use expires, by the key that names its file and its position there.";
    CERTIFICATE_RENEWAL_DUE: GAUGE, "rocketmq_nameserver_certificate_renewal_due",
        &["setting", "position", "subject"],
        "1 if the certificate is needed, and expires soon for its lifetime or has expired, otherwise 0.";
    CERTIFICATE_RELOAD_PROBLEMS: GAUGE, "rocketmq_nameserver_certificate_reload_problems", &[],
        "Problems with certificate files that were replaced while the server runs.";
    UP: GAUGE, "rocketmq_nameserver_up", &[],
        "1 if /readyz succeeds, otherwise 0.";
    BUILD_INFO: GAUGE, "rocketmq_nameserver_build_info", &["version", "compatible_with"],
        "Always 1. The labels have the version.";
    CONTROLLER_STATE: GAUGE, "rocketmq_controller_state", &["state"],
        "1 for the state of this controller: waiting, running, exported or failed.";
    CONTROLLER_HAS_LEADER: GAUGE, "rocketmq_controller_has_leader", &[],
        "1 if this controller knows a leader that has a majority, otherwise 0.";
    CONTROLLER_IS_LEADER: GAUGE, "rocketmq_controller_is_leader", &[],
        "1 if this controller leads and has a majority, otherwise 0.";
    CONTROLLER_TERM: GAUGE, "rocketmq_controller_term", &[],
        "Raft's term, which grows with each election of a leader.";
    CONTROLLER_VOTERS: GAUGE, "rocketmq_controller_voters", &[],
        "Controllers that vote.";
    CONTROLLER_REACHABLE_VOTERS: GAUGE, "rocketmq_controller_reachable_voters", &[],
        "Voters that respond to this controller, including itself.";
    CONTROLLER_QUORUM: GAUGE, "rocketmq_controller_quorum", &[],
        "Voters that must store a change before it takes effect.";
    CONTROLLER_VOTING: GAUGE, "rocketmq_controller_voting", &[],
        "1 while /votingz succeeds: this controller votes and keeps up, or waits for its group to form.";
    CONTROLLER_ELECTIONS_PAUSED: GAUGE, "rocketmq_controller_elections_paused", &[],
        "1 while electMasterMaxRetryCount pauses the elections on this controller.";
    CONTROLLER_GROUPS: GAUGE, "rocketmq_controller_groups", &["health"],
        "Broker names, by health. unknown_epoch: the store is missing or outdated. no_master: the \
         master is gone or silent. no_failover: no living slave is in sync. no_slave: the master is \
         alone. All others are ok.";
    CONTROLLER_MASTER_ID: GAUGE, "rocketmq_controller_master_id", &["cluster", "broker_name"],
        "Id of the master, or 0 without one. Only the first 5,000 broker names have a series.";
    CONTROLLER_MASTER_EPOCH: GAUGE, "rocketmq_controller_master_epoch", &["cluster", "broker_name"],
        "Master epoch of each broker name.";
    CONTROLLER_SYNC_STATE_SET_SIZE: GAUGE, "rocketmq_controller_sync_state_set_size", &["cluster", "broker_name"],
        "Brokers in the sync-state set of each broker name, including the master.";
    CONTROLLER_ELECTIONS_TOTAL: COUNTER, "rocketmq_controller_elections_total", &["result"],
        "Elections that this controller has committed. elected: a broker of the sync-state set won. \
         unclean: another broker won. no_master: nobody could take over.";
    CONTROLLER_REQUESTS_TOTAL: COUNTER, "rocketmq_controller_requests_total", &["request"],
        "Requests to the controller's port.";
    CONTROLLER_REFUSED_TOTAL: COUNTER, "rocketmq_controller_refused_total", &["what"],
        "Requests, notices and connections that the controller refused or dropped, and commits \
         that failed.";
    CONTROLLER_CONNECTIONS: GAUGE, "rocketmq_controller_connections", &[],
        "Open connections to the controller's port.";
    CONTROLLER_CONNECTIONS_LIMIT: GAUGE, "rocketmq_controller_connections_limit", &[],
        "Connections that may be open at the controller's port at once.";
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manual::{assert_page_has, code_list, table};

    #[test]
    fn manual_lists_the_metrics() {
        let row = |family: &Family| {
            [
                format!("`{}`", family.name),
                format!("{:?}", family.kind).to_lowercase(),
                code_list(family.labels),
                family.help.to_owned(),
            ]
        };
        let columns = ["metric", "type", "labels", "meaning"];
        assert_page_has(
            "docs/reference/metrics.md",
            &table(columns, ALL.iter().map(row)),
        );
    }
}
