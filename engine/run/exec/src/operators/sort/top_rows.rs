//! `ORDER BY value LIMIT n`: once a sort has n rows, only those matter that come before the last of them. That row is the bound
//! of the best-first scan below.

use super::sequence::{over, source};
use crate::bind::BoundScan;
use crate::operators::best_first::Bound;
use crate::operators::comparisons::{below_key, compare_numerics};
use crate::operators::filter::sieve::SieveExec;
use crate::operators::streaming;
use crate::parameter::{Values, with_values};
use arrow::array::{ArrayRef, AsArray};
use arrow::buffer::BooleanBuffer;
use arrow::compute::kernels::cmp::{gt_eq, lt_eq};
use arrow::datatypes::DataType;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, DynamicFilterPhysicalExpr, Literal, is_null, lit};
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use functions::keys::canonical::original;
use parking_lot::Mutex;
use proto::{Rank, ValueTest};
use semantics::plans::{Plan, TreeWalk, replace_physical_columns};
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
            // A computed key has constants of its own.
            if part == &self.key {
                return Ok(TreeNodeRecursion::Jump);
            }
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

/// The sort over a scan that knows what is not wanted any more. `None` when it wants all rows, or by neither a column of a scan nor a
/// value in an index.
///
/// # Errors
/// None that a plan which can be executed would cause.
pub(crate) fn bounded(sort: &SortExec, values: &dyn Values) -> Result<Option<Plan>> {
    let Some((rows_count, condition)) = sort.fetch().zip(sort.dynamic_expressions_produced().into_iter().next()) else {
        return Ok(None);
    };
    let (first, keeps_ties) = (sort.expr().first(), sort.expr().len() > 1);
    let bound = |data_type| {
        let (condition, key) = (Arc::clone(&condition), Arc::clone(&first.expr));
        SortBound { rows_count, condition, seen: Mutex::new(None), key, data_type }
    };
    let below = with_scans(sort.input(), &|branch| {
        let stored = sorted_column(&first.expr).and_then(|column| source(branch, column.index()));
        if let Some((leaf, value)) = scanned(branch, &first.expr, values)
            && let Some(scan) = leaf.downcast_ref::<BoundScan>()
            && let Some(recipe) = scan.ordering(&value, stored.is_some())
        {
            return scan.best_first_by(recipe, first.options, keeps_ties, bound(value.data_type(&scan.schema()).ok()?));
        }
        let (scan, at) = stored?;
        scan.best_first(at, first.options, keeps_ties, Some(bound(scan.schema().field(at).data_type().clone())))
    })?;
    below.map(|below| replace_children_if_necessary(Arc::new(sort.clone()), vec![below])).transpose()
}

/// The column that has the order of a sort key.
pub(crate) fn sorted_column(key: &Arc<dyn PhysicalExpr>) -> Option<&Column> {
    original(key).downcast_ref::<Column>().or_else(|| below_key(key))
}

/// The operator below the filters and projections at the top of `plan`, and `expr` over its columns.
pub(crate) fn scanned<'a>(
    plan: &'a Plan,
    expr: &Arc<dyn PhysicalExpr>,
    values: &dyn Values,
) -> Option<(&'a Plan, Arc<dyn PhysicalExpr>)> {
    let [input] = plan.children()[..] else { return Some((plan, Arc::clone(expr))) };
    let moved = |place: &dyn Fn(usize) -> Option<usize>| {
        replace_physical_columns(expr, |column| match place(column.index()) {
            Some(at) => Ok(Arc::new(Column::new(column.name(), at))),
            None => internal_err!("a filter has no column {column}"),
        })
    };
    let below = if let Some(sieve) = plan.downcast_ref::<SieveExec>() {
        moved(&|at| sieve.source_of(at))
    } else if let Some(filter) = plan.downcast_ref::<FilterExec>().filter(|filter| filter.fetch().is_none()) {
        moved(&|at| filter.projection().as_ref().map_or(Some(at), |columns| columns.get(at).copied()))
    } else {
        let (list, schema) = (plan.downcast_ref::<ProjectionExec>()?, input.schema());
        replace_physical_columns(expr, |column| with_values(&list.expr()[column.index()].expr, &schema, values))
    };
    scanned(input, &below.ok()?, values)
}

/// Replaces the scan of each branch of a UNION ALL by what `replace` makes of that branch. `None` if there is none.
fn with_scans(plan: &Plan, replace: &dyn Fn(&Plan) -> Option<BoundScan>) -> Result<Option<Plan>> {
    if !plan.is::<UnionExec>() {
        return replace(plan).map(|scan| streaming(&over(plan, Arc::new(scan))?)).transpose();
    }
    let mut branches = Vec::new();
    for branch in plan.children() {
        branches.push(with_scans(branch, replace)?.unwrap_or_else(|| Arc::clone(branch)));
    }
    replace_children_if_necessary(Arc::clone(plan), branches).map(Some)
}
