//! What the rewrites need to know about stored tables.

use datafusion::logical_expr::TableScan;
use definitions::TableDef;
use proto::ColumnId;
use std::sync::Arc;

/// Finds the stored table that a scan reads.
pub type TableOf = fn(&TableScan) -> Option<Arc<TableDef>>;

/// The names of the columns of each unique key.
pub fn unique_keys(table: &TableDef) -> Vec<Vec<String>> {
    let name = |id: &ColumnId| table.column_by_id(*id).map(|column| column.name.clone());
    table.valid_keys().filter_map(|key| key.columns.iter().map(name).collect()).collect()
}
