//! Aggregation: `hashed` with groups, `ungrouped` without, `grouping_sets`, and `from_metadata` without reading the rows.
//!
//! `function` is one call, and `keys` finds the runs of equal keys.
//! Hash tables and accumulators are in `grouping`.
//! `overflow` spills groups, and `distinct` the values of one group.
//! `bounds` tells a best-first scan which rows are still wanted. `uniting` merges the states of a node's streams.

pub(super) mod bounds;
pub(super) mod distinct;
pub(super) mod from_metadata;
mod function;
pub(super) mod grouping_sets;
pub(super) mod hashed;
mod keys;
mod overflow;
pub(super) mod ungrouped;
pub(super) mod uniting;
