//! The views of alerting and recording rules. `rule_definitions` comes from the catalog, and alone decides what a role sees.
//! `rules` and `alerts` are queries that join it with the state table, whose policy reads it too.

use crate::schema::{Filler, RelationDef};
use crate::system::{ListedGroup, SystemCatalog};
use crate::value::{Interval, Row, Value};
use catalog::{RuleDef, RuleGroup};
use std::collections::BTreeMap;
use std::sync::Arc;

/// These run with the reader's search path, so each operator has exactly the types of a built-in one.
const RULES: &str = "
    SELECT d.job_id, d.file, d.group_name, d.group_position, d.group_type, d.owner, d.scheduled, d.evaluation_interval,
        d.query_offset, d.group_limit, d.position, d.kind, d.name, d.expr, d.for_duration, d.keep_firing_for, d.labels,
        d.annotations,
        CASE WHEN d.kind = 'alerting'::text THEN coalesce(s.state, 'inactive') END AS state,
        CASE WHEN d.obstacle IS NOT NULL OR s.error IS NOT NULL THEN 'err' WHEN s.rule_id IS NULL THEN 'unknown' ELSE 'ok' END AS health,
        coalesce(d.obstacle, s.error) AS last_error,
        CASE WHEN d.overdue_before_ms > coalesce(s.tick_ms, 0::bigint)
            THEN 'the last ticks have not been stored; if that lasts, see the log of the leader' ELSE s.warning END AS warning,
        pg_catalog.to_timestamp(s.tick_ms::float8 / 1000::float8) AS last_evaluation,
        s.duration_us::float8 * interval '1 microsecond' AS last_duration
    FROM seriatim_information.rule_definitions d LEFT JOIN public._prometheus_rules s ON s.rule_id = d.rule_id";
const ALERTS: &str = "
    SELECT d.job_id, d.file, d.group_name, d.position, d.name,
        CASE WHEN a.fired_at_ms IS NULL THEN 'pending' ELSE 'firing' END AS state,
        a.labels, a.annotations, a.value::float8 AS value,
        pg_catalog.to_timestamp(a.active_at_ms / 1000::float8) AS active_at,
        pg_catalog.to_timestamp(a.fired_at_ms / 1000::float8) AS fired_at,
        pg_catalog.to_timestamp(a.keep_firing_since_ms / 1000::float8) AS keep_firing_since
    FROM seriatim_information.rule_definitions d JOIN public._prometheus_rules s ON s.rule_id = d.rule_id,
        pg_catalog.jsonb_to_recordset(s.alerts -> 'alerts'::text) AS a (labels jsonb, annotations jsonb, value text, active_at_ms float8,
            fired_at_ms float8, resolved_at_ms float8, keep_firing_since_ms float8)
    WHERE a.resolved_at_ms IS NULL";
/// A tick may be stored so much later than the next one is due. That covers the wait after a gap.
const DELAY_MS_MAX: i64 = 180_000;

/// `None` for other relations, and while there is no state table. Then `alerts` is empty, and [`rules`] fills the other view.
pub(crate) fn query(def: &RelationDef, catalog: &dyn SystemCatalog) -> Option<&'static str> {
    let query = match (def.schema.as_str(), def.name.as_str()) {
        ("seriatim_information", "rules") => RULES,
        ("seriatim_information", "alerts") => ALERTS,
        _ => return None,
    };
    catalog.state()?.has_rule_states(&catalog.current_database()).then_some(query)
}

pub(crate) fn definitions(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    rows(fill, catalog, |ListedGroup { job, obstacle }, rule| {
        let due_ms = (catalog.now_us() / 1000).saturating_sub(job.schedule_interval.length_us() / 1000) - DELAY_MS_MAX;
        let was_running = job.scheduled && job.initial_start_us.is_some_and(|start_us| start_us / 1000 < due_ms);
        [
            ("rule_id", Value::Int(rule.id)),
            ("obstacle", Value::opt_text(obstacle.as_ref())),
            ("overdue_before_ms", if was_running { Value::Int(due_ms) } else { Value::Null }),
        ]
    })
}

pub(crate) fn rules(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    rows(fill, catalog, |ListedGroup { obstacle, .. }, rule| {
        [
            ("state", Value::opt_text((!rule.is_recording).then_some("inactive"))),
            ("health", Value::text(if obstacle.is_some() { "err" } else { "unknown" })),
            ("last_error", Value::opt_text(obstacle.as_ref())),
        ]
    })
}

/// The columns that both views have, and `more`.
fn rows(
    fill: &Filler,
    catalog: &dyn SystemCatalog,
    more: impl Fn(&ListedGroup, &RuleDef) -> [(&'static str, Value); 3],
) -> Vec<Row> {
    let mut rows = Vec::new();
    let Some(state) = catalog.state() else { return Vec::new() };
    for listed in ListedGroup::visible(state, &catalog.current_database(), &catalog.current_user()) {
        let (job, every) = (&listed.job, listed.job.schedule_interval);
        let Some(RuleGroup { file, position, name, is_sql, owner, query_offset_ms, limit, rules, .. }) = job.rules()
        else {
            continue;
        };
        let every = Interval { months: every.months, days: every.days, micros: every.micros };
        let of_group = [
            ("job_id", Value::Int(job.id.into())),
            ("file", Value::text(file)),
            ("group_name", Value::text(name)),
            ("group_position", Value::Int((*position).into())),
            ("group_type", Value::text(if *is_sql { "sql" } else { "promql" })),
            ("owner", Value::text(owner)),
            ("scheduled", Value::Bool(job.scheduled)),
            ("evaluation_interval", Value::Interval(Arc::new(every))),
            ("query_offset", duration(*query_offset_ms)),
            ("group_limit", Value::Int(i32::try_from(*limit).unwrap_or(i32::MAX).into())),
        ];
        for (position, rule) in (1..).zip(rules.iter()) {
            let of_rule = [
                ("position", Value::Int(position)),
                ("kind", Value::text(if rule.is_recording { "recording" } else { "alerting" })),
                ("name", Value::text(&rule.name)),
                ("expr", Value::text(&rule.expr)),
                ("for_duration", duration(rule.for_ms)),
                ("keep_firing_for", duration(rule.keep_firing_for_ms)),
                ("labels", jsonb(&rule.labels)),
                ("annotations", jsonb(&rule.annotations)),
            ];
            rows.push(fill.row(of_group.iter().cloned().chain(of_rule).chain(more(&listed, rule))));
        }
    }
    rows
}

fn duration(ms: i64) -> Value {
    Value::Interval(Arc::new(Interval { months: 0, days: 0, micros: ms.saturating_mul(1000) }))
}

fn jsonb(pairs: &BTreeMap<String, String>) -> Value {
    let json = serde_json::to_string(pairs).expect("its keys are strings");
    Value::opt_text(types::normalize_jsonb(&json).ok())
}
