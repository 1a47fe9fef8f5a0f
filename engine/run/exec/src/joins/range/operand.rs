//! What an operand in the condition of a join reads.

use crate::joins::definition::{Expr, LEFT, RIGHT};
use datafusion::common::JoinSide;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::joins::utils::JoinFilter;
use semantics::plans::replace_physical_columns;
use std::sync::Arc;

/// The only side that a part of `filter` reads, and the same expression over the rows of that side.
pub(super) fn of_one_side(expr: &Expr, filter: &JoinFilter) -> Option<(usize, Expr)> {
    let mut is_read = [false; 2];
    let moved = replace_physical_columns(expr, |column| {
        let origin = &filter.column_indices()[column.index()];
        is_read[usize::from(origin.side == JoinSide::Right)] = true;
        Ok(Arc::new(Column::new(column.name(), origin.index)))
    });
    (is_read[LEFT] != is_read[RIGHT]).then_some((usize::from(is_read[RIGHT]), moved.ok()?))
}
