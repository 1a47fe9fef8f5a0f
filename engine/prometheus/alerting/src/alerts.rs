//! The alerts of one rule, and how a tick changes them.

use crate::Sample;
use crate::rule::Rule;
use crate::template::{Answers, Context, External, Template, expand};
use promql::{Labels, NAME, STALE};
use proto::{Error, Result, SqlState};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// How many alerts of one rule may be pending or firing.
pub const ALERTS_MAX: usize = 10_000;
/// Of the labels and annotations of those alerts.
const BYTES_MAX: usize = 32 << 20;
/// What a label or an annotation counts beside its name and value.
const PAIR_BYTES: usize = 16;
/// For how long the end of an alert is sent again.
pub const RESOLVED_KEPT_MS: i64 = 15 * 60_000;

/// The alerts of one rule. Its JSON is valid as `jsonb`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Alerts {
    #[serde(default)]
    alerts: Vec<Alert>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Alert {
    /// They identify the alert, and include `alertname`.
    #[serde(with = "crate::stored::labels")]
    pub labels: Labels,
    pub annotations: BTreeMap<String, String>,
    /// The value at the last tick at which the expression returned the alert.
    #[serde(with = "crate::stored::value")]
    pub value: f64,
    /// The first of the ticks at which the expression has returned the alert.
    pub active_at_ms: i64,
    /// It is `None` while the alert is pending. Alertmanager calls it `startsAt`.
    pub fired_at_ms: Option<i64>,
    pub resolved_at_ms: Option<i64>,
    /// Since when only `keep_firing_for` has kept the alert firing.
    pub keep_firing_since_ms: Option<i64>,
}

/// The order is that of urgency, so the state of a rule is the greatest among its alerts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// The alert has fired, and is kept for 15 minutes so that its end can be sent again.
    Resolved,
    Pending,
    Firing,
}

/// One evaluation of a rule.
#[derive(Debug, Clone, Copy)]
pub struct Tick<'a> {
    /// The time of the tick itself, without the group's `query_offset`.
    pub time_ms: i64,
    /// The group's `limit`.
    pub limit: usize,
    pub external: &'a External,
    pub answers: &'a Answers,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Progress {
    /// Nothing has changed yet. Run these instant queries of PromQL, add each result to the [`Answers`], and call again.
    /// A template asks for one query at a time, and for ten at most.
    Needs(Vec<String>),
    Done(Outcome),
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Outcome {
    /// The samples of `ALERTS` to write: 1 for each pending or firing alert, and [`promql::STALE`] for each series that has ended.
    pub samples: Vec<Sample>,
    /// The alerts that have fired or resolved at this tick.
    pub changed: Vec<Alert>,
}

