//! The helper columns that a plan has while its sub-queries are computed, and which columns an expression reads.

use datafusion::common::{Column, DFSchema, Result};
use datafusion::logical_expr::{Expr, LogicalPlan};
use semantics::plans::projected;

/// Begins the names of columns that are made here: no statement has it, and nobody sees them.
pub const MARK: char = '\u{2063}';

/// `plan` with further columns behind its own.
pub fn extended(plan: LogicalPlan, more: impl IntoIterator<Item = Expr>) -> Result<LogicalPlan> {
    let own = plan.schema().columns().into_iter().map(Expr::Column);
    projected(plan, own.chain(more).collect())
}

/// `plan` with these columns only; as it is when it has no others.
pub fn narrowed(plan: LogicalPlan, columns: Vec<Column>) -> Result<LogicalPlan> {
    match plan.schema().fields().len() == columns.len() {
        true => Ok(plan),
        false => projected(plan, columns.into_iter().map(Expr::Column).collect()),
    }
}

/// Whether it reads columns of `schema`, and no others.
pub fn reads_only(expr: &Expr, schema: &DFSchema) -> bool {
    expr.any_column_refs() && expr.column_refs().into_iter().all(|column| schema.has_column(column))
}
