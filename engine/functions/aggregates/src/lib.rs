//! Aggregates and window functions: ours where DataFusion has none or gives another answer than PostgreSQL, and DataFusion's where
//! it agrees.
//!
//! `kind` has the table of all functions and their properties, and `registry` makes them. `runs` makes the state of consecutive rows at once.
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
mod distinct_values;
mod extent;
mod extremes;
mod first_in_order;
mod first_values;
mod floats;
mod fold;
mod frame_queue;
mod histogram;
mod kind;
mod ordered_set;
mod percentile_groups;
mod registry;
mod regression;
pub mod runs;
mod signature;
mod state;
mod string_agg;
pub mod sums;
pub mod windows;

pub use fold::passes;
pub use kind::{Kind, Property, USER_PREFIX};
pub use ordered_set::{Choice, Pick, discrete};
pub use registry::{all, groups_accumulator};
