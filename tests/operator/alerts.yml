# What the rules for Prometheus do in each situation. `promtool test rules tests/operator/alerts.yml` runs this.

rule_files: [../../conf/prometheus/baton.rules.yml]
evaluation_interval: 10s

tests:
  - name: a healthy cluster, with one controller that is cut off and shows an old state of a set
    interval: 10s
    input_series:
      - {series: 'role{instance="c0", address="c0"}', values: '3x30'}
      - {series: 'role{instance="c1", address="c1"}', values: '2x30'}
      - {series: 'role{instance="c2", address="c2"}', values: '1x30'}
      - {series: 'baton_broker_sets_without_master{instance="c0", address="c0"}', values: '0x30'}
      - {series: 'baton_broker_sets_without_master{instance="c2", address="c2"}', values: '1x30'}
      - {series: 'baton_replicas{instance="c0", address="c0", broker_set="a"}', values: '3x30'}
      - {series: 'active_broker_num{instance="c0", address="c0", broker_set="a"}', values: '3x30'}
      - {series: 'baton_replicas{instance="c2", address="c2", broker_set="a"}', values: '4x30'}
      - {series: 'active_broker_num{instance="c2", address="c2", broker_set="a"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 5m, alertname: BatonSetWithoutMaster}
      - {eval_time: 5m, alertname: BatonControllersWithoutLeader}
      - {eval_time: 5m, alertname: BatonReplicaDead}

  - name: the leader sees a set without master and a dead replica
    interval: 10s
    input_series:
      - {series: 'role{instance="c0", address="c0"}', values: '3x40'}
      - {series: 'baton_broker_sets_without_master{instance="c0", address="c0"}', values: '1x40'}
      - {series: 'baton_replicas{instance="c0", address="c0", broker_set="a"}', values: '3x40'}
      - {series: 'active_broker_num{instance="c0", address="c0", broker_set="a"}', values: '2x40'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="BatonSetWithoutMaster", alertstate="firing"})', eval_time: 1m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonReplicaDead", alertstate="firing"})', eval_time: 6m, exp_samples: [{value: 1}]}

  - name: the leader changes while a replica is dead, and the alert still comes after five minutes
    interval: 10s
    input_series:
      - {series: 'role{instance="c0"}', values: '3x18 2x30'}
      - {series: 'role{instance="c1"}', values: '2x18 3x30'}
      - {series: 'baton_replicas{instance="c0", broker_set="a"}', values: '3x50'}
      - {series: 'active_broker_num{instance="c0", broker_set="a"}', values: '2x50'}
      - {series: 'baton_replicas{instance="c1", broker_set="a"}', values: '3x50'}
      - {series: 'active_broker_num{instance="c1", broker_set="a"}', values: '2x50'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="BatonReplicaDead", alertstate="firing"})', eval_time: 310s, exp_samples: [{value: 1}]}

  - name: all controllers are down
    interval: 10s
    input_series:
      - {series: 'up{job="baton", instance="c0"}', values: '0x30'}
      - {series: 'up{job="baton", instance="c1"}', values: '0x30'}
      - {series: 'up{job="baton", instance="broker"}', values: '1x30'}
      - {series: 'baton_has_controllers{instance="broker"}', values: '1x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="BatonControllersWithoutLeader", alertstate="firing"})', eval_time: 1m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonProcessDown", alertstate="firing"})', eval_time: 2m, exp_samples: [{value: 2}]}

  - name: a proxy sees an election in one set, and stays cut off from another
    interval: 10s
    input_series:
      - {series: 'baton_proxy_reaches_master{instance="proxy", broker_set="a"}', values: '1x5 0 1x6'}
      - {series: 'baton_proxy_reaches_master{instance="proxy", broker_set="b"}', values: '1 0x12'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="BatonProxyWithoutMaster", alertstate="firing"})', eval_time: 1m, exp_samples: [{value: 1}]}

  - name: a cluster with fixed roles misses no controllers
    interval: 10s
    input_series:
      - {series: 'baton_has_controllers{instance="broker"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 1m, alertname: BatonControllersWithoutLeader}

  - name: the controllers that are left have no leader
    interval: 10s
    input_series:
      - {series: 'role{instance="c0"}', values: '1x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="BatonControllersWithoutLeader", alertstate="firing"})', eval_time: 1m, exp_samples: [{value: 1}]}

  - name: two clusters with the same names are healthy, until one loses its leader and the other one a master
    interval: 10s
    input_series:
      - {series: 'role{baton_cluster="a", instance="c0"}', values: '3x12 1x12'}
      - {series: 'role{baton_cluster="b", instance="c0"}', values: '3x25'}
      - {series: 'baton_broker_sets_without_master{baton_cluster="a", instance="c0"}', values: '0x12 1x12'}
      - {series: 'baton_broker_sets_without_master{baton_cluster="b", instance="c0"}', values: '0x18 1x6'}
      - {series: 'baton_has_controllers{baton_cluster="fixed", instance="broker"}', values: '0x25'}
    promql_expr_test:
      - {expr: 'count(ALERTS)', eval_time: 2m, exp_samples: []}
      - {expr: 'count by (alertname, baton_cluster) (ALERTS)', eval_time: 3m, exp_samples: [{labels: '{alertname="BatonControllersWithoutLeader", baton_cluster="a"}', value: 1}]}
      - {expr: 'count by (baton_cluster) (ALERTS{alertname="BatonSetWithoutMaster"})', eval_time: 4m, exp_samples: [{labels: '{baton_cluster="b"}', value: 1}]}

  - name: all controllers of one cluster are down, beside a healthy one
    interval: 10s
    input_series:
      - {series: 'up{job="baton", baton_cluster="a", instance="c0"}', values: '0x6'}
      - {series: 'role{baton_cluster="b", instance="c0"}', values: '3x6'}
    promql_expr_test:
      - {expr: 'count by (baton_cluster) (ALERTS{alertname="BatonControllersWithoutLeader"})', eval_time: 1m, exp_samples: [{labels: '{baton_cluster="a"}', value: 1}]}

  - name: Prometheus has lost all targets
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="BatonControllersWithoutLeader", alertstate="firing"})', eval_time: 1m, exp_samples: [{value: 1}]}

  - name: a new group has dead letters before Prometheus sees it
    interval: 10s
    input_series:
      - {series: 'rocketmq_send_to_dlq_messages_total{instance="broker", consumer_group="g"}', values: '_x6 12x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="BatonDeadLetters", alertstate="firing"})', eval_time: 3m, exp_samples: [{value: 1}]}

  - name: a group keeps the log, an operator moves another, and a third misses expired messages
    interval: 10s
    input_series:
      - {series: 'baton_unread_kept_bytes{instance="master", consumer_group="g", topic="t"}', values: '_x6 1000x30'}
      - {series: 'baton_unread_kept_bytes{instance="slave", consumer_group="g", topic="t"}', values: '_x6 1000x30'}
      - {series: 'baton_skipped_messages_total{instance="master", reason="reset"}', values: '0x6 12x30'}
      - {series: 'baton_skipped_messages_total{instance="master", reason="expired"}', values: '0x6 12x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="BatonGroupKeepsDisk", alertstate="firing"})', eval_time: 3m, exp_samples: [{value: 1}]}
      - {expr: 'count by (reason) (ALERTS{alertname="BatonMessagesSkipped"})', eval_time: 3m, exp_samples: [{labels: '{reason="expired"}', value: 1}]}

  - name: one controller of three votes, and one that is cut off is not asked
    interval: 10s
    input_series:
      - {series: 'role{instance="c0"}', values: '3x80'}
      - {series: 'baton_raft_configured_controllers{instance="c0"}', values: '3x80'}
      - {series: 'baton_raft_voters{instance="c0"}', values: '1x40 3x40'}
      - {series: 'role{instance="c1"}', values: '1x80'}
      - {series: 'baton_raft_configured_controllers{instance="c1"}', values: '3x80'}
      - {series: 'baton_raft_voters{instance="c1"}', values: '2x80'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="BatonControllersMissing", alertstate="firing"})', eval_time: 6m, exp_samples: [{value: 1}]}
    alert_rule_test:
      - {eval_time: 10m, alertname: BatonControllersMissing}

  - name: a master and a nameserver say that a set is read-only; a slave's permission does not matter
    interval: 10s
    input_series:
      - {series: 'rocketmq_broker_permission{instance="read-only"}', values: '4x40'}
      - {series: 'baton_role{instance="read-only", role="master"}', values: '1x40'}
      - {series: 'rocketmq_broker_permission{instance="writable"}', values: '6x40'}
      - {series: 'baton_role{instance="writable", role="master"}', values: '1x40'}
      - {series: 'rocketmq_broker_permission{instance="slave"}', values: '4x40'}
      - {series: 'baton_role{instance="slave", role="master"}', values: '0x40'}
      - {series: 'baton_namesrv_broker_sets_read_only{instance="n0"}', values: '1x40'}
      - {series: 'baton_namesrv_broker_sets_read_only{instance="n1"}', values: '0x40'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="BatonSetReadOnly", alertstate="firing"})', eval_time: 6m, exp_samples: [{value: 2}]}

  - name: new controllers go on 1,000 epochs later; a broker that restarts knows no epoch at first
    interval: 10m
    input_series:
      - {series: 'baton_master_epoch{instance="b0", node_type="broker"}', values: '4x12 1005x12'}
      - {series: 'baton_master_epoch{instance="b1", node_type="broker"}', values: '2007x12 0 2008x11'}
    promql_expr_test:
      - {expr: 'count by (instance) (ALERTS{alertname="BatonControllersLostMetadata"})', eval_time: 150m, exp_samples: [{labels: '{instance="b0"}', value: 1}]}

  - name: without controllers a dead master pages, also when its set has left the nameserver
    interval: 1m
    input_series:
      - {series: 'up{job="baton", instance="fixed"}', values: '1 0x20'}
      - {series: 'baton_role{instance="fixed", role="master"}', values: '1 stale'}
      - {series: 'baton_has_controllers{instance="fixed"}', values: '0 stale'}
      - {series: 'up{job="baton", instance="replaced"}', values: '1 0x20'}
      - {series: 'baton_role{instance="replaced", role="master"}', values: '1 stale'}
      - {series: 'baton_has_controllers{instance="replaced"}', values: '1 stale'}
      - {series: 'baton_namesrv_broker_sets_without_master{instance="n0"}', values: '1x5 0x15'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="BatonMasterNotRegistered", alertstate="firing"})', eval_time: 4m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonFixedMasterDown", alertstate="firing"})', eval_time: 15m, exp_samples: [{value: 1}]}

  - name: figures stay at their limits for ten minutes, and then pass them
    interval: 1m
    input_series:
      - {series: 'role{instance="a"}', values: '3x260'}
      - {series: 'baton_raft_follower_heard{instance="a"}', values: '1x9 0x250'}
      - {series: 'baton_broker_sets_below_min_in_sync{instance="a"}', values: '0x9 1x250'}
      - {series: 'baton_replica_lag_seconds{instance="a"}', values: '30x9 31x250'}
      - {series: 'baton_replica_spare{instance="a", cause="disk"}', values: '_x10 1x250'}
      - {series: 'baton_replica_spare{instance="a", cause="zone"}', values: '1x260'}
      - {series: 'baton_sync_state_set_in_one_zone{instance="a"}', values: '0x9 1x250'}
      - {series: 'baton_broker_sets_flapping{instance="a"}', values: '0x9 1x250'}
      - {series: 'baton_unclean_elections_total{instance="a"}', values: '0x9 1x250'}
      - {series: 'baton_replicas_drained{instance="a"}', values: '0x9 1x250'}
      - {series: 'baton_broker_sets_paused{instance="a"}', values: '0x9 1x250'}
      - {series: 'baton_slave_copies_nothing{instance="a"}', values: '0x9 1x250'}
      - {series: 'baton_disk_probe_age_seconds{instance="a"}', values: '5x9 6x250'}
      - {series: 'baton_damaged_places{instance="a", state="lost"}', values: '0x9 1x250'}
      - {series: 'baton_corrected_queue_entries{instance="a"}', values: '0x9 1x250'}
      - {series: 'baton_scrub_age_seconds{instance="a"}', values: '259200x9 259201x250'}
      - {series: 'baton_archive_behind_seconds{instance="a"}', values: '300x9 301x250'}
      - {series: 'baton_disk_used_ratio{instance="a"}', values: '0.85x9 0.86x250'}
      - {series: 'rocketmq_consumer_lag_latency_milliseconds{instance="a", is_system="false"}', values: '600000x9 600001x250'}
      - {series: 'baton_groups_with_same_client_ids{instance="a"}', values: '0x9 1x250'}
      - {series: 'baton_table_frame_ratio{instance="a"}', values: '0.5x9 0.6x250'}
    promql_expr_test:
      - {expr: 'count(ALERTS)', eval_time: 9m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="BatonControllerDown", alertstate="firing"})', eval_time: 11m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonBelowMinInSync", alertstate="firing"})', eval_time: 11m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonReplicaLags", alertstate="firing"})', eval_time: 15m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonReplicaSlow", alertstate="firing"})', eval_time: 15m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonSetInOneZone", alertstate="firing"})', eval_time: 15m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonMasterFlaps", alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonUncleanElection", alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonDrainForgotten", alertstate="firing"})', eval_time: 250m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonPauseForgotten", alertstate="firing"})', eval_time: 70m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonSlaveCopiesNothing", alertstate="firing"})', eval_time: 15m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonDiskHangs", alertstate="firing"})', eval_time: 11m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonLogDamaged", alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonQueuesCorrected", alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonScrubOverdue", alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonArchiveBehind", alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonDiskFull", alertstate="firing"})', eval_time: 25m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonConsumerBehind", alertstate="firing"})', eval_time: 15m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonConsumersDisagree", alertstate="firing"})', eval_time: 25m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonTableTooLarge", alertstate="firing"})', eval_time: 70m, exp_samples: [{value: 1}]}

  - name: one certificate has 14 days and five minutes left, one has a year, and one has expired
    interval: 1m
    input_series:
      - {series: 'baton_certificate_expiry_timestamp_seconds{instance="soon"}', values: '1209900x10'}
      - {series: 'baton_certificate_expiry_timestamp_seconds{instance="later"}', values: '31536000x10'}
      - {series: 'baton_certificate_expiry_timestamp_seconds{instance="expired"}', values: '1x10'}
    promql_expr_test:
      - {expr: 'count by (instance) (ALERTS{alertname="BatonCertificateExpires", alertstate="firing"})', eval_time: 5m, exp_samples: [{labels: '{instance="expired"}', value: 1}]}
      - {expr: 'count(ALERTS{alertname="BatonCertificateExpires", alertstate="firing"})', eval_time: 6m, exp_samples: [{value: 2}]}