impl Alerts {
    /// Applies the result of the rule's expression at a tick.
    ///
    /// # Errors
    /// There are too many alerts, they are too large, or two have the same labels. The alerts are then unchanged.
    pub fn advance(&mut self, rule: &Rule, result: &[Sample], tick: Tick<'_>) -> Result<Progress> {
        let count = if tick.limit == 0 { ALERTS_MAX } else { tick.limit.min(ALERTS_MAX) };
        if result.len() > count {
            let message = format!("the rule yields {} alerts, and the limit is {count}", result.len());
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let mut room = Room { count: count - result.len(), bytes: BYTES_MAX };
        let mut context = Context::new(tick.time_ms, tick.external, tick.answers);
        let found = pending_alerts(rule, result, tick.time_ms, &mut context, &mut room)?;
        let unanswered = context.into_unanswered();
        if !unanswered.is_empty() {
            return Ok(Progress::Needs(unanswered));
        }
        let found = by_labels(found)?;

        let before = self.series();
        let changed = self.apply(rule, found, tick.time_ms, room);
        let after = self.series();
        let ended = before.into_iter().filter(|labels| after.binary_search(labels).is_err());
        let samples = after.iter().map(|labels| Sample::float(labels.clone(), 1.0));
        let samples = samples.chain(ended.map(|labels| Sample::float(labels, STALE))).collect();
        Ok(Progress::Done(Outcome { samples, changed }))
    }

    /// Makes pending alerts wait anew from the tick at `time_ms`. Call it before that tick if the ones before it were skipped.
    pub fn restart_pending(&mut self, time_ms: i64) {
        for alert in self.alerts.iter_mut().filter(|alert| alert.state() == State::Pending) {
            alert.active_at_ms = time_ms;
        }
    }

    /// All alerts, resolved ones too, in the order of their labels.
    pub fn iter(&self) -> impl Iterator<Item = &Alert> {
        self.alerts.iter()
    }

    /// The series of `ALERTS` that the last tick wrote, in order. They need stale markers if the rule is removed.
    pub fn series(&self) -> Vec<Labels> {
        let series = self.iter().filter(|alert| alert.state() != State::Resolved).map(|alert| {
            Labels::new([(NAME, "ALERTS"), ("alertstate", alert.state().name())].into_iter().chain(alert.labels.iter()))
        });
        // Two alerts share a series if they differ only in a label `alertstate` of their own.
        series.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Returns the alerts that fire or resolve. `room` is what is left for those that only `keep_firing_for` keeps.
    fn apply(&mut self, rule: &Rule, mut active: BTreeMap<Labels, Alert>, time_ms: i64, mut room: Room) -> Vec<Alert> {
        let (mut resolved, mut changed) = (Vec::new(), Vec::new());
        for mut alert in std::mem::take(&mut self.alerts) {
            match (alert.state(), active.get_mut(&alert.labels)) {
                (State::Resolved, Some(_)) | (State::Pending, None) => {}
                (State::Resolved, None) => resolved.push(alert),
                (_, Some(found)) => (found.active_at_ms, found.fired_at_ms) = (alert.active_at_ms, alert.fired_at_ms),
                (State::Firing, None) => {
                    let since_ms = alert.keep_firing_since_ms.take().unwrap_or(time_ms);
                    if time_ms - since_ms < rule.keep_firing_for_ms && room.admits(&alert) {
                        alert.keep_firing_since_ms = Some(since_ms);
                        active.insert(alert.labels.clone(), alert);
                    } else {
                        alert.resolved_at_ms = Some(time_ms);
                        changed.push(alert.clone());
                        resolved.push(alert);
                    }
                }
            }
        }
        for alert in active.values_mut() {
            if time_ms - alert.active_at_ms < rule.for_ms {
                // An alert that has fired gets here if `for` was raised.
                (alert.fired_at_ms, alert.keep_firing_since_ms) = (None, None);
            } else if alert.fired_at_ms.is_none() {
                alert.fired_at_ms = Some(time_ms);
                changed.push(alert.clone());
            }
        }
        // The newest come first, so those of this tick always fit.
        let mut room = Room { count: ALERTS_MAX, bytes: BYTES_MAX };
        resolved.sort_by_key(|alert| Reverse(alert.resolved_at_ms));
        resolved.retain(|alert| alert.resolved_at_ms >= Some(time_ms - RESOLVED_KEPT_MS) && room.admits(alert));
        self.alerts = active.into_values().chain(resolved).collect();
        self.alerts.sort_by(|left, right| left.labels.cmp(&right.labels));
        changed
    }
}

impl Alert {
    /// One that no rule has raised.
    pub fn firing(labels: Labels, time_ms: i64) -> Alert {
        Alert { fired_at_ms: Some(time_ms), ..Alert::pending(labels, 1.0, time_ms) }
    }

    fn pending(labels: Labels, value: f64, time_ms: i64) -> Alert {
        Alert {
            labels,
            annotations: BTreeMap::new(),
            value,
            active_at_ms: time_ms,
            fired_at_ms: None,
            resolved_at_ms: None,
            keep_firing_since_ms: None,
        }
    }

    pub fn state(&self) -> State {
        match (self.fired_at_ms, self.resolved_at_ms) {
            (_, Some(_)) => State::Resolved,
            (Some(_), None) => State::Firing,
            (None, None) => State::Pending,
        }
    }
}

impl State {
    pub fn name(self) -> &'static str {
        match self {
            State::Resolved => "resolved",
            State::Pending => "pending",
            State::Firing => "firing",
        }
    }
}

/// How many more alerts, and how many more of their bytes, a rule may hold.
struct Room {
    count: usize,
    bytes: usize,
}

impl Room {
    /// Takes the room for an alert if there is enough.
    fn admits(&mut self, alert: &Alert) -> bool {
        let annotations = alert.annotations.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let bytes = alert.labels.iter().chain(annotations).map(pair_bytes).sum::<usize>();
        let fits = self.count > 0 && self.bytes >= bytes;
        if fits {
            (self.count, self.bytes) = (self.count - 1, self.bytes - bytes);
        }
        fits
    }

