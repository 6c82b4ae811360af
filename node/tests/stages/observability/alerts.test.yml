# The rules that take hours to fire, and two clusters in one Prometheus, for `promtool test rules`.
rule_files: [../../../deploy/alerts.yml]
tests:
  - interval: 5m
    input_series:
      - {series: 'seedlog_remote_upload_lag_records{topic="growing"}', values: 0+100x36}
      - {series: 'seedlog_remote_upload_lag_records{topic="steady"}', values: 1+9x3 2+9x3 3+9x3 4+9x3 5+9x3 6+9x3 7+9x3 8+9x3 9+9x4}
      - {series: 'seedlog_remote_upload_lag_records{topic="busier"}', values: 0+0x17 500+0x18}
      - {series: 'seedlog_node_info{cluster_id="a"}', values: 1+0x36}
      - {series: seedlog_remote_segments, values: 60+1x36}
      - {series: seedlog_remote_segments_limit, values: 100+0x36}
      - {series: 'seedlog_condition{kind="restore_unfinished"}', values: 1+0x36}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 55m, exp_samples: []}
      - expr: count by (alertname, topic) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="SeedlogUploadLagGrowing",topic="growing"}', value: 1}
          - {labels: '{alertname="SeedlogRemoteSegmentsNearLimit"}', value: 1}
          - {labels: '{alertname="SeedlogRestoreUnfinished"}', value: 1}
  - interval: 5m
    input_series:
      - {series: 'seedlog_names_hidden{instance="anonymous"}', values: 1+0x6}
      - {series: 'seedlog_replicas{instance="anonymous"}', values: 3+0x6}
      - {series: 'seedlog_names_hidden{instance="logged-in"}', values: 0+0x6}
      - {series: 'seedlog_replicas{instance="logged-in"}', values: 3+0x6}
      - {series: 'seedlog_names_hidden{instance="controller"}', values: 1+0x6}
      - {series: 'seedlog_replicas{instance="controller"}', values: 0+0x6}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SeedlogScrapeWithoutLogin",instance="anonymous"}', value: 1}
  # A healthy cluster hides nothing of another. Those of "east" differ only in their ids, and that of "west" also by a label.
  - interval: 1m
    input_series:
      - {series: 'seedlog_node_info{job="seedlog",instance="a1",region="east",node="1",cluster_id="a"}', values: 1+0x15}
      - {series: 'seedlog_node_info{job="seedlog",instance="b1",region="east",node="1",cluster_id="b"}', values: 1+0x15}
      - {series: 'seedlog_node_info{job="seedlog",instance="b2",region="east",node="2",cluster_id="b"}', values: 1+0x15}
      - {series: 'seedlog_node_info{job="seedlog",instance="c1",region="west",node="1",cluster_id="c"}', values: 1+0x15}
      - {series: 'seedlog_quorum_leader{job="seedlog",instance="a1",region="east"}', values: 1+0x15}
      - {series: 'seedlog_quorum_leader{job="seedlog",instance="b1",region="east"}', values: -1+0x15}
      - {series: 'seedlog_quorum_leader{job="seedlog",instance="b2",region="east"}', values: -1+0x15}
      - {series: 'seedlog_quorum_leader{job="seedlog",instance="c1",region="west"}', values: 1+0x15}
      - {series: 'seedlog_group_lag{job="seedlog",instance="a1",region="east",group="g",topic="t",partition="0"}', values: 6000+0x15}
      - {series: 'seedlog_group_lag{job="seedlog",instance="b1",region="east",group="g",topic="t",partition="0"}', values: 6000+0x15}
      - {series: 'seedlog_group_lost_records{job="seedlog",instance="c1",region="west",group="g",topic="t"}', values: 5+0x15}
      - {series: 'seedlog_group_expiring_records{job="seedlog",instance="a1",region="east",group="g",topic="t"}', values: 5+0x15}
      - {series: 'seedlog_condition{job="seedlog",instance="b2",region="east",kind="disk_filling"}', values: 1+0x15}
      - {series: 'seedlog_condition{job="seedlog",instance="c1",region="west",kind="certificate_expiring"}', values: 1+0x15}
      - {series: 'seedlog_mirror_behind_seconds{job="seedlog",instance="a1",region="east",link="l",topic="t",partition="0"}', values: 400+0x15}
    promql_expr_test:
      - expr: count by (alertname, severity, region, cluster_id, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="SeedlogNoQuorumLeader",severity="critical",region="east",cluster_id="b"}', value: 1}
          - {labels: '{alertname="SeedlogGroupOvertaken",severity="critical",region="west",cluster_id="c"}', value: 1}
          - {labels: '{alertname="SeedlogGroupNearRetention",severity="warning",region="east",cluster_id="a"}', value: 1}
          - {labels: '{alertname="SeedlogMirrorBehind",severity="warning",region="east",cluster_id="a"}', value: 1}
          - {labels: '{alertname="SeedlogDiskFilling",severity="warning",region="east",instance="b2"}', value: 1}
          - {labels: '{alertname="SeedlogCertificateExpiring",severity="warning",region="west",instance="c1"}', value: 1}
