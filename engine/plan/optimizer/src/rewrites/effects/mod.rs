//! Rewrites that decide for which rows, and in what order, an expression is computed if it can fail or has an effect.

pub(super) mod guard_operands;
pub mod keep_effects;
pub(super) mod place_calls;
pub(super) mod push_down_projections;
pub(super) mod run_unions_in_turn;
