# The rules that take hours to fire, for `promtool test rules`.
rule_files: [../../../deploy/alerts.yml]
tests:
  - interval: 5m
    input_series:
      - {series: 'seedlog_remote_upload_lag_records{topic="growing"}', values: 0+100x36}
      - {series: 'seedlog_remote_upload_lag_records{topic="steady"}', values: 1+9x3 2+9x3 3+9x3 4+9x3 5+9x3 6+9x3 7+9x3 8+9x3 9+9x4}
      - {series: 'seedlog_remote_upload_lag_records{topic="busier"}', values: 0+0x17 500+0x18}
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
