//! Joins of which one side is in memory. The operator that chooses among them, and that spills, is in `operators/join`, and so are the tests.
//!
//! A `definition` says what a join computes. One side is `held`, and `keys` finds its rows through a `table`. The rows of the other
//! side come in streams, and are looked up by the `hash` join or the `range` join.
//!
//! Invariants
//! - Both give the rows of DataFusion's joins, for every kind of join.
//! - A key is computed for a searching row only if some held row could match.

pub mod definition;
pub mod hash;
mod held;
mod keys;
pub mod range;
mod table;

pub use held::in_types_of;

/// In the place of a row that there is not.
const NONE: u32 = u32::MAX;
