//! Runs the subqueries that the optimizer could not turn into joins, and has left as `Apply` nodes.
//!
//! [`physical`] plans the inner plan by itself, and [`ApplyExec`] (`exec`) finds the distinct outer values (`work`, `resources::memo`).
//! It `runs` the plan for one of them or for a `batch`, as `pace` says, and adds what was `found` to the outer rows. Runs for single
//! rows share `idle_plans`, which soon read small tables from memory (`kept_scans`). A volatile plan has only such runs.
//!
//! It knows no chunks and no nodes, and gets its physical plans from [`InnerPlans`]. In a template the `inner` plan is generic, and each
//! run of the statement gets a copy.

mod batch;
mod exec;
mod found;
mod idle_plans;
mod inner;
mod kept_scans;
mod pace;
mod planner;
mod runs;
mod work;

pub use exec::ApplyExec;
pub use inner::{CachedInner, GenericInner, Inner, InnerPlans, Logical};
pub use planner::physical;
