//! Behind the optimizer, DataFusion's as-of join becomes a node of ours, and that our operator.

use super::exec::{AsOfMergeExec, Columns, Matching};
use crate::plans::{Plan, PlanWalk, any_node};
use crate::{incomparable, node_methods};
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{DFSchemaRef, Result};
use datafusion::logical_expr::{
    AsOfJoin, Expr, Extension, LogicalPlan, Operator, Projection, UserDefinedLogicalNode, UserDefinedLogicalNodeCore,
};
use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

/// # Errors
/// None that analysis has not found.
pub fn with_own_nodes(plan: &LogicalPlan) -> Result<Cow<'_, LogicalPlan>> {
    if !any_node(plan, |node| matches!(node, LogicalPlan::AsOfJoin(_))) {
        return Ok(Cow::Borrowed(plan));
    }
    let mut replace = |node| match node {
        LogicalPlan::AsOfJoin(join) => {
            Ok(Transformed::yes(LogicalPlan::Extension(Extension { node: Arc::new(AsOfMerge::of(join)?) })))
        }
        other => Ok(Transformed::no(other)),
    };
    plan.clone().change_nested_up(&mut replace).data().map(Cow::Owned)
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct AsOfMerge {
    inputs: Vec<LogicalPlan>,
    matching: Matching,
    schema: DFSchemaRef,
}

impl AsOfMerge {
    fn of(join: AsOfJoin) -> Result<AsOfMerge> {
        let ((left_keys, right_keys), times) = (join.on.into_iter().unzip(), *join.match_condition);
        let (left, right) = (side(join.left, left_keys, times.left)?, side(join.right, right_keys, times.right)?);
        let matching = Matching {
            sides: [left.1, right.1],
            looks_ahead: matches!(times.op, Operator::Lt | Operator::LtEq),
            takes_equal: matches!(times.op, Operator::GtEq | Operator::LtEq),
        };
        Ok(AsOfMerge { inputs: vec![left.0, right.0], matching, schema: join.schema })
    }
}

/// With a column for each key and the time.
fn side(input: Arc<LogicalPlan>, keys: Vec<Expr>, time: Expr) -> Result<(LogicalPlan, Columns)> {
    let mut all = input.schema().columns().into_iter().map(Expr::Column).collect::<Vec<_>>();
    let shown = all.len();
    let mut position = |expr: Expr| {
        all.iter().position(|column| *column == expr).unwrap_or_else(|| {
            all.push(expr.alias(format!("as-of key {}", all.len())));
            all.len() - 1
        })
    };
    let columns = Columns { time: position(time), keys: keys.into_iter().map(position).collect(), shown };
    Ok((LogicalPlan::Projection(Projection::try_new(all, input)?), columns))
}

incomparable!(AsOfMerge);

impl UserDefinedLogicalNodeCore for AsOfMerge {
    node_methods!(name("AsOfMerge"), schema, no_expressions);

    fn inputs(&self) -> Vec<&LogicalPlan> {
        self.inputs.iter().collect()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AsOfMerge: {:?}", self.matching)
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, inputs: Vec<LogicalPlan>) -> Result<AsOfMerge> {
        Ok(AsOfMerge { inputs, ..self.clone() })
    }
}

/// The operator of `node`, if it is an as-of join.
pub fn physical(node: &dyn UserDefinedLogicalNode, inputs: &[Plan]) -> Option<Result<Plan>> {
    let join = node.as_any().downcast_ref::<AsOfMerge>()?;
    Some(AsOfMergeExec::over(inputs, join.matching.clone()))
}
