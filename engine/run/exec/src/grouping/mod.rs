//! The loops of our aggregation and sorts. They work on columns, and know no stream or memory pool: the operators are in `exec`.
//!
//! `groups` numbers the groups of rows, whose texts may have a `dictionary`. `case` chooses among columns.
//! `formula` computes numerics as integers, which `batch_sums` adds up.
//! `lists` is an accumulator that keeps the values of all groups, and `sort` orders rows.
//! `first_keys` drops the rows of groups that a limit cuts off.
//!
//! Invariants
//! - An accumulator has the states of the function's own, so either can merge what the other has made.

pub mod batch_sums;
pub mod case;
pub mod dictionary;
pub mod first_keys;
pub mod formula;
pub mod groups;
pub mod lists;
pub mod sort;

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
