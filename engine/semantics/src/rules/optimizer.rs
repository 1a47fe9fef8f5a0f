//! Which of DataFusion's optimizer rules are used, and one of them with a condition: it rewrites `count(DISTINCT x)` into a
//! count over groups, where the other aggregates allow it. They are taken of their own results then, and `sum` of a `sum` is
//! of another type than `sum` wherever PostgreSQL widens it. Its groups would also tell `1 day` from `24:00:00`.

use super::circular::CircularEqualities;
use super::common_parts::CommonParts;
use super::constants::LongConstants;
use super::equality::has_distinct_keys;
use super::filters::{OffsetFences, PushDownFilters};
use super::first_rows::FirstRows;
use super::guarded_operands::GuardedOperands;
use super::long_lists::LongLists;
use super::signed_zeros::SignedZeros;
use super::typed_nulls::TypedNulls;
use crate::security::PastBarrier;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable, LogicalPlan, Projection};
use datafusion::optimizer::optimizer::{ApplyOrder, Optimizer};
use datafusion::optimizer::single_distinct_to_groupby::SingleDistinctToGroupBy;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use std::sync::Arc;

#[derive(Debug, Default)]
struct DistinctsByGroup(SingleDistinctToGroupBy);

/// What DataFusion does to sub-queries. `subquery` has taken them all away before; one that slipped through must not get
/// another meaning here, but end as "not supported".
const OF_SUBQUERIES: [&str; 4] =
    ["rewrite_set_comparison", "decorrelate_predicate_subquery", "scalar_subquery_to_join", "decorrelate_lateral_join"];

/// DataFusion's rules without those of sub-queries, with five in the places of its own, and ours around them.
pub fn optimizer_rules() -> Vec<Arc<dyn OptimizerRule + Send + Sync>> {
    let mended: [Arc<dyn OptimizerRule + Send + Sync>; 5] = [
        Arc::new(CommonParts::default()),
        Arc::new(TypedNulls::default()),
        Arc::new(DistinctsByGroup::default()),
        Arc::new(PushDownFilters::default()),
        Arc::new(OffsetFences::default()),
    ];
    let rules = Optimizer::new().rules.into_iter().filter(|rule| !OF_SUBQUERIES.contains(&rule.name()));
    let rules = rules.map(|rule| mended.iter().find(|ours| ours.name() == rule.name()).cloned().unwrap_or(rule));
    let ours: [Arc<dyn OptimizerRule + Send + Sync>; 6] = [
        Arc::new(PastBarrier),
        Arc::new(LongConstants),
        Arc::new(CircularEqualities),
        Arc::new(UnionNames),
        Arc::new(FirstRows),
        Arc::new(GuardedOperands),
    ];
    let first: Arc<dyn OptimizerRule + Send + Sync> = Arc::new(LongLists);
    let mut all = std::iter::once(first).chain(rules).chain(ours).collect::<Vec<_>>();
    let keys = all.iter().position(|rule| rule.name() == "extract_equijoin_predicate");
    all.insert(keys.expect("DataFusion has this rule"), Arc::new(SignedZeros));
    all
}

/// A UNION has the names of its first input. When that is found to have no rows and left out, the next one must take them.
#[derive(Debug)]
struct UnionNames;

impl OptimizerRule for UnionNames {
    fn name(&self) -> &str {
        "union_names"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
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
}

impl OptimizerRule for DistinctsByGroup {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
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
            _ => self.0.rewrite(plan, config),
        }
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
            && call.func.name() == "sum"
            && !call.params.distinct
            && expr.get_type(aggregate.input.schema())? != DataType::Float64
        {
            return Ok(true);
        }
    }
    Ok(false)
}
