# Prometheus alerting rules for one cluster whose scrape job is named "seedlog".
groups:
  - name: seedlog
    rules:
      - alert: SeedlogNodeDown
        expr: up{job="seedlog"} == 0
        for: 1m
      - alert: SeedlogBrokerFenced
        expr: max by (broker) (seedlog_cluster_broker_fenced) == 1
        for: 1m
      - alert: SeedlogNoQuorumLeader
        expr: max(seedlog_quorum_is_leader) == 0
        for: 1m
      - alert: SeedlogQuorumUnreachable
        expr: seedlog_condition{kind="quorum_lost"} == 1
        for: 1m
        annotations:
          description: This node has no contact with a quorum leader, and goes by the metadata that it last knew. Check the voters, and the network to them.
      - alert: SeedlogOfflinePartitions
        expr: max(seedlog_cluster_offline_partitions) > 0
        for: 1m
      - alert: SeedlogUnderMinIsr
        expr: max(seedlog_cluster_under_min_isr_partitions) > 0
        for: 1m
      - alert: SeedlogUnderReplicated
        expr: max(seedlog_cluster_under_replicated_partitions) > 0
        for: 10m
      - alert: SeedlogDiskStalled
        expr: seedlog_disk_stalled == 1
        for: 1m
      - alert: SeedlogInternalTopicsNotGrown
        expr: max(seedlog_cluster_internal_partitions_to_grow) > 0
        for: 10m
      - alert: SeedlogScrubFailed
        expr: increase(seedlog_scrub_failures_total[1h]) > 0
      - alert: SeedlogDiskAlmostFull
        expr: seedlog_disk_usable_bytes / seedlog_disk_total_bytes < 0.1
        for: 5m
      - alert: SeedlogScrapeWithoutLogin
        # A node without replicas, such as a controller, has no such metrics.
        expr: seedlog_names_hidden == 1 and seedlog_replicas > 0
        for: 15m
        annotations:
          description: Prometheus gets no metrics of topics, groups and links, so SeedlogGroupLagging, SeedlogUploadLagGrowing and SeedlogMirrorBehind cannot fire. Give it a login with Describe on the cluster.
      - alert: SeedlogGroupLagging
        expr: sum by (group) (seedlog_group_lag) > 10000
        for: 10m
      - alert: SeedlogNearLimit
        expr: seedlog_resource_used / seedlog_resource_limit > 0.8
        for: 10m
      - alert: SeedlogBudgetFull
        expr: max(seedlog_condition{kind="budget_full"}) == 1
        for: 10m
        annotations:
          description: Clients wait for over 10 s because a part of a broker's memory budget is full. Raise seedlog.memory.budget.bytes. Run seedlog cluster status for details.
      - alert: SeedlogTruncationRejected
        expr: max(seedlog_condition{kind="truncation_rejected"}) == 1
        for: 1m
        annotations:
          description: A follower has committed records that its leader lacks. Do not wipe it. Run seedlog cluster status for details.
      - alert: SeedlogTransactionHanging
        expr: max(seedlog_condition{kind="transaction_hanging"}) == 1
        for: 1m
        annotations:
          description: A transaction that no coordinator ends holds back read_committed consumers. Abort it. Run seedlog cluster status for details.
      - alert: SeedlogDenyIneffective
        expr: max(seedlog_condition{kind="deny_ineffective"}) == 1
        for: 1m
        annotations:
          description: A stored DENY ACL denies nothing. Replace it. Run seedlog cluster status for details.
      - alert: SeedlogReleaseTooOld
        expr: max(seedlog_condition{kind="release_too_old"}) == 1
        for: 1m
        annotations:
          description: A node is older than the previous release, and gets no metadata. Upgrade it. Run seedlog cluster status for details.
      - alert: SeedlogDefaultsDiffer
        expr: max(seedlog_condition{kind="defaults_differ"}) == 1
        for: 30m
        annotations:
          description: Brokers differ in a default, so the value that keeps more applies. Give all brokers the same value. Run seedlog cluster status for details.
      - alert: SeedlogClockWrong
        expr: max(seedlog_condition{kind=~"clock|clock_jumped"}) == 1
        for: 1m
        annotations:
          description: A wall clock has jumped or differs from the majority. Correct it. Run seedlog cluster status for details.
      - alert: SeedlogStoreFailing
        expr: max(seedlog_condition{kind="store_failed"}) == 1
        for: 5m
        annotations:
          description: Requests to the object store fail, so disks fill. Check the store, its URL, endpoint and credentials. Run seedlog cluster status for details.
      - alert: SeedlogStoreDiffers
        expr: max(seedlog_condition{kind="store_differs"}) == 1
        for: 1m
        annotations:
          description: A broker's object store is not the cluster's, so its disk fills. Give all brokers the same store. Run seedlog cluster status for details.
      - alert: SeedlogStoreNotOwned
        expr: max(seedlog_condition{kind="store_not_owned"}) == 1
        for: 1m
        annotations:
          description: A restored or copied cluster only reads the object store. Stop it, or take the store over if the original is gone. Run seedlog cluster status for details.
      - alert: SeedlogDiskFull
        expr: max(seedlog_condition{kind="disk_full"}) == 1
        for: 1m
        annotations:
          description: A broker's disk is full, so its replicas cannot append records. Add space, or shorten retention. Run seedlog cluster status for details.
      - alert: SeedlogNamesCollide
        expr: max(seedlog_condition{kind="names_collide"}) == 1
        for: 1m
        annotations:
          description: A replica is offline because two topic names differ only in case. Delete one topic, or reassign its replicas. Run seedlog cluster status for details.
      - alert: SeedlogFollowerSlow
        expr: max by (follower) (seedlog_slow_follower) == 1
        for: 5m
        annotations:
          description: A follower is much slower than the others, and is left out of ISRs. Check its CPU, disk and network. Run seedlog cluster status for details.
      - alert: SeedlogObjectsMissing
        expr: max(seedlog_condition{kind="objects_missing"}) == 1
        for: 1m
        annotations:
          description: Committed objects are missing or corrupt. Restore them, and check the bucket's lifecycle rules. Run seedlog cluster status for details.
      - alert: SeedlogUploadLagGrowing
        # The lag rises and falls with each upload, so compare whole windows.
        expr: >-
          max by (topic, partition) (min_over_time(seedlog_remote_upload_lag_records[30m]))
          > max by (topic, partition) (max_over_time(seedlog_remote_upload_lag_records[30m] offset 1h))
        for: 90m
        annotations:
          description: Uploads fall behind, so disks fill and a restore would lose more. Check the store, the upload quota, remote.log.copy.disable and open transactions.
      - alert: SeedlogRemoteSegmentsNearLimit
        expr: max(seedlog_remote_segments / seedlog_remote_segments_limit) > 0.8
        for: 10m
        annotations:
          description: Uploads stop at the limit of remote segments, and then disks fill. Shorten the retention of tiered topics.
      - alert: SeedlogRestoreUnfinished
        expr: max(seedlog_condition{kind="restore_unfinished"}) == 1
        for: 1h
        annotations:
          description: A restored cluster still needs the old cluster's objects. Copy them with seedlog recover --from-remote. Run seedlog cluster status for details.
      - alert: SeedlogDeadLettersBlocked
        expr: max(seedlog_condition{kind="dead_letters_blocked"}) == 1
        for: 5m
        annotations:
          description: A share group cannot write its dead letters, so its deliveries stop. Fix or unset its dead-letter topic. Run seedlog cluster status for details.
      - alert: SeedlogTooFewVoters
        expr: max(seedlog_condition{kind="too_few_voters"}) == 1
        for: 5m
        annotations:
          description: Listed controllers do not vote, so the quorum survives fewer failures than its settings suggest. Add them to the voter set. Run seedlog cluster status for details.
      - alert: SeedlogMirrorFailed
        expr: max(seedlog_condition{kind="mirror_failed"}) == 1
        for: 1m
        annotations:
          description: A mirror partition no longer follows its source, and keeps its records. Run seedlog link status for details.
      - alert: SeedlogLinkSourceUnreachable
        expr: max(seedlog_condition{kind="source_unreachable"}) == 1
        for: 5m
        annotations:
          description: A link cannot use its source. Check the source, and the link's file. Run seedlog link status for details.
      - alert: SeedlogLinkPaused
        expr: max(seedlog_condition{kind="link_paused"}) == 1
        for: 15m
        annotations:
          description: A link is paused, so its mirrors fall behind. Run seedlog link status for details.
      - alert: SeedlogLinkSourceWritten
        expr: max(seedlog_condition{kind="source_written"}) == 1
        for: 1m
        annotations:
          description: Clients use a link's source after the cutover, and their records are not copied. Stop them. Run seedlog link status for details.
      - alert: SeedlogLinkIncomplete
        expr: max(seedlog_condition{kind="link_incomplete"}) == 1
        for: 5m
        annotations:
          description: A link lacks a topic or records of its source, or a group has other offsets here. Run seedlog link status for details.
      - alert: SeedlogMirrorBehind
        expr: max by (link) (seedlog_mirror_behind_seconds or seedlog_link_group_offsets_age_seconds) > 300 or count by (link) (seedlog_mirror_state{state="mirroring"} unless ignoring (state, cause) seedlog_mirror_lag)
        for: 5m
        annotations:
          description: A link's records or group offsets are minutes old, or its lag is unknown, so a failover would lose or repeat more. Run seedlog link status for details.
