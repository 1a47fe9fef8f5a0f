//! How much of a selector's work the data nodes do, and which rows they may leave out.

use crate::cut::Piece;
use crate::explain::Value;
use datafusion::common::Result;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, col};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use exec::fragment::parameter::is_constant;
use exec::fragment::scan::ChunkScan;
use exec::fragment::shards::Shards;
use proto::LastPoint;
use samples::{Goal, Identity, KEY, Mode, SeriesExec, TIME};
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;

/// The operator runs wherever its input is. It is the root of its plan, so nothing relies on its having one stream.
pub(crate) fn placed(series: &SeriesExec, Piece { plan, shards }: Piece) -> Piece {
    let schema = plan.schema();
    let is_by_key = |shards: &Shards| col(KEY, &schema).is_ok_and(|key| shards.together(&[key], &schema).is_ok());
    let has_whole_series = shards.as_ref().is_none_or(|shards| shards.nodes.len() == 1 || is_by_key(shards));
    Piece { plan: SeriesExec::plan(plan, Arc::clone(&series.task), Mode { has_whole_series, ..series.mode }), shards }
}

/// Tells the scan of a listing or an instant query that the last row of each series is enough, which directories of series have.
pub(crate) fn mark_newest(plan: Plan) -> Result<Plan> {
    let Some(scan) = newest_scan(&plan) else { return Ok(plan) };
    let filter = replace_children_if_necessary(Arc::clone(plan.children()[0]), vec![Arc::new(scan) as Plan])?;
    replace_children_if_necessary(plan, vec![filter])
}

fn newest_scan(plan: &Plan) -> Option<ChunkScan> {
    let series =
        plan.downcast_ref::<SeriesExec>().filter(|it| it.mode.is_newest_only && it.mode.identity == Identity::Key)?;
    let filter = series.input.downcast_ref::<FilterExec>()?;
    let scan = filter.input().downcast_ref::<ChunkScan>()?;
    let table = &scan.source.as_ref()?.table;
    let (key, time) = (table.column(KEY)?.id, table.column(TIME)?.id);
    // A row-level policy may hide the last row of a series and show an earlier one.
    let is_of_series = |part: &Arc<dyn PhysicalExpr>| collect_columns(part).iter().all(|column| column.name() == KEY);
    let suffices =
        split_conjunction(filter.predicate()).into_iter().all(|part| is_of_series(part) || bounds_time(part));
    let last_point = LastPoint { of: vec![key], time, ties: false, earliest: false };
    (suffices && table.stored_time() == Some(time)).then(|| scan.clone().with_last_point(Some(last_point)))
}

/// The store knows such a bound, and looks for the last row within it.
fn bounds_time(part: &Arc<dyn PhysicalExpr>) -> bool {
    part.downcast_ref::<BinaryExpr>().is_some_and(|comparison| {
        matches!(comparison.op(), Operator::GtEq | Operator::LtEq)
            && comparison.left().downcast_ref::<Column>().is_some_and(|column| column.name() == TIME)
            && is_constant(comparison.right())
    })
}

/// What EXPLAIN says of the operator.
pub(crate) fn details(series: &SeriesExec) -> Option<(&'static str, Value)> {
    let Goal::Leaf(leaf) = series.decoded_task()?.goal else { return None };
    Some(match series.mode.has_whole_series {
        true => ("Computes", Value::Text(leaf.to_string())),
        false => ("Not pushed down", Value::Text("samples of one series may lie on several data nodes".to_owned())),
    })
}
