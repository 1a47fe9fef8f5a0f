//! Long work that may commit as it goes: a `job`, and the upkeep of continuous aggregates
//! (`semantics::continuous` says what they are; `ddl` makes them).
//!
//! `refresh` replaces dirty partials · `retention` turns those of dropped rows into history. Both write through `ddl::Partials`.
//!
//! Invariants
//! - Partials and the coverage that describes them change in one transaction.
//! - One transaction at a time changes an aggregate: it locks the table of partials. Readers never wait. Writers wait only
//!   while chunks are dropped.

pub mod job;
mod refresh;
mod retention;
