//! Continuous aggregates kept up (`engine::continuous` says what they are; `ddl::continuous` makes them).
//!
//! `refresh` replaces dirty partials · `retention` turns those of dropped rows into history · `partials` the writing that both do.
//!
//! Invariants
//! - Partials and the coverage that describes them change in one transaction.
//! - One transaction at a time changes an aggregate: it locks the table of partials. Readers and writers of rows never wait.

mod partials;
mod refresh;
mod retention;

pub(super) use partials::Partials;
pub(crate) use refresh::{Commits, Refresh};
