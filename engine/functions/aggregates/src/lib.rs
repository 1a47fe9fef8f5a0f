//! Aggregates and window functions: ours where DataFusion has none or gives another answer than PostgreSQL, and DataFusion's where
//! it agrees.
//!
//! `sums` has `sum`, `avg` and the variances, and `windows` computes functions over frames. Most other files have one family of
//! aggregates. Four are shared: `signature` gives an aggregate its types, `state` builds states, `fold` has the accumulators for
//! states of a fixed size, and `frame_queue` keeps the rows of a moving frame.
//!
//! What a statement may call is in `tree::signatures`. The two-step aggregates are in the crate `hyperfunctions`.
//!
//! Invariants
//! - Nodes send each other states, and continuous aggregates store them. The fields of a state never change.
//! - No function holds state of a session, because a data node looks it up by name.

mod array_agg;
mod bookend;
pub mod distinct_values;
pub mod extremes;
pub mod first_in_order;
pub mod first_values;
mod floats;
mod fold;
mod frame_queue;
mod histogram;
mod ordered_set;
mod percentile_groups;
mod regression;
pub mod runs;
mod signature;
mod state;
mod string_agg;
pub mod sums;
pub mod windows;

pub use array_agg::FILTERED_ARRAY_AGG;
pub use fold::passes;
pub use ordered_set::{BETWEEN, Choice, Pick, discrete};

use datafusion::execution::SessionStateDefaults;
use datafusion::logical_expr::AggregateUDF;
use std::sync::Arc;

/// DataFusion's aggregates that we use.
#[rustfmt::skip]
const AGGREGATES: &[&str] = &[
    "bit_and", "bit_or", "bit_xor", "bool_and", "bool_or", "corr", "count", "covar_pop", "covar_samp",
    "first_value", "last_value", "nth_value", "percentile_cont", "regr_avgx", "regr_avgy",
    "regr_count", "regr_intercept", "regr_r2", "regr_slope", "regr_sxx", "regr_sxy", "regr_syy",
];

/// All aggregates, with DataFusion's first.
pub fn all() -> impl Iterator<Item = Arc<AggregateUDF>> {
    let theirs = SessionStateDefaults::default_aggregate_functions().into_iter();
    let theirs =
        theirs.filter(|function| AGGREGATES.contains(&function.name())).map(|function| match function.name() {
            "bool_and" => Arc::new(function.as_ref().clone().with_aliases(["every"])),
            _ => floats::aggregate(function),
        });
    let ours = [
        bookend::functions(),
        array_agg::functions(),
        vec![distinct_values::aggregate()],
        extremes::functions(),
        histogram::functions(),
        ordered_set::functions(),
        string_agg::functions(),
        sums::functions(),
    ];
    theirs.chain(ours.concat())
}
