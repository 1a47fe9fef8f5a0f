//! DataFusion set up to answer as PostgreSQL 15 does.
//!
//! A statement passes: `syntax::check_depth` and `syntax::adapted` (before parsing) · [`rewrite`] (syntax that DataFusion has no hook for, and
//! PostgreSQL's column names) · DataFusion's planner with our hooks: `type_names`, `operators`, `relations` · the
//! analyzer: `unions`, `untyped`, `windows` and `equality` before DataFusion finds common types, `casts` after · DataFusion's
//! optimizer. Errors leave through [`to_error`].
//!
//! It is not a catalog: relations are somebody else's, and so are statements that are not queries.
//!
//! Invariants
//! - No statement can reach a file or an address from here.
//! - No function holds session state; the zone and `now()` are in the configuration.

mod aggregates;
#[cfg(test)]
mod answers;
mod argument;
mod arithmetic;
mod array_types;
mod casts;
mod circular;
mod comparison;
mod constants;
mod equality;
mod error;
mod filters;
mod first_rows;
mod frames;
mod interruptible;
mod json;
mod labels;
pub(crate) mod literal;
mod long_lists;
mod money;
mod network;
mod numbers_after_sort;
mod numerics;
mod operands;
mod operators;
mod optimizer;
pub(crate) mod order;
mod reals;
mod recursion;
mod relations;
pub(crate) mod rewrite;
mod sets_after_sort;
mod state;
pub(crate) mod text_form;
mod time_constants;
mod time_with_zone;
mod times;
mod type_names;
mod unions;
mod untyped;
mod volatile_filters;
mod windows;
mod zone;

pub use crate::functions::excluded::Exclusion;
pub use crate::functions::variadic::ARGUMENT as VARIADIC;
pub use casts::{assigned, with_schema_anew};
pub use error::to_error;
pub use operators::compared;
pub use rewrite::{call, interval_type, output_columns, returns_rows, rewrite};
pub(crate) use rewrite::{numbered_name, output_name, without_numbers};
pub use state::{QueryMemory, SqlOptions, coerced, config, session_state, with_sequences};
pub use time_constants::Reading;
pub use type_names::{own_type, pg_type};
pub use zone::{Zone, is_finite, offset_text};
