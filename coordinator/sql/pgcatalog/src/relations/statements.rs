//! `pg_stat_statements`. The counters of blocks, WAL and JIT describe parts of PostgreSQL that do not exist here, and are 0.
//! So are those of planning, as by default in PostgreSQL.

use super::cells::int;
use super::model::role_oid;
use crate::schema::{self, Filler};
use crate::selection::Selection;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use types::PgType;

pub(crate) fn rows(catalog: &dyn SystemCatalog, shows_text: bool) -> Vec<Row> {
    let Some(statistics) = catalog.statement_statistics() else { return Vec::new() };
    let fill = Filler::new(schema::find(None, "pg_stat_statements").expect("it is recorded"), Selection::ALL);
    let zeros = fill.def.columns.iter().map(|column| match column.ty {
        PgType::Int8 => Value::Int(0),
        PgType::Float8 => Value::Float(0.0),
        PgType::Timestamptz => Value::Timestamp(statistics.evictions().1),
        _ => Value::Numeric(0, 0),
    });
    let zeros = zeros.collect::<Row>();
    let (own_oid, sees_all) = (role_oid(catalog, &catalog.current_user()), catalog.reads_all_stats());
    let rows = statistics.entries().into_iter().map(|(key, entry)| {
        let (query_id, text) = match sees_all || i64::from(key.role_oid) == own_oid {
            true => (Value::Int(key.query_id), Value::Text(entry.text.clone())),
            false => (Value::Null, Value::text("<insufficient privilege>")),
        };
        let known = [
            ("userid", int(key.role_oid)),
            ("dbid", int(key.database_oid)),
            ("toplevel", Value::Bool(true)),
            ("queryid", query_id),
            ("query", if shows_text { text } else { Value::Null }),
            ("calls", Value::Int(entry.calls as i64)),
            ("total_exec_time", Value::Float(entry.total_ms())),
            ("min_exec_time", Value::Float(entry.min_ms)),
            ("max_exec_time", Value::Float(entry.max_ms)),
            ("mean_exec_time", Value::Float(entry.mean_ms)),
            ("stddev_exec_time", Value::Float(entry.stddev_ms())),
            ("rows", Value::Int(entry.rows as i64)),
        ];
        let mut row = zeros.clone();
        known.into_iter().for_each(|(name, value)| fill.set(&mut row, name, value));
        row
    });
    rows.collect()
}

pub(crate) fn info(catalog: &dyn SystemCatalog) -> Vec<Row> {
    let Some(statistics) = catalog.statement_statistics() else { return Vec::new() };
    let (count, reset_us) = statistics.evictions();
    vec![vec![Value::Int(count as i64), Value::Timestamp(reset_us)]]
}
