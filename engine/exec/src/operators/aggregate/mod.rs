//! Aggregation: `hashed` with groups, `ungrouped` without, `grouping_sets`, and `from_metadata` without reading the rows.
//!
//! `keys` finds the runs of equal keys, `states` computes a whole run at once, and `first_values` keeps the value that each group shows.
//! `formula` and `quotients` compute arguments as integers. `overflow` spills groups, and `distinct` the values of one group.
//! `bounds` tells a best-first scan which rows are still wanted.

pub(super) mod bounds;
pub(super) mod distinct;
mod first_values;
mod formula;
pub(super) mod from_metadata;
pub(super) mod grouping_sets;
pub(super) mod hashed;
mod keys;
mod overflow;
mod quotients;
mod states;
pub(super) mod ungrouped;
