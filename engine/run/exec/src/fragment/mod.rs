//! A fragment as it travels: the part of a plan that one node runs. The planner makes it and nodes run it;
//! what both have to know is here.
//!
//! `codec` turns it into bytes, and `function_codec` the functions that it calls. Its leaves are `scan` (rows of a table) and
//! `shuffled_rows` (rows of other fragments); `crate::parameter` says which values
//! travel beside the plan, `shards` where its rows are. Back come batches (`answer`) and, at the end, `metrics`.
//! `without_constraints` keeps an aggregate from declaring its keys unique, in the planner and on a node.

pub mod answer;
pub mod codec;
pub mod comparisons;
pub mod estimate;
mod function_codec;
pub mod metrics;
pub mod narrow;
pub(crate) mod operator_codec;
pub(crate) mod resort;
pub mod scan;
pub mod shards;
pub mod shuffled_rows;
pub mod without_constraints;
