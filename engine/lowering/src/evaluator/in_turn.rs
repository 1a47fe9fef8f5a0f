//! The parts of a condition, computed from left to right.

use super::lazy::{self, needs_guard};
use arrow::array::{Array, AsArray, BooleanArray, RecordBatch};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::{DataType, Schema};
use datafusion::common::Result;
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::{PhysicalExpr, conjunction, split_conjunction};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use semantics::plans::TreeWalk;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

type Expr = Arc<dyn PhysicalExpr>;

/// Parts of a condition that are computed only where all earlier parts are true. Unlike for an AND, NULL rules a row out too.
#[derive(Debug, PartialEq, Eq, Hash)]
struct InTurn {
    /// All parts of the condition.
    parts: Arc<[Expr]>,
    /// One part, or all the volatile ones.
    own: Range<usize>,
}

/// The parts of `condition`. DataFusion has moved comparisons with a sub-query's value or with an outer row to the end, behind what
/// they were to guard; here they come first. Call it before wrapping the parts, which hides what they read.
pub fn ordered_parts(condition: &Expr) -> Vec<&Expr> {
    let mut parts = split_conjunction(condition);
    let reads_subquery = |part: &Expr| part.exists(|it| Ok(it.is::<ScalarSubqueryExpr>())).unwrap_or(false);
    parts.sort_by_cached_key(|part| !reads_subquery(part) || needs_guard(part));
    parts
}

/// `condition` with its parts in turn. Nobody rewrites it from here on.
pub fn in_turn(condition: &Expr) -> Expr {
    let mut parts = ordered_parts(condition);
    let is_needed = parts.len() > 1 && (is_volatile(parts[0]) || parts[1..].iter().copied().any(needs_guard));
    if !is_needed || parts.iter().any(|part| part.is::<InTurn>()) {
        return Arc::clone(condition);
    }
    // PostgreSQL puts costly parts last. Every call of the session counts as volatile.
    parts.sort_by_key(|part| is_volatile(part));
    let parts = parts.into_iter().cloned().collect::<Arc<[_]>>();
    let volatile = parts.partition_point(|part| !is_volatile(part))..parts.len();
    let guarded = |own| Arc::new(InTurn { parts: Arc::clone(&parts), own }) as Expr;
    // Those that cannot fail stay as they are, for the kernels of `comparisons`.
    let others = (0..volatile.start).map(|at| match at > 0 && needs_guard(&parts[at]) {
        true => guarded(at..at + 1),
        false => Arc::clone(&parts[at]),
    });
    conjunction(others.chain((!volatile.is_empty()).then(|| guarded(volatile))))
}

/// A part of a condition as it was before [`in_turn`].
pub fn unguarded(part: &Expr) -> &Expr {
    part.downcast_ref::<InTurn>().filter(|it| it.own.len() == 1).map_or(part, |it| &it.parts[it.own.start])
}

impl PhysicalExpr for InTurn {
    fn data_type(&self, _: &Schema) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn nullable(&self, _: &Schema) -> Result<bool> {
        Ok(true)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let first = &self.parts[self.own.start];
        if !is_volatile(first)
            && let Ok(answer) = first.evaluate(batch)
        {
            return Ok(answer);
        }
        let mut left = BooleanArray::new(BooleanBuffer::new_set(batch.num_rows()), None);
        for part in &self.parts[..self.own.end] {
            let answer = lazy::evaluate_where(part, batch, &left)?;
            let answer = answer.as_boolean();
            let there = answer.nulls().map_or_else(|| answer.values().clone(), |nulls| answer.values() & nulls.inner());
            left = BooleanArray::new(left.values() & &there, None);
        }
        Ok(ColumnarValue::Array(Arc::new(left)))
    }

    fn children(&self) -> Vec<&Expr> {
        self.parts[self.own.clone()].iter().collect()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Expr>) -> Result<Expr> {
        let mut parts = self.parts.to_vec();
        parts[self.own.clone()].clone_from_slice(&children);
        Ok(Arc::new(InTurn { parts: parts.into(), own: self.own.clone() }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for InTurn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&conjunction(self.children().into_iter().cloned()), f)
    }
}
