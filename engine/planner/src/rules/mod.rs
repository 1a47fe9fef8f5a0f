//! Rewrites of a physical plan before it is cut.
//!
//! `guarded_joins`, `missed_order` and `union_in_turn` run among DataFusion's rules, and are needed for right answers.
//!
//! The others are shortcuts that follow them. `last_point` and `newest_samples` tell scans of which only the last rows are wanted,
//! `time_limit` those of which only the first in time, and `ranked_rows` tells nodes which rows of a group come first.

pub(crate) mod guarded_joins;
pub(crate) mod last_point;
pub(crate) mod missed_order;
pub(crate) mod newest_samples;
pub(crate) mod ranked_rows;
pub(crate) mod time_limit;
pub(crate) mod union_in_turn;
