//! The nodes and operators that DataFusion lacks to answer as PostgreSQL 15 and TimescaleDB do.
//!
//! `gapfill` makes rows for empty buckets, `as_of` joins by nearest time, `host` passes calls to the coordinator or the session,
//! `security` keeps hidden rows hidden, and `continuous` has the states that continuous aggregates store. `casts` and `numerics` say where
//! Arrow's casts and decimals serve. `registry` joins the functions of the crates `functions`, `aggregates` and `hyperfunctions`.
//! `plans` has what all rewrites and operators are written with, also those of the crates above.
//!
//! It resolves no names and chooses no types: the binder does that. It knows no tables and no data nodes. The rewrites are in `optimizer`.
//!
//! Invariants
//! - No operator holds state of a session. The zone and `now()` are in the configuration.

pub mod as_of;
pub mod casts;
pub mod continuous;
pub mod gapfill;
pub mod host;
pub mod numerics;
pub mod plans;
pub mod registry;
pub mod security;
