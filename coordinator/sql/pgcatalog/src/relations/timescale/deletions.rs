//! The view of the deleted rows and dropped columns that are still stored.

use super::tiers::own_tables;
use crate::schema::Filler;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use cluster::leader::wait;
use std::collections::BTreeMap;

pub(super) fn deleted_rows(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let tables = own_tables(fill, catalog).into_iter().map(|table| (table.id, table)).collect::<BTreeMap<_, _>>();
    let Some(cluster) = catalog.cluster().filter(|_| !tables.is_empty()) else { return Vec::new() };
    let all = wait(cluster.deletions(tables.keys().copied().collect()));
    let rows = all.map_err(|error| catalog.fail(error)).unwrap_or_default().into_iter().filter_map(|deletions| {
        let (table, holders) = (tables.get(&deletions.table)?, Vec::from_iter(deletions.holders));
        Some(fill.row([
            ("table_schema", Value::text(&table.schema)),
            ("table_name", Value::text(&table.name)),
            ("num_rows", Value::Int(deletions.rows_count as i64)),
            ("num_dropped_columns", Value::Int(deletions.columns_count as i64)),
            ("oldest_deleted_at", deletions.oldest_us.map_or(Value::Null, Value::Timestamp)),
            ("held_by", Value::opt_text((!holders.is_empty()).then(|| holders.join("; ")))),
        ]))
    });
    rows.collect()
}
