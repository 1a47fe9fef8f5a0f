//! Tells the scan of a PromQL listing or instant query that the last row of each series is enough.
//! ```text
//! up{job="api"}
//! Series, newest only   =>   Series, newest only
//!   Scan samples               Scan samples, last point of each series
//! ```
//! It is valid when each condition reads only the key of the series, or is a constant bound on the time.

use datafusion::common::Result;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};
use datafusion::physical_plan::filter::FilterExec;
use exec::fragment::scan::ChunkScan;
use exec::parameter::is_constant;
use proto::LastPoint;
use samples::{Identity, KEY, SeriesExec, TIME};
use semantics::plans::{Plan, replace_input};
use std::sync::Arc;

pub fn read_newest_samples(plan: Plan) -> Result<Plan> {
    let Some(scan) = newest_scan(&plan) else { return Ok(plan) };
    let filter = replace_input(plan.children()[0], Arc::new(scan) as Plan)?;
    replace_input(&plan, filter)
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
