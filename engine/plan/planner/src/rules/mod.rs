//! Rewrites of a physical plan before it is cut.
//!
//! `guarded_joins`, `missed_order` and `union_in_turn` run among DataFusion's rules, and are needed for right answers.
//!
//! The others are shortcuts that follow them. `last_point` and `newest_samples` tell scans of which only the last rows are wanted,
//! `first_buckets` those of which only the first time buckets, and `ranked_rows` tells nodes which rows of a group come first.
//! `nearest` tells that to a range join. `widening` tells the crate `cost` where a guess is allowed.

pub(crate) mod first_buckets;
pub(crate) mod guarded_joins;
pub(crate) mod last_point;
pub(crate) mod missed_order;
pub(crate) mod nearest;
pub(crate) mod newest_samples;
pub(crate) mod ranked_rows;
pub(crate) mod union_in_turn;
mod widening;
