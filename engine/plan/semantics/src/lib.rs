//! The rules and operators that make DataFusion answer as PostgreSQL 15 and TimescaleDB do.
//!
//! `rules` has the general rules of analysis and optimization. Each other folder has one feature, with its rules and operators:
//! `gapfill` makes rows for empty buckets, `as_of` joins by nearest time, `host` passes calls to the coordinator or the session,
//! `security` keeps hidden rows hidden, and `continuous` has the states that continuous aggregates store.
//! `registry` joins the functions of the crates `functions`, `aggregates` and `hyperfunctions`.
//! `plans` has what all rules and operators are written with, also those of the crates above.
//!
//! It resolves no names and chooses no types: the binder does that. It knows no tables and no nodes. The planner puts the rules
//! in their order.
//!
//! Invariants
//! - No rule or operator holds state of a session. The zone and `now()` are in the configuration.

pub mod as_of;
pub mod casts;
pub mod continuous;
pub mod gapfill;
pub mod host;
pub mod numerics;
pub mod plans;
pub mod registry;
pub mod security;
