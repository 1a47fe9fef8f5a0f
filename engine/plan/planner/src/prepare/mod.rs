//! Binding and lowering.
//!
//! The `planner` calls both, and answers the binder's `lookups`, also `inside` routines. `promql` finds the table of samples, and
//! `output` describes the result, with the help of `sum_scales`.
//! `imported` adds the imported and finished rows to the view of a continuous aggregate.

mod imported;
mod inside;
mod lookups;
mod output;
mod planner;
mod promql;
mod sum_scales;

pub use output::OutputColumn;
pub(crate) use output::with_record_fields;
pub(crate) use planner::Planner;
