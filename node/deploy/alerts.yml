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
      - alert: SeedlogGroupLagging
        expr: sum by (group) (seedlog_group_lag) > 10000
        for: 10m
      - alert: SeedlogNearLimit
        expr: seedlog_resource_used / seedlog_resource_limit > 0.8
        for: 10m
