//! What statements have cost on all servers: `pg_stat_statements`, and our views of consumers and of slow queries.
//!
//! The counters of blocks, WAL and JIT describe parts of PostgreSQL that do not exist here, and are NULL. Those of planning are 0,
//! as PostgreSQL documents for its default settings, because tools add them to the time of execution.

use super::cells::int;
use super::model::role_oid;
use crate::schema::{self, Filler};
use crate::selection::Selection;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use proto::cost::Cost;
use service::cancel::server_of;
use service::statistics::Totals;

const PLANNING_TIMES: [&str; 5] =
    ["total_plan_time", "min_plan_time", "max_plan_time", "mean_plan_time", "stddev_plan_time"];
/// The view has our columns from this one on, and the function has none of them.
const FIRST_OWN_COLUMN: &str = "total_cpu_time";

pub(super) fn statements(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let (own_oid, sees_all) = (role_oid(catalog, &catalog.current_user()), catalog.reads_all_stats());
    let rows = catalog.statements().into_iter().map(|(key, entry)| {
        let totals = entry.totals;
        let counted = [
            ("userid", int(key.role_oid)),
            ("dbid", int(key.database_oid)),
            ("toplevel", Value::Bool(true)),
            ("plans", int(0)),
            ("calls", count(totals.calls)),
            ("total_exec_time", Value::Float(totals.elapsed_ms())),
            ("min_exec_time", Value::Float(entry.min_ms)),
            ("max_exec_time", Value::Float(entry.max_ms)),
            ("mean_exec_time", Value::Float(totals.mean_ms())),
            ("stddev_exec_time", Value::Float(entry.stddev_ms())),
            ("stats_since", Value::Timestamp(totals.since_us)),
            ("minmax_stats_since", Value::Timestamp(totals.since_us)),
            (FIRST_OWN_COLUMN, Value::Float(totals.cost.cpu_ms())),
            ("role_name", Value::opt_text(catalog.role_name(key.role_oid))),
            ("query", Value::text("<insufficient privilege>")),
        ];
        let planning = PLANNING_TIMES.map(|name| (name, Value::Float(0.0)));
        let mut row = fill.row(counted.into_iter().chain(planning).chain(rows_and_bytes(&totals)));
        if sees_all || i64::from(key.role_oid) == own_oid {
            fill.set(&mut row, "queryid", Value::Int(key.query_id));
            fill.set(&mut row, "application_names", Value::texts(entry.applications));
            fill.set(&mut row, "query", Value::Text(entry.text));
        }
        row
    });
    rows.collect()
}

/// The rows of the function `pg_stat_statements`.
pub(crate) fn rows(catalog: &dyn SystemCatalog, shows_text: bool) -> Vec<Row> {
    let fill = Filler::new(schema::find(None, "pg_stat_statements").expect("it is recorded"), Selection::ALL);
    let (mut rows, width) = (statements(&fill, catalog), fill.def.index_of(FIRST_OWN_COLUMN).expect("it is recorded"));
    for row in &mut rows {
        row.truncate(width);
        if !shows_text {
            fill.set(row, "query", Value::Null);
        }
    }
    rows
}

pub(crate) fn info(catalog: &dyn SystemCatalog) -> Vec<Row> {
    let row = |(evictions_count, reset_us): (u64, i64)| vec![count(evictions_count), Value::Timestamp(reset_us)];
    catalog.evictions().map(row).into_iter().collect()
}

pub(super) fn consumers(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let databases = catalog.databases();
    let rows = catalog.consumers().into_iter().map(|(consumer, totals)| {
        let database = databases.iter().find(|database| database.oid == consumer.database_oid);
        let own = [
            ("role_name", Value::opt_text(catalog.role_name(consumer.role_oid))),
            ("datname", Value::opt_text(database.map(|database| &database.name))),
            ("application_name", Value::Text(consumer.application)),
            ("calls", count(totals.calls)),
            ("duration_ms", Value::Float(totals.elapsed_ms())),
            ("cpu_ms", Value::Float(totals.cost.cpu_ms())),
            ("stats_since", Value::Timestamp(totals.since_us)),
        ];
        fill.row(own.into_iter().chain(rows_and_bytes(&totals)))
    });
    rows.collect()
}

pub(super) fn slow_queries(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = catalog.slow_queries().into_iter().map(|query| {
        let totals = query.totals;
        let own = [
            ("started", Value::Timestamp(totals.since_us)),
            ("duration_ms", Value::Int(totals.elapsed.as_millis() as i64)),
            ("usename", Value::text(query.user)),
            ("datname", Value::text(query.database)),
            ("query", Value::Text(query.text)),
            ("role_name", Value::opt_text(catalog.role_name(query.key.role_oid))),
            ("application_name", Value::Text(query.application)),
            ("cpu_ms", Value::Float(totals.cost.cpu_ms())),
            ("succeeded", Value::Bool(totals.calls > 0)),
            ("queryid", Value::Int(query.key.query_id)),
            ("server", count(server_of(query.pid))),
            ("pid", int(query.pid)),
        ];
        fill.row(own.into_iter().chain(rows_and_bytes(&totals)))
    });
    rows.collect()
}

/// The columns that all three views have.
fn rows_and_bytes(totals: &Totals) -> [(&'static str, Value); 3] {
    let Cost { rows_read, bytes_read, .. } = totals.cost;
    [("rows", count(totals.rows)), ("rows_read", count(rows_read)), ("bytes_read", count(bytes_read))]
}

fn count(count: u64) -> Value {
    Value::Int(count as i64)
}
