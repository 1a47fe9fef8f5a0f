//! `sum`, `avg` and `variance` choose an accumulator by the type of their argument. The other files have those accumulators.

mod adapter;
mod avg;
mod distinct_intervals;
pub(crate) mod float_moments;
pub mod float_sums;
pub(crate) mod intervals;
pub(crate) mod moments;
mod money;
pub(crate) mod squares;
mod sum;
pub(crate) mod totals;
mod variance;

use datafusion::logical_expr::AggregateUDF;
use std::sync::Arc;

pub(crate) fn functions() -> Vec<Arc<AggregateUDF>> {
    [avg::functions(), sum::functions(), variance::functions()].concat()
}
