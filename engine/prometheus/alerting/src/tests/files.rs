//! Rule files as people save them, and with the mistakes that they make.

use super::{sample, tick};
use crate::*;
use serde_json::json;

const CLEAN: &str = r#"groups:
  - name: plant
    interval: 15s
    limit: 20
    labels: { team: heat, severity: ticket }
    rules:
      - alert: Hot
        expr: temp > 30
        for: 1m30s
        keep_firing_for: 5m
        labels:
          severity: page
          floor: 010
        annotations:
          summary: |
            {{ $labels.room }}
            is hot
  - name: freezers
    type: sql
    rules:
      - alert: Warm
        expr: SELECT 1 AS value
"#;

fn without_lines(text: &str) -> Vec<Group> {
    let mut groups = parse_file(text).unwrap_or_else(|error| panic!("{}\n{text}", error.message));
    groups.iter_mut().flat_map(|group| &mut group.rules).for_each(|rule| rule.line = 0);
    groups
}

fn indented(text: &str) -> String {
    text.lines().map(|line| format!("  {line}\n")).collect()
}

/// Releases have stored this JSON. Add to the test, and do not change it.
#[test]
fn a_file_gives_its_groups_which_stay_readable() {
    let stored = json!([
        {"name": "plant", "language": "promql", "interval_ms": 15_000, "query_offset_ms": 30_000, "limit": 20, "rules": [
            {"kind": "alerting", "name": "Hot", "expr": "temp > 30", "line": 8, "for_ms": 90_000, "keep_firing_for_ms": 300_000,
             "labels": {"floor": "010", "severity": "page", "team": "heat"},
             "annotations": {"summary": "{{ $labels.room }}\nis hot\n"}}]},
        {"name": "freezers", "language": "sql", "interval_ms": 60_000, "query_offset_ms": 0, "limit": 0, "rules": [
            {"kind": "alerting", "name": "Warm", "expr": "SELECT 1 AS value", "line": 22, "for_ms": 0, "keep_firing_for_ms": 0,
             "labels": {}, "annotations": {}}]},
    ]);
    assert_eq!(parse_file(CLEAN).unwrap(), serde_json::from_value::<Vec<Group>>(stored).unwrap());
    for empty in ["", "# nothing yet\n", "---\n", "groups:", "groups: []"] {
        assert_eq!(parse_file(empty), Ok(Vec::new()), "{empty}");
    }
}

#[test]
fn other_spellings_of_a_file_give_the_same_groups() {
    let manifest = format!(
        "apiVersion: monitoring.coreos.com/v1\nkind: PrometheusRule\nmetadata: {{ name: a }}\nspec:\n{}",
        indented(CLEAN)
    );
    for text in [
        format!("\u{feff}{CLEAN}"),
        CLEAN.replace('\n', "\r\n"),
        CLEAN.replace('\n', "\r"),
        CLEAN.trim_end().to_owned(),
        CLEAN.replace("for: ", "for:\t").replace("15s", "15s \t# often"),
        format!("%YAML 1.1\n---\n{CLEAN}...\n---\n"),
        CLEAN.replace("  - name: freezers", "---\ngroups:\n  - name: freezers"),
        CLEAN.replace("temp > 30", "\"temp\n      > 30\""),
        CLEAN.replace("ticket }", "ticket,\n    }"),
        CLEAN.replace("    type: sql", "    type: sql\n    interval: 0\n    labels:\n    limit: ~"),
        CLEAN.replace("labels: {", "labels: &all {").replace("floor: 010", "<<: [{ floor: 010 }, *all, { floor: 2 }]"),
        format!("kind: List\nitems:\n-\n{}", indented(&manifest)),
        manifest,
    ] {
        assert_eq!(without_lines(&text), without_lines(CLEAN), "{text}");
    }
}

