//! Runs the files `cases/*_test.yml` as `promtool test rules` does, on samples in memory. `tests/it/clients.rs` gives all but
//! `newer_test.yml` to `promtool`, so their expected values are those of Prometheus.

use super::run_tick;
use crate::file::yaml::{self, Node};
use crate::*;
use promql::{Budget, Filter, Labels, Partial, Query, STALE, Value, When, parse_duration_ms, parse_selector};
use proto::Result;
use std::collections::BTreeMap;
use std::path::Path;

#[test]
fn alerts_change_their_states_as_in_prometheus() {
    run_file("states_test.yml");
}

#[test]
fn templates_expand_as_in_prometheus() {
    run_file("templates_test.yml");
}

#[test]
fn what_prometheus_3_added_works_as_there() {
    run_file("newer_test.yml");
}

fn read(name: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("cases").join(name)).unwrap()
}

fn run_file(name: &str) {
    let file = yaml::documents(&read(name)).unwrap().remove(0);
    let mut groups = Vec::new();
    for rules in list(&file, "rule_files") {
        // Prometheus has no offset unless a group asks for one.
        let source = read(rules.text("a file").unwrap());
        let document = yaml::documents(&source).unwrap().remove(0);
        for (group, node) in parse_file(&source).unwrap().into_iter().zip(list(&document, "groups")) {
            groups.push(Group { query_offset_ms: duration_ms(node, "query_offset"), ..group });
        }
    }
    assert!(!list(&file, "tests").is_empty());
    for test in list(&file, "tests") {
        run_test(test, &groups, duration_ms(&file, "evaluation_interval"));
    }
}

fn run_test(test: &Node, groups: &[Group], interval_ms: i64) {
    let mut store = Store::default();
    for series in list(test, "input_series") {
        for (at, value) in (0_i64..).zip(text(series, "values").split_whitespace().flat_map(values)) {
            if let Some(value) = value {
                store.write(labels(text(series, "series")), at * duration_ms(test, "interval"), value);
            }
        }
    }
    let external = External { labels: label_set(test, "external_labels"), url: text(test, "external_url").to_owned() };
    let (of_alerts, of_queries) = (list(test, "alert_rule_test"), list(test, "promql_expr_test"));
    let end_ms = of_alerts.iter().chain(of_queries).map(|check| duration_ms(check, "eval_time")).max().unwrap();
    let mut rules = Vec::new();
    for group in groups {
        rules.extend(group.rules.iter().map(|rule| Running {
            group,
            rule,
            alerts: Alerts::default(),
            recorded: Vec::new(),
        }));
    }
    for time_ms in (0..=end_ms / interval_ms).map(|count| count * interval_ms) {
        for running in &mut rules {
            running.tick(&mut store, time_ms, &external);
        }
        let is_due = |check: &&Node| (time_ms..time_ms + interval_ms).contains(&duration_ms(check, "eval_time"));
        of_alerts.iter().filter(is_due).for_each(|check| check_alerts(check, &rules));
    }
    for check in of_queries {
        let pair = |sample: &Node| (labels(text(sample, "labels")), text(sample, "value").parse::<f64>().unwrap());
        let expected = list(check, "exp_samples").iter().map(pair).collect::<BTreeMap<_, _>>();
        let found = store.query(text(check, "expr"), duration_ms(check, "eval_time")).unwrap();
        let found = found.into_iter().map(|sample| (sample.labels, sample.value)).collect::<BTreeMap<_, _>>();
        assert_eq!(found, expected, "line {}", check.line);
    }
}

fn check_alerts(check: &Node, rules: &[Running<'_>]) {
    let name = text(check, "alertname");
    let named = rules.iter().filter(|running| running.rule.name == name).collect::<Vec<_>>();
    assert!(!named.is_empty(), "line {}", check.line);
    let firing =
        named.into_iter().flat_map(|running| running.alerts.iter()).filter(|alert| alert.state() == State::Firing);
    let found = firing.map(|alert| (alert.labels.clone(), alert.annotations.clone())).collect::<BTreeMap<_, _>>();
    let mut expected = BTreeMap::new();
    for alert in list(check, "exp_alerts") {
        let own = label_set(alert, "exp_labels");
        expected.insert(Labels::new(own.iter().chain([("alertname", name)])), pairs(alert, "exp_annotations"));
    }
    assert_eq!(found.keys().collect::<Vec<_>>(), expected.keys().collect::<Vec<_>>(), "line {}", check.line);
    for (found, expected) in found.values().zip(expected.values()) {
        let wrong = found.iter().filter(|pair| expected.get(pair.0) != Some(pair.1));
        let wrong =
            wrong.map(|(name, value)| format!("{name}: {value:?}, not {:?}", expected.get(name))).collect::<Vec<_>>();
        assert!(found == expected, "line {}:\n{}", check.line, wrong.join("\n"));
    }
}

struct Running<'a> {
    group: &'a Group,
    rule: &'a Rule,
    alerts: Alerts,
    /// The series that a recording rule wrote at the last tick.
    recorded: Vec<Labels>,
}

