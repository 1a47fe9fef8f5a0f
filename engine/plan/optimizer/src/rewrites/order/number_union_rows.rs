//! Numbers and merges the rows of a UNION ALL, because applications rely on getting one side after the other, each in its own order.
//! ```text
//! SELECT x FROM a UNION ALL (SELECT x FROM b ORDER BY x)
//! Union a, (Sort b)   =>   Sort side, position
//!                            Union (a, 0, 0), (Sort b, 1, row_number())
//! ```
//! It is valid when no other order is asked for. `keep_visible_order` decides where it is needed.

use aggregates::Kind;
use arrow::datatypes::DataType;
use datafusion::common::{Column, Result};
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, Sort, Union, Window, cast, lit};
use semantics::plans::all_columns;
use std::sync::Arc;

// These are numbered names, with a number that lowering gives to no column.
const SIDE: &str = "side\u{2063}0";
const ROW_NUMBER: &str = "row_number\u{2063}0";
const POSITION: &str = "position\u{2063}0";

/// Whether an ORDER BY decides the order of some of the plan's rows.
pub(super) fn is_sorted(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Sort(_) => true,
        LogicalPlan::Projection(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::Limit(_)
        | LogicalPlan::Union(_) => plan.inputs().into_iter().any(is_sorted),
        _ => false,
    }
}

/// The rows of the union, sorted by their side and their position in it.
pub fn number_union_rows(union: &Union) -> Result<LogicalPlan> {
    let sides = (0_i64..).zip(&union.inputs).map(|(number, side)| numbered(side, number));
    let rows = LogicalPlan::Union(Union::try_new_with_loose_types(sides.collect::<Result<Vec<_>>>()?)?);
    let mut columns = all_columns(&rows);
    let keys = columns.split_off(union.schema.fields().len()).into_iter().map(|key| key.sort(true, false)).collect();
    let sorted = LogicalPlan::Sort(Sort { expr: keys, input: Arc::new(rows), fetch: None });
    let named = |(expr, column): (Expr, Column)| expr.alias_qualified(column.relation, column.name);
    let columns = columns.into_iter().zip(union.schema.columns()).map(named).collect();
    Projection::try_new(columns, Arc::new(sorted)).map(LogicalPlan::Projection)
}

fn numbered(side: &Arc<LogicalPlan>, number: i64) -> Result<Arc<LogicalPlan>> {
    let (input, position) = if is_sorted(side) {
        let call = WindowFunction::new(Kind::RowNumber.window(), Vec::new());
        let window = Window::try_new(vec![Expr::from(call).alias(ROW_NUMBER)], Arc::clone(side))?;
        let position = cast(Expr::Column(Column::new_unqualified(ROW_NUMBER)), DataType::Int64);
        (Arc::new(LogicalPlan::Window(window)), position)
    } else {
        (Arc::clone(side), lit(0_i64))
    };
    let mut columns = all_columns(side);
    columns.extend([lit(number).alias(SIDE), position.alias(POSITION)]);
    Ok(Arc::new(LogicalPlan::Projection(Projection::try_new(columns, input)?)))
}
