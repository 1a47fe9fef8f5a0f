//! Makes the binder's typed tree runnable.
//!
//! `lower` turns a query into DataFusion's logical plan. The [`Evaluator`] computes expressions over rows without a plan, and
//! `routine` executes compiled PL/pgSQL with it. A plan may call such a routine, so these three use each other. A [`KeyPlan`]
//! computes the values of a unique index that is partial or over expressions.
//!
//! It knows no chunks and no nodes: the planner supplies the plan of each relation.
//!
//! Invariants
//! - It resolves no names and chooses no types, functions or operators. The binder has done that.
//! - An expression means the same in a plan and in the evaluator, because both are lowered by the same code.

mod evaluator;
mod key_plan;
pub mod lower;
pub mod routine;
mod stored_form;

pub use evaluator::{Evaluator, Ready, Surroundings, in_turn, lazy};
pub use key_plan::KeyPlan;
pub use stored_form::{fitted_array, key_array};
