//! Rules of analysis and optimization. A lowered plan passes the analyzer, whose rules the planner lists, and then the `optimizer`.

pub mod bucket_ranges;
pub mod casts;
mod circular;
mod common_parts;
mod constants;
pub mod effects;
pub mod equality;
mod filters;
mod first_rows;
mod frames;
mod guarded_operands;
mod long_lists;
mod nested_constants;
mod numbers_after_sort;
pub mod numerics;
pub mod optimizer;
pub mod order;
mod sets_after_sort;
pub mod shared;
pub mod signed_zeros;
mod sorted_union;
mod typed_nulls;
pub mod windows;

pub use casts::{assigned, with_schema_anew};
