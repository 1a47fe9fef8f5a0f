//! INSERT, UPDATE, DELETE, MERGE and bulk loads, from the binder's trees to the transaction. Batches stay columns all the way.
//!
//! It plans a statement and runs it once. The session, which it reaches only through [`Context`], repeats and commits it.
//!
//! 1. `plan` prepares a statement for its `target`, and tells by its `basis` whether the plan is still good.
//! 2. `statements/` find or make the rows, in the form that `assign` gives them, as the changes of an `event`.
//! 3. [`Writer::write`] takes these through `rules/` (`triggers/`, generated columns and checks) and `row_checks` (policies and
//!    views), keeps them for `returning`, and stages them, through `change_buffer` if rows are removed.
//! 4. `constraints/` checks foreign keys and exclusion constraints, and AFTER triggers fire.
//!
//! A `batch` takes the same way for many executions of one statement at once. `analysis` prepares a plan for EXPLAIN.
//!
//! Invariants
//! - A statement does not see what it writes itself. Its queries read with the view of the transaction at its start, so it can
//!   stage while it reads.
//! - Whatever a statement keeps for each row is in a `resources::Spool`, or is a single bit. Only `nested_removals` has a limit instead.
//! - Rows are removed before their successors are added.
//! - A statement returns when the nodes have taken all of its removals, and all of its rows where keys are checked; one that
//!   is alone in its transaction may leave that to the commit.
//! - A shortcut names the [`definitions::Demand`]s that it can meet, and declines all others.

mod analysis;
mod assign;
mod basis;
mod batch;
mod batching;
mod change_buffer;
mod constraints;
mod context;
mod event;
mod expressions;
mod nested_removals;
mod plan;
mod returning;
mod row_checks;
mod rules;
mod statements;
mod target;
mod triggers;
mod view;
mod writer;

pub use assign::{RowCoercion, fitted, target_columns};
pub use basis::{Basis, bound};
pub use batch::{Executions, JoinedPlans, ProposedRows, run_batch};
pub use batching::{Batching, Handover, loads_apart};
pub use constraints::{
    check_deferred, check_staged, enforce_constraints, foreign_keys::check_pending, run_deferred_checks,
    timing::set_constraints, validate,
};
pub use context::{
    AnalysisSlot, Circumstances, ComputedRows, Context, DirectRead, LocalRelations, QueryPlan, Reply, Scope, State,
    Undo, View,
};
pub use event::{Changes, Progress};
pub use expressions::{RowExpressions, schema_of};
pub use nested_removals::{NestedRemovals, Remover};
pub use plan::{Action, WritePlan, inserted, is_current, is_unchanged, plan_again, plan_of, prepare, renew};
pub use statements::change::{columns, identity_columns};
pub use statements::insert::{Way, source_rows};
pub use statements::{fill::fill_column, reinsert::reinsert, row_key::RowKey};
pub use target::{Target, for_binder, may_read, table_of, writable};
pub use triggers::{
    Backlog, Records, Selected, TriggerBody, fire_truncate, has_deferred_triggers, run_deferred_triggers,
};
pub use view::updatable_columns;
pub use writer::Writer;
