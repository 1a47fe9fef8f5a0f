//! The loops of our aggregation. They work on columns, and know no stream or memory pool: the operators are in `operators/aggregate`.
//!
//! `groups` numbers the groups of rows, and `first_keys` drops the rows of groups that a limit cuts off. Two accumulators serve several
//! functions: `lists` keeps the values of all groups, and `batch_sums` adds up the results of a formula.
//!
//! Invariants
//! - An accumulator has the states of the function's own, so either can merge what the other has made.

pub mod batch_sums;
pub mod first_keys;
pub mod groups;
pub mod lists;

use datafusion::common::Result;
use datafusion::logical_expr::GroupsAccumulator;
use datafusion::physical_expr::GroupsAccumulatorAdapter;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use std::sync::Arc;

/// The quickest accumulator for the groups of a call. They must leave it all together.
pub fn accumulator(function: &Arc<AggregateFunctionExpr>) -> Result<Box<dyn GroupsAccumulator>> {
    if let Some(accumulator) = aggregates::groups_accumulator(function) {
        return Ok(accumulator);
    }
    if let Some(lists) = lists::Lists::of(function) {
        return Ok(Box::new(lists));
    }
    if function.groups_accumulator_supported() {
        return function.create_groups_accumulator();
    }
    let function = Arc::clone(function);
    Ok(Box::new(GroupsAccumulatorAdapter::new(move || function.create_accumulator())))
}
