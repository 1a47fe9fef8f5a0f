//! The parts of a condition are held against rows in turn, as PostgreSQL does: with `kind = 'number' AND value::integer > 5` no row of
//! another kind is an error. DataFusion computes a part for all rows while most of them are left.

use arrow::array::{Array, AsArray, BooleanArray, RecordBatch};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::{DataType, Schema};
use datafusion::common::Result;
use datafusion::logical_expr::{ColumnarValue, Operator};
use datafusion::physical_expr::expressions::{BinaryExpr, Column, Literal};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::{PhysicalExpr, conjunction, split_conjunction};
use std::fmt;
use std::sync::Arc;

/// A part of a filter's condition that may be an error, and the parts before it. Where one of these is not true, so is the whole.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct InTurn {
    /// All parts of the condition.
    parts: Arc<[Arc<dyn PhysicalExpr>]>,
    at: usize,
}

/// `condition` with its parts in turn. Nobody rewrites it from here on.
pub(super) fn in_turn(condition: &Arc<dyn PhysicalExpr>) -> Arc<dyn PhysicalExpr> {
    let parts = split_conjunction(condition);
    if !parts.iter().skip(1).any(|part| may_fail(part)) {
        return Arc::clone(condition);
    }
    let parts = parts.into_iter().cloned().collect::<Arc<[_]>>();
    // Those that cannot fail stay as they are: the planner knows from them which columns are constant.
    conjunction(parts.iter().enumerate().map(|(at, part)| match at > 0 && may_fail(part) {
        true => Arc::new(InTurn { parts: Arc::clone(&parts), at }) as _,
        false => Arc::clone(part),
    }))
}

fn may_fail(part: &Arc<dyn PhysicalExpr>) -> bool {
    // A sub-query's value is there before the first row.
    let plain =
        |side: &Arc<dyn PhysicalExpr>| side.is::<Column>() || side.is::<Literal>() || side.is::<ScalarSubqueryExpr>();
    let compares = |part: &BinaryExpr| {
        use Operator::*;
        matches!(part.op(), Eq | NotEq | Lt | LtEq | Gt | GtEq) && plain(part.left()) && plain(part.right())
    };
    !part.is::<InTurn>() && !part.downcast_ref::<BinaryExpr>().is_some_and(compares)
}

impl PhysicalExpr for InTurn {
    fn data_type(&self, _: &Schema) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn nullable(&self, _: &Schema) -> Result<bool> {
        Ok(true)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let (part, before) = (&self.parts[self.at], &self.parts[..self.at]);
        if let Ok(answer) = part.evaluate(batch) {
            return Ok(answer);
        }
        let mut left = BooleanArray::new(BooleanBuffer::new_set(batch.num_rows()), None);
        for earlier in before {
            let answer = earlier.evaluate_selection(batch, &left)?.into_array(batch.num_rows())?;
            let answer = answer.as_boolean();
            let there = answer.nulls().map_or_else(|| answer.values().clone(), |nulls| answer.values() & nulls.inner());
            left = BooleanArray::new(left.values() & &there, None);
        }
        part.evaluate_selection(batch, &left)
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![&self.parts[self.at]]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn PhysicalExpr>>) -> Result<Arc<dyn PhysicalExpr>> {
        let mut parts = self.parts.to_vec();
        parts[self.at] = children.pop().expect("it has one child");
        Ok(Arc::new(InTurn { parts: parts.into(), at: self.at }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parts[self.at].fmt_sql(f)
    }
}

impl fmt::Display for InTurn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.parts[self.at], f)
    }
}
