# The rules of newer_test.yml.
groups:
  - name: newer
    query_offset: 2m
    labels:
      team: heat
      severity: ticket
    rules:
      - record: temp:copy
        expr: temp
      - alert: Newer
        expr: temp > 30
        for: 1m
        labels:
          severity: page
          site.name: oslo
        annotations:
          value: '{{ $value }}'
          now: '{{ now }} {{ (now | toTime).Add (toDuration -90) }}'
          toDuration: '{{ toDuration 3723.5 }} {{ toDuration 0 }} {{ toDuration -0.0015 }} {{ toDuration 2e-6 }} {{ toDuration 60 }}'
          parseDuration: '{{ parseDuration "-1m" }}'
          urlQueryEscape: '{{ urlQueryEscape "a b&c" }}'
          title: '{{ title "it''s a.b 1st x..y" }}'
          with: '{{ with 0 }}a{{ else with 2 }}{{ . }}{{ end }}'
          range: '{{ range 3 }}{{ . }}{{ end }}'
