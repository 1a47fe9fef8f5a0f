# For `promtool test rules`, and for the tests of this crate.
rule_files: [states.yml]
evaluation_interval: 1m
tests:
  - name: an alert is pending, fires and resolves
    interval: 1m
    input_series:
      - { series: 'temp{room="lab"}', values: 20 31+1x4 20x3 }
      - { series: 'temp{room="hall"}', values: 31 31 31 20 31 31 31 31 stale }
    alert_rule_test:
      - eval_time: 0m
        alertname: AtOnce
        exp_alerts:
          - { exp_labels: { room: hall }, exp_annotations: { reading: "31" } }
      - eval_time: 3m
        alertname: AtOnce
        exp_alerts:
          - { exp_labels: { room: lab }, exp_annotations: { reading: "33" } }
      - { eval_time: 8m, alertname: AtOnce }
      - { eval_time: 3m, alertname: Lasting }
      - { eval_time: 4m, alertname: Lasting, exp_alerts: [{ exp_labels: { room: lab } }] }
      - { eval_time: 6m, alertname: Lasting }
      - { eval_time: 7m, alertname: Lasting, exp_alerts: [{ exp_labels: { room: hall } }] }
      - { eval_time: 3m, alertname: OnAlerts, exp_alerts: [{ exp_labels: { room: lab } }] }
    promql_expr_test:
      - expr: ALERTS{alertname="Lasting"}
        eval_time: 3m
        exp_samples:
          - { labels: 'ALERTS{alertname="Lasting", alertstate="pending", room="lab"}', value: 1 }
      - expr: ALERTS{alertname="Lasting"}
        eval_time: 4m
        exp_samples:
          - { labels: 'ALERTS{alertname="Lasting", alertstate="firing", room="lab"}', value: 1 }
          - { labels: 'ALERTS{alertname="Lasting", alertstate="pending", room="hall"}', value: 1 }
      - { expr: 'ALERTS{alertname="Lasting"}', eval_time: 8m }
      - expr: count_over_time(ALERTS{alertname="Lasting"}[1h])
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="Lasting", alertstate="pending", room="lab"}', value: 3 }
          - { labels: '{alertname="Lasting", alertstate="firing", room="lab"}', value: 2 }
          - { labels: '{alertname="Lasting", alertstate="pending", room="hall"}', value: 6 }
          - { labels: '{alertname="Lasting", alertstate="firing", room="hall"}', value: 1 }

  - name: keep_firing_for holds only a firing alert, and starts anew when the alert returns
    interval: 1m
    input_series:
      - { series: 'temp{room="lab"}', values: 31 32 20 20 35 20 20 20 36 37 }
      - { series: 'temp{room="hall"}', values: 31 20x8 }
    alert_rule_test:
      - { eval_time: 0m, alertname: Lingering }
      - eval_time: 3m
        alertname: Lingering
        exp_alerts:
          - { exp_labels: { room: lab }, exp_annotations: { reading: "32" } }
      - eval_time: 6m
        alertname: Lingering
        exp_alerts:
          - { exp_labels: { room: lab }, exp_annotations: { reading: "35" } }
      - { eval_time: 7m, alertname: Lingering }
      - { eval_time: 8m, alertname: Lingering }
      - eval_time: 9m
        alertname: Lingering
        exp_alerts:
          - { exp_labels: { room: lab }, exp_annotations: { reading: "37" } }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="Lingering"}[1h])
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="Lingering", alertstate="pending", room="lab"}', value: 2 }
          - { labels: '{alertname="Lingering", alertstate="firing", room="lab"}', value: 7 }
          - { labels: '{alertname="Lingering", alertstate="pending", room="hall"}', value: 1 }

  - name: other labels make another alert
    interval: 1m
    input_series:
      - { series: 'level{room="lab", severity="none"}', values: 1 2 9 9 _ stale }
    alert_rule_test:
      - { eval_time: 1m, alertname: Graded, exp_alerts: [{ exp_labels: { room: LAB, severity: ticket, metric: level } }] }
      - { eval_time: 2m, alertname: Graded }
      - { eval_time: 4m, alertname: Graded, exp_alerts: [{ exp_labels: { room: LAB, severity: page, metric: level } }] }
      - { eval_time: 4m, alertname: Silent }
      - { eval_time: 5m, alertname: Silent, exp_alerts: [{ exp_labels: { room: lab } }] }
      - { eval_time: 0m, alertname: Scalar, exp_alerts: [{ exp_annotations: { all: "map[] 2" } }] }

  - name: a rule reads what the rules before it have recorded
    interval: 1m
    input_series:
      - { series: 'temp{room="lab", sensor="a", unit="celsius"}', values: 31 40 20 }
    alert_rule_test:
      - { eval_time: 0m, alertname: Chained }
      - { eval_time: 1m, alertname: Chained, exp_alerts: [{ exp_labels: { room: lab, unit: "{{ not a template }}" } }] }
      - { eval_time: 2m, alertname: Chained }
    promql_expr_test:
      - expr: room:temp:doubled
        eval_time: 1m
        exp_samples:
          - { labels: 'room:temp:doubled{room="lab", unit="{{ not a template }}"}', value: 80 }
      - { expr: room:temp:doubled, eval_time: 2m }
