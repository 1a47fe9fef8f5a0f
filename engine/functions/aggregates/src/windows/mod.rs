//! Window functions, and aggregates over the frames of a window.

pub mod columns;
pub mod excluded;
mod frame_aggregate;
pub mod frames;
pub mod positions;
pub mod range_frame;
pub mod ranged;
pub mod shift_by_row;
pub mod windowed;

use crate::Kind;
use datafusion::execution::SessionStateDefaults;
use datafusion::logical_expr::{AggregateUDF, WindowUDF};
use std::sync::Arc;

/// All window functions. Among them is each of `aggregates` over frames that exclude rows.
pub fn all(aggregates: &[Arc<AggregateUDF>]) -> impl Iterator<Item = Arc<WindowUDF>> {
    let theirs = SessionStateDefaults::default_window_functions().into_iter();
    let ours = excluded::functions(aggregates).chain(shift_by_row::functions());
    theirs.filter(|function| Kind::of_window(function) != Kind::Unknown).chain(ours)
}
