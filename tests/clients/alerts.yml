# For `promtool test rules`: the alerts of docs/examples/alerts.yml that fire for a cluster in trouble.
rule_files: [../../docs/examples/alerts.yml]
tests:
  # The leader changes after 6 minutes, which must not restart the 10 minutes of an alert.
  - interval: 1m
    input_series:
      - { series: 'seriatim_leader{job="seriatim", instance="a"}', values: 1+0x5 0+0x10 }
      - { series: 'seriatim_leader{job="seriatim", instance="b"}', values: 0+0x5 1+0x10 }
      - { series: 'seriatim_chunks_under_replicated{job="seriatim", instance="a"}', values: 4+0x5 stale }
      - { series: 'seriatim_chunks_under_replicated{job="seriatim", instance="b"}', values: _ _ _ _ _ _ 4+0x10 }
      - { series: 'seriatim_node_disk_bytes{job="seriatim", node="dn1"}', values: 100+0x16 }
      - { series: 'seriatim_node_disk_free_bytes{job="seriatim", node="dn1"}', values: 5+0x16 }
      - { series: 'seriatim_member_clock_offset_seconds{job="seriatim", member="2"}', values: -9+0x16 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - { labels: '{alertname="SeriatimChunksUnderReplicated"}', value: 1 }
          - { labels: '{alertname="SeriatimClocksDiffer"}', value: 1 }
          - { labels: '{alertname="SeriatimDiskLow"}', value: 1 }

  # No server answers, so no series says that there is no leader.
  - interval: 1m
    input_series:
      - { series: 'up{job="seriatim", instance="a"}', values: 0+0x5 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="SeriatimNoLeader"}', value: 1 }
          - { labels: '{alertname="SeriatimProcessDown"}', value: 1 }
