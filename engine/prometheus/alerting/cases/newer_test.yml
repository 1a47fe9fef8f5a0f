# The `promtool` of the gate is too old for these cases. Their expected values are worked out from the source of Prometheus 3.
rule_files: [newer.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - { series: 'temp{room="lab"}', values: 20 31+1x5 }
    alert_rule_test:
      - { eval_time: 3m, alertname: Newer }
      - eval_time: 4m
        alertname: Newer
        exp_alerts:
          - exp_labels: { room: lab, team: heat, severity: page, site.name: oslo }
            exp_annotations:
              value: "32"
              now: 240 1970-01-01 00:02:30 +0000 UTC
              toDuration: 1h2m3.5s 0s -1.5ms 2µs 1m0s
              parseDuration: "-60"
              urlQueryEscape: a+b%26c
              title: It's A.b 1St X..Y
              with: "2"
              range: "012"
    promql_expr_test:
      - expr: temp:copy
        eval_time: 1m
        exp_samples:
          - { labels: 'temp:copy{room="lab", team="heat", severity="ticket"}', value: 31 }
      - expr: count by (alertstate) (ALERTS)
        eval_time: 1m
        exp_samples:
          - { labels: '{alertstate="pending"}', value: 1 }
