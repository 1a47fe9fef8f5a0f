//! Light plans: those that may begin in place (`proto::in_place`), because no step of theirs takes long unannounced. Scans and joins
//! give way after a millisecond or two, and the time of their functions follows from the size of the arguments.
//!
//! Past runs cannot tell this: the next pattern, or the next count of `repeat`, may take seconds.

use crate::parameter::is_constant;
use aggregates::Kind;
use arrow::datatypes::{DataType, Schema};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{JoinType, Operator, Volatility};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::{
    BinaryExpr, CaseExpr, CastExpr, Column, DynamicFilterPhysicalExpr, InListExpr, IsNotNullExpr, IsNullExpr, Literal,
    NegativeExpr, NotExpr,
};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::joins::HashJoinExec;
use functions::scalar::Function;
use functions::scalar::copies::NARROW_BYTES_MAX;
use functions::scalar::slices::value_bytes;
use functions::{ScalarKind, ScalarProperty};
use lowering::lazy;
use semantics::plans::Plan;
use semantics::plans::class::{Classified, Property};
use std::sync::Arc;

/// For a plan whose scans are not bound yet.
pub fn is_light(plan: &Plan) -> bool {
    let is_listed = match plan.downcast_ref::<AggregateExec>() {
        Some(aggregate) => {
            let is_quick =
                |kind: Kind| kind.has(aggregates::Property::Simple) || matches!(kind, Kind::First | Kind::Last);
            let (keys, mut calls) = (aggregate.group_expr(), aggregate.aggr_expr().iter());
            keys.is_single()
                && calls.all(|call| is_quick(Kind::of(call.fun())) || (keys.is_empty() && lists_rows(call)))
        }
        None => plan.has(Property::Light),
    };
    // Further streams would be tasks of their own.
    is_listed
        && plan.properties().partitioning.partition_count() == 1
        && has_light_exprs(plan)
        && plan.children().into_iter().all(is_light)
}

/// Whether the call makes a text or an array of its rows, and adds little to each. The aggregates of JSON are such calls.
pub(crate) fn lists_rows(call: &AggregateFunctionExpr) -> bool {
    let is_long = |argument: &Arc<dyn PhysicalExpr>| {
        argument.downcast_ref::<Literal>().is_some_and(|constant| value_bytes(constant.value()) > NARROW_BYTES_MAX)
    };
    matches!(Kind::of(call.fun()), Kind::StringAgg | Kind::ArrayAgg) && !call.expressions().iter().any(is_long)
}

/// Whether it needs no memory of its query.
pub(crate) fn only_streams(plan: &Plan) -> bool {
    plan.has(Property::Light) && plan.has(Property::Streams) && plan.children().into_iter().all(only_streams)
}

fn has_light_exprs(plan: &Plan) -> bool {
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        let (left, right) = (join.left().schema(), join.right().schema());
        // Any other join may look at millions of pairs between two batches.
        let emits_pairs = matches!(join.join_type(), JoinType::Inner | JoinType::Left | JoinType::Right);
        return emits_pairs
            && join.filter().is_none()
            && join.on().iter().all(|keys| is_light_expr(&keys.0, &left) && is_light_expr(&keys.1, &right));
    }
    plan.children().first().is_none_or(|input| {
        let walk = plan.apply_expressions(&mut |expr| {
            Ok(if is_light_expr(expr, &input.schema()) { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
        });
        matches!(walk, Ok(TreeNodeRecursion::Continue))
    })
}

/// A light expression does not read the clock.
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
            && (ScalarKind::of(call.fun()).has(ScalarProperty::Light) || has_fixed_widths())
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
            || expr.is::<ScalarSubqueryExpr>()
    };
    is_listed && expr.children().into_iter().all(|part| is_light_expr(part, input))
}
