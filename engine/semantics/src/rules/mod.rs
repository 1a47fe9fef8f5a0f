//! DataFusion set up to answer as PostgreSQL 15 does.
//!
//! A lowered plan passes the analyzer, whose rules `state` lists, and then the `optimizer`. Errors leave through [`to_error`].
//!
//! It resolves no names and chooses no types: the binder does that.
//!
//! Invariants
//! - No statement can reach a file or an address from here.
//! - No function holds session state; the zone and `now()` are in the configuration.

#[cfg(test)]
mod answers;
mod bucket_ranges;
pub(crate) mod casts;
mod circular;
mod constants;
pub(crate) mod equality;
mod error;
mod first_rows;
mod frames;
mod interruptible;
pub(crate) mod literal;
mod long_lists;
mod numbers_after_sort;
pub(crate) mod numerics;
mod optimizer;
pub(crate) mod order;
mod sets_after_sort;
mod state;
pub(crate) mod text_form;
mod time_constants;
mod volatile_filters;
mod windows;
mod zone;

pub use casts::{assigned, with_schema_anew};
pub use error::to_error;
pub use state::{QueryMemory, SqlOptions, coerced, config, session_state, with_session};
pub use time_constants::Reading;
pub use zone::{Zone, is_finite, offset_text};
