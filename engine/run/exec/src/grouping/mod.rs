//! The loops of our aggregation, sorts and windows. They work on columns, and know no stream or memory pool: the operators are in `exec`.
//!
//! `groups` numbers the groups of rows, whose texts may have a `dictionary`. `case` chooses among columns.
//! `formula` computes numerics as integers, which `batch_sums` adds up.
//! `lists`, `extremes` with `best_texts`, `first_values` and `first_in_order` are accumulators for all groups at once.
//! `runs` makes the state of consecutive rows at once, and `sort` orders rows.
//! Window functions depend on `frames` or on `positions`. `first_keys` drops the rows of groups that a limit cuts off.
//!
//! Invariants
//! - An accumulator has the states of the function's own, so either can merge what the other has made.

pub mod batch_sums;
mod best_texts;
pub mod case;
pub mod dictionary;
mod extremes;
mod first_in_order;
pub mod first_keys;
mod first_values;
pub mod formula;
pub mod frames;
pub mod groups;
pub mod lists;
pub mod positions;
pub mod runs;
pub mod sort;

use datafusion::common::Result;
use datafusion::logical_expr::GroupsAccumulator;
use datafusion::physical_expr::GroupsAccumulatorAdapter;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use std::sync::Arc;

/// The quickest accumulator for the groups of a call. They must leave it all together.
pub fn accumulator(function: &Arc<AggregateFunctionExpr>) -> Result<Box<dyn GroupsAccumulator>> {
    if let Some(values) = first_values::FirstValues::of(function) {
        return Ok(Box::new(values));
    }
    if let Some(firsts) = first_in_order::FirstInOrder::of(function) {
        return Ok(Box::new(firsts));
    }
    if let Some(extremes) = extremes::Extremes::of(function) {
        return Ok(Box::new(extremes));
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
