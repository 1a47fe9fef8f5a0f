sources:
  - name: public
    tables: [{name: readings}]
models:
  - name: daily
    description: Energy by day
    columns: [{name: kwh, data_tests: [not_null]}]
  - name: located
    description: Energy by day and site
    columns: [{name: kwh, description: "The day's energy"}]
  - name: totals
    description: Energy by site
    columns: [{name: site, data_tests: [unique]}, {name: kwh, description: All energy}]
  - name: archive
    description: Energy by hour
    columns: [{name: kwh, description: "The hour's energy"}]
