//! What `promtool` cannot show: resolved alerts, failed ticks, skipped ticks and the stored form.

use super::{rule, sample, tick};
use crate::*;
use proto::SqlState;
use serde_json::json;

fn shown<'a>(alerts: impl IntoIterator<Item = &'a Alert>) -> String {
    let words = alerts.into_iter().map(|alert| format!("{} {}", alert.labels.get("host"), alert.state().name()));
    words.collect::<Vec<_>>().join(", ")
}

fn hosts(first: usize, count: usize) -> Vec<Sample> {
    (first..first + count).map(|number| sample(&number.to_string(), 1.0)).collect()
}

#[test]
fn each_alert_reports_once_that_it_fires_and_once_that_it_resolves() {
    let (rule, mut alerts) = (rule("alert: A, for: 1m"), Alerts::default());
    for (minute, present, changed, kept) in [
        (0, "a b c", "", "a pending, b pending, c pending"),
        (1, "a b", "a firing, b firing", "a firing, b firing"),
        (2, "a b", "", "a firing, b firing"),
        (3, "", "a resolved, b resolved", "a resolved, b resolved"),
        (4, "b", "", "a resolved, b pending"),
        (18, "", "", "a resolved"),
        (19, "", "", ""),
    ] {
        let result = present.split_whitespace().map(|host| sample(host, 1.0)).collect::<Vec<_>>();
        let outcome = tick(&mut alerts, &rule, &result, minute, 0).unwrap();
        assert_eq!([shown(&outcome.changed), shown(alerts.iter())], [changed, kept], "minute {minute}");
    }
}

#[test]
fn skipped_ticks_restart_only_pending_alerts() {
    let (rule, mut alerts, both) = (rule("alert: A, for: 2m"), Alerts::default(), hosts(0, 2));
    tick(&mut alerts, &rule, &both[..1], 0, 0).unwrap();
    tick(&mut alerts, &rule, &both, 2, 0).unwrap();
    alerts.restart_pending(100 * 60_000);
    for (minute, expected) in [(100, "0 firing, 1 pending"), (101, "0 firing, 1 pending"), (102, "0 firing, 1 firing")]
    {
        tick(&mut alerts, &rule, &both, minute, 0).unwrap();
        assert_eq!(shown(alerts.iter()), expected);
    }
}

#[test]
fn a_longer_for_makes_a_firing_alert_pending_again() {
    let mut alerts = Alerts::default();
    for (minute, keys, expected) in
        [(0, "alert: A", "0 firing"), (1, "alert: A, for: 2m", "0 pending"), (2, "alert: A, for: 2m", "0 firing")]
    {
        tick(&mut alerts, &rule(keys), &hosts(0, 1), minute, 0).unwrap();
        assert_eq!(shown(alerts.iter()), expected);
    }
}

#[test]
fn a_failed_tick_leaves_the_alerts_as_they_were() {
    let mut alerts = Alerts::default();
    tick(&mut alerts, &rule("alert: A"), &hosts(0, 2), 0, 2).unwrap();
    let (before, large) = (alerts.clone(), format!("alert: A, annotations: {{a: {}}}", "x".repeat(60_000)));
    for (keys, count, limit, cause) in [
        ("alert: A", 3, 2, "3 alerts, and the limit is 2"),
        ("alert: A", ALERTS_MAX + 1, 0, "the limit is 10000"),
        ("alert: A", ALERTS_MAX + 1, 20_000, "the limit is 10000"),
        ("alert: A, labels: {host: all}", 2, 0, "two alerts have the labels {alertname=\"A\", host=\"all\"}"),
        (large.as_str(), 600, 0, "exceed 32 MiB"),
    ] {
        let message = tick(&mut alerts, &rule(keys), &hosts(0, count), 1, limit).unwrap_err().message;
        assert!(message.contains(cause), "{message}");
        assert_eq!(alerts, before);
    }
}

/// If the tick failed instead, the time of `keep_firing_for` would never start, and all later ticks would fail too.
#[test]
fn an_alert_that_is_only_kept_firing_gives_way_at_the_limit() {
    let (rule, mut alerts) = (rule("alert: A, keep_firing_for: 1h"), Alerts::default());
    tick(&mut alerts, &rule, &hosts(0, 2), 0, 2).unwrap();
    tick(&mut alerts, &rule, &hosts(2, 1), 1, 2).unwrap();
    assert_eq!(shown(alerts.iter()), "0 firing, 1 resolved, 2 firing");
}

#[test]
fn resolved_alerts_do_not_pile_up() {
    let (rule, mut alerts) = (rule("alert: A"), Alerts::default());
    tick(&mut alerts, &rule, &hosts(ALERTS_MAX, 1), 0, 0).unwrap();
    tick(&mut alerts, &rule, &hosts(0, ALERTS_MAX), 1, 0).unwrap();
    tick(&mut alerts, &rule, &[], 2, 0).unwrap();
    assert_eq!(alerts.iter().map(|alert| alert.resolved_at_ms).collect::<Vec<_>>(), vec![Some(120_000); ALERTS_MAX]);
}

#[test]
fn recorded_series_must_differ_and_stay_within_the_limit() {
    let result = hosts(0, 2);
    let code = |keys: &str, limit: usize| {
        recorded_labels(&rule(keys), limit, result.iter().map(|sample| &sample.labels)).err().map(|error| error.code)
    };
    assert_eq!(code("record: r", 2), None);
    assert_eq!(code("record: r", 1), Some(SqlState::PROGRAM_LIMIT_EXCEEDED));
    assert_eq!(code("record: r, labels: {host: ''}", 0), Some(SqlState::CARDINALITY_VIOLATION));
}

/// Releases have stored this JSON. Add to the test, and do not change it.
#[test]
fn stored_alerts_stay_readable() {
    let (rule, mut alerts) =
        (rule("alert: A, keep_firing_for: 2m, annotations: {of: '{{ $labels.host }}'}"), Alerts::default());
    tick(&mut alerts, &rule, &[sample("a", f64::NEG_INFINITY), sample("b\0", 0.1)], 1, 0).unwrap();
    tick(&mut alerts, &rule, &[sample("b\0", 1e300)], 2, 0).unwrap();
    tick(&mut alerts, &rule, &[], 4, 0).unwrap();
    let stored = json!({"alerts": [
        {"labels": {"alertname": "A", "host": "a"}, "annotations": {"of": "a"}, "value": "-Inf",
         "active_at_ms": 60_000, "fired_at_ms": 60_000, "resolved_at_ms": 240_000},
        {"labels": {"alertname": "A", "host": "b\u{fffd}"}, "annotations": {"of": "b\u{fffd}"}, "value": "1e+300",
         "active_at_ms": 60_000, "fired_at_ms": 60_000, "resolved_at_ms": null, "keep_firing_since_ms": 240_000,
         "of_a_later_release": 1},
    ]});
    assert_eq!(serde_json::from_value::<Alerts>(stored).unwrap(), alerts);
    assert_eq!(serde_json::from_str::<Alerts>("{}").unwrap(), Alerts::default());

    tick(&mut alerts, &rule, &[sample("a", f64::NAN)], 5, 0).unwrap();
    let read = serde_json::from_str::<Alerts>(&serde_json::to_string(&alerts).unwrap()).unwrap();
    assert!(read.iter().next().unwrap().value.is_nan());
}
