//! What the rewrites need to know about stored tables.

use datafusion::common::TableReference;
use datafusion::logical_expr::{Expr, LogicalPlan, TableScan};
use definitions::TableDef;
use proto::ColumnId;
use std::sync::Arc;

/// Finds the stored table that a scan reads.
pub type TableOf = fn(&TableScan) -> Option<Arc<TableDef>>;

/// Whether a join costs less than an `Apply`, if that is known. It gets the outer values, and the inner rows with only the keys by which
/// the join would drop some.
pub type JoinIsCheaper = Box<dyn Fn([LogicalPlan; 2]) -> Option<bool> + Send + Sync>;

pub struct Tables {
    pub table_of: TableOf,
    /// Whether a scan reads the rows that a write has changed or returned. They come in the order of that write.
    pub reads_written_rows: fn(&TableScan) -> bool,
    /// Whether a node evaluates PromQL, which EXPLAIN may give as the reason for an `Apply`.
    pub is_promql: fn(&LogicalPlan) -> bool,
    pub join_is_cheaper: Option<JoinIsCheaper>,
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

/// Whether `plan` only chooses rows and columns of a hypertable, and `expr` is its time column.
pub fn is_stored_time(expr: &Expr, plan: &LogicalPlan, table_of: TableOf) -> bool {
    let Some(at) = expr.try_as_col().and_then(|column| plan.schema().maybe_index_of_column(column)) else {
        return false;
    };
    match plan {
        LogicalPlan::Projection(list) => is_stored_time(&list.expr[at].clone().unalias(), &list.input, table_of),
        LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) => {
            let input = plan.inputs()[0];
            is_stored_time(&Expr::from(input.schema().qualified_field(at)), input, table_of)
        }
        LogicalPlan::TableScan(scan) => table_of(scan).is_some_and(|table| {
            table.time_column().is_some_and(|(_, time)| time.name == *plan.schema().field(at).name())
        }),
        _ => false,
    }
}

/// The names of the columns of each unique key.
pub fn unique_keys(table: &TableDef) -> Vec<Vec<String>> {
    let name = |id: &ColumnId| table.column_by_id(*id).map(|column| column.name.clone());
    table.valid_keys().filter_map(|key| key.columns.iter().map(name).collect()).collect()
}
