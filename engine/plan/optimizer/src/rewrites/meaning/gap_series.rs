//! Tells the series of gap filling apart by keys. One series may be `1.0` in one bucket and `1.00` in the next, and the operator
//! compares bytes.

use super::compare_by_keys::exact_key;
use super::fill_gaps::extension;
use datafusion::common::Result;
use datafusion::logical_expr::{Expr, LogicalPlan, UserDefinedLogicalNodeCore};
use semantics::gapfill::node::GapFill;
use semantics::plans::projected;

/// A plan with the same columns, or `None` if no group needs a key.
pub(super) fn with_series_keys(fill: &GapFill) -> Result<Option<LogicalPlan>> {
    let (schema, mut keyed) = (fill.input.schema(), fill.clone());
    let mut columns: Vec<Expr> = schema.columns().into_iter().map(Expr::Column).collect();
    for group in &mut keyed.groups {
        if let Some(key) = exact_key(&columns[*group], schema) {
            keyed.labels.push(*group);
            *group = columns.len();
            columns.push(key.alias(format!("series key {group}")));
        }
    }
    if keyed.labels.is_empty() {
        return Ok(None);
    }
    let keyed = keyed.over(projected(fill.input.clone(), columns)?, fill.fills.clone())?;
    let shown = UserDefinedLogicalNodeCore::schema(fill).columns().into_iter().map(Expr::Column).collect();
    projected(extension(keyed), shown).map(Some)
}
