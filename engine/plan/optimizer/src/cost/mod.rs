//! Statistics, and the decisions that the planner takes by them. It does not cut plans and does not run them.
//!
//! 1. The `cache` of each server asks the nodes for row counts and samples, and keeps a summary of each `table` and `column`.
//! 2. That gives the estimate of a scan. `formulas` and `joins` derive those of other operators, for `logical` and for `physical` plans.
//! 3. [`optimized`] rewrites an optimized logical plan. `join_order` finds the cheapest order, `restrictions` take the keys of a join
//!    below the aggregates of its other side, and `eager` groups the rows of a large input before they are joined. `windows` over whole
//!    partitions may become joins. Before all that, [`widened`] finds the parts that need only their first rows.
//! 4. [`choose_build_sides`] chooses the input of each join that becomes its hash table.
//!
//! `lookups` is asked earlier, while subqueries are turned into joins.
//!
//! Invariants
//! - No answer depends on an estimate, but for the order of rows and the rounding of sums of floats.
//! - No aggregate's argument that can fail is computed for a row that a join would have dropped.
//! - The joins of small tables, and of tables without statistics, keep the order in which they were written.

mod build_sides;
mod cache;
mod column;
mod eager;
mod formulas;
mod join_order;
mod joins;
mod logical;
mod lookups;
mod physical;
mod restrictions;
mod table;
mod widening;
mod windows;

pub use build_sides::{build_weight, choose_build_sides};
pub use cache::{Connect, Demand, Freshness, StatisticsCache};
pub use logical::{Estimator, Scans};
pub use lookups::{for_estimates, join_is_cheaper};
pub use physical::{OwnOperators, estimate};
pub use table::TableStatistics;
pub use widening::{NewParameter, Sources, widened};
pub use windows::partition_keys;

use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::optimize_projections::OptimizeProjections;
use datafusion::optimizer::{OptimizerContext, OptimizerRule};
use functions::effects::{Rewrite, may};
use proto::{Shortcut, Shortcuts};
use semantics::plans::any_node;

/// Inputs with fewer rows are joined within a fraction of a millisecond in any order.
const ROWS_MIN: f64 = 10_000.0;
/// Random tests cross the limit with few rows.
const ORDERED_ROWS_MIN: f64 = if cfg!(debug_assertions) { 250.0 } else { ROWS_MIN };

/// A cheaper plan with the same columns, if one is found.
pub fn optimized(plan: &LogicalPlan, scans: &Scans<'_>, shortcuts: Shortcuts) -> Option<LogicalPlan> {
    rewritten(plan, &Estimator::new(scans), shortcuts)
        .inspect_err(|error| tracing::debug!(%error, "joins stay as written"))
        .ok()?
}

fn rewritten(plan: &LogicalPlan, estimator: &Estimator<'_>, shortcuts: Shortcuts) -> Result<Option<LogicalPlan>> {
    if !any_node(plan, |node| matches!(node, LogicalPlan::TableScan(_)) && estimator.of(node).rows >= ORDERED_ROWS_MIN)
    {
        return Ok(None);
    }
    let either = |new: Option<LogicalPlan>, old: LogicalPlan| new.map_or(Transformed::no(old), Transformed::yes);
    let ordered = join_order::ordered(plan.clone(), estimator, shortcuts)?.transform_data(|plan| {
        let restricted = restrictions::restricted(plan, estimator, shortcuts)?;
        match restricted.transformed {
            true => restricted.transform_data(|plan| join_order::ordered(plan, estimator, shortcuts)),
            false => Ok(restricted),
        }
    })?;
    let ordered = ordered.transform_data(|plan| windows::as_joins(plan, estimator, shortcuts))?;
    let grouped = ordered.data.transform_up_with_subqueries(|node| {
        Ok(either(shortcuts.try_attempt(Shortcut::EagerAggregation, || eager::grouped_early(&node, estimator))?, node))
    })?;
    if !ordered.transformed && !grouped.transformed {
        return Ok(None);
    }
    // They leave columns that nobody reads.
    Ok(Some(OptimizeProjections::new().rewrite(grouped.data, &OptimizerContext::new())?.data))
}

/// Whether it matters for which rows, and how often, the operator's expressions are computed.
fn has_effects(plan: &LogicalPlan) -> bool {
    plan.expressions().iter().any(|expr| !may(Rewrite::Repeat, expr, plan.schema()))
}

/// The name and the arguments of a call. A user's function may have the name of a built-in one.
fn built_in(expr: &Expr) -> Option<(&str, &[Expr])> {
    let Expr::ScalarFunction(call) = expr else { return None };
    call.func.inner().is::<functions::scalar::Function>().then_some((call.name(), &call.args[..]))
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
