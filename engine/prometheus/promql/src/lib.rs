//! PromQL, the query language of Prometheus 3, over floats and native histograms. It has no experimental functions.
//!
//! The life of a query:
//! 1. [`Query::parse`] bounds the text, has `promql-parser` read it, and turns the tree into a list of instructions (`plan`).
//! 2. Each selector becomes a [`Leaf`], together with the range function and the aggregation directly above it.
//! 3. The caller finds the series of each leaf with a [`Filter`], and adds their samples to a [`Partial`]. Partials from several
//!    nodes can be merged.
//! 4. [`Query::evaluate`] runs the instructions over the partials (`evaluate`). It works a series at a time: a series is a label
//!    set with one value for each step.
//!
//! A [`Histogram`] lies beside the floats of its series, so a series without any is computed as if there were none anywhere.
//!
//! # Invariants
//! - The crate reads no table, clock or socket. All leaves are known before the first sample is read.
//! - Only planning recurses, to a depth that is checked beforehand.
//! - Evaluation reports its memory to a [`Budget`], and asks it about cancellation for each series.
//! - What is not implemented is refused by name when the query is parsed.

mod annotations;
mod budget;
mod evaluate;
mod fold;
mod histogram;
mod labels;
mod leaf;
mod matcher;
mod partial;
mod pattern;
mod plan;
mod query;
#[cfg(test)]
mod tests;
mod text;
mod window;

pub use annotations::Annotations;
pub use budget::{Budget, SAMPLES_MAX};
pub use histogram::{Bucket, Histogram, HistogramSum, ResetHint, Sample};
pub use labels::{Labels, NAME};
pub use leaf::{Aggregation, Fold, Grid, Grouping, Leaf, RangeFunction, STALE};
pub use matcher::{Comparison, Filter, Matcher};
pub use partial::Partial;
pub use pattern::unanchored_pattern;
pub use plan::parse_selector;
pub use query::{Answer, InstantSample, LOOKBACK_MS, Query, Samples, Value, When, is_quickly_read};
pub use text::{decimal, parse_duration_ms, write_value};
