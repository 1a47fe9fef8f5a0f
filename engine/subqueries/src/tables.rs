//! What the rewrites need to know about stored tables.

use datafusion::common::TableReference;
use datafusion::logical_expr::{LogicalPlan, TableScan};
use definitions::TableDef;
use proto::ColumnId;
use std::sync::Arc;

/// Finds the stored table that a scan reads.
pub type TableOf = fn(&TableScan) -> Option<Arc<TableDef>>;

pub struct Tables {
    pub table_of: TableOf,
    /// The names under which the views of continuous aggregates read their sources.
    pub aggregated: Vec<TableReference>,
}

impl Tables {
    /// Whether it is the GROUP BY of a continuous aggregate. The planner must find it unchanged, to answer it from partials.
    pub(crate) fn is_stored(&self, plan: &LogicalPlan) -> bool {
        matches!(plan, LogicalPlan::Aggregate(groups) if self.reads_aggregated(&groups.input))
    }

    fn reads_aggregated(&self, plan: &LogicalPlan) -> bool {
        match plan {
            LogicalPlan::TableScan(scan) => self.aggregated.contains(&scan.table_name),
            LogicalPlan::SubqueryAlias(view) if self.aggregated.contains(&view.alias) => true,
            LogicalPlan::Aggregate(_) => false,
            _ => plan.inputs().into_iter().any(|input| self.reads_aggregated(input)),
        }
    }
}

/// The names of the columns of each unique key.
pub fn unique_keys(table: &TableDef) -> Vec<Vec<String>> {
    let name = |id: &ColumnId| table.column_by_id(*id).map(|column| column.name.clone());
    table.valid_keys().filter_map(|key| key.columns.iter().map(name).collect()).collect()
}
