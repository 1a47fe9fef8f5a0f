//! What a join computes, apart from how it runs and where its rows come from.

use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::SchemaRef;
use datafusion::common::{JoinType, NullEquality, Result};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use std::sync::Arc;

pub type Expr = Arc<dyn PhysicalExpr>;

/// Positions in whatever has one element for each side. The other side is `1 - side`.
pub const LEFT: usize = 0;
pub const RIGHT: usize = 1;

#[derive(Clone)]
pub struct JoinDef {
    pub kind: JoinType,
    /// Of the left and the right side.
    pub inputs: [SchemaRef; 2],
    pub keys: [Vec<Expr>; 2],
    pub filter: Option<JoinFilter>,
    pub null_equality: NullEquality,
    pub is_not_in: bool,
    /// The plan above may rely on the matches of a right row coming in the order of the left side.
    pub keeps_left_order: bool,
    /// The columns of the output, unless it has all.
    pub projection: Option<Vec<usize>>,
}

impl JoinDef {
    /// `None` unless `plan` is a hash join, a nested loop or a cross join.
    pub fn of(plan: &dyn ExecutionPlan) -> Option<JoinDef> {
        let product = || JoinDef {
            kind: JoinType::Inner,
            inputs: [LEFT, RIGHT].map(|side| plan.children()[side].schema()),
            keys: Default::default(),
            filter: None,
            null_equality: NullEquality::NullEqualsNothing,
            is_not_in: false,
            keeps_left_order: false,
            projection: None,
        };
        if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
            let (left, right) = join.on.iter().cloned().unzip();
            return Some(JoinDef {
                kind: join.join_type,
                keys: [left, right],
                filter: join.filter.clone(),
                null_equality: join.null_equality,
                is_not_in: join.null_aware,
                keeps_left_order: join.join_type == JoinType::Inner
                    && plan.children().iter().all(|side| side.properties().output_ordering().is_some()),
                projection: join.projection.as_ref().map(|columns| columns.to_vec()),
                ..product()
            });
        }
        if let Some(join) = plan.downcast_ref::<NestedLoopJoinExec>() {
            let projection = join.projection().as_ref().map(|columns| columns.to_vec());
            return Some(JoinDef { kind: *join.join_type(), filter: join.filter().cloned(), projection, ..product() });
        }
        plan.is::<CrossJoinExec>().then(product)
    }

    /// The pairs that must be equal.
    pub fn on(&self) -> Vec<(Expr, Expr)> {
        self.keys[LEFT].iter().cloned().zip(self.keys[RIGHT].iter().cloned()).collect()
    }

    /// Only for joins that give the columns of one side: the projection stays as it is.
    pub fn swapped(&self) -> JoinDef {
        let mut swapped =
            JoinDef { kind: self.kind.swap(), filter: self.filter.as_ref().map(JoinFilter::swap), ..self.clone() };
        swapped.inputs.reverse();
        swapped.keys.reverse();
        swapped
    }

    /// The side that an output column comes from, and its place there. A mark has none.
    pub fn origin(&self, output: usize) -> Option<(usize, usize)> {
        let at = self.projection.as_ref().map_or(Some(output), |columns| columns.get(output).copied())?;
        let shown = [LEFT, RIGHT].into_iter().filter(|side| self.gives_pairs() || self.tracks(*side));
        shown.flat_map(|side| (0..self.inputs[side].fields().len()).map(move |at| (side, at))).nth(at)
    }

    /// Whether each match is a row of the result.
    pub fn gives_pairs(&self) -> bool {
        matches!(self.kind, JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full)
    }

    /// Whether a row of `side` is in the result by itself, without a row of the other side.
    pub fn gives_alone(&self, side: usize, has_match: bool) -> bool {
        match if side == LEFT { self.kind } else { self.kind.swap() } {
            JoinType::Left | JoinType::Full | JoinType::LeftAnti => !has_match,
            JoinType::LeftSemi => has_match,
            JoinType::LeftMark => true,
            _ => false,
        }
    }

    /// Whether the join must remember which rows of `side` have a match.
    pub fn tracks(&self, side: usize) -> bool {
        self.gives_alone(side, true) || self.gives_alone(side, false)
    }
}

pub fn values(exprs: &[Expr], batch: &RecordBatch) -> Result<Vec<ArrayRef>> {
    exprs.iter().map(|expr| expr.evaluate(batch)?.into_array(batch.num_rows())).collect()
}
