//! Light plans: those whose time is in proportion to the rows that they read, whatever the values are, and that wait for nothing
//! but their scans. A scan gives way after a millisecond or two, so such a plan may begin on a thread that serves connections.
//!
//! Past runs cannot tell this: the next pattern, or the next row of a join, may take seconds.

use crate::fragment::scan::ChunkScan;
use crate::store::ADDRESSES;
use arrow::datatypes::{DataType, Schema};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Operator, Volatility};
use datafusion::physical_expr::expressions::{
    BinaryExpr, CaseExpr, CastExpr, Column, DynamicFilterPhysicalExpr, InListExpr, IsNotNullExpr, IsNullExpr,
    NegativeExpr, NotExpr,
};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::aggregates::AggregateExec;
use functions::scalar::Function;
use lowering::lazy;
use parameter::is_constant;
use semantics::plans::Plan;
use std::sync::Arc;

const OPERATORS: [&str; 11] = [
    "CoalescePartitionsExec",
    "CooperativeExec",
    "EmptyExec",
    "FilterExec",
    "GlobalLimitExec",
    "LocalLimitExec",
    "PlaceholderRowExec",
    "ProjectionExec",
    "SortExec",
    "SortExec(TopK)",
    "SortPreservingMergeExec",
];
const AGGREGATES: [&str; 5] = ["avg", "count", "max", "min", "sum"];

/// For a plan whose scans are not bound yet.
pub fn is_light(plan: &Plan) -> bool {
    let is_listed = if let Some(scan) = plan.downcast_ref::<ChunkScan>() {
        !scan.columns.iter().any(|column| ADDRESSES.contains(&column.id))
    } else if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        aggregate.group_expr().is_single()
            && aggregate.aggr_expr().iter().all(|call| AGGREGATES.contains(&call.fun().name()))
    } else {
        OPERATORS.contains(&plan.name())
    };
    // Further streams would be tasks of their own, which stay on the threads where they begin.
    if !is_listed || plan.properties().partitioning.partition_count() > 1 {
        return false;
    }
    plan.children().into_iter().all(|input| {
        let walk = plan.apply_expressions(&mut |expr| {
            Ok(if is_light_expr(expr, &input.schema()) { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
        });
        matches!(walk, Ok(TreeNodeRecursion::Continue)) && is_light(input)
    })
}

/// Whether it only compares, chooses, and computes with values of a fixed width. Such an expression does not read the clock.
pub(crate) fn is_light_expr(expr: &Arc<dyn PhysicalExpr>, input: &Schema) -> bool {
    use Operator::{And, Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq, Or};
    let expr = lazy::original(expr);
    let has_fixed_widths = || {
        let mut types = expr.children().into_iter().chain([expr]).map(|part| part.data_type(input));
        types.all(|ty| ty.is_ok_and(|ty| ty.is_primitive() || ty == DataType::Boolean))
    };
    let is_listed = if let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>() {
        // A user's routine may loop.
        call.fun().inner().is::<Function>()
            && call.fun().signature().volatility == Volatility::Immutable
            && has_fixed_widths()
    } else if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
        matches!(binary.op(), And | Or | Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom)
            || has_fixed_widths()
    } else {
        is_constant(expr)
            || expr.is::<Column>()
            || expr.is::<CaseExpr>()
            || expr.is::<CastExpr>()
            || expr.is::<DynamicFilterPhysicalExpr>()
            || expr.is::<InListExpr>()
            || expr.is::<IsNotNullExpr>()
            || expr.is::<IsNullExpr>()
            || expr.is::<NegativeExpr>()
            || expr.is::<NotExpr>()
    };
    is_listed && expr.children().into_iter().all(|part| is_light_expr(part, input))
}
