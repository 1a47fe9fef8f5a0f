//! Sub-queries with PostgreSQL's meaning. DataFusion never sees one that it could misread: its own rules for them are
//! switched off (`stages`), and what none of the ways below takes ends as "not supported".
//!
//! The life of a sub-query: `lift_subqueries` takes it out of its expression, innermost first, and puts
//! what it yields there instead.
//! - Without columns of the query around it, it becomes a scalar sub-query that DataFusion runs once (`answer` makes one
//!   value of EXISTS, IN, ANY and ALL).
//! - `unnest` makes an ordinary join of it where both are provably the same. `outer_order` keeps the order of its outer rows.
//!   It does the same for the joins with lookup tables that `orders` finds.
//! - All others become an [`Apply`] below the operator that asks, and a column of it. After analysis,
//!   `seal_subqueries` hides its inner plan from the optimizer, and the planner's module `apply` runs it. `buffer_shared_rows` lets the
//!   plan read a WITH query. `volatile_counts` moves what is volatile to the outer row where it can, so that runs can be batched.
//!
//! An ordinary join becomes an `Apply` too, if a LIMIT must be able to stop its `endless` recursion.
//!
//! Inside an inner plan an outer column is a scalar sub-query over a relation of one row (`outer`): expressions, fragments
//! and scans know such values already.
//!
//! It knows no chunks and no nodes. The planner tells it which `tables` are scanned.
//!
//! Invariants
//! - A column belongs to the nearest query that has it.
//! - An `Apply` neither adds, drops nor reorders outer rows, unless it is a LATERAL join. UPDATE and DELETE rely on it.
//! - A value that no row asks for (`guard`, `wanted`) raises no error and makes no volatile call. There are two exceptions among
//!   sub-queries without outer columns: one that nothing guards runs first, and the rows of an IN are read by its join.

pub mod answer;
pub mod buffer_shared_rows;
pub mod columns;
pub mod endless;
mod expression;
mod guard;
mod join_as_of;
pub(super) mod lift_subqueries;
pub mod node;
mod orders;
pub mod outer;
mod outer_order;
pub(super) mod seal_subqueries;
pub mod tables;
mod unnest;
mod volatile_counts;
mod wanted;

pub use node::Apply;
pub(super) use outer::used;
pub use outer::{OuterRowExec, outer_row_number};
pub use tables::{JoinIsCheaper, TableOf, Tables, unique_keys};
pub use unnest::needs_statistics;
