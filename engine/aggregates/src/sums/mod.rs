//! `sum`, `avg` and `variance` choose an accumulator by the type of their argument. The other files have those accumulators.

mod adapter;
mod avg;
mod distinct_intervals;
mod float_moments;
pub mod float_sums;
mod intervals;
mod moments;
mod money;
mod sum;
mod totals;
mod variance;

use datafusion::logical_expr::AggregateUDF;
use std::sync::Arc;

pub(crate) fn functions() -> Vec<Arc<AggregateUDF>> {
    [avg::functions(), sum::functions(), variance::functions()].concat()
}