#[test]
fn a_mistake_is_reported_with_its_line() {
    for (right, wrong, expected) in [
        ("groups:", "group:", "line 1: a rule file cannot have the key \"group\""),
        ("groups:", "kind: ConfigMap\ndata:", "line 1: a Kubernetes manifest must be a PrometheusRule"),
        ("name: plant", "name:", "line 2: a group needs a name"),
        ("name: freezers", "name: plant", "line 18: the group \"plant\" is already defined in line 2"),
        ("15s", "15", "line 3: \"interval\" must be a duration"),
        ("limit: 20", "limit: many", "line 4: the limit must be an integer"),
        ("team: heat", "__name__: heat", "line 5: the label \"__name__\" has a name that is not allowed"),
        ("team: heat", "team: '{{ a'", "line 5: the label \"team\" is no valid template"),
        ("alert: Hot", "alert: ''", "line 7: a rule needs a name"),
        ("for: 1m30s", "record: hot", "line 7: a rule cannot have both"),
        ("alert: Hot", "record: hot{a='b'}", "line 7: the name of the metric"),
        ("alert: Hot", "record: hot", "line 9: a recording rule cannot have \"for\""),
        ("expr: temp > 30", "expr:", "line 7: the rule \"Hot\" needs an expression"),
        ("temp > 30", "temp >", "line 8: the expression of \"Hot\": "),
        ("temp > 30", "temp[5m]", "line 8: the expression of \"Hot\" must return an instant vector"),
        ("temp > 30", "{room='a'}", "line 8: \"expr\" must be a text"),
        ("for: 1m30s", "four: 1m30s", "line 9: a rule cannot have the key \"four\""),
        ("for: 1m30s", "expr: up", "line 9: the key \"expr\" appears twice"),
        ("        for:", "\tfor:", "line 9: the line is indented with a tab"),
        ("        for:", "\u{a0}\u{a0}      for:", "line 9: the line has a no-break space"),
        ("alert: Hot", "alert:\u{a0}Hot", "line 7: the line has a no-break space"),
        ("page", "{{ $labels.level }}", "line 12: a key must be a text"),
        ("page", "page: now", "line 12: invalid YAML"),
        ("page", "!urgent page", "line 12: the YAML tag !urgent is unknown"),
        ("page", "\"\\0\"", "line 12: a text must not contain the character U+0000"),
        ("page", "*nothing", "line 12: invalid YAML"),
        ("page", "&own [*own]", "line 12: an alias refers to a node that contains it"),
        ("$labels.room", "$room", "line 15: the annotation \"summary\" is no valid template"),
        ("type: sql", "type: graphite", "line 19: the type of a group must be"),
        ("alert: Warm", "record: warm", "line 21: a SQL group cannot have recording rules"),
        ("- alert: Warm", "  alert: Warm", "line 20: \"rules\" must be a list"),
    ] {
        let message = parse_file(&CLEAN.replacen(right, wrong, 1)).unwrap_err().message;
        assert!(message.starts_with(expected), "{wrong}: {message}");
    }
}

#[test]
fn size_nesting_and_aliases_are_bounded() {
    let chain = |copies: usize, length: usize| {
        let link = |at: usize| format!("- &a{} [{}]\n", at + 1, format!("*a{at},").repeat(copies));
        format!("- &a0 x\n{}", (0..length).map(link).collect::<String>())
    };
    let (groups, labels) = ((0..1001).map(|at| format!("{{name: {at}}},")), (0..33).map(|at| format!("l{at}: x,")));
    for (text, cause) in [
        ("#".repeat(FILE_BYTES_MAX + 1), "larger than 4 MiB"),
        ("- ".repeat(100_000), "more than 32 levels"),
        ("[".repeat(100_000), "invalid YAML"),
        (chain(1, 100), "more than 32 levels"),
        (chain(10, 20), "too many values"),
        (format!("groups: [{}]", groups.collect::<String>()), "more than 1000 groups"),
        (format!("groups: [{{name: a, rules: [&r {{record: a, expr: b}}{}]}}]", ", *r".repeat(10_000)), "10000 rules"),
        (format!("groups: [{{name: a, labels: {{{}}}}}]", labels.collect::<String>()), "32 labels"),
    ] {
        let message = parse_file(&text).unwrap_err().message;
        assert!(message.contains(cause), "{cause}: {message}");
    }
}

/// It prints what it has read.
#[test]
#[ignore = "by hand: set SERIATIM_RULE_FILES to a folder of rule files"]
fn the_rules_of_others_load_and_their_templates_expand() {
    let mut count = 0;
    for entry in std::fs::read_dir(std::env::var("SERIATIM_RULE_FILES").unwrap()).unwrap() {
        let path = entry.unwrap().path();
        let groups = parse_file(&std::fs::read_to_string(&path).unwrap());
        let groups = groups.unwrap_or_else(|error| panic!("{}: {}", path.display(), error.message));
        for rule in groups.into_iter().flat_map(|group| group.rules) {
            let mut alerts = Alerts::default();
            if rule.kind == Kind::Alerting {
                tick(&mut alerts, &rule, &[sample("a", 1.5)], 0, 0).unwrap();
            }
            assert!(!format!("{alerts:?}").contains("<error expanding"), "{}: {alerts:?}", path.display());
            println!("{:?}", Rule { line: 0, ..rule });
            count += 1;
        }
    }
    assert!(count > 0);
    println!("{count} rules");
}
