# For `promtool test rules`, and for the tests of this crate. The expected texts are those that promtool printed.
rule_files: [templates.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    external_labels: { site: oslo }
    external_url: http://db.example/metrics
    input_series:
      - { series: 'disk{host="a", mount="/var"}', values: "3" }
      - { series: 'disk{host="b", mount="/tmp"}', values: "1.5" }
      - { series: 'disk{host="c", mount="/home"}', values: "2" }
      - { series: 'number{is="0"}', values: "0" }
      - { series: 'number{is="2.5"}', values: "2.5" }
      - { series: 'number{is="-0.125"}', values: "-0.125" }
      - { series: 'number{is="0.00001234"}', values: "0.00001234" }
      - { series: 'number{is="1e-30"}', values: "1e-30" }
      - { series: 'number{is="59.9999"}', values: "59.9999" }
      - { series: 'number{is="999.96"}', values: "999.96" }
      - { series: 'number{is="3661"}', values: "3661" }
      - { series: 'number{is="-90061.5"}', values: "-90061.5" }
      - { series: 'number{is="999999"}', values: "999999" }
      - { series: 'number{is="1000000"}', values: "1000000" }
      - { series: 'number{is="123456789.125"}', values: "123456789.125" }
      - { series: 'number{is="1e18"}', values: "1e18" }
      - { series: 'number{is="NaN"}', values: "NaN" }
      - { series: 'number{is="Inf"}', values: "Inf" }
      - { series: 'number{is="-Inf"}', values: "-Inf" }
    promql_expr_test:
      - expr: |
          count(ALERTS{alertname="Failures",
            a=~"<error.*", b=~"<error.*", c=~"<error.*", d=~"<error.*", e=~"<error.*",
            f=~"<error.*", g=~"<error.*", h=~"<error.*", i=~"<error.*", j=~"<error.*",
            k=~"<error.*", l=~"<error.*", m=~"<error.*", n=~"<error.*", o=~"<error.*"})
        eval_time: 0m
        exp_samples: [{ labels: "{}", value: 1 }]
    alert_rule_test:
      - eval_time: 0m
        alertname: Numbers
        exp_alerts:
          - exp_labels: { is: "-0.125" }
            exp_annotations:
              plain: "-0.125"
              humanized: "-125m|-0.125|-12.5%|-125ms"
              printed: "-0.125000|-0|-0.12|-1.250000e-01|-0.125|-000000.1|-0.12   |-0.125"
              compared: "true true false true false false false"
          - exp_labels: { is: "-90061.5" }
            exp_annotations:
              plain: "-90061.5"
              humanized: "-90.06k|-87.95ki|-9.006e+06%|-1d 1h 1m 1s"
              printed: "-90061.500000|-90062|-90061.50|-9.006150e+04|-9.01e+04|-090061.5|-9E+04  |-90061.5"
              compared: "true true false true false false false"
          - exp_labels: { is: "-Inf" }
            exp_annotations:
              plain: "-Inf"
              humanized: "-Inf|-Inf|-Inf%|-Inf"
              printed: "-Inf|-Inf|-Inf|-Inf|-Inf|     -Inf|-Inf    |-Inf"
              compared: "true true false true false false false"
          - exp_labels: { is: "0" }
            exp_annotations:
              plain: "0"
              humanized: "0|0|0%|0s"
              printed: "0.000000|0|+0.00|0.000000e+00|0|0000000.0|0       | 0"
              compared: "true true false true false false true"
          - exp_labels: { is: "0.00001234" }
            exp_annotations:
              plain: "1.234e-05"
              humanized: "12.34u|1.234e-05|0.001234%|12.34us"
              printed: "0.000012|0|+0.00|1.234000e-05|1.23e-05|0000000.0|1.2E-05 | 1.234e-05"
              compared: "true true false true false false false"
          - exp_labels: { is: "1000000" }
            exp_annotations:
              plain: "1e+06"
              humanized: "1M|976.6ki|1e+08%|11d 13h 46m 40s"
              printed: "1000000.000000|1000000|+1000000.00|1.000000e+06|1e+06|1000000.0|1E+06   | 1e+06"
              compared: "false false false true true true false"
          - exp_labels: { is: "123456789.125" }
            exp_annotations:
              plain: "1.23456789125e+08"
              humanized: "123.5M|117.7Mi|1.235e+10%|1428d 21h 33m 9s"
              printed: "123456789.125000|123456789|+123456789.12|1.234568e+08|1.23e+08|123456789.1|1.2E+08 | 1.23456789125e+08"
              compared: "false false false true true true false"
          - exp_labels: { is: "1e-30" }
            exp_annotations:
              plain: "1e-30"
              humanized: "1e-06y|1e-30|1e-28%|1e-06ys"
              printed: "0.000000|0|+0.00|1.000000e-30|1e-30|0000000.0|1E-30   | 1e-30"
              compared: "true true false true false false false"
          - exp_labels: { is: "1e18" }
            exp_annotations:
              plain: "1e+18"
              humanized: "1E|888.2Pi|1e+20%|11574074074074d 1h 46m 40s"
              printed: "1000000000000000000.000000|1000000000000000000|+1000000000000000000.00|1.000000e+18|1e+18|1000000000000000000.0|1E+18   | 1e+18"
              compared: "false false false true true true false"
          - exp_labels: { is: "2.5" }
            exp_annotations:
              plain: "2.5"
              humanized: "2.5|2.5|250%|2.5s"
              printed: "2.500000|2|+2.50|2.500000e+00|2.5|0000002.5|2.5     | 2.5"
              compared: "false true true false true false false"
          - exp_labels: { is: "3661" }
            exp_annotations:
              plain: "3661"
              humanized: "3.661k|3.575ki|3.661e+05%|1h 1m 1s"
              printed: "3661.000000|3661|+3661.00|3.661000e+03|3.66e+03|0003661.0|3.7E+03 | 3661"
              compared: "false false false true true true false"
          - exp_labels: { is: "59.9999" }
            exp_annotations:
              plain: "59.9999"
              humanized: "60|60|6000%|60s"
              printed: "59.999900|60|+60.00|5.999990e+01|60|0000060.0|60      | 59.9999"
              compared: "false false false true true true false"
          - exp_labels: { is: "999.96" }
            exp_annotations:
              plain: "999.96"
              humanized: "1000|1000|1e+05%|16m 39s"
              printed: "999.960000|1000|+999.96|9.999600e+02|1e+03|0001000.0|1E+03   | 999.96"
              compared: "false false false true true true false"
          - exp_labels: { is: "999999" }
            exp_annotations:
              plain: "999999"
              humanized: "1000k|976.6ki|1e+08%|11d 13h 46m 39s"
              printed: "999999.000000|999999|+999999.00|9.999990e+05|1e+06|0999999.0|1E+06   | 999999"
              compared: "false false false true true true false"
          - exp_labels: { is: "Inf" }
            exp_annotations:
              plain: "+Inf"
              humanized: "+Inf|+Inf|+Inf%|+Inf"
              printed: "+Inf|+Inf|+Inf|+Inf|+Inf|     +Inf|+Inf    | Inf"
              compared: "false false false true true true false"
          - exp_labels: { is: "NaN" }
            exp_annotations:
              plain: "NaN"
              humanized: "NaN|NaN|NaN%|NaN"
              printed: "NaN|NaN|+NaN|NaN|NaN|      NaN|NaN     | NaN"
              compared: "false false false true true true false"
      - eval_time: 0m
        alertname: Language
        exp_alerts:
          - exp_labels: { host: "b", mount: "/tmp" }
            exp_annotations:
              variables: "b oslo http://db.example/metrics map[__name__:disk host:b mount:/tmp]"
              dot: "b map[site:oslo] http://db.example/metrics 1.5 1.5"
              whole: "{map[__name__:disk host:b mount:/tmp] map[site:oslo] http://db.example/metrics 1.5}"
              constants: "1 1 -3 1000 0.5 31 15 3 1000 97 true"
              strings: "a\"\\AéA\t}} \\d\""
              trimming: "a1bc  d -1"
              choice: "B"
              with: "[b]none"
              range: "__name__=disk,host=b,mount=/tmp, oslo"
              empty: "none"
              leaving: "1"
              scopes: "32"
              definitions: "two 1 <no value> 1.5"
              logic: "0 2 x 5 1 true"
              order: "true false false"
              parts: "2 3 b 97 bc cd"
              print: "1 2a3bc4.5 true <nil>|1 a 2\n"
              escapes: "&lt;a b=&#34;c&#34;&gt;&amp;&#39; \\u003C\\'a\\'\\u003D\\\"\\\\\\u000A\\u003E\\u0026é a+b%2F%C3%A9%26~1"
              integers: "1     2|3    |-0004 +5 006 ff 0XFF 10 101 é 7|  | 8"
              texts: 'a     é|c    |éè "a\"\n\x01" 6162 v true float64 100%'
              counts: "   1 1.50 4 map[__name__:disk host:b mount:/tmp]"
              misfits: "%!d(float64=1.5) %!s(float64=1.5) %!f(string=1) %!f(int=1) 1 %!d(MISSING) 1%!(EXTRA int=2, string=a) 2%!(NOVERB)"
      - eval_time: 0m
        alertname: Functions
        exp_alerts:
          - exp_labels: { host: "b", mount: "/tmp" }
            exp_annotations:
              query: "5 {map[] 6}"
              chained: "a"
              sortByLabel: "c=2 b=1.5 a=3 "
              samples: "3 3 c"
              strvalue: "text"
              fromText: "1.234k 2ki 12h 0m 0s 50%"
              humanizeTimestamp: "2023-11-14 22:13:20.125 +0000 UTC|1969-12-31 23:59:59 +0000 UTC|NaN"
              toTime: "2024-03-05 07:08:09.249 +0000 UTC|1709622489 1709622489249 1709622489249000000|2024-03-05 07:08:09.249 +0000 UTC"
              calendar: "2024 65 5 7 8 9"
              layouts: "Tuesday Tue March Mar Month 2024 24 3 03 5  5 05 065  65 _2024 18 6 06 8 08 9 09 PM pm"
              zones: "09.249 09.249 09,2 UTC +0000 +00:00 +00 Z"
              durations: "1h2m3.5s 3723.5 62.05833333333333 1.0343055555555556 3723500"
              parseDuration: "3723.004 0"
              cases: "Aa BB-Cc D_e AÉß aé"
              stripPort: "a.b a.b ::1 ::1"
              stripDomain: "a:80 a 10.0.0.1:80 [::1]:80"
              match: "true false false false true"
              reReplaceAll: "80/ax//$ -a-c-"
              links: "/graph?g0.expr=up%7Ba%3D%22b%22%7D+%3E+0&g0.tab=0 /graph?g0.expr=up&g0.tab=1 <b>"
              args: "map[arg0:1 arg1:a arg2:1.5]"
