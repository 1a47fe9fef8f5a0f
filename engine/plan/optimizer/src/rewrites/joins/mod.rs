//! Rewrites of joins. Most of them decide by estimates, and leave small tables and those without statistics as they are.

pub(super) mod choose_build_sides;
pub(super) mod eliminate_joins;
pub(super) mod group_before_joins;
pub mod join_windows;
pub mod order_joins;
pub(super) mod restrict_joins;

use crate::cost::Estimator;
use arrow::datatypes::DataType;
use datafusion::logical_expr::{Expr, LogicalPlan};
use functions::effects::{Rewrite, may};
use proto::test_mode::Threshold;
use semantics::plans::any_node;

/// Inputs with fewer rows are joined within a fraction of a millisecond in any order.
pub(super) const ROWS_MIN: f64 = 10_000.0;
/// Random tests cross the limit with few rows.
const ORDERED_ROWS_MIN: Threshold<f64> = Threshold { usual: ROWS_MIN, in_tests: 250.0 };

/// Whether the plan reads enough rows for its joins to matter.
pub(super) fn has_large_scan(plan: &LogicalPlan, estimator: &Estimator<'_>) -> bool {
    any_node(plan, |node| {
        matches!(node, LogicalPlan::TableScan(_)) && estimator.of(node).rows >= ORDERED_ROWS_MIN.get()
    })
}

/// Whether it matters for which rows, and how often, the operator's expressions are computed.
fn has_effects(plan: &LogicalPlan) -> bool {
    plan.expressions().iter().any(|expr| !may(Rewrite::Repeat, expr, plan.schema()))
}

/// Whether equal values are identical. The two zeros of floats, for example, are not.
fn is_exact(ty: DataType) -> bool {
    use DataType::{Boolean, Date32, Decimal128, Timestamp, Utf8};
    ty.is_integer() || matches!(ty, Utf8 | Boolean | Date32 | Timestamp(..) | Decimal128(..))
}

/// What is below the projections that only choose columns.
fn unprojected(plan: &LogicalPlan) -> &LogicalPlan {
    match plan {
        LogicalPlan::Projection(own) if own.expr.iter().all(|expr| matches!(expr, Expr::Column(_))) => {
            unprojected(&own.input)
        }
        _ => plan,
    }
}
