# The rules of states_test.yml.
groups:
  - name: states
    limit: 3
    rules:
      - alert: AtOnce
        expr: temp > 30
        annotations:
          reading: "{{ $value }}"
      - alert: Lasting
        expr: temp > 30
        for: 2m30s
      - alert: Lingering
        expr: temp > 30
        for: 1m
        keep_firing_for: 2m
        annotations:
          reading: "{{ $value }}"
      - alert: Graded
        expr: level
        for: 1m
        labels:
          severity: "{{ if gt $value 5.0 }}page{{ else }}ticket{{ end }}"
          room: "{{ $labels.room | toUpper }}"
          metric: "{{ $labels.__name__ }}"
          alertname: Ignored
      - alert: Silent
        expr: absent(level{room="lab"})
      - alert: Scalar
        expr: 1 + 1
        annotations:
          all: "{{ $labels }} {{ $value }}"
      - record: room:temp:doubled
        expr: 2 * (temp > 30)
        labels:
          unit: "{{ not a template }}"
          sensor: ""
      - alert: Chained
        expr: room:temp:doubled > 70
      - alert: OnAlerts
        expr: count by (room) (ALERTS{alertname="Lasting", alertstate="pending"})
