# The rules of templates_test.yml.
groups:
  - name: templates
    rules:
      - alert: Numbers
        expr: number
        annotations:
          plain: '{{ $value }}'
          humanized: '{{ humanize $value }}|{{ humanize1024 $value }}|{{ humanizePercentage $value }}|{{ humanizeDuration $value }}'
          printed: '{{ printf "%f|%.0f|%+.2f|%e|%.3g|%09.1f|%-8.2G|% v" $value $value $value $value $value $value $value $value }}'
          compared: '{{ lt $value 2.5 }} {{ le $value 2.5 }} {{ eq $value 2.5 }} {{ ne $value 2.5 }} {{ ge $value 2.5 }} {{ gt $value 2.5 }} {{ not $value }}'

      - alert: Language
        expr: disk{host="b"}
        annotations:
          variables: '{{ $labels.host }} {{ $labels.none }}{{ $externalLabels.site }} {{ $externalURL }} {{ $labels }}'
          dot: '{{ .Labels.host }} {{ .ExternalLabels }} {{ .ExternalURL }} {{ .Value }} {{ with 1 }}{{ $.Value }}{{ end }}'
          whole: '{{ . }}'
          constants: '{{ 1 }} {{ 1.0 }} {{ -3 }} {{ 1e3 }} {{ .5 }} {{ 0x1F }} {{ 017 }} {{ 0b11 }} {{ 1_000 }} {{ ''a'' }} {{ true }}'
          strings: '{{ "a\"\\\x41\u00e9\101\t}}" }} {{ `\d"` }}'
          trimming: "a \n {{- 1 -}} \n b {{- /* gone */ -}} c {{/* }} */}} d {{-1}}"
          choice: '{{ if eq $labels.host "a" }}A{{ else if eq $labels.host "c" "b" }}B{{ else }}C{{ end }}{{ if 0 }}D{{ end }}'
          with: '{{ with $labels.host }}[{{ . }}]{{ end }}{{ with $x := $labels.none }}{{ $x }}{{ else }}none{{ end }}'
          range: '{{ range $name, $text := $labels }}{{ $name }}={{ $text }},{{ end }} {{ range $externalLabels }}{{ . }}{{ end }}'
          empty: '{{ range query "none" }}some{{ else }}none{{ end }}'
          leaving: '{{ range $at, $_ := query "disk" }}{{ if eq $at 0 }}{{ continue }}{{ end }}{{ $at }}{{ break }}{{ end }}'
          scopes: '{{ $x := 1 }}{{ if true }}{{ $x = 2 }}{{ $x := 3 }}{{ $x }}{{ end }}{{ $x }}'
          definitions: '{{ template "t" (args 1 "two") }}{{ define "t" }}{{ .arg1 }} {{ $.arg0 }} {{ .arg2 }}{{ end }} {{ block "b" $value }}{{ . }}{{ end }}'
          logic: '{{ and 1 0 2 }} {{ and 1 2 }} {{ or "" "x" }} {{ 5 | or 0 }} {{ or 1 (query "none" | first) }} {{ not "" }}'
          order: '{{ lt "a" "b" }} {{ ge 2 3 }} {{ eq true false }}'
          parts: '{{ len "é" }} {{ len $labels }} {{ index $labels "host" }} {{ index "a" 0 }} {{ slice "abcd" 1 3 }} {{ slice "abcd" 2 }}'
          print: '{{ print 1 2 "a" 3 "b" "c" 4.5 true nil }}|{{ println 1 "a" 2 }}'
          escapes: '{{ html "<a b=\"c\">&''" }} {{ js "<''a''=\"\\\n>&é" }} {{ urlquery "a b/é&~" 1 }}'
          integers: '{{ printf "%d %5d|%-5d|%05d %+d %.3d %x %#X %o %b %c %+v|%2.0d|%+ v" 1 2 3 -4 5 6 255 255 8 5 233 7 0 8 }}'
          texts: '{{ printf "%s %5s|%-5s|%.2s %q %x %v %t %T 100%%" "a" "é" "c" "éèe" "a\"\n\x01" "ab" "v" true $value }}'
          counts: '{{ printf "%*d %.*f %[1]d" 4 1 2 $value }} {{ printf "%s" $labels }}'
          misfits: '{{ printf "%d %s %.1f %f" $value $value "1.55" 1 }} {{ printf "%d %d" 1 }} {{ printf "%d" 1 2 "a" }} {{ printf "%.0f%" $value }}'

      - alert: Functions
        expr: disk{host="b"}
        annotations:
          query: '{{ printf "sum(disk{host!=%q})" $labels.host | query | first | value }} {{ query "2 * 3" | first }}'
          chained: '{{ query "max(disk)" | first | value | printf "disk == %v" | query | first | label "host" }}'
          sortByLabel: '{{ range query "disk" | sortByLabel "mount" }}{{ .Labels.host }}={{ .Value }} {{ end }}'
          samples: '{{ $all := query "sort(disk)" }}{{ len $all }} {{ (index $all 2).Value }} {{ (slice $all 1 | first).Labels.host }}'
          strvalue: '{{ query `label_replace(vector(1), "__value__", "text", "", "")` | first | strvalue }}'
          fromText: '{{ humanize "1234.5" }} {{ humanize1024 2048 }} {{ humanizeDuration "43200" }} {{ humanizePercentage "0.5" }}'
          humanizeTimestamp: '{{ humanizeTimestamp 1700000000.1256 }}|{{ humanizeTimestamp -1 }}|{{ humanizeTimestamp "NaN" }}'
          toTime: '{{ $t := toTime 1709622489.25 }}{{ $t }}|{{ $t.Unix }} {{ $t.UnixMilli }} {{ $t.UnixNano }}|{{ $t.UTC.String }}'
          calendar: '{{ with toTime 1709622489 }}{{ .Year }} {{ .YearDay }} {{ .Day }} {{ .Hour }} {{ .Minute }} {{ .Second }}{{ end }}'
          layouts: '{{ (toTime 1709662089.25).Format "Monday Mon January Jan Month 2006 06 1 01 2 _2 02 002 __2 _2006 15 3 03 4 04 5 05 PM pm" }}'
          zones: '{{ (toTime 1709662089.25).Format "05.000 05.999999 05,0 MST -0700 -07:00 -07 Z07:00" }}'
          durations: '{{ $d := ((toTime 0).Add 3723500000000).Sub (toTime 0) }}{{ $d }} {{ $d.Seconds }} {{ $d.Minutes }} {{ $d.Hours }} {{ $d.Milliseconds }}'
          parseDuration: '{{ parseDuration "1h2m3s4ms" }} {{ parseDuration "0" }}'
          cases: '{{ title "aa bB-cc d_e" }} {{ toUpper "aéß" }} {{ toLower "AÉ" }}'
          stripPort: '{{ stripPort "a.b:80" }} {{ stripPort "a.b" }} {{ stripPort "[::1]:80" }} {{ stripPort "::1" }}'
          stripDomain: '{{ stripDomain "a.b.c:80" }} {{ stripDomain "a.b" }} {{ stripDomain "10.0.0.1:80" }} {{ stripDomain "[::1]:80" }}'
          match: '{{ match "b+" "abc" }} {{ match "^b" "abc" }} {{ match `\d` "٣" }} {{ match "a.b" "a\nb" }} {{ match `^\pL+$` "é" }}'
          reReplaceAll: '{{ reReplaceAll "(.*):(?P<port>.*)" "$port/${1}x/$1x/$$" "a:80" }} {{ reReplaceAll "b*" "-" "abc" }}'
          links: '{{ graphLink "up{a=\"b\"} > 0" }} {{ tableLink "up" }} {{ safeHtml "<b>" }}'
          args: '{{ args 1 "a" $value }}'

      # Each of these loads, and fails when it is expanded.
      - alert: Failures
        expr: disk{host="b"}
        labels:
          a: '{{ query "none" | first }}'
          b: '{{ query "(" }}'
          c: '{{ humanize "many" }}'
          d: '{{ gt $value 1 }}'
          e: '{{ toUpper $value }}'
          f: '{{ .Missing }}'
          g: '{{ $labels.host.more }}'
          h: '{{ match "(" "a" }}'
          i: '{{ slice "a" 2 }}'
          j: '{{ template "none" }}'
          k: '{{ humanize }}'
          l: '{{ $value 1 }}'
          m: '{{ toTime 1e30 }}'
          n: '{{ parseDuration "1.5h" }}'
          o: '{{ range $value }}{{ end }}'
