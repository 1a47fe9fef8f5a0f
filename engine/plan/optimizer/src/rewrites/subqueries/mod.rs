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
//!   `seal_subqueries` hides its inner plan from the optimizer, [`physical`] plans that by itself, and [`ApplyExec`] (`exec`)
//!   finds the distinct outer values (`work`, `resources::memo`). It `runs` the plan for one of them or for a `batch`, as `pace`
//!   says, and adds what was `found` to the outer rows. `buffer_shared_rows` lets the plan read a WITH query.
//!   Runs for single rows share `idle_plans`, which soon read small tables from memory (`kept_scans`). A volatile plan has only such
//!   runs, unless all that is volatile in it can move to the outer row (`volatile_counts`).
//!
//! An ordinary join becomes an `Apply` too, if a LIMIT must be able to stop its `endless` recursion.
//!
//! Inside an inner plan an outer column is a scalar sub-query over a relation of one row (`outer`): expressions, fragments
//! and scans know such values already.
//!
//! It knows no chunks and no nodes. The planner tells it which `tables` are scanned, and makes the physical [`InnerPlans`].
//!
//! Invariants
//! - A column belongs to the nearest query that has it.
//! - An `Apply` neither adds, drops nor reorders outer rows, unless it is a LATERAL join. UPDATE and DELETE rely on it.
//! - A value that no row asks for (`guard`, `wanted`) raises no error and makes no volatile call. There are two exceptions among
//!   sub-queries without outer columns: one that nothing guards runs first, and the rows of an IN are read by its join.

mod answer;
mod batch;
pub(super) mod buffer_shared_rows;
mod columns;
mod endless;
mod exec;
mod expression;
mod found;
mod guard;
mod idle_plans;
mod join_as_of;
mod kept_scans;
pub(super) mod lift_subqueries;
mod node;
mod orders;
mod outer;
mod outer_order;
mod pace;
mod planner;
mod runs;
pub(super) mod seal_subqueries;
mod tables;
mod unnest;
mod volatile_counts;
mod wanted;
mod work;

pub use exec::ApplyExec;
pub use node::Apply;
pub(super) use outer::used;
pub use outer::{OuterRowExec, outer_row_number};
pub use planner::physical;
pub use runs::InnerPlans;
pub use tables::{JoinIsCheaper, TableOf, Tables, unique_keys};
pub use unnest::needs_statistics;