    /// Takes the room for a label or an annotation, and returns it in a form that `jsonb` can hold.
    fn take(&mut self, name: &str, value: &str) -> Result<(String, String)> {
        let [name, value] = [name, value].map(|text| text.replace('\0', "\u{fffd}"));
        self.bytes = self.bytes.checked_sub(pair_bytes((name.as_str(), value.as_str()))).ok_or_else(|| {
            let message = format!("the labels and annotations of the rule's alerts exceed {} MiB", BYTES_MAX >> 20);
            Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
        })?;
        Ok((name, value))
    }
}

fn pair_bytes((name, value): (&str, &str)) -> usize {
    PAIR_BYTES + name.len() + value.len()
}

/// A new alert for each sample. All labels are expanded first, so that costly annotations cannot change an alert's identity.
fn pending_alerts(
    rule: &Rule,
    result: &[Sample],
    time_ms: i64,
    context: &mut Context<'_>,
    room: &mut Room,
) -> Result<Vec<Alert>> {
    let (mut alerts, labels) = (Vec::new(), templates(&rule.labels)?);
    for sample in result {
        let mut pairs = vec![room.take("alertname", &rule.name)?];
        for (name, template) in &labels {
            pairs.push(room.take(name, &expand(template, sample, context))?);
        }
        for (name, value) in sample.labels.iter().filter(|pair| pair.0 != NAME) {
            pairs.push(room.take(name, value)?);
        }
        let labels = Labels::new(pairs.iter().map(|(name, value)| (name.as_str(), value.as_str())));
        alerts.push(Alert::pending(labels, sample.value, time_ms));
    }
    for (name, template) in templates(&rule.annotations)? {
        for (alert, sample) in alerts.iter_mut().zip(result) {
            alert.annotations.extend([room.take(name, &expand(&template, sample, context))?]);
        }
    }
    Ok(alerts)
}

fn templates(texts: &BTreeMap<String, String>) -> Result<Vec<(&str, Template<'_>)>> {
    let parsed = texts.iter().map(|(name, text)| match Template::parse(text) {
        Ok(template) => Ok((name.as_str(), template)),
        Err(why) => Err(Error::new(SqlState::SYNTAX_ERROR, format!("{name:?} is no valid template: {why}"))),
    });
    parsed.collect()
}

fn by_labels(alerts: Vec<Alert>) -> Result<BTreeMap<Labels, Alert>> {
    let mut by_labels = BTreeMap::new();
    for alert in alerts {
        if let Some(twice) = by_labels.insert(alert.labels.clone(), alert) {
            let message = format!("two alerts have the labels {} once the rule's labels are applied", twice.labels);
            return Err(Error::new(SqlState::CARDINALITY_VIOLATION, message)
                .hint("Aggregate the result, or keep a label that tells its elements apart."));
        }
    }
    Ok(by_labels)
}
