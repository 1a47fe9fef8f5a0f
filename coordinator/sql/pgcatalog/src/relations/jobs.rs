//! TimescaleDB's views and tables of jobs. In the views, a policy of a continuous aggregate has the name of its view.

use super::cells::int;
use super::model::role_oid;
use crate::schema::Filler;
use crate::system::SystemCatalog;
use crate::value::{Interval, Row, Value};
use catalog::Job;
use cluster::leader::wait;
use definitions::TableDef;
use jobs::History;
use std::collections::HashMap;
use std::sync::Arc;

/// With its table, if it is about one.
type Entry = (Arc<Job>, Option<History>, Option<Arc<TableDef>>);

fn entries(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Entry> {
    let tables = super::continuous::tables_and_aggregates(&fill.selection, catalog);
    let tables = tables.into_iter().map(|table| (table.id, table)).collect::<HashMap<_, _>>();
    let table_of = |job: &Job| tables.get(&job.table?).cloned();
    catalog
        .jobs(fill.selection.jobs())
        .into_iter()
        .map(|(job, history)| (job.clone(), history, table_of(&job)))
        .collect()
}

fn interval(months: i32, days: i32, micros: i64) -> Value {
    Value::Interval(Arc::new(Interval { months, days, micros }))
}

fn at(us: Option<i64>) -> Value {
    us.map_or(Value::Null, Value::Timestamp)
}

/// `None`: it starts as soon as it is seen.
fn next_start(job: &Job, history: &Option<History>) -> Option<i64> {
    history.as_ref().map_or(job.next_start_us, |history| history.next_start_us(job))
}

fn hypertable_id(table: Option<&TableDef>) -> Option<u32> {
    Some(table?.hypertable.as_ref()?.id)
}

fn owner<'a>(job: &'a Job, table: Option<&'a TableDef>) -> Option<&'a String> {
    job.own_place().map(|(_, owner)| owner).or(table.map(|table| &table.owner))
}

/// The columns that `jobs` and `bgw_job` share.
fn settings(job: &Job, table: Option<&TableDef>) -> [(&'static str, Value); 13] {
    let (schema, procedure) = job.procedure();
    let (check_schema, check) = job.check().unzip();
    let span = |span: catalog::Span| interval(span.months, span.days, span.micros);
    [
        ("application_name", Value::text(job.application_name())),
        ("schedule_interval", span(job.schedule_interval)),
        ("max_runtime", span(job.max_runtime)),
        ("max_retries", Value::Int(job.max_retries.into())),
        ("retry_period", span(job.retry_period)),
        ("proc_schema", Value::text(schema)),
        ("proc_name", Value::text(procedure)),
        ("scheduled", Value::Bool(job.scheduled)),
        ("fixed_schedule", Value::Bool(job.fixed_schedule)),
        ("config", Value::opt_text(job.config(hypertable_id(table).unwrap_or(0)))),
        ("initial_start", at(job.initial_start_us)),
        ("check_schema", Value::opt_text(check_schema)),
        ("check_name", Value::opt_text(check)),
    ]
}

pub(super) fn jobs(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = entries(fill, catalog).into_iter().map(|(job, history, table)| {
        let table = table.as_deref();
        fill.row(settings(&job, table).into_iter().chain([
            ("job_id", int(job.id)),
            ("owner", Value::opt_text(owner(&job, table))),
            ("next_start", at(next_start(&job, &history))),
            ("hypertable_schema", Value::opt_text(table.map(|table| &table.schema))),
            ("hypertable_name", Value::opt_text(table.map(|table| &table.name))),
        ]))
    });
    rows.collect()
}

/// `bgw_job`. Scripts update all its rows, so it lacks the jobs that they cannot know of.
pub(super) fn definitions(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = entries(fill, catalog).into_iter().filter(|(job, ..)| job.is_of_timescaledb()).map(|(job, _, table)| {
        let table = table.as_deref();
        fill.row(settings(&job, table).into_iter().chain([
            ("id", int(job.id)),
            ("owner", int(owner(&job, table).map_or(0, |name| role_oid(catalog, name)))),
            ("hypertable_id", hypertable_id(table).map_or(Value::Null, int)),
            ("timezone", Value::opt_text(job.time_zone.as_ref())),
        ]))
    });
    rows.collect()
}

/// `bgw_job_stat`. A run that a crash has ended counts as a failure, and durations are not added up.
pub(super) fn counters(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let known = entries(fill, catalog).into_iter().filter(|entry| entry.0.is_of_timescaledb() && has_statistics(entry));
    let rows = known.map(|(job, history, _)| {
        let next_start = next_start(&job, &history);
        let history = history.unwrap_or_default();
        let (ended, is_idle) = (&history.ended, !history.running());
        let finish = ended.last_start_us.zip(ended.last_duration_us).map(|(start, us)| start.saturating_add(us));
        fill.row([
            ("job_id", int(job.id)),
            ("last_start", moment(history.last_start_us())),
            ("last_finish", moment(finish.filter(|_| is_idle))),
            ("next_start", moment(next_start.filter(|_| is_idle))),
            ("last_successful_finish", moment(ended.last_success_us)),
            ("last_run_success", Value::Bool(is_idle && ended.last_succeeded != Some(false))),
            ("total_runs", count(history.runs_count())),
            ("total_successes", count(ended.successes_count)),
            ("total_failures", count(ended.failures_count)),
            ("consecutive_failures", int(ended.failures_in_a_row)),
        ])
    });
    rows.collect()
}

/// Whether it has run, or knows when it will.
fn has_statistics((job, history, _): &Entry) -> bool {
    history.is_some() || job.next_start_us.is_some()
}

/// With TimescaleDB's "never".
fn moment(us: Option<i64>) -> Value {
    Value::Timestamp(us.unwrap_or(i64::MIN))
}

fn count(count: u64) -> Value {
    Value::Int(i64::try_from(count).unwrap_or(i64::MAX))
}

/// The jobs of continuous aggregates.
pub(super) fn policies(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let views = fill.selection.views(catalog);
    let rows = entries(fill, catalog).into_iter().filter_map(|(job, _, table)| {
        let (table, every) = (table?, job.schedule_interval);
        let view = views.iter().find(|view| view.continuous.iter().any(|(_, partials)| partials.id == table.id))?;
        let (_, partials) = view.continuous.as_ref()?;
        Some(fill.row([
            ("relation_name", Value::text(&view.name)),
            ("relation_schema", Value::text(&view.schema)),
            ("schedule_interval", interval(every.months, every.days, every.micros)),
            ("proc_schema", Value::text(job.procedure().0)),
            ("proc_name", Value::text(job.procedure().1)),
            ("config", Value::opt_text(job.config(table.hypertable.as_ref()?.id))),
            ("hypertable_schema", Value::text(&partials.schema)),
            ("hypertable_name", Value::text(&partials.name)),
        ]))
    });
    rows.collect()
}

pub(super) fn job_stats(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = entries(fill, catalog).into_iter().filter(has_statistics).map(|(job, history, table)| {
        let next_start = next_start(&job, &history);
        let history = history.unwrap_or_default();
        let status = match (history.running(), job.scheduled) {
            (true, _) => "Running",
            (false, true) => "Scheduled",
            (false, false) => "Paused",
        };
        let ended = &history.ended;
        let outcome = ended.last_succeeded.map(|succeeded| if succeeded { "Success" } else { "Failed" });
        let idle = job.scheduled && !history.running();
        fill.row([
            ("hypertable_schema", Value::opt_text(table.as_ref().map(|table| &table.schema))),
            ("hypertable_name", Value::opt_text(table.as_ref().map(|table| &table.name))),
            ("job_id", Value::Int(job.id.into())),
            ("last_run_started_at", moment(history.last_start_us())),
            ("last_successful_finish", moment(ended.last_success_us)),
            ("last_run_status", Value::opt_text(outcome)),
            ("job_status", Value::text(status)),
            ("last_run_duration", ended.last_duration_us.map_or(Value::Null, |us| interval(0, 0, us))),
            ("next_start", if idle { at(next_start) } else { Value::Null }),
            ("total_runs", count(history.runs_count())),
            ("total_successes", count(ended.successes_count)),
            ("total_failures", count(ended.failures_count)),
        ])
    });
    rows.collect()
}

/// Not TimescaleDB's. Those of all databases, because each backs up the whole cluster.
pub(super) fn backup_policies(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let status = catalog.cluster().and_then(|cluster| wait(cluster.status(None)).ok()).unwrap_or_default();
    let rows = status.backup_policies.into_iter().map(|policy| {
        fill.row([
            ("job_id", Value::Int(policy.job.into())),
            ("name", Value::text(policy.name)),
            ("restorable_from", at(policy.restorable.map(|period| period.from_us))),
            ("restorable_until", at(policy.restorable.map(|period| period.until_us))),
            ("incomplete_tables", Value::Int(policy.incomplete_tables.len() as i64)),
            ("hold_given_up", policy.hold_given_up.map_or(Value::Null, Value::text)),
        ])
    });
    rows.collect()
}

/// `job_history`, or without successes `job_errors`.
pub(super) fn runs(fill: &Filler, catalog: &dyn SystemCatalog, with_successes: bool) -> Vec<Row> {
    let mut rows = Vec::new();
    // The errors of a command may quote it, and only its owner may see that.
    for (job, history, table) in entries(fill, catalog).into_iter().filter(|(job, ..)| job.cron().is_none()) {
        let hypertable = hypertable_id(table.as_deref()).unwrap_or(0);
        for run in history.unwrap_or_default().log.iter().filter(|run| with_successes || run.error.is_some()) {
            let (code, message) = run.error.clone().unzip();
            let of_errors = [
                ("job_id", Value::Int(job.id.into())),
                ("proc_schema", Value::text(job.procedure().0)),
                ("proc_name", Value::text(job.procedure().1)),
                ("start_time", Value::Timestamp(run.start_us)),
                ("finish_time", Value::Timestamp(run.finish_us)),
                ("sqlerrcode", Value::opt_text(code)),
                ("err_message", Value::opt_text(message)),
            ];
            let of_history = [
                ("id", Value::Int(run.number as i64)),
                ("succeeded", Value::Bool(run.error.is_none())),
                ("config", Value::opt_text(job.config(hypertable))),
            ];
            rows.push(fill.row(of_errors.into_iter().chain(of_history.into_iter().filter(|_| with_successes))));
        }
    }
    rows
}
