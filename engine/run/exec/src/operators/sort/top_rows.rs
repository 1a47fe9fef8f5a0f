//! `ORDER BY value LIMIT n`: once a sort has n rows, only those matter that come before the last of them. That row is the bound
//! of the best-first scan below.

use super::sequence::{over, source};
use crate::bind::BoundScan;
use crate::operators::best_first::Bound;
use crate::operators::comparisons::{below_key, compare_numerics};
use crate::operators::streaming;
use arrow::array::{ArrayRef, AsArray};
use arrow::buffer::BooleanBuffer;
use arrow::compute::kernels::cmp::{gt_eq, lt_eq};
use arrow::datatypes::DataType;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, DynamicFilterPhysicalExpr, Literal, is_null, lit};
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use functions::keys::canonical::original;
use parking_lot::Mutex;
use proto::{Rank, ValueTest};
use semantics::plans::{Plan, TreeWalk};
use std::sync::Arc;

/// What a sort with a limit says of its first column.
pub(crate) struct SortBound {
    /// The limit, with any offset.
    pub rows_count: usize,
    /// The sort's own condition, which it renews.
    condition: Arc<dyn PhysicalExpr>,
    /// The last one that was looked at.
    seen: Mutex<Option<Arc<dyn PhysicalExpr>>>,
    /// The first column, as the condition names it.
    key: Arc<dyn PhysicalExpr>,
    data_type: DataType,
}

impl SortBound {
    /// Tells the scan what the sort has found since.
    pub fn renew(&self, bound: &Bound) -> Result<()> {
        let Some(condition) = self.condition.downcast_ref::<DynamicFilterPhysicalExpr>() else { return Ok(()) };
        let current = condition.current()?;
        let mut seen = self.seen.lock();
        if !seen.as_ref().is_some_and(|seen| Arc::ptr_eq(seen, &current)) {
            self.follow(&current, bound)?;
            *seen = Some(current);
        }
        Ok(())
    }

    /// Moves the bound to the `x` in a condition like `a < x OR a = x AND b > y`.
    fn follow(&self, condition: &Arc<dyn PhysicalExpr>, bound: &Bound) -> Result<()> {
        condition.apply(|part| {
            // The condition begins with `false` if nothing comes before `x`, because that is NULL.
            if let Some(literal) = part.downcast_ref::<Literal>() {
                if bound.rows.order.nulls_first && *literal.value() == ScalarValue::Boolean(Some(false)) {
                    bound.rows.move_to(Rank::NullFirst, None);
                }
                return Ok(TreeNodeRecursion::Stop);
            }
            let comparison = part.downcast_ref::<BinaryExpr>().filter(|part| part.left() == &self.key);
            let Some(comparison) = comparison.filter(|part| matches!(part.op(), Operator::Lt | Operator::Gt)) else {
                return Ok(TreeNodeRecursion::Continue);
            };
            let value = comparison.right().downcast_ref::<Literal>().map(|literal| literal.value());
            value.filter(|value| value.data_type() == self.data_type).map_or(Ok(()), |last| bound.move_to(last))?;
            Ok(TreeNodeRecursion::Stop)
        })?;
        Ok(())
    }
}

/// Renews the `condition` of a sort as DataFusion does, but only for the first key. `last` has its value in the last row that is wanted.
pub(super) fn publish(condition: &Arc<dyn PhysicalExpr>, key: &PhysicalSortExpr, last: &ArrayRef) -> Result<()> {
    let last = ScalarValue::try_from_array(last, 0)?;
    let condition = condition.downcast_ref::<DynamicFilterPhysicalExpr>();
    let Some(condition) = condition.filter(|_| !last.is_null() && !last.data_type().is_nested()) else { return Ok(()) };
    let binary = |left, operator, right| Arc::new(BinaryExpr::new(left, operator, right)) as Arc<dyn PhysicalExpr>;
    let compared = |operator| binary(Arc::clone(&key.expr), operator, lit(last.clone()));
    let before = compared(if key.options.descending { Operator::Gt } else { Operator::Lt });
    condition.update(binary(
        binary(before, Operator::Or, compared(Operator::Eq)),
        Operator::Or,
        is_null(Arc::clone(&key.expr))?,
    ))
}

/// The store's own ranges do not cover numerics.
#[derive(Debug)]
pub(crate) struct NumericBound {
    pub last: ScalarValue,
    pub is_upper: bool,
}

impl ValueTest for NumericBound {
    fn matches(&self, values: &ArrayRef) -> Option<BooleanBuffer> {
        let answers = match (values.as_binary_view_opt(), self.is_upper) {
            (Some(numerics), true) => compare_numerics(numerics, Operator::LtEq, &self.last)?,
            (Some(numerics), false) => compare_numerics(numerics, Operator::GtEq, &self.last)?,
            (None, true) => lt_eq(values, &self.last.to_scalar().ok()?).ok()?,
            (None, false) => gt_eq(values, &self.last.to_scalar().ok()?).ok()?,
        };
        Some(answers.values().clone())
    }
}

/// The sort over a scan that knows what is not wanted any more. `None` when it wants all rows, or not by a column of a scan.
///
/// # Errors
/// None that a plan which can be executed would cause.
pub(crate) fn bounded(sort: &SortExec) -> Result<Option<Plan>> {
    let Some(rows_count) = sort.fetch() else { return Ok(None) };
    let first = sort.expr().first();
    let column = original(&first.expr).downcast_ref::<Column>().or_else(|| below_key(&first.expr));
    let Some((column, condition)) = column.zip(sort.dynamic_expressions_produced().into_iter().next()) else {
        return Ok(None);
    };
    let below = with_scans(sort.input(), column.index(), &|scan, at| {
        let (key, data_type) = (Arc::clone(&first.expr), scan.schema().field(at).data_type().clone());
        let bound = SortBound { rows_count, condition: Arc::clone(&condition), seen: Mutex::new(None), key, data_type };
        scan.best_first(at, first.options, sort.expr().len() > 1, Some(bound))
    })?;
    below.map(|below| replace_children_if_necessary(Arc::new(sort.clone()), vec![below])).transpose()
}

/// Replaces the scan that the column at `at` comes from, in each branch of a UNION ALL. `None` if there is none.
fn with_scans(
    plan: &Plan,
    at: usize,
    replace: &dyn Fn(&BoundScan, usize) -> Option<BoundScan>,
) -> Result<Option<Plan>> {
    if !plan.is::<UnionExec>() {
        let scan = source(plan, at).and_then(|(scan, at)| replace(scan, at));
        return scan.map(|scan| streaming(&over(plan, Arc::new(scan))?)).transpose();
    }
    let mut branches = Vec::new();
    for branch in plan.children() {
        branches.push(with_scans(branch, at, replace)?.unwrap_or_else(|| Arc::clone(branch)));
    }
    replace_children_if_necessary(Arc::clone(plan), branches).map(Some)
}
