//! The endpoints `rules` and `alerts`. Each is one query of the views of the same names, so every server answers, and shows a role
//! only what it may see.

use super::parameters::{Parameters, invalid_parameter};
use crate::http::client::Client;
use arrow::array::AsArray;
use arrow_clients::incoming;
use promql::{Filter, Matcher};
use proto::{Error, Result};
use serde_json::{Value, json};
use types::PgType;

/// What JSON takes for each byte of its text, as a tree and then as text again.
const JSON_BYTES_PER_BYTE: usize = 16;

const ALERT: &str = "pg_catalog.json_build_object('labels', a.labels, 'annotations', a.annotations, 'state', a.state,
    'activeAt', a.active_at, 'keepFiringSince', a.keep_firing_since, 'value', a.value::text)";
const GROUP: &str = "pg_catalog.json_build_object('name', r.group_name, 'file', r.file, 'limit', r.group_limit,
    'interval', extract(epoch FROM r.evaluation_interval)::float8)";
const RULE: &str = "pg_catalog.json_build_object('type', r.kind, 'name', r.name, 'query', r.expr, 'labels', r.labels,
    'health', r.health, 'lastError', r.last_error, 'warning', r.warning, 'lastEvaluation', r.last_evaluation,
    'evaluationTime', coalesce(extract(epoch FROM r.last_duration)::float8, 0),
    'state', r.state, 'annotations', r.annotations, 'alerts', coalesce(l.alerts, '[]'),
    'duration', extract(epoch FROM r.for_duration)::float8, 'keepFiringFor', extract(epoch FROM r.keep_firing_for)::float8)";
/// A recording rule lacks these fields.
const OF_ALERTING: [&str; 4] = ["annotations", "alerts", "duration", "keepFiringFor"];
/// Prometheus gives this time for a rule that has not run yet.
const NEVER: &str = "0001-01-01T00:00:00Z";

pub(super) async fn alerts(client: &mut Client) -> Result<Value> {
    let source = "seriatim_information.alerts a ORDER BY a.job_id, a.position, a.labels::text";
    let alerts = select(client, ALERT, source).await?;
    Ok(Value::from_iter([("alerts", alerts)]))
}

pub(super) async fn groups(client: &mut Client, parameters: &Parameters, selectors: &[Vec<Matcher>]) -> Result<Value> {
    let kind = match parameters.text("type").map(str::to_lowercase).as_deref() {
        None => None,
        Some("alert") => Some("alerting"),
        Some("record") => Some("recording"),
        Some(_) => return Err(invalid_parameter("type", "it must be alert or record")),
    };
    let filters = selectors.iter().map(|matchers| Filter::new(matchers)).collect::<Result<Vec<_>>>()?;
    let has_alerts = !parameters.flag("exclude_alerts")?;
    let source = format!(
        "seriatim_information.rules r LEFT JOIN (
            SELECT a.job_id, a.position, pg_catalog.json_agg({ALERT} ORDER BY a.labels::text) AS alerts
            FROM seriatim_information.alerts a WHERE {has_alerts} GROUP BY 1, 2
        ) l ON l.job_id = r.job_id AND l.position = r.position ORDER BY r.file, r.group_position, r.position"
    );
    let row = format!("pg_catalog.json_build_object('job', r.job_id::text, 'group', {GROUP}, 'rule', {RULE})");
    let mut rows = select(client, &row, &source).await?;

    let is_listed = |name: &str, value: &Value| {
        parameters.text(name).is_none() || parameters.texts(name).any(|text| value.as_str() == Some(text))
    };
    rows.retain(|row| {
        let (group, rule) = (&row["group"], &row["rule"]);
        kind.is_none_or(|kind| rule["type"] == kind)
            && is_listed("rule_name[]", &rule["name"])
            && is_listed("rule_group[]", &group["name"])
            && is_listed("file[]", &group["file"])
            && (filters.is_empty() || filters.iter().any(|filter| filter.matches_with(|name| fixed_label(rule, name))))
    });
    page(&mut rows, parameters)
}

/// As in Prometheus, a label with a template counts as missing.
fn fixed_label<'a>(rule: &'a Value, name: &str) -> &'a str {
    rule["labels"][name].as_str().filter(|value| !value.contains("{{")).unwrap_or_default()
}

/// The token of a page is the job of its first group.
fn page(rows: &mut [Value], parameters: &Parameters) -> Result<Value> {
    let limit = usize::try_from(parameters.integer("group_limit", i64::MAX)?).ok().filter(|limit| *limit > 0);
    let limit = limit.ok_or_else(|| invalid_parameter("group_limit", "it must be positive"))?;
    let token = parameters.text("group_next_token");
    let start = token.map_or(Some(0), |token| rows.iter().position(|row| row["job"] == token));
    let start = start.ok_or_else(|| invalid_parameter("group_next_token", "its group no longer exists"))?;
    let mut groups = rows[start..].chunk_by_mut(|left, right| left["job"] == right["job"]);
    let mut page = json!({});
    page["groups"] = groups.by_ref().take(limit).map(group).collect();
    if let Some(next) = groups.next() {
        page["groupNextToken"] = next[0]["job"].take();
    }
    Ok(page)
}

fn group(rows: &mut [Value]) -> Value {
    let mut rules = rows.iter_mut().map(|row| row["rule"].take()).collect::<Vec<_>>();
    for rule in rules.iter_mut().filter_map(Value::as_object_mut) {
        rule.entry("lastEvaluation").or_insert_with(|| NEVER.into());
        if rule["type"] == "recording" {
            rule.retain(|name, _| !OF_ALERTING.contains(&name.as_str()));
        }
    }
    let mut group = rows[0]["group"].take();
    group["evaluationTime"] = rules.iter().filter_map(|rule| rule["evaluationTime"].as_f64()).sum::<f64>().into();
    group["lastEvaluation"] = rules.iter().filter_map(|rule| rule["lastEvaluation"].as_str()).max().into();
    group["rules"] = rules.into();
    group
}

/// The JSON `object` of each row of `source`, without its null fields.
async fn select(client: &mut Client, object: &str, source: &str) -> Result<Vec<Value>> {
    let sql = format!("SELECT pg_catalog.json_strip_nulls({object})::text FROM {source}");
    let (mut objects, mut memory) = (Vec::<Value>::new(), client.memory.take());
    let done = client
        .query(&sql, Vec::new(), &mut |rows, _, context| {
            let column = incoming(rows.column(0), &PgType::Text, context)?;
            for text in column.as_string::<i32>().iter().flatten() {
                memory.grow(text.len() * JSON_BYTES_PER_BYTE)?;
                objects.push(serde_json::from_str(text).map_err(|error| Error::internal(error.to_string()))?);
            }
            Ok(true)
        })
        .await;
    client.memory = memory;
    client.end(done).await.map(|()| objects)
}
