# Alerts for a Baton cluster. In prometheus.yml:
#
#   rule_files: [baton.rules.yml]
#   scrape_configs:
#     - job_name: baton
#       static_configs:
#         - targets: ['10.0.0.1:9878', '10.0.0.1:9876', '10.0.0.1:10911']   # each controller, nameserver, broker and proxy
#           labels: {baton_cluster: shop}                                    # needed if Prometheus watches several clusters
#
# The servers need Prometheus' address in their `trustedNetworks`. If they demand TLS, as after `baton init`, the job also
# needs `scheme: https` and `tls_config: {ca_file: ca.pem}`.
#
# Each rule keeps clusters apart by `baton_cluster`, which the Helm chart sets by itself. The servers' own label `cluster`
# would not do: controllers and nameservers have none, and many clusters are called DefaultCluster.
#
# severity "page": somebody suffers or is about to; "ticket": look at it on the next working day. docs/OBSERVABILITY.md explains each metric.
#
# A controller that is cut off shows an old state of the broker sets. So these rules ask the controllers' leader (`role == 3`).
# A cluster without controllers needs no rule before BatonProcessDown.

groups:
  - name: baton
    rules:
      - alert: BatonSetWithoutMaster
        expr: max by (baton_cluster) (baton_broker_sets_without_master and on (baton_cluster, instance) role == 3) > 0
        for: 10s
        labels: {severity: page}
        annotations:
          summary: Nobody can write to a broker set.
          action: "`mqadmin explain -a CONTROLLERS -b BROKER_SET` says why; the controllers' page names the set."

      - alert: BatonControllersWithoutLeader
        # The last line holds when Prometheus has lost all targets.
        expr: >-
          (sum by (baton_cluster) (role == bool 3) or 0 * count by (baton_cluster) (up{job="baton"} or baton_has_controllers)) != 1
          unless (max by (baton_cluster) (baton_has_controllers) == 0 unless count by (baton_cluster) (role))
          or absent(role or up{job="baton"} or baton_has_controllers)
        for: 10s
        labels: {severity: page}
        annotations:
          summary: The controllers have no leader, so that no dead master is replaced. Sets with a dead slave acknowledge no sends.
          action: Start the controllers that are down. Each broker's log names them. If most are lost, see docs/CONTROLLER.md.

      - alert: BatonControllerDown
        expr: min by (baton_cluster) (baton_raft_follower_heard) == 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: A controller is down. If one more goes, no dead master is replaced.
          action: Start it again, or replace it as docs/CONTROLLER.md says.

      - alert: BatonControllersMissing
        expr: max by (baton_cluster) (baton_raft_configured_controllers - baton_raft_voters and on (baton_cluster, instance) role == 3) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: Fewer controllers vote than the leader's file names. One failure may end all failover.
          action: "`mqadmin listControllers` shows the members, `addController` adds one. Take a removed one out of the files."

      - alert: BatonReplicaDead
        expr: max by (baton_cluster, broker_set) (baton_replicas - active_broker_num and on (baton_cluster, instance) role == 3) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "A replica of {{ $labels.broker_set }} is dead: its messages have one copy less."
          action: Start it again, or take it out with `mqadmin removeBroker`.

      - alert: BatonBelowMinInSync
        expr: max by (baton_cluster) (baton_broker_sets_below_min_in_sync and on (baton_cluster, instance) role == 3) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: A broker set has fewer replicas in sync than minInSyncReplicas, and refuses writes.
          action: "`mqadmin getSyncStateSet -a CONTROLLERS -b BROKER_SET` shows who is missing."

      - alert: BatonReplicaLags
        expr: max by (baton_cluster, broker_set, broker_id) (baton_replica_lag_seconds and on (baton_cluster, instance) role == 3) > 30
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Replica {{ $labels.broker_id }} of {{ $labels.broker_set }} is {{ $value }} s behind and protects nothing."
          action: Look at its disk and its network.

      # A replica in a far zone is a spare by design.
      - alert: BatonReplicaSlow
        expr: max by (baton_cluster, broker_set, broker_id, cause) (baton_replica_spare{cause!="zone"} and on (baton_cluster, instance) role == 3) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Replica {{ $labels.broker_id }} of {{ $labels.broker_set }} is slow ({{ $labels.cause }}): no send waits for it, and it cannot take over at once."
          action: "`mqadmin doctor` says what is slow about it."

      - alert: BatonSetInOneZone
        expr: max by (baton_cluster, broker_set) (baton_sync_state_set_in_one_zone and on (baton_cluster, instance) role == 3) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "All replicas of {{ $labels.broker_set }} that are in sync share one zone: its loss would lose messages."
          action: Bring a replica of another zone back.

      - alert: BatonMasterFlaps
        expr: max by (baton_cluster) (baton_broker_sets_flapping and on (baton_cluster, instance) role == 3) > 0
        labels: {severity: page}
        annotations:
          summary: The master of a broker set dies again and again; its next death waits some minutes.
          action: "`mqadmin history -a CONTROLLERS -b BROKER_SET` shows the deaths; the brokers' logs say why."

      - alert: BatonUncleanElection
        expr: increase(baton_unclean_elections_total[1h]) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.broker_set }} has a master from outside its SyncStateSet: acknowledged messages may be gone."
          action: "`mqadmin explain -a CONTROLLERS -b BROKER_SET` says what happened."

      - alert: BatonControllersLostMetadata
        # Such controllers go on 1,000 epochs later.
        expr: max_over_time(baton_master_epoch{node_type="broker"}[1h]) - max_over_time(baton_master_epoch[1h] offset 1h) >= 1000
        labels: {severity: page}
        annotations:
          summary: "The controllers had lost the metadata of the set of {{ $labels.instance }}: acknowledged messages may be gone."
          action: "`mqadmin truncatedMessages -c CLUSTER` lists what replicas have cut, and can send it again."

      - alert: BatonDrainForgotten
        expr: max by (baton_cluster, broker_set) (baton_replicas_drained and on (baton_cluster, instance) role == 3) > 0
        for: 4h
        labels: {severity: ticket}
        annotations:
          summary: "A replica of {{ $labels.broker_set }} has been drained for hours, and cannot be master."
          action: "`mqadmin undrain` when the work on its host is done."

      - alert: BatonPauseForgotten
        expr: max by (baton_cluster) (baton_broker_sets_paused and on (baton_cluster, instance) role == 3) > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "Automatic elections have been paused for an hour: a dead master stays without successor."
          action: "`mqadmin resume` when the work is done."

      - alert: BatonProcessDown
        expr: up{job="baton"} == 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} does not answer: its process is down or hangs, or the network is cut."
          action: Start it again; its log says why it ended. docs/LOST-DISK.md has the steps for a machine that is lost.

      - alert: BatonCertificateExpires
        expr: baton_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within 14 days, or has expired. Clients that verify it then cannot connect."
          action: "`mqadmin doctor` names the server. Replace the certificate or the authority as docs/SECURITY.md says."

      - alert: BatonProxyWithoutMaster
        expr: baton_proxy_reaches_master == 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "The clients of the proxy {{ $labels.instance }} cannot write to {{ $labels.broker_set }}."
          action: If the set has a master, check the network between it and the proxy. The proxy's log names the addresses.

      - alert: BatonSlaveCopiesNothing
        expr: baton_slave_copies_nothing == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The slave {{ $labels.instance }} does not copy its master's log: new messages have one copy less."
          action: "`mqadmin haStatus -b SLAVE` and the slave's log say why."

      - alert: BatonMasterNotRegistered
        expr: baton_namesrv_broker_sets_without_master > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "Clients of {{ $labels.instance }} find no master of a broker set."
          action: "`mqadmin clusterList` shows the set. If its master runs, check its `namesrvAddr` and its log."

      - alert: BatonFixedMasterDown
        expr: >-
          up == 0
          and on (baton_cluster, instance) last_over_time(baton_role{role="master"}[1d]) == 1
          and on (baton_cluster, instance) last_over_time(baton_has_controllers[1d]) == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "The master {{ $labels.instance }} is down, and no controllers replace it."
          action: Start it again, or make its slave the master (docs/DEPLOYMENT.md).

      - alert: BatonSetReadOnly
        expr: (rocketmq_broker_permission % 4 < 2 and on (baton_cluster, instance) baton_role{role="master"} == 1) or baton_namesrv_broker_sets_read_only > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "A broker set is read-only according to {{ $labels.instance }}: it takes no messages."
          action: "Set brokerPermission=6 with `mqadmin updateBrokerConfig`, or undo `wipeWritePerm` with `addWritePerm`."

      - alert: BatonDiskHangs
        expr: baton_disk_probe_age_seconds > 5
        for: 10s
        labels: {severity: page}
        annotations:
          summary: "The disk of {{ $labels.instance }} takes no writes."
          action: Look at the disk. A master with such a disk is replaced.

      - alert: BatonLogDamaged
        expr: sum without (state) (baton_damaged_places) > 0
        labels: {severity: ticket}
        annotations:
          summary: "The disk of {{ $labels.instance }} has lost or changed messages since the start."
          action: The log of this broker names file and offset, and tells whether another replica had them. Replace the disk.

      - alert: BatonQueuesCorrected
        expr: baton_corrected_queue_entries > 0
        labels: {severity: ticket}
        annotations:
          summary: "The disk of {{ $labels.instance }} has changed entries of consume queues since the start."
          action: The broker has written them again from its log. Replace the disk.

      - alert: BatonScrubOverdue
        expr: baton_scrub_age_seconds > 3 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "The log of {{ $labels.instance }} has not been verified for three days."
          action: "`mqadmin scrub -b BROKER -s` shows how far the pass is. Raise scrubBytesPerSecond, or lower scrubIntervalHours."

      - alert: BatonArchiveBehind
        expr: baton_archive_behind_seconds > 300
        labels: {severity: page}
        annotations:
          summary: "A restore of the set of {{ $labels.instance }} would lack more than five minutes."
          action: "`mqadmin archiveStatus -b BROKER` says why. Until the archive has caught up, the master keeps its expired files."

      - alert: BatonDiskFull
        expr: baton_disk_used_ratio > 0.85
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full, although expired messages are deleted from 75 % on."
          action: "Make room, or lower fileReservedTime. `mqadmin doctor` names a group that keeps the log. From 90 % on the broker refuses sends."

      - alert: BatonGroupKeepsDisk
        expr: max by (baton_cluster, consumer_group, topic) (baton_unread_kept_bytes) > 0
        labels: {severity: ticket}
        annotations:
          summary: "Group {{ $labels.consumer_group }} is far behind in {{ $labels.topic }}. No file expires before it has read on, and a full disk refuses all sends."
          action: "Let it consume. Or give its messages up with `mqadmin skipAccumulatedMessage -g GROUP -t TOPIC`, or for good with `mqadmin deleteConsumerOffset -g GROUP -t TOPIC`."

      - alert: BatonMessagesSkipped
        expr: increase(baton_skipped_messages_total{reason=~"expired|lost"}[1h]) > 0
        labels: {severity: page}
        annotations:
          summary: "A group at {{ $labels.instance }} was moved past messages that it had not read, because they were {{ $labels.reason }}."
          action: "`mqadmin doctor` names the group and the topic, and the broker's log the queues and offsets."

      - alert: BatonConsumerBehind
        expr: max by (baton_cluster, consumer_group, topic) (rocketmq_consumer_lag_latency_milliseconds{is_system="false"}) > 600000
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Group {{ $labels.consumer_group }} has messages of {{ $labels.topic }} waiting for more than ten minutes."
          action: "`mqadmin explainConsumer -g GROUP -t TOPIC` says why. If nobody uses the group any more, `mqadmin deleteSubGroup -c CLUSTER -g GROUP -r true` deletes it and its offsets."

      - alert: BatonConsumersDisagree
        expr: baton_groups_with_different_subscriptions > 0 or baton_groups_with_same_client_ids > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "Consumers of one group at {{ $labels.instance }} subscribe to different things or share a client id, so some of its queues stand still."
          action: "`consumerConflicts` in the broker's /status.json names the group. `mqadmin explainConsumer -g GROUP -t TOPIC` names its members and the cure."

      - alert: BatonDeadLetters
        # A group's first sample may count dead letters already, and is no increase.
        expr: increase(rocketmq_send_to_dlq_messages_total[1h]) > 0 or (rocketmq_send_to_dlq_messages_total > 0 unless rocketmq_send_to_dlq_messages_total offset 1h)
        labels: {severity: ticket}
        annotations:
          summary: "Group {{ $labels.consumer_group }} failed to consume messages too often; they are not delivered any more."
          action: "`mqadmin consumeMessage -t %DLQ%GROUP` shows them."

      - alert: BatonTableTooLarge
        expr: baton_table_frame_ratio > 0.5
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "The table {{ $labels.table }} of {{ $labels.instance }} fills half of the largest answer."
          action: Delete topics and groups that are not used. Fixed slaves and RocketMQ's programs get no larger table.
