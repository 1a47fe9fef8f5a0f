//! Tells a range join that only the nearest matches of each row are wanted, while the window above still decides.
//! ```text
//! SELECT …, rank() OVER (PARTITION BY e.id ORDER BY r.t DESC) FROM e JOIN r ON r.t < e.t    -- of which rank 1 is kept
//! Join on r.t < e.t   =>   Join on r.t < e.t AND nearest_matches(r.t, descending, 1)
//! ```
//! It is valid when all matches of a row are in one group, the join bounds the first sort key, and a row that is passed over cannot show as
//! one without a match.

use crate::join::{Join, Side};
use datafusion::common::config::ConfigOptions;
use datafusion::common::{JoinSide, JoinType, Result};
use datafusion::physical_expr::expressions::{Column, lit};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr, ScalarFunctionExpr, conjunction};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec, NestedLoopJoinExecBuilder};
use datafusion::physical_plan::projection::ProjectionExec;
use exec::fragment::shards::column;
use functions::internal::first_of_group::NEAREST_MATCHES;
use functions::keys::canonical::original;
use semantics::plans::class::{Classified, Property};
use semantics::plans::{Plan, any_physical_expr, replace_input};
use semantics::registry::FUNCTIONS;
use std::sync::Arc;

type Expr = Arc<dyn PhysicalExpr>;

/// Of the rows of `plan`, only the first `limit` of each `group` are wanted, in an order that begins with `key`. `limit` is a constant.
pub(crate) fn limit_matches(
    plan: &Plan,
    group: &[Expr],
    key: &PhysicalSortExpr,
    limit: &Expr,
    config: &Arc<ConfigOptions>,
) -> Result<Plan> {
    let is_plain = plan.fetch().is_none() && !any_physical_expr(plan, is_volatile);
    let Some(sorted) = column(original(&key.expr)).filter(|_| is_plain) else { return Ok(Arc::clone(plan)) };
    let mut grouped = group.iter().flat_map(collect_columns).map(|column| column.index());
    if let Some(join) = Join::of(plan)
        && let Some((side, sorted)) = join.origin(sorted)
        && grouped.all(|column| join.origin(column).is_some_and(|(own, _)| own != side))
        && plan.output_ordering().is_none()
        && let Some(filter) = with_limit(&join, (side, sorted), key.options.descending, limit, config)
    {
        if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
            return join.builder().with_filter(Some(filter)).build_exec();
        }
        if let Some(join) = plan.downcast_ref::<NestedLoopJoinExec>() {
            return Ok(Arc::new(NestedLoopJoinExecBuilder::from(join).with_filter(Some(filter)).build()?));
        }
    }
    let input = match plan.downcast_ref::<ProjectionExec>() {
        Some(projection) => {
            let below = |at: usize| Arc::clone(&projection.expr()[at].expr);
            let (group, key) =
                (grouped.map(below).collect::<Vec<_>>(), PhysicalSortExpr::new(below(sorted), key.options));
            limit_matches(projection.input(), &group, &key, limit, config)?
        }
        None if only_moves_rows(plan) => limit_matches(plan.children()[0], group, key, limit, config)?,
        None => return Ok(Arc::clone(plan)),
    };
    replace_input(plan, input)
}

pub(super) fn only_moves_rows(plan: &Plan) -> bool {
    // A filter below `CooperativeExec` could drop rows for long without yielding.
    plan.has(Property::KeepsRows) && !plan.is::<CooperativeExec>() && plan.fetch().is_none()
}

/// The join's condition with the call that tells it so. `None` if it could not use that.
fn with_limit(
    join: &Join,
    (side, key): (Side, usize),
    is_descending: bool,
    limit: &Expr,
    config: &Arc<ConfigOptions>,
) -> Option<JoinFilter> {
    // A row that is passed over must not show as one without a match.
    let (of, outer) = match side {
        Side::Left => (JoinSide::Left, JoinType::Right),
        Side::Right => (JoinSide::Right, JoinType::Left),
    };
    let is_bounded = join.inequalities.iter().any(|it| it.begins_order(side as usize, key, is_descending));
    let filter = join.filter.as_ref().filter(|_| is_bounded && (join.is_inner() || join.kind == outer))?;
    let (schema, columns) = (filter.schema(), filter.column_indices());
    let at = columns.iter().position(|column| (column.side, column.index) == (of, key))?;
    let args = vec![Arc::new(Column::new(schema.field(at).name(), at)) as Expr, lit(is_descending), Arc::clone(limit)];
    let call =
        ScalarFunctionExpr::try_new(Arc::clone(FUNCTIONS.scalar(NEAREST_MATCHES)?), args, schema, Arc::clone(config));
    let condition = conjunction([Arc::clone(filter.expression()), Arc::new(call.ok()?) as Expr]);
    Some(JoinFilter::new(condition, columns.to_vec(), Arc::clone(schema)))
}
