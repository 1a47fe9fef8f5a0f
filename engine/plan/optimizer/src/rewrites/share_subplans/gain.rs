//! What sharing gains, in rows handled. The joins have not been ordered yet, so the rows between them are not counted.

use crate::cost::Estimator;
use crate::rewrites::share_subplans::merge::Merged;
use crate::rewrites::share_subplans::sites::{Place, Site, is_costly, is_step, skips_rows};
use aggregates::Kind;
use datafusion::common::{Column, JoinType};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, TableScan, Window};
use proto::test_mode::Threshold;
use semantics::plans::any_node;
use std::collections::HashMap;

/// A shared subplan costs one more call to each node, which takes as long as handling so many rows. Random tests cross the limit
/// with few rows.
pub(crate) const GAIN_MIN: Threshold<f64> = Threshold { usual: 10_000.0, in_tests: 250.0 };
/// Estimates are too rough for a smaller share of the cost to count as a gain.
const GAIN_SHARE_MIN: f64 = 0.15;
/// What a new group or a sorted row costs.
const GROUP_COST: f64 = 4.0;
/// What it costs to write or to read a byte of shared rows.
const BYTE_COST: f64 = 1.0 / 64.0;
/// The same for rows that are not groups. Without sharing, their texts would stay dictionary-encoded, and few columns would be copied.
const JOINED_BYTE_COST: f64 = 1.0 / 32.0;
/// What a row costs that a scan may no longer skip.
const UNSKIPPED_COST: f64 = 0.5;
/// A table without statistics is taken to have so many times the rows of its guess. Sharing loses little if it is small.
const GUESS_FACTOR: f64 = 10.0;

/// What a copy costs where it is.
pub(crate) fn cost_alone(site: &Site, estimator: &Estimator<'_>) -> f64 {
    work(&site.top, estimator) * share_read(&site.operator, estimator)
}

/// `None` unless `merged` is clearly cheaper than its copies, which cost `alone`.
pub(crate) fn gain(alone: f64, merged: &Merged<'_>, estimator: &Estimator<'_>, bytes_max: usize) -> Option<f64> {
    let (rows, schema) = (estimator.of(&merged.plan), merged.plan.schema());
    let columns =
        merged.used_columns().into_iter().filter_map(|column| rows.columns.get(schema.maybe_index_of_column(&column)?));
    let bytes = rows.rows * columns.map(|column| column.bytes).sum::<f64>();
    let unskipped = merged.widened.iter().map(|scan| rows_of(scan, estimator)).sum::<f64>();
    let byte_cost = if has_groups(&merged.plan) { BYTE_COST } else { JOINED_BYTE_COST };
    let kept = bytes * byte_cost * (1 + merged.readers.len()) as f64;
    let gain = alone - work(&merged.plan, estimator) - kept - unskipped * UNSKIPPED_COST;
    // Without statistics, only groups can be expected to be few.
    let fits = if rows.is_guessed() { has_groups(&merged.plan) && unskipped == 0.0 } else { bytes <= bytes_max as f64 };
    (fits && gain >= GAIN_MIN.get().max(alone * GAIN_SHARE_MIN)).then_some(gain)
}

fn rows_of(plan: &LogicalPlan, estimator: &Estimator<'_>) -> f64 {
    let estimate = estimator.of(plan);
    estimate.rows * if estimate.is_guessed() { GUESS_FACTOR } else { 1.0 }
}

pub(crate) fn work(plan: &LogicalPlan, estimator: &Estimator<'_>) -> f64 {
    let rows = |plan: &LogicalPlan| rows_of(plan, estimator);
    let own = match plan {
        LogicalPlan::TableScan(scan) => {
            let filters = scan.filters.iter().filter(|filter| !is_costly(filter)).cloned().collect();
            rows(&LogicalPlan::TableScan(TableScan { filters, ..scan.clone() }))
        }
        LogicalPlan::Join(_) => plan.inputs().into_iter().filter(|input| !is_join(input)).map(rows).sum(),
        LogicalPlan::Aggregate(groups) if skips_rows(groups) => return 0.0,
        LogicalPlan::Aggregate(groups) => rows(&groups.input) + rows(plan) * GROUP_COST,
        // A condition on a rank drops most rows before they are sorted, but only for a single reader.
        LogicalPlan::Window(window) if !only_ranks(window) => rows(plan) * GROUP_COST,
        _ => 0.0,
    };
    own + plan.inputs().into_iter().map(|input| work(input, estimator)).sum::<f64>()
}

