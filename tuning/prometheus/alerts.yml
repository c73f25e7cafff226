# Alert rules for namesrv. Each says what is wrong and what to do; alerts_test.yml shows when it fires.
# They need a scrape interval of 15 seconds, and a job of its own for the NameServers of each environment.
#
# The health checks of `namesrv status` decide, and a rule only adds a delay. In `GAUGE and CHECK == 1`, the gauge
# supplies the number for the summary. HealthCheckFails reports the problems without an alert of their own.
#
# A server raises one alert for each kind of fault, however many clusters have it. The delay of such an alert counts
# for each cluster, in a subquery, so that short faults in one cluster after another do not add up.
groups:
  - name: rocketmq-nameserver
    interval: 15s # Prometheus's default of a minute would miss some silent brokers
    rules:
      - alert: NameServerNotReady
        # `up` is 0 for every target that does not respond. Only jobs with NameServers have the other series.
        expr: >-
          up == 0 and on (job) max_over_time(rocketmq_nameserver_up[1d])
          or max without (code, severity) (rocketmq_nameserver_health_check{code="NOT_READY"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not respond or is not ready"
          description: "GET /readyz says why. If it does not respond either, the server is not running, and the end of its log says why."

      - alert: NameServerWithoutBrokers
        expr: rocketmq_nameserver_up unless on (instance, job) rocketmq_nameserver_brokers
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No broker is registered at {{ $labels.instance }}"
          description: "Clients get no route there. Check that namesrvAddr of the brokers names it and that they reach it."

      - alert: BrokersMissing
        # The delay lets a broker restart. An outage that has already fired an alert gets none, so that it does not go
        # quiet when a silent broker expires, or when the server restarts.
        expr: >-
          sum without (cluster) (rocketmq_nameserver_absent_brokers)
          and on (instance, job) rocketmq_nameserver_health_check{code=~"BROKER_MISSING|BROKER_STOPPED"} == 1
          and on (instance, job) (count_over_time((rocketmq_nameserver_absent_brokers > 0)[3m15s:15s]) >= 13
          or rocketmq_nameserver_health_check{code="BROKER_MISSING"} == 1
          and on (instance, job) max_over_time(ALERTS{alertname=~"HeartbeatsLate|MastersSilent|BrokersMissing", alertstate="firing"}[3m]))
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ $labels.instance }} has lost {{ $value }} brokers in
            {{ range $i, $it := printf "rocketmq_nameserver_absent_brokers{instance=%q, job=%q} > 0" $labels.instance $labels.job | query | sortByLabel "cluster" }}
            {{- if lt $i 3 }}{{ if $i }}, {{ end }}{{ $it.Labels.cluster }}{{ else if eq $i 3 }} and other clusters{{ end }}{{ end }}
          description: "namesrv status names those that are missing or stopped. After a planned removal, run namesrv forget."

      - alert: BrokersFlapping
        # Counts the minutes with a failure, so that one loss of many brokers is no flapping. A broker that is stopped
        # in order unregisters, which has another reason.
        expr: >-
          changes(sum by (instance, job) (rocketmq_nameserver_brokers_removed_total{reason=~"connection_closed|expired"})[15m:1m]) >= 4
        labels: { severity: warning }
        annotations:
          summary: "Brokers have failed at {{ $labels.instance }} in {{ $value }} of the last 15 minutes"
          description: "They may be back by now. The lines 'broker removed' of the server's log name them. Look for crashes, long pauses, and restarts that kill a broker."

      - alert: BrokersRejected
        # without `for`, because a rejected broker is removed within two minutes
        expr: rocketmq_nameserver_rejected_brokers and on (instance, job) rocketmq_nameserver_health_check{code="BROKER_REJECTED"} == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} rejects {{ $value }} brokers"
          description: "They lose their routes there, or cannot change them. namesrv status says why, and what to do."

      - alert: BrokersWithoutMaster
        expr: >-
          sum without (cluster) (rocketmq_nameserver_broker_groups_without_master > 0)
          and count without (cluster) (count_over_time((rocketmq_nameserver_broker_groups_without_master > 0)[1m:15s]) >= 4)
          and on (instance, job) rocketmq_nameserver_health_check{code="NO_MASTER"} == 1
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: >-
            {{ $labels.instance }} knows no master for {{ $value }} broker names in
            {{ range $i, $it := printf "rocketmq_nameserver_broker_groups_without_master{instance=%q, job=%q} > 0" $labels.instance $labels.job | query | sortByLabel "cluster" }}
            {{- if lt $i 3 }}{{ if $i }}, {{ end }}{{ $it.Labels.cluster }}{{ else if eq $i 3 }} and other clusters{{ end }}{{ end }}
          description: "They take no sends. Start the master, or let a slave take over."

      - alert: MastersSilent
        # without `for`, because a silent broker is removed within two minutes
        expr: max without (code, severity) (rocketmq_nameserver_health_check{code="MASTER_SILENT"}) == 1
        labels: { severity: warning }
        annotations:
          summary: "Some masters do not respond to {{ $labels.instance }}"
          description: "The status page names them. Routes send producers elsewhere if they can. Check the brokers' hosts and their pauses for garbage collection."

      - alert: BrokersConflict
        # A conflict that only the controller sees, such as a copied store, has no pair.
        expr: max without (code, severity) (rocketmq_nameserver_health_check{code=~"BROKER_CONFLICT|MASTER_DEPOSED"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: >-
            Brokers conflict at {{ $labels.instance }}
            {{- range $i, $it := printf "rocketmq_nameserver_broker_conflict{instance=%q, job=%q}" $labels.instance $labels.job | query | sortByLabel "first" }}
            {{- if lt $i 3 }}{{ if $i }},{{ else }}:{{ end }} {{ $it.Labels.first }} with {{ $it.Labels.second }}{{ else if eq $i 3 }} and other pairs{{ end }}{{ end }}
          description: "Messages can be stranded. namesrv status says whether one is a deposed master that cannot reach the controllers, or needs its own address, name, id or store."

      - alert: SwitchInterrupted
        expr: rocketmq_nameserver_expired_switch_leases and on (instance, job) rocketmq_nameserver_health_check{code="SWITCH_INTERRUPTED"} == 1
        labels: { severity: warning }
        annotations:
          summary: "An interrupted switch has left {{ $value }} broker names drained at {{ $labels.instance }}"
          description: "The status page names them. Consumers are served, but producers are not. Run the switch again with --to, or run namesrv undrain."

      - alert: TopicsLost
        # The count can be too low if the server's record of outages is full.
        expr: rocketmq_nameserver_lost_topics and on (instance, job) rocketmq_nameserver_health_check{code="TOPIC_LOST"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ or $value "Some" }} topics have lost their routes at {{ $labels.instance }}'
          description: "The status page names them and their brokers. Start the brokers, or delete the topics if nobody needs them."

      - alert: BrokersLackTopics
        expr: rocketmq_nameserver_health_check{code=~"MASTER_LACKS_TOPICS|SLAVE_LACKS_TOPICS"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.code }}"
          description: "Clients fail now, or will after a failover. namesrv status names the brokers, the topics and the remedy."

      - alert: ReplicasLackTopics
        expr: rocketmq_nameserver_health_check{code="REPLICA_LACKS_TOPICS"} == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} knows slaves that lack topics of their masters"
          description: "With DLedger, sends will fail after the next election. namesrv status names the brokers and the topics."

      - alert: HealthCheckFails
        # Excludes the checks whose every failure fires another alert. The delay outlasts a restart or an election.
        expr: >-
          rocketmq_nameserver_health_check{severity="problem",
          code!~"BROKER_(CONFLICT|LATE|MISSING|REJECTED)|MASTER_(DEPOSED|LACKS_TOPICS|SILENT)|NO_(FAILOVER|MASTER)",
          code!~"SLAVE_LACKS_TOPICS|SWITCH_INTERRUPTED|TOPIC_(LOST|UNWRITABLE)|CONTROLLER_(STORE_OUTDATED|UNHEALTHY)",
          code!~"NOT_READY|OVERLOAD|TABLES_NOT_SAVED|CERTIFICATE_INVALID|LOG_LINES_DROPPED"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.code }}"
          description: "namesrv status has the details and the remedy."

      - alert: TopicsNoLongerWritable
        expr: rocketmq_nameserver_unwritable_topics and on (instance, job) rocketmq_nameserver_health_check{code="TOPIC_UNWRITABLE"} == 1
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} topics have no writable queue at {{ $labels.instance }}"
          description: "The status page names them, and namesrv why TOPIC gives the reason."

      - alert: NameServersDisagree
        # If all servers knew as many brokers as the one that knows most, the sum would be this product. A server
        # that does not know the cluster has no series for it.
        expr: >-
          count by (job) (count_over_time((max by (job, cluster) (rocketmq_nameserver_brokers) * on (job) group_left count by (job) (rocketmq_nameserver_up)
          != sum by (job, cluster) (rocketmq_nameserver_brokers))[3m:15s]) >= 12)
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "The NameServers of {{ $labels.job }} know different numbers of brokers in {{ $value }} clusters"
          description: "namesrv status names the brokers. They do not reach all servers, or do not have all of them in namesrvAddr."

      - alert: HeartbeatsLate
        # without `for`, because the broker is removed 45 seconds later
        expr: max without (code, severity) (rocketmq_nameserver_health_check{code="BROKER_LATE"}) == 1
        labels: { severity: warning }
        annotations:
          summary: >-
            {{ range printf "rocketmq_nameserver_late_brokers{instance=%q, job=%q}" $labels.instance $labels.job | query }}
            {{- .Value }}{{ else }}Some{{ end }} brokers are late at {{ $labels.instance }}
          description: "namesrv status names them. Clients may fail there until they leave the routes, usually after 120 seconds of silence."

      - alert: RegistrationsConflict
        # Skips the delay of BrokersConflict if the server has refused a registration.
        expr: >-
          increase(rocketmq_nameserver_registrations_total{result="conflict"}[10m]) > 0
          and on (instance, job) rocketmq_nameserver_health_check{code=~"BROKER_CONFLICT|MASTER_DEPOSED"} == 1
        labels: { severity: critical }
        annotations:
          summary: "Two brokers claim the same id at {{ $labels.instance }}"
          description: "The log has both addresses. One of them runs with a copied configuration, or is an old master."

      - alert: NameServerOverloaded
        # The check fails for 15 minutes after a refusal, but for only 30 seconds after a burst that has merely waited.
        expr: max without (code, severity) (rocketmq_nameserver_health_check{code="OVERLOAD"}) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is overloaded, or has recently refused requests"
          description: "namesrv status has the details. Compare rocketmq_nameserver_memory_used_bytes and rocketmq_nameserver_writer_queue_length with their limits."

      - alert: NameServerShedsLoad
        expr: rocketmq_nameserver_shedding_load == 1 and on (instance, job) rocketmq_nameserver_health_check{code="OVERLOAD"} == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} sheds load, and is short of {{ $labels.resource }}"
          description: "Heartbeats and route reads go first, and lists wait or are refused. The status page says what to raise."

      - alert: NameServerSlow
        # A read waits for the event loop, and is then handled. `for` outlasts the window of the lag, so that one
        # burst, such as a mass start, does not fire. The rule does not ask the check EVENT_LOOP_LAG, which passes
        # if a stall comes only once a minute.
        expr: >-
          histogram_quantile(0.99, sum by (instance, le) (rate(rocketmq_nameserver_event_loop_lag_seconds_bucket[2m]))) > 0.01
          or histogram_quantile(0.99, sum by (instance, le) (rate(rocketmq_rpc_latency_microseconds_bucket{request_code="get_routeinfo_by_topic"}[5m]))) > 10000
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "One in a hundred routes takes more than 10 ms at {{ $labels.instance }}"
          description: "The server usually needs less than 1 ms. Look for a used-up CPU limit, other processes on its CPUs, or too much load, as docs/troubleshooting.md says."

      - alert: NameServerNearItsLimits
        # The budgets of buffers have no check, because a burst may fill them for a moment.
        expr: >-
          rocketmq_nameserver_connections / rocketmq_nameserver_connections_limit
          and on (instance, job) rocketmq_nameserver_limit_near{limit="connections"} == 1
          or on (instance, budget) rocketmq_nameserver_memory_used_bytes{budget!~"tables|process"} / rocketmq_nameserver_memory_limit_bytes > 0.9
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is at {{ $value | humanizePercentage }} of a limit"
          description: "For connections raise LimitNOFILE (ulimit -n) or the memory limit. Beyond a limit new connections or large requests are refused."

      - alert: NameServerMemoryHalfFull
        expr: >-
          rocketmq_nameserver_memory_used_bytes{budget="process"} / rocketmq_nameserver_memory_limit_bytes
          and on (instance, job) rocketmq_nameserver_limit_near{limit="process"} == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit"
          description: "Above half of the limit, requests begin to wait, and peers that do not read and idle clients are closed. Raise the limit; the server needs no restart."

      - alert: NameServerTablesNearlyFull
        expr: rocketmq_nameserver_tables_usage_ratio and rocketmq_nameserver_limit_near == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The tables of {{ $labels.instance }} use {{ $value | humanizePercentage }} of their limit of {{ $labels.limit }}"
          description: "At 100 % new topics and brokers are refused. Raise the memory limit, or delete topics."

      - alert: NameServerCannotSaveTables
        expr: max without (code, severity) (rocketmq_nameserver_health_check{code="TABLES_NOT_SAVED"}) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot save its tables"
          description: "After a restart it would serve outdated routes or none. Its status page has the error; check the disk beside kvConfigPath."

      - alert: CertificateExpiresSoon
        # The gauge shows which certificates fail CERTIFICATE_EXPIRING, or have expired.
        expr: rocketmq_nameserver_certificate_renewal_due == 1
        labels: { severity: warning }
        annotations:
          summary: "The certificate {{ $labels.subject }} in {{ $labels.setting }} of {{ $labels.instance }} expires soon, or has expired"
          description: "Replace it. The server loads the file without a restart."

      - alert: CertificateReloadFailed
        expr: max without (code, severity) (rocketmq_nameserver_health_check{code="CERTIFICATE_INVALID"}) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A certificate of {{ $labels.instance }} is invalid, or its new files do not work"
          description: "Correct them before the next restart. namesrv status says what is wrong."

      - alert: NameServerDropsLogLines
        expr: max without (code, severity) (rocketmq_nameserver_health_check{code="LOG_LINES_DROPPED"}) == 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} drops log lines, which may include audit lines"
          description: "Check the disk of the log, or the program that reads standard error."

  - name: rocketmq-controller
    interval: 15s
    rules:
      - alert: ControllerWithoutLeader
        # One controller that is down or cut off does not matter while another one leads.
        expr: count by (job) (max_over_time(rocketmq_controller_is_leader[1d])) unless on (job) rocketmq_controller_is_leader == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The controllers of {{ $labels.job }} have no leader"
          description: "Messages flow, but no master can be replaced and no broker can start. namesrv controller status says why."

      - alert: ControllerOutOfTheGroup
        # Without a leader, ControllerWithoutLeader fires instead.
        expr: >-
          max without (code, severity) (rocketmq_nameserver_health_check{code="CONTROLLER_UNHEALTHY"}) == 1
          and on (job) rocketmq_controller_is_leader == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A controller is out of the group, as seen by {{ $labels.instance }}"
          description: "One more failure may end all elections. namesrv controller status names the controller."

      - alert: NoFailoverPossible
        # After each election, the old master needs some time to catch up.
        expr: >-
          rocketmq_controller_groups{health="no_failover"} and on (instance, job) rocketmq_controller_is_leader == 1
          and on (instance, job) rocketmq_nameserver_health_check{code="NO_FAILOVER"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ or $value "Some" }} broker names have no living slave in sync'
          description: "If their master dies, nobody takes over. The status page of {{ $labels.instance }} names them."

      - alert: ControllerStoreNotFound
        expr: >-
          rocketmq_controller_groups{health="unknown_epoch"} and on (instance, job) rocketmq_controller_is_leader == 1
          and on (instance, job) rocketmq_nameserver_health_check{code="CONTROLLER_STORE_OUTDATED"} == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The controller's store is missing or outdated for {{ $value }} broker names"
          description: "They get no id and no election. Start the controllers with the store that these brokers used last (controllerStorePath); the status page has the steps."
