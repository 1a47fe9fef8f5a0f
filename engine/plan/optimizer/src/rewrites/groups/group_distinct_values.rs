//! Which of DataFusion's optimizer rules are used, and one of them with a condition: it rewrites `count(DISTINCT x)` into a
//! count over groups, where the other aggregates allow it. They are taken of their own results then, and `sum` of a `sum` is
//! of another type than `sum` wherever PostgreSQL widens it. Its groups would also tell `1 day` from `24:00:00`.

use crate::rewrites::order::hide_circular_equalities::circular_equalities;
use crate::rewrites::expressions::share_common_parts::common_parts;
use crate::rewrites::expressions::defer_long_constants::long_constants;
use crate::rewrites::meaning::compare_by_keys::has_distinct_keys;
use crate::rewrites::filters::push_down_filters::{offset_fences, push_down_filters};
use crate::rewrites::first_rows::simplify_first_values::first_rows;
use crate::rewrites::effects::guard_operands::guarded_operands;
use crate::rewrites::expressions::hash_long_lists::long_lists;
use crate::rewrites::expressions::hide_nested_constants::nested_constants;
use crate::rewrites::meaning::equate_signed_zeros::signed_zeros;
use crate::rewrites::meaning::keep_null_types::typed_nulls;
use semantics::plans::any_node;
use crate::rewrites::rule::{LogicalRule, around, logical};
use semantics::security::{is_barrier, past_barrier};
use aggregates::Kind;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable, LogicalPlan, Projection};
use datafusion::optimizer::OptimizerConfig;
use datafusion::optimizer::optimizer::ApplyOrder::{BottomUp, TopDown};
use datafusion::optimizer::optimizer::Optimizer;
use std::sync::Arc;

/// What DataFusion does to sub-queries. `subqueries` has taken them all away before; one that slipped through must not get
/// another meaning here, but end as "not supported".
const OF_SUBQUERIES: [&str; 4] =
    ["rewrite_set_comparison", "decorrelate_predicate_subquery", "scalar_subquery_to_join", "decorrelate_lateral_join"];

/// DataFusion's rules without those of sub-queries, with six in the places of its own, and ours around them.
pub fn optimizer_rules() -> Vec<LogicalRule> {
    let mut all = vec![logical("long_lists", Some(BottomUp), long_lists)];
    for rule in Optimizer::new().rules.iter().filter(|rule| !OF_SUBQUERIES.contains(&rule.name())) {
        all.push(match rule.name() {
            "common_sub_expression_eliminate" => around(rule, common_parts),
            "eliminate_join" => around(rule, copies_alike),
            "eliminate_limit" => around(rule, offset_fences),
            "propagate_empty_relation" => around(rule, typed_nulls),
            "push_down_filter" => around(rule, push_down_filters),
            "single_distinct_aggregation_to_group_by" => around(rule, distincts_by_group),
            _ => around(rule, |inner, plan, config| inner.rewrite(plan, config)),
        });
    }
    let keys = all.iter().position(|rule| rule.name() == "extract_equijoin_predicate");
    all.insert(keys.expect("DataFusion has this rule"), logical("signed_zeros", None, signed_zeros));
    all.extend([
        logical("past_barrier", Some(TopDown), past_barrier),
        logical("long_constants", Some(BottomUp), long_constants),
        logical("circular_equalities", Some(BottomUp), circular_equalities),
        logical("union_names", Some(BottomUp), union_names),
        logical("first_rows", Some(BottomUp), first_rows),
        logical("guarded_operands", Some(BottomUp), guarded_operands),
        logical("nested_constants", Some(BottomUp), nested_constants),
    ]);
    all
}

/// A `WITH` query with joins that is read twice stands behind barriers. The rule would change the joins of only the copy whose reader needs
/// fewer aggregates, and the groups could then not be computed once for both.
fn copies_alike(
    inner: &LogicalRule,
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    let has_fenced_groups = any_node(&plan, |node| {
        matches!(node, LogicalPlan::Extension(own) if is_barrier(own.node.as_ref()))
            && any_node(node, |below| matches!(below, LogicalPlan::Aggregate(_)))
    });
    if has_fenced_groups { Ok(Transformed::no(plan)) } else { inner.rewrite(plan, config) }
}

/// A UNION has the names of its first input. When that is found to have no rows and left out, the next one must take them.
fn union_names(plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Union(mut union) = plan else { return Ok(Transformed::no(plan)) };
    let first = union.inputs[0].schema();
    if first.fields().iter().zip(union.schema.fields()).all(|(own, wanted)| own.name() == wanted.name()) {
        return Ok(Transformed::no(LogicalPlan::Union(union)));
    }
    let named = first.columns().into_iter().zip(union.schema.fields());
    let named = named.map(|(column, wanted)| Expr::Column(column).alias(wanted.name())).collect();
    union.inputs[0] = Arc::new(LogicalPlan::Projection(Projection::try_new(named, Arc::clone(&union.inputs[0]))?));
    Ok(Transformed::yes(LogicalPlan::Union(union)))
}

fn distincts_by_group(
    inner: &LogicalRule,
    plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    match &plan {
        LogicalPlan::Aggregate(aggregate) if widens(aggregate)? || has_distinct_keys(aggregate) => {
            Ok(Transformed::no(plan))
        }
        LogicalPlan::Aggregate(aggregate) if let Some(columns) = columns_of_sorted_distincts(aggregate) => {
            let distinct = Aggregate::try_new(Arc::clone(&aggregate.input), columns, Vec::new())?;
            let (keys, calls) = (aggregate.group_expr.clone(), aggregate.aggr_expr.clone());
            let above = Aggregate::try_new(Arc::new(LogicalPlan::Aggregate(distinct)), keys, calls)?;
            Ok(Transformed::yes(LogicalPlan::Aggregate(above)))
        }
        _ => inner.rewrite(plan, config),
    }
}

/// DataFusion's rule leaves out calls with an order, such as `array_agg(DISTINCT x)`, so all their rows would be sorted. These are the
/// columns whose duplicates can be removed first.
fn columns_of_sorted_distincts(aggregate: &Aggregate) -> Option<Vec<Expr>> {
    let (mut used, mut is_sorted) = (Vec::from_iter(&aggregate.group_expr), false);
    for expr in &aggregate.aggr_expr {
        let call = if let Expr::Alias(alias) = expr { alias.expr.as_ref() } else { expr };
        let Expr::AggregateFunction(AggregateFunction { params, .. }) = call else { return None };
        if !params.distinct || params.filter.is_some() {
            return None;
        }
        used.extend(params.args.iter().chain(params.order_by.iter().map(|key| &key.expr)));
        is_sorted |= !params.order_by.is_empty();
    }
    let mut columns = Vec::new();
    for expr in used.into_iter().filter(|expr| !matches!(expr, Expr::Literal(..))) {
        let ty = expr.try_as_col().and(expr.get_type(aggregate.input.schema()).ok())?;
        if !ty.is_integer() && ty != DataType::Utf8 {
            return None;
        }
        columns.extend((!columns.contains(expr)).then(|| expr.clone()));
    }
    (is_sorted && !columns.is_empty() && !matches!(*aggregate.input, LogicalPlan::Aggregate(_))).then_some(columns)
}

fn widens(aggregate: &Aggregate) -> Result<bool> {
    for expr in &aggregate.aggr_expr {
        if let Expr::AggregateFunction(call) = expr
            && Kind::of(&call.func) == Kind::Sum
            && !call.params.distinct
            && expr.get_type(aggregate.input.schema())? != DataType::Float64
        {
            return Ok(true);
        }
    }
    Ok(false)
}