fn is_join(plan: &LogicalPlan) -> bool {
    if is_step(plan) { is_join(plan.inputs()[0]) } else { matches!(plan, LogicalPlan::Join(_)) }
}

fn has_groups(plan: &LogicalPlan) -> bool {
    any_node(plan, |node| matches!(node, LogicalPlan::Aggregate(_)))
}

fn only_ranks(window: &Window) -> bool {
    let mut calls = window.window_expr.iter().map(|call| call.clone().unalias());
    calls.all(|call| match call {
        Expr::WindowFunction(call) => matches!(Kind::over_window(&call.fun), Kind::RowNumber | Kind::Rank),
        _ => false,
    })
}

/// The share of an operator's rows that has to be computed. A limit above may stop it, and a join may tell its scans which keys it wants.
fn share_read(mut place: &Place, estimator: &Estimator<'_>) -> f64 {
    let own = estimator.of(&place.plan);
    let counts = own.columns.iter().map(|column| column.distinct.min(own.rows));
    let columns = place.plan.schema().columns().into_iter().zip(counts).enumerate();
    let mut distinct: HashMap<_, _> =
        columns.filter(|(at, (column, _))| is_scanned(&place.plan, *at, column)).map(|(_, it)| it).collect();
    let (mut share, mut is_streamed, mut is_joined) = (1.0_f64, !has_groups(&place.plan), is_join(&place.plan));
    while let Some(above) = place.above.as_deref() {
        let count_of = |expr: &Expr| distinct.get(copied(expr)?).copied();
        let outputs = above.plan.schema().columns().into_iter();
        let passed_on =
            |exprs: &[Expr]| outputs.zip(exprs).filter_map(|(output, expr)| Some((output, count_of(expr)?))).collect();
        match &above.plan {
            LogicalPlan::Projection(projection) => distinct = passed_on(&projection.expr),
            LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) => {
                distinct = passed_on(&place.plan.schema().columns().into_iter().map(Expr::Column).collect::<Vec<_>>());
            }
            LogicalPlan::Aggregate(groups) if skips_rows(groups) => return 0.0,
            LogicalPlan::Aggregate(groups) => (distinct, is_streamed) = (passed_on(&groups.group_expr), false),
            LogicalPlan::Limit(_) if is_streamed => return 0.0,
            LogicalPlan::Sort(sort) => {
                let by_time = sort
                    .expr
                    .first()
                    .is_some_and(|key| key.expr.get_type(sort.input.schema()).is_ok_and(|ty| ty.is_temporal()));
                return if sort.fetch.is_some() && by_time && !is_joined { 0.0 } else { share };
            }
            LogicalPlan::Join(join) => {
                is_joined = true;
                let (kind, other) = if place.position == 0 {
                    (join.join_type, &join.right)
                } else {
                    (join.join_type.swap(), &join.left)
                };
                let keys =
                    join.on.iter().filter_map(|(left, right)| count_of(if place.position == 0 { left } else { right }));
                let needs_all =
                    matches!(kind, JoinType::Left | JoinType::Full | JoinType::LeftAnti | JoinType::LeftMark);
                match keys.reduce(f64::max).filter(|_| !needs_all) {
                    Some(_) if own.is_guessed() && !has_groups(other) => return 0.0,
                    Some(keys_count) => {
                        // Only the side that is read first can tell the other.
                        let told = estimator.of(other).rows;
                        if told * 2.0 <= estimator.of(&place.plan).rows {
                            share = share.min(told / keys_count);
                        }
                    }
                    None => {}
                }
            }
            _ => {}
        }
        place = above;
    }
    share
}

/// Whether a condition on an output column may reach the scans below.
fn is_scanned(operator: &LogicalPlan, at: usize, column: &Column) -> bool {
    match operator {
        LogicalPlan::Aggregate(groups) => groups.group_expr.get(at).and_then(copied).is_some(),
        LogicalPlan::Window(window) => window.window_expr.iter().all(|call| match call.clone().unalias() {
            Expr::WindowFunction(call) => call.params.partition_by.iter().any(|key| copied(key) == Some(column)),
            _ => false,
        }),
        _ => true,
    }
}

fn copied(expr: &Expr) -> Option<&Column> {
    match expr {
        Expr::Alias(alias) => copied(&alias.expr),
        Expr::Cast(cast) => copied(&cast.expr),
        _ => expr.try_as_col(),
    }
}
