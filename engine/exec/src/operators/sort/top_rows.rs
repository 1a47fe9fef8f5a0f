//! `ORDER BY value LIMIT n`: once a sort has n rows, only those matter that come before the last of them. The scan below is told
//! so while it reads, and decodes the other columns of few rows.

use super::sequence::{over, source};
use crate::fragment::parameter;
use crate::operators::comparisons::{below_key, compare_numerics};
use arrow::array::{ArrayRef, AsArray};
use arrow::buffer::BooleanBuffer;
use arrow::compute::kernels::cmp::{gt_eq, lt_eq};
use arrow::datatypes::{DataType, Field};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, DynamicFilterPhysicalExpr, Literal};
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use functions::keys::canonical::original;
use parking_lot::Mutex;
use proto::{ColumnId, MovingBound, PredicateKind, Scalar, ValueTest};
use semantics::plans::Plan;
use std::sync::Arc;

/// What a sort with a limit says of its first column.
pub(crate) struct SortBound {
    /// The same for the scan.
    pub rows: MovingBound,
    /// The sort's own condition, which it renews.
    condition: Arc<dyn PhysicalExpr>,
    /// The last one that was looked at.
    seen: Mutex<Option<Arc<dyn PhysicalExpr>>>,
    /// The first column, as the condition names it.
    key: Arc<dyn PhysicalExpr>,
    data_type: DataType,
}

impl SortBound {
    fn new(column: ColumnId, field: &Field, first: &PhysicalSortExpr, condition: Arc<dyn PhysicalExpr>) -> SortBound {
        let rows = MovingBound::new(column, first.options.nulls_first);
        let (key, data_type) = (Arc::clone(&first.expr), field.data_type().clone());
        SortBound { rows, condition, seen: Mutex::new(None), key, data_type }
    }

    /// Tells the scan what the sort has found since.
    pub fn renew(&self) -> Result<()> {
        let Some(condition) = self.condition.downcast_ref::<DynamicFilterPhysicalExpr>() else { return Ok(()) };
        let current = condition.current()?;
        let mut seen = self.seen.lock();
        if !seen.as_ref().is_some_and(|seen| Arc::ptr_eq(seen, &current)) {
            self.rows.move_to(self.first_comparison(&current)?);
            *seen = Some(current);
        }
        Ok(())
    }

    /// What the condition, `a < x OR a = x AND b > y` and the like, asks of the first column: rows that are equal there may still
    /// come before the last.
    fn first_comparison(&self, condition: &Arc<dyn PhysicalExpr>) -> Result<Option<PredicateKind>> {
        let mut found = None;
        condition.apply(|part| {
            let comparison = part.downcast_ref::<BinaryExpr>().filter(|part| part.left() == &self.key);
            let Some(comparison) = comparison.filter(|part| matches!(part.op(), Operator::Lt | Operator::Gt)) else {
                return Ok(TreeNodeRecursion::Continue);
            };
            let value = comparison.right().downcast_ref::<Literal>().map(|literal| literal.value());
            let value = value.filter(|value| value.data_type() == self.data_type);
            if let Some(last @ (ScalarValue::BinaryView(Some(_)) | ScalarValue::Decimal128(Some(_), ..))) = value {
                let bound = NumericBound { last: last.clone(), is_upper: *comparison.op() == Operator::Lt };
                found = Some(PredicateKind::Test(Arc::new(bound)));
                return Ok(TreeNodeRecursion::Stop);
            }
            let value = value.and_then(parameter::scalar);
            let value = value.filter(|value| !matches!(value, Scalar::Float(value) if value.is_nan()));
            found = value.map(|value| match comparison.op() {
                Operator::Lt => PredicateKind::Range { min: None, max: Some(value) },
                _ => PredicateKind::Range { min: Some(value), max: None },
            });
            Ok(TreeNodeRecursion::Stop)
        })?;
        Ok(found)
    }
}

/// The store's own ranges do not cover numerics.
#[derive(Debug)]
struct NumericBound {
    last: ScalarValue,
    is_upper: bool,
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
    let first = sort.expr().first();
    let column = original(&first.expr)
        .downcast_ref::<Column>()
        .or_else(|| below_key(&first.expr))
        .filter(|_| sort.fetch().is_some());
    let Some((scan, at)) = column.and_then(|column| source(sort.input(), column.index())) else { return Ok(None) };
    let Some(condition) = sort.dynamic_expressions_produced().into_iter().next() else { return Ok(None) };
    let bound = |column, field: &Field| SortBound::new(column, field, first, condition);
    let Some(scan) = scan.bounded(at, bound) else { return Ok(None) };
    let below = vec![over(sort.input(), Arc::new(scan))?];
    replace_children_if_necessary(Arc::new(sort.clone()), below).map(Some)
}