impl Running<'_> {
    fn tick(&mut self, store: &mut Store, time_ms: i64, external: &External) {
        let (rule, limit, samples_ms) = (self.rule, self.group.limit, time_ms - self.group.query_offset_ms);
        let result = store.query(&rule.expr, samples_ms).unwrap();
        if rule.kind == Kind::Alerting {
            let query = |text: &str| store.query(text, samples_ms);
            let outcome = run_tick(&mut self.alerts, rule, &result, (time_ms, limit, external), query).unwrap();
            outcome.samples.into_iter().for_each(|sample| store.write(sample.labels, samples_ms, sample.value));
            // Any tick may be the first after a failover.
            self.alerts = serde_json::from_value(serde_json::to_value(&self.alerts).unwrap()).unwrap();
            return;
        }
        let recorded = recorded_labels(rule, limit, result.iter().map(|sample| &sample.labels)).unwrap();
        for labels in self.recorded.drain(..) {
            store.write(labels, samples_ms, STALE);
        }
        for (labels, sample) in recorded.iter().zip(&result) {
            store.write(labels.clone(), samples_ms, sample.value);
        }
        self.recorded = recorded;
    }
}

#[derive(Default)]
struct Store(BTreeMap<Labels, BTreeMap<i64, f64>>);

impl Store {
    fn write(&mut self, labels: Labels, time_ms: i64, value: f64) {
        self.0.entry(labels).or_default().insert(time_ms, value);
    }

    fn query(&self, text: &str, time_ms: i64) -> Result<Vec<Sample>> {
        let (query, mut partials) = (Query::parse(text, When::Instant(time_ms))?, Vec::new());
        for leaf in query.leaves() {
            let (filter, mut partial) = (Filter::new(&leaf.matchers)?, Partial::new(leaf));
            for (labels, samples) in self.0.iter().filter(|series| filter.matches(series.0)) {
                let (times_ms, values): (Vec<i64>, Vec<f64>) = samples.iter().map(|(at, value)| (*at, *value)).unzip();
                partial.add(labels, &times_ms, &values, self)?;
            }
            partials.push(partial);
        }
        Ok(match query.evaluate(partials, self)?.value {
            Value::Scalar(_, value) => vec![Sample::float(Labels::default(), value)],
            Value::Vector(all) => {
                all.into_iter().map(|series| Sample::float(series.labels, series.values[0])).collect()
            }
            other => panic!("{text} returns {other:?}"),
        })
    }
}

impl Budget for Store {
    fn resize(&self, _bytes: usize) -> Result<()> {
        Ok(())
    }

    fn check(&self) -> Result<()> {
        Ok(())
    }
}

/// `3`, `stale`, `_` for a gap, `3x2` for `3 3 3`, or `3+1x2` for `3 4 5`.
fn values(word: &str) -> Vec<Option<f64>> {
    let number = |text: &str| text.parse::<f64>().unwrap();
    match word.split_once('x') {
        None if word == "_" => vec![None],
        None if word == "stale" => vec![Some(STALE)],
        None => vec![Some(number(word))],
        Some((start, count)) => {
            let (start, step) = start.split_once('+').unwrap_or((start, "0"));
            (0..=count.parse::<u32>().unwrap()).map(|at| Some(number(start) + f64::from(at) * number(step))).collect()
        }
    }
}

fn labels(selector: &str) -> Labels {
    let matchers = if selector == "{}" { Vec::new() } else { parse_selector(selector).unwrap() };
    Labels::new(matchers.iter().map(|matcher| (matcher.name.as_str(), matcher.value.as_str())))
}

fn label_set(node: &Node, key: &str) -> Labels {
    Labels::new(pairs(node, key).iter().map(|(name, value)| (name.as_str(), value.as_str())))
}

fn pairs(node: &Node, key: &str) -> BTreeMap<String, String> {
    let entries = node.get(key).into_iter().flat_map(|value| value.entries(key).unwrap());
    entries.map(|(name, value)| (name.to_string(), value.text(key).unwrap().to_owned())).collect()
}

fn list<'a>(node: &'a Node, key: &str) -> &'a [Node] {
    node.get(key).map(|value| value.list(key).unwrap()).unwrap_or_default()
}

fn text<'a>(node: &'a Node, key: &str) -> &'a str {
    node.get(key).map_or("", |value| value.text(key).unwrap())
}

fn duration_ms(node: &Node, key: &str) -> i64 {
    node.get(key).map_or(0, |value| parse_duration_ms(value.text(key).unwrap()).unwrap())
}
