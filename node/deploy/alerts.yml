# Prometheus alerting rules for any number of clusters whose scrape job is named "seedlog".
#
# An alert about one node has that target's labels. An alert about a cluster has the labels that its targets share, and its cluster_id.
# A runbook is a page in Seedlog's repository.
groups:
  - name: seedlog
    rules:
      - alert: SeedlogNodeDown
        expr: up{job="seedlog"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          description: Prometheus cannot scrape this node. Read its log, and start it.
          runbook: book/src/operations/alerts.md#nodes-and-partitions
      - alert: SeedlogBrokerFenced
        expr: >-
          max without (instance, pod) (seedlog_cluster_broker_fenced
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          description: The controller has fenced a broker, which therefore leads no partition. Start it, or reconnect it to the controllers.
          runbook: book/src/operations/alerts.md#nodes-and-partitions
      - alert: SeedlogNoQuorumLeader
        expr: >-
          max without (instance, pod) (seedlog_quorum_leader
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == -1
        for: 1m
        labels: {severity: critical}
        annotations:
          description: No node knows a quorum leader, so partitions cannot fail over and metadata cannot change. Start or reconnect a majority of the voters.
          runbook: book/src/operations/alerts.md#nodes-and-partitions
      - alert: SeedlogQuorumUnreachable
        expr: seedlog_condition{kind="quorum_lost"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          description: This node has no contact with a quorum leader, and goes by the metadata that it last knew. Check the voters, and the network to them.
          runbook: book/src/operations/alerts.md#nodes-and-partitions
      - alert: SeedlogOfflinePartitions
        expr: >-
          max without (instance, pod) (seedlog_cluster_offline_partitions
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          description: Some partitions have no leader, so clients can neither read nor write them. Start the brokers of their replicas. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#nodes-and-partitions
      - alert: SeedlogUnderMinIsr
        expr: >-
          max without (instance, pod) (seedlog_cluster_under_min_isr_partitions
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          description: Some partitions have too few in-sync replicas, and reject writes with acks=all. Bring a replica back. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#nodes-and-partitions
      - alert: SeedlogUnderReplicated
        expr: >-
          max without (instance, pod) (seedlog_cluster_under_replicated_partitions
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          description: A replica is outside its ISR. Stop no other node. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#nodes-and-partitions
      - alert: SeedlogDiskStalled
        expr: seedlog_disk_stalled == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          description: This node's disk has stopped completing operations. Fix or replace it.
          runbook: book/src/operations/alerts.md#nodes-and-partitions
      - alert: SeedlogInternalTopicsNotGrown
        expr: >-
          max without (instance, pod) (seedlog_cluster_internal_partitions_to_grow
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          description: The internal topics have fewer replicas than configured. Run seedlog cluster rebalance.
          runbook: book/src/operations/alerts.md#nodes-and-partitions
      - alert: SeedlogScrubFailed
        expr: increase(seedlog_scrub_failures_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          description: The scrub has found a corrupt segment on this node. Check the disk, and that the replica was repaired.
          runbook: book/src/operations/alerts.md#nodes-and-partitions
      - alert: SeedlogDiskAlmostFull
        expr: seedlog_disk_usable_bytes / seedlog_disk_total_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          description: Less than a tenth of this node's disk is free. Add space, or shorten retention. Never remove segment files.
          runbook: book/src/operations/alerts.md#nodes-and-partitions
      - alert: SeedlogDiskFilling
        expr: seedlog_condition{kind="disk_filling"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          description: At the present rate, this node's disk is full within hours. Find the busiest topics with seedlog top, then add space, shorten retention or set a quota.
          runbook: book/src/operations/alerts.md#nodes-and-partitions
      - alert: SeedlogCertificateExpiring
        expr: seedlog_condition{kind="certificate_expiring"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          description: A certificate in this node's key store or trust store expires soon, or has expired. Replace it. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#nodes-and-partitions
      - alert: SeedlogScrapeWithoutLogin
        # A node without replicas, such as a controller, has no such metrics.
        expr: seedlog_names_hidden == 1 and seedlog_replicas > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          description: Prometheus gets no metrics of topics, groups and links, so SeedlogGroupLagging, SeedlogUploadLagGrowing and SeedlogMirrorBehind cannot fire. Give it a login with Describe on the cluster.
          runbook: book/src/operations/alerts.md#clients
      - alert: SeedlogGroupLagging
        expr: >-
          sum without (instance, pod, topic, partition) (seedlog_group_lag
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) > 10000
        for: 10m
        labels: {severity: warning}
        annotations:
          description: A group is over 10,000 records behind. Check its members with seedlog group describe.
          runbook: book/src/operations/alerts.md#clients
      - alert: SeedlogGroupNearRetention
        expr: >-
          max without (instance, pod) (seedlog_group_expiring_records
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          description: Records that a group has not read are in the last fifth of their retention time. Let the group catch up, or raise retention.ms.
          runbook: book/src/operations/alerts.md#clients
      - alert: SeedlogGroupOvertaken
        expr: >-
          max without (instance, pod) (seedlog_group_lost_records
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          description: Records were deleted before a group read them. Run seedlog group describe to see how many. If nobody uses the group, delete it.
          runbook: book/src/operations/alerts.md#clients
      - alert: SeedlogNearLimit
        expr: seedlog_resource_used / seedlog_resource_limit > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          description: A resource of this node is at over 80 % of its limit. Stop the client that leaks it, or raise the limit.
          runbook: book/src/operations/alerts.md#clients
      - alert: SeedlogBudgetFull
        expr: >-
          max without (instance, pod) (seedlog_condition{kind="budget_full"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          description: Clients wait for over 10 s because a part of a broker's memory budget is full. Raise seedlog.memory.budget.bytes. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#clients
      - alert: SeedlogTruncationRejected
        expr: >-
          max without (instance, pod) (seedlog_condition{kind="truncation_rejected"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          description: A follower has committed records that its leader lacks. Do not wipe it. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#nodes-and-partitions
      - alert: SeedlogTransactionHanging
        expr: >-
          max without (instance, pod) (seedlog_condition{kind="transaction_hanging"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          description: A transaction that no coordinator ends holds back read_committed consumers. Abort it. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#clients
      - alert: SeedlogDenyIneffective
        expr: >-
          max without (instance, pod) (seedlog_condition{kind="deny_ineffective"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          description: A stored DENY ACL denies nothing. Replace it. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#clients
      - alert: SeedlogReleaseTooOld
        expr: >-
          max without (instance, pod) (seedlog_condition{kind="release_too_old"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          description: A node is older than the previous release, and gets no metadata. Upgrade it. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#clients
      - alert: SeedlogDefaultsDiffer
        expr: >-
          max without (instance, pod) (seedlog_condition{kind="defaults_differ"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          description: Brokers differ in a default, so the value that keeps more applies. Give all brokers the same value. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#nodes-and-partitions
      - alert: SeedlogClockWrong
        expr: >-
          max without (instance, pod) (seedlog_condition{kind=~"clock|clock_jumped"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          description: A wall clock has jumped or differs from the majority. Correct it. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#nodes-and-partitions
      - alert: SeedlogStoreFailing
        expr: >-
          max without (instance, pod) (seedlog_condition{kind="store_failed"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          description: Requests to the object store fail, so disks fill. Check the store, its URL, endpoint and credentials. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#tiered-storage
      - alert: SeedlogStoreDiffers
        expr: >-
          max without (instance, pod) (seedlog_condition{kind="store_differs"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          description: A broker's object store is not the cluster's, so its disk fills. Give all brokers the same store. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#tiered-storage
      - alert: SeedlogStoreNotOwned
        expr: >-
          max without (instance, pod) (seedlog_condition{kind="store_not_owned"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          description: A restored or copied cluster only reads the object store. Stop it, or take the store over if the original is gone. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#tiered-storage
      - alert: SeedlogDiskFull
        expr: >-
          max without (instance, pod) (seedlog_condition{kind="disk_full"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          description: A broker's disk is full, so its replicas cannot append records. Add space, or shorten retention. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#nodes-and-partitions
      - alert: SeedlogNamesCollide
        expr: >-
          max without (instance, pod) (seedlog_condition{kind="names_collide"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          description: A replica is offline because two topic names differ only in case. Delete one topic, or reassign its replicas. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#nodes-and-partitions
      - alert: SeedlogFollowerSlow
        expr: >-
          max without (instance, pod) (seedlog_slow_follower
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          description: A follower is much slower than the others, and is left out of ISRs. Check its CPU, disk and network. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#nodes-and-partitions
      - alert: SeedlogObjectsMissing
        expr: >-
          max without (instance, pod) (seedlog_condition{kind="objects_missing"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          description: Committed objects are missing or corrupt. Restore them, and check the bucket's lifecycle rules. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#tiered-storage
      - alert: SeedlogUploadLagGrowing
        # The lag rises and falls with each upload, so compare whole windows.
        expr: >-
          max without (instance, pod) (min_over_time(seedlog_remote_upload_lag_records[30m])
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info)
          > max without (instance, pod) (max_over_time(seedlog_remote_upload_lag_records[30m] offset 1h)
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info)
        for: 90m
        labels: {severity: warning}
        annotations:
          description: Uploads fall behind, so disks fill and a restore would lose more. Check the store, the upload quota, remote.log.copy.disable and open transactions.
          runbook: book/src/operations/alerts.md#tiered-storage
      - alert: SeedlogRemoteSegmentsNearLimit
        expr: >-
          max without (instance, pod) (seedlog_remote_segments / seedlog_remote_segments_limit
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          description: Uploads stop at the limit of remote segments, and then disks fill. Shorten the retention of tiered topics.
          runbook: book/src/operations/alerts.md#tiered-storage
      - alert: SeedlogRestoreUnfinished
        expr: >-
          max without (instance, pod) (seedlog_condition{kind="restore_unfinished"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          description: A restored cluster still needs the old cluster's objects. Copy them with seedlog recover --from-remote. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#tiered-storage
      - alert: SeedlogDeadLettersBlocked
        expr: >-
          max without (instance, pod) (seedlog_condition{kind="dead_letters_blocked"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          description: A share group cannot write its dead letters, so its deliveries stop. Fix or unset its dead-letter topic. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#clients
      - alert: SeedlogTooFewVoters
        expr: >-
          max without (instance, pod) (seedlog_condition{kind="too_few_voters"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          description: Listed controllers do not vote, so the quorum survives fewer failures than its settings suggest. Add them to the voter set. Run seedlog cluster status for details.
          runbook: book/src/operations/alerts.md#nodes-and-partitions
      - alert: SeedlogMirrorFailed
        expr: >-
          max without (instance, pod) (seedlog_condition{kind="mirror_failed"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          description: A mirror partition no longer follows its source, and keeps its records. Run seedlog link status for details.
          runbook: book/src/operations/alerts.md#links
      - alert: SeedlogLinkSourceUnreachable
        expr: >-
          max without (instance, pod) (seedlog_condition{kind="source_unreachable"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          description: A link cannot use its source. Check the source, and the link's file. Run seedlog link status for details.
          runbook: book/src/operations/alerts.md#links
      - alert: SeedlogLinkPaused
        expr: >-
          max without (instance, pod) (seedlog_condition{kind="link_paused"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          description: A link is paused, so its mirrors fall behind. Run seedlog link status for details.
          runbook: book/src/operations/alerts.md#links
      - alert: SeedlogLinkSourceWritten
        expr: >-
          max without (instance, pod) (seedlog_condition{kind="source_written"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          description: Clients use a link's source after the cutover, and their records are not copied. Stop them. Run seedlog link status for details.
          runbook: book/src/operations/alerts.md#links
      - alert: SeedlogLinkIncomplete
        expr: >-
          max without (instance, pod) (seedlog_condition{kind="link_incomplete"}
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          description: A link lacks a topic or records of its source, or a group has other offsets here. Run seedlog link status for details.
          runbook: book/src/operations/alerts.md#links
      - alert: SeedlogMirrorBehind
        expr: >-
          max without (instance, pod, topic, partition) ((seedlog_mirror_behind_seconds or seedlog_link_group_offsets_age_seconds)
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info) > 300
          or count without (instance, pod, topic, partition, state, cause) ((seedlog_mirror_state{state="mirroring"} unless ignoring (state, cause) seedlog_mirror_lag)
          * on (job, instance, namespace, cluster) group_left (cluster_id) seedlog_node_info)
        for: 5m
        labels: {severity: warning}
        annotations:
          description: A link's records or group offsets are minutes old, or its lag is unknown, so a failover would lose or repeat more. Run seedlog link status for details.
          runbook: book/src/operations/alerts.md#links
