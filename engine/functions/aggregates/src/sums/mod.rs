//! `sum`, `avg` and `variance` choose an accumulator by the type of their argument. The other files have those accumulators.

mod adapter;
pub(crate) mod avg;
mod distinct_intervals;
pub(crate) mod float_moments;
pub mod float_sums;
pub(crate) mod intervals;
pub(crate) mod moments;
mod money;
pub(crate) mod squares;
pub(crate) mod sum;
pub(crate) mod totals;
pub(crate) mod variance;
