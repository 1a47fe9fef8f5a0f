//! PromQL, the query language of Prometheus 3, over float samples.
//!
//! # Invariants
//! - The crate reads no table, clock or socket. Its caller supplies the samples.

mod budget;
mod labels;
mod leaf;
mod matcher;
mod pattern;

pub use budget::{Budget, SAMPLES_MAX};
pub use labels::{Labels, NAME};
pub use leaf::{Aggregation, Fold, Grid, Grouping, Leaf, RangeFunction, STALE};
pub use matcher::{Comparison, Filter, Matcher};
