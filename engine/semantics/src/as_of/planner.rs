//! Behind the optimizer, DataFusion's as-of join becomes a node of ours, and that our operator.

use super::exec::{AsOfMergeExec, Columns, Matching};
use datafusion::catalog::Session;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{DFSchemaRef, Result};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{
    AsOfJoin, Expr, Extension, LogicalPlan, Operator, Projection, UserDefinedLogicalNode, UserDefinedLogicalNodeCore,
};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};
use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

/// # Errors
/// None that analysis has not found.
pub fn with_own_nodes(plan: &LogicalPlan) -> Result<Cow<'_, LogicalPlan>> {
    let find = |node: &LogicalPlan| {
        Ok(if matches!(node, LogicalPlan::AsOfJoin(_)) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    };
    if plan.apply_with_subqueries(find)? != TreeNodeRecursion::Stop {
        return Ok(Cow::Borrowed(plan));
    }
    let replace = |node| match node {
        LogicalPlan::AsOfJoin(join) => {
            Ok(Transformed::yes(LogicalPlan::Extension(Extension { node: Arc::new(AsOfMerge::of(join)?) })))
        }
        other => Ok(Transformed::no(other)),
    };
    plan.clone().transform_up_with_subqueries(replace).data().map(Cow::Owned)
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

impl PartialOrd for AsOfMerge {
    fn partial_cmp(&self, other: &AsOfMerge) -> Option<Ordering> {
        (self == other).then_some(Ordering::Equal)
    }
}

impl UserDefinedLogicalNodeCore for AsOfMerge {
    fn name(&self) -> &str {
        "AsOfMerge"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        self.inputs.iter().collect()
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AsOfMerge: {:?}", self.matching)
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, inputs: Vec<LogicalPlan>) -> Result<AsOfMerge> {
        Ok(AsOfMerge { inputs, ..self.clone() })
    }
}

pub struct AsOfPlanner;

impl ExtensionPlanner for AsOfPlanner {
    fn plan_extension<'a, 'b, 'c, 'd, 'e, 'f, 'g, 'h, 'future>(
        &'a self,
        _: &'b dyn PhysicalPlanner,
        node: &'c dyn UserDefinedLogicalNode,
        _: &'d [&'e LogicalPlan],
        inputs: &'f [Arc<dyn ExecutionPlan>],
        _: &'g dyn Session,
        _: &'h PhysicalPlanningContext,
    ) -> futures::future::BoxFuture<'future, Result<Option<Arc<dyn ExecutionPlan>>>>
    where
        'a: 'future,
        'b: 'future,
        'c: 'future,
        'd: 'future,
        'e: 'future,
        'f: 'future,
        'g: 'future,
        'h: 'future,
    {
        let join = node.as_any().downcast_ref::<AsOfMerge>();
        Box::pin(std::future::ready(join.map(|join| AsOfMergeExec::over(inputs, join.matching.clone())).transpose()))
    }
}
