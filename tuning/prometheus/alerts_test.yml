# promtool test rules alerts_test.yml
#
# When a server does not respond, or has lost a cluster, Prometheus marks their series as stale.
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - name: nothing fires while all is well
    interval: 15s
    input_series:
      - series: up{instance="a", job="n"}
        values: 1x80
      - series: up{instance="b", job="n"}
        values: 1x80
      - series: rocketmq_nameserver_up{instance="a", job="n"}
        values: 1x80
      - series: rocketmq_nameserver_up{instance="b", job="n"}
        values: 1x80
      - series: rocketmq_nameserver_brokers{instance="a", job="n", cluster="c"}
        values: 4x80
      - series: rocketmq_nameserver_brokers{instance="b", job="n", cluster="c"}
        values: 4x80
      # another environment, whose cluster has the same name
      - series: rocketmq_nameserver_up{instance="t", job="test"}
        values: 1x80
      - series: rocketmq_nameserver_brokers{instance="t", job="test", cluster="c"}
        values: 1x80
      # no NameServer
      - series: up{instance="x", job="x"}
        values: 0x80
      - series: rocketmq_nameserver_broker_groups_without_master{instance="a", job="n", cluster="c"}
        values: 0x80
      - series: rocketmq_nameserver_oldest_heartbeat_age_seconds{instance="a", job="n"}
        values: 30x80
      - series: rocketmq_nameserver_registrations_total{instance="a", job="n", result="conflict"}
        values: 3x80
      - series: rocketmq_rpc_latency_milliseconds_count{instance="a", job="n", node_type="nameserver", response_code="system_busy"}
        values: 7x80
      - series: rocketmq_rpc_latency_microseconds_bucket{instance="a", job="n", request_code="get_routeinfo_by_topic", le="200"}
        values: 0+100x80
      - series: rocketmq_rpc_latency_microseconds_bucket{instance="a", job="n", request_code="get_routeinfo_by_topic", le="+Inf"}
        values: 0+100x80
      - series: rocketmq_nameserver_connections{instance="a", job="n"}
        values: 80x80
      - series: rocketmq_nameserver_connections_limit{instance="a", job="n"}
        values: 100x80
    promql_expr_test:
      - expr: ALERTS
        eval_time: 20m

  - name: a master that dies every 75 seconds flaps, but a rolling restart and the loss of a zone do not
    interval: 15s
    input_series:
      - series: rocketmq_nameserver_brokers_removed_total{instance="flapping", job="n", reason="connection_closed"}
        values: 0x4 1x4 2x4 3x4 4x4 5x100
      - series: rocketmq_nameserver_brokers_removed_total{instance="rolling", job="n", reason="connection_closed"}
        values: 0x120
      - series: rocketmq_nameserver_brokers_removed_total{instance="rolling", job="n", reason="unregistered"}
        values: 0+1x120
      - series: rocketmq_nameserver_brokers_removed_total{instance="rolling", job="n", reason="replaced"}
        values: 0+1x120
      - series: rocketmq_nameserver_brokers_removed_total{instance="zone", job="n", reason="connection_closed"}
        values: 0x4 300x120
      - series: rocketmq_nameserver_brokers_removed_total{instance="zone", job="n", reason="expired"}
        values: 0x10 100 400 700 800x110
    promql_expr_test:
      - expr: ALERTS
        eval_time: 8m
        exp_samples:
          - labels: ALERTS{alertname="BrokersFlapping", alertstate="firing", instance="flapping", job="n", severity="warning"}
            value: 1
      - expr: ALERTS
        eval_time: 25m

  - name: servers and brokers that are missing
    interval: 15s
    input_series:
      - { series: 'rocketmq_nameserver_health_check{instance="a", job="n", code="BROKER_MISSING"}', values: 0x40 1x40 }
      - series: up{instance="a", job="n"}
        values: 1x80
      - series: up{instance="b", job="n"}
        values: 1x80
      - series: up{instance="dead", job="n"}
        values: 1x40 0x40
      - series: up{instance="never", job="n"}
        values: 0x80
      - series: up{instance="empty", job="new"}
        values: 1x80
      - series: rocketmq_nameserver_up{instance="a", job="n"}
        values: 1x80
      - series: rocketmq_nameserver_up{instance="b", job="n"}
        values: 1x80
      - series: rocketmq_nameserver_up{instance="dead", job="n"}
        values: 1x40 stale
      - series: rocketmq_nameserver_up{instance="empty", job="new"}
        values: 0 0 1x78
      # `a` loses one broker of a cluster, and all brokers of another one
      - series: rocketmq_nameserver_brokers{instance="a", job="n", cluster="smaller"}
        values: 4x40 3x40
      - series: rocketmq_nameserver_absent_brokers{instance="a", job="n", cluster="smaller"}
        values: _x41 1x40
      - series: rocketmq_nameserver_absent_brokers{instance="a", job="n", cluster="gone"}
        values: _x41 2x40
      - series: rocketmq_nameserver_brokers{instance="b", job="n", cluster="smaller"}
        values: 4x80
      - series: rocketmq_nameserver_brokers{instance="dead", job="n", cluster="smaller"}
        values: 4x40 stale
      - series: rocketmq_nameserver_brokers{instance="a", job="n", cluster="gone"}
        values: 2x40 stale
      - series: rocketmq_nameserver_brokers{instance="b", job="n", cluster="gone"}
        values: 2x80
      - series: rocketmq_nameserver_brokers{instance="dead", job="n", cluster="gone"}
        values: 2x40 stale
    promql_expr_test:
      - expr: count by (alertname, instance, cluster) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="NameServerNotReady", instance="dead"}', value: 1 }
          - { labels: '{alertname="NameServerNotReady", instance="never"}', value: 1 }
          - { labels: '{alertname="NameServerWithoutBrokers", instance="empty"}', value: 1 }
          - { labels: '{alertname="BrokersMissing", instance="a"}', value: 1 }
          - { labels: '{alertname="NameServersDisagree"}', value: 1 }
    alert_rule_test:
      - alertname: NameServersDisagree
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: "n" }
            exp_annotations:
              summary: The NameServers of n know different numbers of brokers in 2 clusters
              description: namesrv status names the brokers. They do not reach all servers, or do not have all of them in namesrvAddr.

  - name: the loss of a rack raises one alert for each server and kind of fault, with the labels of its target
    interval: 1m
    input_series:
      - { series: 'rocketmq_nameserver_health_check{instance="a", job="n", code="BROKER_MISSING"}', values: 0 1x9 }
      - { series: 'rocketmq_nameserver_health_check{instance="b", job="n", code="BROKER_MISSING"}', values: 0 1x9 }
      - { series: 'rocketmq_nameserver_health_check{instance="a", job="n", code="NO_MASTER"}', values: 0 1x9 }
      - { series: 'rocketmq_nameserver_health_check{instance="b", job="n", code="NO_MASTER"}', values: 0 1x9 }
      - { series: 'rocketmq_nameserver_health_check{instance="a", job="n", code="TOPIC_UNWRITABLE"}', values: 0 1x9 }
      - { series: 'rocketmq_nameserver_absent_brokers{instance="a", job="n", team="mq", cluster="c1"}', values: _ 3x9 }
      - { series: 'rocketmq_nameserver_broker_groups_without_master{instance="a", job="n", team="mq", cluster="c1"}', values: 0 2x9 }
      - { series: 'rocketmq_nameserver_absent_brokers{instance="a", job="n", team="mq", cluster="c2"}', values: _ 3x9 }
      - { series: 'rocketmq_nameserver_broker_groups_without_master{instance="a", job="n", team="mq", cluster="c2"}', values: 0 2x9 }
      - { series: 'rocketmq_nameserver_absent_brokers{instance="a", job="n", team="mq", cluster="c3"}', values: _ 3x9 }
      - { series: 'rocketmq_nameserver_broker_groups_without_master{instance="a", job="n", team="mq", cluster="c3"}', values: 0 2x9 }
      - { series: 'rocketmq_nameserver_absent_brokers{instance="a", job="n", team="mq", cluster="c4"}', values: _ 3x9 }
      - { series: 'rocketmq_nameserver_broker_groups_without_master{instance="a", job="n", team="mq", cluster="c4"}', values: 0 2x9 }
      - { series: 'rocketmq_nameserver_absent_brokers{instance="b", job="n", team="mq", cluster="c1"}', values: _ 3x9 }
      - { series: 'rocketmq_nameserver_broker_groups_without_master{instance="b", job="n", team="mq", cluster="c1"}', values: 0 2x9 }
      - { series: 'rocketmq_nameserver_absent_brokers{instance="b", job="n", team="mq", cluster="c2"}', values: _ 3x9 }
      - { series: 'rocketmq_nameserver_broker_groups_without_master{instance="b", job="n", team="mq", cluster="c2"}', values: 0 2x9 }
      - { series: 'rocketmq_nameserver_broker_groups_without_master{instance="b", job="n", team="mq", cluster="c3"}', values: 0x10 }
      - { series: 'rocketmq_nameserver_unwritable_topics{instance="a", job="n", team="mq"}', values: 0 504x9 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m45s
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m45s
        exp_samples:
          - { labels: '{alertname="BrokersWithoutMaster"}', value: 2 }
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="BrokersMissing", severity="warning"}', value: 2 }
          - { labels: '{alertname="BrokersWithoutMaster", severity="critical"}', value: 2 }
          - { labels: '{alertname="TopicsNoLongerWritable", severity="critical"}', value: 1 }
    alert_rule_test:
      - alertname: BrokersMissing
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, job: "n", team: mq }
            exp_annotations:
              summary: a has lost 12 brokers in c1, c2, c3 and other clusters
              description: &missing namesrv status names those that are missing or stopped. After a planned removal, run namesrv forget.
          - exp_labels: { severity: warning, instance: b, job: "n", team: mq }
            exp_annotations: { summary: "b has lost 6 brokers in c1, c2", description: *missing }
      - alertname: BrokersWithoutMaster
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, job: "n", team: mq }
            exp_annotations:
              summary: a knows no master for 8 broker names in c1, c2, c3 and other clusters
              description: &masterless They take no sends. Start the master, or let a slave take over.
          - exp_labels: { severity: critical, instance: b, job: "n", team: mq }
            exp_annotations: { summary: "b knows no master for 4 broker names in c1, c2", description: *masterless }

  - name: short faults in one cluster after another do not add up
    interval: 15s
    input_series:
      - { series: 'rocketmq_nameserver_health_check{instance="a", job="n", code="BROKER_MISSING"}', values: 1x18 0x5 }
      - { series: 'rocketmq_nameserver_health_check{instance="a", job="n", code="NO_MASTER"}', values: 1x5 0x18 }
      - { series: 'rocketmq_nameserver_absent_brokers{instance="a", job="n", cluster="c1"}', values: 1x9 stale }
      - { series: 'rocketmq_nameserver_absent_brokers{instance="a", job="n", cluster="c2"}', values: _x9 1x9 stale }
      - { series: 'rocketmq_nameserver_broker_groups_without_master{instance="a", job="n", cluster="c1"}', values: 1x2 0x20 }
      - { series: 'rocketmq_nameserver_broker_groups_without_master{instance="a", job="n", cluster="c2"}', values: 0x2 1x2 0x17 }
      - { series: 'rocketmq_nameserver_up{instance="a", job="n"}', values: 1x24 }
      - { series: 'rocketmq_nameserver_up{instance="b", job="n"}', values: 1x24 }
      - { series: 'rocketmq_nameserver_brokers{instance="a", job="n", cluster="c1"}', values: 1x9 2x14 }
      - { series: 'rocketmq_nameserver_brokers{instance="a", job="n", cluster="c2"}', values: 2x8 1x9 2x5 }
      - { series: 'rocketmq_nameserver_brokers{instance="b", job="n", cluster="c1"}', values: 2x24 }
      - { series: 'rocketmq_nameserver_brokers{instance="b", job="n", cluster="c2"}', values: 2x24 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[6m])
        eval_time: 6m

  - name: everything else
    interval: 15s
    input_series:
      - { series: 'rocketmq_nameserver_health_check{instance="a", job="n", code="NO_MASTER"}', values: 1x80 }
      - { series: 'rocketmq_nameserver_health_check{instance="a", job="n", code="BROKER_LATE"}', values: 0x59 1x2 0x17 }
      - { series: 'rocketmq_nameserver_health_check{instance="a", job="n", code="BROKER_CONFLICT"}', values: 0x59 1x20 }
      - { series: 'rocketmq_nameserver_health_check{instance="a", job="n", code="OVERLOAD"}', values: 0x55 1x24 }
      - series: rocketmq_nameserver_broker_groups_without_master{instance="a", job="n", cluster="c"}
        values: 1x80
      - series: rocketmq_nameserver_registrations_total{instance="a", job="n", result="conflict"}
        values: 0+1x80
      - series: rocketmq_rpc_latency_microseconds_bucket{instance="a", job="n", request_code="get_routeinfo_by_topic", le="10000"}
        values: 0x80
      - series: rocketmq_rpc_latency_microseconds_bucket{instance="a", job="n", request_code="get_routeinfo_by_topic", le="100000"}
        values: 0+100x80
      - series: rocketmq_rpc_latency_microseconds_bucket{instance="a", job="n", request_code="get_routeinfo_by_topic", le="+Inf"}
        values: 0+100x80
      - series: rocketmq_nameserver_memory_used_bytes{instance="a", job="n", budget="kept"}
        values: 95x80
      - series: rocketmq_nameserver_memory_limit_bytes{instance="a", job="n", budget="kept"}
        values: 100x80
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="BrokersWithoutMaster"}', value: 1 }
          - { labels: '{alertname="HeartbeatsLate"}', value: 1 }
          - { labels: '{alertname="RegistrationsConflict"}', value: 1 }
          - { labels: '{alertname="NameServerOverloaded"}', value: 1 }
          - { labels: '{alertname="NameServerSlow"}', value: 1 }
          - { labels: '{alertname="NameServerNearItsLimits"}', value: 1 }

  - name: lasting lag fires, unlike a burst of 30 seconds or an idle server
    interval: 15s
    input_series:
      - series: rocketmq_nameserver_event_loop_lag_seconds_bucket{instance="lasting", le="0.01"}
        values: 0+59x40
      - series: rocketmq_nameserver_event_loop_lag_seconds_bucket{instance="lasting", le="0.1"}
        values: 0+60x40
      - series: rocketmq_nameserver_event_loop_lag_seconds_bucket{instance="lasting", le="+Inf"}
        values: 0+60x40
      - series: rocketmq_nameserver_event_loop_lag_seconds_bucket{instance="burst", le="0.01"}
        values: 0+60x8 480 480+60x30
      - series: rocketmq_nameserver_event_loop_lag_seconds_bucket{instance="burst", le="0.1"}
        values: 0+60x40
      - series: rocketmq_nameserver_event_loop_lag_seconds_bucket{instance="burst", le="+Inf"}
        values: 0+60x40
      # A core without connections takes fewer samples. A single late one is over 1 % of two minutes.
      - series: rocketmq_nameserver_event_loop_lag_seconds_bucket{instance="idle", le="0.01"}
        values: 0+7x8 62+7x31
      - series: rocketmq_nameserver_event_loop_lag_seconds_bucket{instance="idle", le="0.1"}
        values: 0+7x40
      - series: rocketmq_nameserver_event_loop_lag_seconds_bucket{instance="idle", le="+Inf"}
        values: 0+7x40
    promql_expr_test:
      - expr: group by (instance) (count_over_time(ALERTS{alertname="NameServerSlow", alertstate="firing"}[10m]))
        eval_time: 10m
        exp_samples:
          - { labels: '{instance="lasting"}', value: 1 }

  - name: a stall of 4 seconds in every 60 or 90 fires without a break, although the check passes
    # Each stall delays 16 samples. The check passes because too few of its intervals have a stall.
    interval: 15s
    input_series:
      - series: rocketmq_nameserver_event_loop_lag_seconds_bucket{instance="every-60s", le="0.01"}
        values: 0+60x3 224+60x3 448+60x3 672+60x3 896+60x3 1120+60x3 1344+60x3 1568+60x3 1792+60x3 2016+60x3 2240+60x3
      - series: rocketmq_nameserver_event_loop_lag_seconds_bucket{instance="every-60s", le="5"}
        values: 0+60x40
      - series: rocketmq_nameserver_event_loop_lag_seconds_bucket{instance="every-60s", le="+Inf"}
        values: 0+60x40
      - series: rocketmq_nameserver_health_check{instance="every-60s", code="EVENT_LOOP_LAG"}
        values: 0x40
      - series: rocketmq_nameserver_event_loop_lag_seconds_bucket{instance="every-90s", le="0.01"}
        values: 0+60x5 344+60x5 688+60x5 1032+60x5 1376+60x5 1720+60x5 2064+60x5
      - series: rocketmq_nameserver_event_loop_lag_seconds_bucket{instance="every-90s", le="5"}
        values: 0+60x40
      - series: rocketmq_nameserver_event_loop_lag_seconds_bucket{instance="every-90s", le="+Inf"}
        values: 0+60x40
      - series: rocketmq_nameserver_health_check{instance="every-90s", code="EVENT_LOOP_LAG"}
        values: 0x40
    promql_expr_test:
      - expr: sum by (instance) (count_over_time(ALERTS{alertname="NameServerSlow", alertstate="firing"}[4m50s]))
        eval_time: 10m
        exp_samples:
          - { labels: '{instance="every-60s"}', value: 20 }
          - { labels: '{instance="every-90s"}', value: 20 }

  - name: only a lasting shortage fires, and names its resource
    interval: 15s
    input_series:
      - { series: 'rocketmq_nameserver_health_check{instance="a", code="OVERLOAD"}', values: 1x20 }
      - { series: 'rocketmq_nameserver_health_check{instance="burst", code="OVERLOAD"}', values: 0x5 1 1 1 0x10 }
      - series: rocketmq_nameserver_shedding_load{instance="a", resource="cpu"}
        values: 1x20
      - series: rocketmq_nameserver_shedding_load{instance="a", resource="memory"}
        values: 0x5 1 1 1 0x10
    promql_expr_test:
      - expr: count by (alertname, resource) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="NameServerOverloaded"}', value: 1 }
          - { labels: '{alertname="NameServerShedsLoad", resource="cpu"}', value: 1 }

  - name: each kind of limit has its alert, and the server says which limit is near
    interval: 15s
    input_series:
      - { series: 'rocketmq_nameserver_tables_usage_ratio{instance="a", limit="topics"}', values: 0.8x20 }
      - { series: 'rocketmq_nameserver_limit_near{instance="a", limit="topics"}', values: 1x20 }
      - { series: 'rocketmq_nameserver_tables_usage_ratio{instance="a", limit="memory"}', values: 0.99x20 }
      - { series: 'rocketmq_nameserver_limit_near{instance="a", limit="memory"}', values: 0x20 }
      - { series: 'rocketmq_nameserver_memory_used_bytes{instance="b", budget="process"}', values: 45x20 }
      - { series: 'rocketmq_nameserver_memory_limit_bytes{instance="b", budget="process"}', values: 100x20 }
      - { series: 'rocketmq_nameserver_limit_near{instance="b", limit="process"}', values: 1x20 }
      - { series: 'rocketmq_nameserver_connections{instance="b"}', values: 99x20 }
      - { series: 'rocketmq_nameserver_connections_limit{instance="b"}', values: 100x20 }
      - { series: 'rocketmq_nameserver_limit_near{instance="b", limit="connections"}', values: 0x20 }
      - { series: 'rocketmq_nameserver_memory_used_bytes{instance="c", budget="process"}', values: 99x20 }
      - { series: 'rocketmq_nameserver_memory_limit_bytes{instance="c", budget="process"}', values: 100x20 }
      - { series: 'rocketmq_nameserver_limit_near{instance="c", limit="process"}', values: 0x20 }
      - { series: 'rocketmq_nameserver_connections{instance="c"}', values: 90x20 }
      - { series: 'rocketmq_nameserver_connections_limit{instance="c"}', values: 100x20 }
      - { series: 'rocketmq_nameserver_limit_near{instance="c", limit="connections"}', values: 1x20 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="NameServerTablesNearlyFull", instance="a"}', value: 1 }
          - { labels: '{alertname="NameServerMemoryHalfFull", instance="b"}', value: 1 }
          - { labels: '{alertname="NameServerNearItsLimits", instance="c"}', value: 1 }

  - name: saving fails for more than a minute
    interval: 15s
    input_series:
      - series: rocketmq_nameserver_health_check{instance="a", code="TABLES_NOT_SAVED"}
        values: 0x4 1x20
      - series: rocketmq_nameserver_health_check{instance="b", code="TABLES_NOT_SAVED"}
        values: 0x18 1 0x5
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="NameServerCannotSaveTables", instance="a"}', value: 1 }

  - name: lost topics fire, and unwritable ones however old they are
    interval: 15s
    input_series:
      - { series: 'rocketmq_nameserver_health_check{instance="a", code="TOPIC_LOST"}', values: 0x4 1x20 }
      - { series: 'rocketmq_nameserver_health_check{instance="a", code="TOPIC_UNWRITABLE"}', values: 1x24 }
      - { series: 'rocketmq_nameserver_health_check{instance="b", code="TOPIC_UNWRITABLE"}', values: 1x24 }
      - series: rocketmq_nameserver_lost_topics{instance="a"}
        values: 0x4 3x20
      - series: rocketmq_nameserver_lost_topics{instance="b"}
        values: 0x24
      - series: rocketmq_nameserver_unwritable_topics{instance="a"}
        values: 2x24
      - series: rocketmq_nameserver_unwritable_topics{instance="b"}
        values: 2x4 5x20
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="TopicsLost", instance="a"}', value: 1 }
          - { labels: '{alertname="TopicsNoLongerWritable", instance="a"}', value: 1 }
          - { labels: '{alertname="TopicsNoLongerWritable", instance="b"}', value: 1 }

  - name: conflicts are one alert, which names their brokers
    interval: 15s
    input_series:
      - { series: 'rocketmq_nameserver_health_check{instance="a", code="BROKER_CONFLICT"}', values: 1x8 }
      - { series: 'rocketmq_nameserver_health_check{instance="a", code="MASTER_DEPOSED"}', values: 1x8 }
      - { series: 'rocketmq_nameserver_health_check{instance="copied-store", code="BROKER_CONFLICT"}', values: 1x8 }
      - series: rocketmq_nameserver_broker_conflict{instance="a",first="x",second="y"}
        values: 1x8
      - series: rocketmq_nameserver_broker_conflict{instance="a",first="v",second="w"}
        values: 1x8
    alert_rule_test:
      - alertname: BrokersConflict
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical, instance: a }
            exp_annotations:
              summary: "Brokers conflict at a: v with w, x with y"
              description: &conflict Messages can be stranded. namesrv status says whether one is a deposed master that cannot reach the controllers, or needs its own address, name, id or store.
          - exp_labels: { severity: critical, instance: copied-store }
            exp_annotations: { summary: Brokers conflict at copied-store, description: *conflict }

  - name: a slave without its topics fires only if it can take over
    interval: 15s
    input_series:
      - series: rocketmq_nameserver_health_check{instance="a",code="SLAVE_LACKS_TOPICS",severity="problem"}
        values: 1x8
      - series: rocketmq_nameserver_health_check{instance="a",code="MASTER_LACKS_TOPICS",severity="problem"}
        values: 0x8
      - series: rocketmq_nameserver_health_check{instance="a",code="REPLICA_LACKS_TOPICS",severity="notice"}
        values: 1x8
    alert_rule_test:
      - alertname: BrokersLackTopics
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, code: SLAVE_LACKS_TOPICS }
            exp_annotations:
              summary: a reports SLAVE_LACKS_TOPICS
              description: Clients fail now, or will after a failover. namesrv status names the brokers, the topics and the remedy.
      - alertname: ReplicasLackTopics
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, code: REPLICA_LACKS_TOPICS }
            exp_annotations:
              summary: a knows slaves that lack topics of their masters
              description: With DLedger, sends will fail after the next election. namesrv status names the brokers and the topics.

  - name: an expired lease fires at once
    interval: 15s
    input_series:
      - { series: 'rocketmq_nameserver_health_check{instance="a", code="SWITCH_INTERRUPTED"}', values: 0x3 1x4 }
      - series: rocketmq_nameserver_expired_switch_leases{instance="a"}
        values: 0x3 1x4
      - series: rocketmq_nameserver_expired_switch_leases{instance="b"}
        values: 0x8
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="SwitchInterrupted", instance="a"}', value: 1 }

  - name: a silent master fires at once
    interval: 15s
    input_series:
      - series: rocketmq_nameserver_health_check{instance="a", code="MASTER_SILENT"}
        values: 0x3 1x4
      - series: rocketmq_nameserver_health_check{instance="b", code="MASTER_SILENT"}
        values: 0x8
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="MastersSilent", instance="a"}', value: 1 }

  - name: controllers have no leader, or have all gone, but a new election does not fire
    interval: 15s
    input_series:
      - series: rocketmq_controller_is_leader{instance="a", job="leaderless"}
        values: 1x8 0x12
      - series: rocketmq_controller_is_leader{instance="b", job="leaderless"}
        values: 0x21
      - series: rocketmq_controller_is_leader{instance="c", job="gone"}
        values: 1x8 stale
      - series: rocketmq_controller_is_leader{instance="d", job="elected"}
        values: 1x8 stale
      - series: rocketmq_controller_is_leader{instance="e", job="elected"}
        values: 0x10 1x10
      - series: rocketmq_controller_is_leader{instance="f", job="electing"}
        values: 1x19 0
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="ControllerWithoutLeader", job="leaderless"}', value: 1 }
          - { labels: '{alertname="ControllerWithoutLeader", job="gone"}', value: 1 }

  - name: a controller is down, or waits, while another one leads
    interval: 15s
    input_series:
      - { series: 'rocketmq_controller_is_leader{instance="a", job="down"}', values: 1x30 }
      - { series: 'rocketmq_nameserver_health_check{instance="a", job="down", code="CONTROLLER_UNHEALTHY"}', values: 1x30 }
      - { series: 'rocketmq_controller_is_leader{instance="b", job="waits"}', values: 1x30 }
      - { series: 'rocketmq_nameserver_health_check{instance="c", job="waits", code="CONTROLLER_UNHEALTHY"}', values: 1x30 }
      - { series: 'rocketmq_controller_is_leader{instance="d", job="restart"}', values: 1x30 }
      - { series: 'rocketmq_nameserver_health_check{instance="d", job="restart", code="CONTROLLER_UNHEALTHY"}', values: 0x20 1x10 }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="ControllerOutOfTheGroup", job="down"}', value: 1 }
          - { labels: '{alertname="ControllerOutOfTheGroup", job="waits"}', value: 1 }

  - name: only the leader judges groups, and a slave may catch up
    interval: 15s
    input_series:
      - { series: 'rocketmq_nameserver_health_check{instance="a", job="lagging", code="NO_FAILOVER"}', values: 1x30 }
      - { series: 'rocketmq_nameserver_health_check{instance="b", job="empty", code="CONTROLLER_STORE_OUTDATED"}', values: 0x20 1x10 }
      - { series: 'rocketmq_nameserver_health_check{instance="c", job="well", code="NO_FAILOVER"}', values: 0x20 1x10 }
      - { series: 'rocketmq_nameserver_health_check{instance="d", job="well", code="NO_FAILOVER"}', values: 1x30 }
      - { series: 'rocketmq_nameserver_health_check{instance="d", job="well", code="CONTROLLER_STORE_OUTDATED"}', values: 1x30 }
      - series: rocketmq_controller_is_leader{instance="a", job="lagging"}
        values: 1x30
      - series: rocketmq_controller_groups{instance="a", job="lagging", health="no_failover"}
        values: 2x30
      - series: rocketmq_controller_is_leader{instance="b", job="empty"}
        values: 1x30
      - series: rocketmq_controller_groups{instance="b", job="empty", health="unknown_epoch"}
        values: 0x20 5x10
      - series: rocketmq_controller_is_leader{instance="c", job="well"}
        values: 1x30
      - series: rocketmq_controller_groups{instance="c", job="well", health="no_failover"}
        values: 0x20 1x10
      - series: rocketmq_controller_groups{instance="c", job="well", health="no_slave"}
        values: 1x30
      - series: rocketmq_controller_is_leader{instance="d", job="well"}
        values: 0x30
      - series: rocketmq_controller_groups{instance="d", job="well", health="unknown_epoch"}
        values: 1x30
      - series: rocketmq_controller_groups{instance="d", job="well", health="no_failover"}
        values: 1x30
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="NoFailoverPossible", job="lagging"}', value: 1 }
          - { labels: '{alertname="ControllerStoreNotFound", job="empty"}', value: 1 }

  - name: a rejected broker fires at once, and certificates before they lock anybody out
    interval: 15s
    input_series:
      - { series: 'rocketmq_nameserver_health_check{instance="a", code="BROKER_REJECTED"}', values: 0x7 1 }
      - series: rocketmq_nameserver_rejected_brokers{instance="a"}
        values: 0x7 1
      - series: rocketmq_nameserver_rejected_brokers{instance="b"}
        values: 0x8
      - series: rocketmq_nameserver_certificate_renewal_due{instance="renewed"}
        values: 0x8
      - series: rocketmq_nameserver_certificate_renewal_due{instance="overdue"}
        values: 1x8
      - series: rocketmq_nameserver_health_check{instance="a", code="CERTIFICATE_INVALID"}
        values: 1x8
      - series: rocketmq_nameserver_health_check{instance="b", code="CERTIFICATE_INVALID"}
        values: 0x7 1
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="BrokersRejected", instance="a"}', value: 1 }
          - { labels: '{alertname="CertificateExpiresSoon", instance="overdue"}', value: 1 }
          - { labels: '{alertname="CertificateReloadFailed", instance="a"}', value: 1 }

  - name: BrokersMissing lasts while a broker is absent, and ends when it is forgotten
    interval: 1m
    input_series:
      - { series: 'rocketmq_nameserver_health_check{instance="b", job="other", code="BROKER_MISSING"}', values: 0 1x5 0x80 }
      - series: rocketmq_nameserver_up{instance="a", job="n"}
        values: 1x90
      - series: rocketmq_nameserver_health_check{instance="a", job="n", code="BROKER_STOPPED", severity="notice"}
        values: 0 1x89
      - series: rocketmq_nameserver_brokers{instance="a", job="n", cluster="stopped"}
        values: 2 1x89
      - series: rocketmq_nameserver_absent_brokers{instance="a", job="n", cluster="stopped"}
        values: _ 1x89
      - series: rocketmq_nameserver_absent_brokers{instance="b", job="other", cluster="forgotten"}
        values: _ 1x5 stale
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="BrokersMissing", instance="a"}', value: 1 }
          - { labels: '{alertname="BrokersMissing", instance="b"}', value: 1 }
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="BrokersMissing", instance="a"}', value: 1 }
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples:
          - { labels: '{alertname="BrokersMissing", instance="a"}', value: 1 }

  - name: BrokersMissing has no delay after another alert or a restart of the server, unless the broker is stopped in order
    interval: 15s
    input_series:
      - { series: 'rocketmq_nameserver_health_check{instance="killed", code="MASTER_SILENT"}', values: 0x17 1 1 0 }
      - { series: 'rocketmq_nameserver_health_check{instance="killed", code="BROKER_MISSING"}', values: 0x19 1 }
      - { series: 'rocketmq_nameserver_absent_brokers{instance="killed", cluster="c"}', values: _x20 1 }
      - { series: 'rocketmq_nameserver_health_check{instance="stopped", code="MASTER_SILENT"}', values: 0x17 1 1 0 }
      - { series: 'rocketmq_nameserver_health_check{instance="stopped", code="BROKER_STOPPED"}', values: 0x19 1 }
      - { series: 'rocketmq_nameserver_absent_brokers{instance="stopped", cluster="c"}', values: _x20 1 }
      - { series: 'rocketmq_nameserver_health_check{instance="restarted", code="BROKER_MISSING"}', values: 1x16 stale _ _ 1 }
      - { series: 'rocketmq_nameserver_absent_brokers{instance="restarted", cluster="c"}', values: 1x16 stale _ _ 1 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="BrokersMissing", instance="killed"}', value: 1 }
          - { labels: '{alertname="BrokersMissing", instance="restarted"}', value: 1 }
