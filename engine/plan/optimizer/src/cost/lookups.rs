//! The cost of finding the first rows of a table for each outer row: by one join, or by runs for batches of outer values.
//!
//! The costs are in microseconds of processor time, as measured on three processes. Only their ratios matter.

use crate::cost::logical::{Estimator, Scans};
use datafusion::logical_expr::LogicalPlan;
use exec::fragment::estimate::Estimate;
use proto::test_mode::Threshold;

const SCANNED_ROW_US: f64 = 0.015;
const SORTED_ROW_US: f64 = 0.2;
/// Random tests reach both plans with few rows.
const RUN_US: Threshold<f64> = Threshold { usual: 3_000.0, in_tests: 10.0 };
/// Batches take about so many runs while they grow and widen their ranges.
const RUNS_MAX: f64 = 12.0;
const BATCHED_VALUE_US: f64 = 5.0;
/// All outer rows of batches pass through the coordinator.
const OUTER_ROW_US: f64 = 0.3;

/// The columns of `outer` are the values that are looked up. Those of `inner` are the keys by which the join would drop rows before it
/// sorts them. `None` without statistics.
pub fn join_is_cheaper(outer: &LogicalPlan, inner: &LogicalPlan, scans: &Scans<'_>) -> Option<bool> {
    let estimator = Estimator::new(scans);
    let known = |plan| Some(estimator.of(plan)).filter(|estimate| !estimate.is_guessed());
    let (outer, inner) = (known(outer)?, known(inner)?);
    let values = distinct_rows(&outer);
    let sorted_rows = inner.rows * (values / distinct_rows(&inner)).min(1.0);
    let join = inner.cost * SCANNED_ROW_US + sorted_rows * SORTED_ROW_US;
    let batches = values.min(RUNS_MAX) * RUN_US.get() + values * BATCHED_VALUE_US + outer.rows * OUTER_ROW_US;
    Some(join < batches)
}

fn distinct_rows(estimate: &Estimate) -> f64 {
    estimate.columns.iter().map(|column| column.distinct).product::<f64>().min(estimate.rows)
}
