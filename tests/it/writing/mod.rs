//! Writes, constraints and locks among concurrent sessions.

pub mod computed_keys;
pub mod foreign_keys;
mod groups;
pub mod hot_rows;
pub mod keyed_writes;
pub mod locks;
pub mod messages;
pub mod pipelines;
mod purges;
pub mod ranges;
pub mod redefinition;
mod routines;
pub mod serializable;
pub mod writes;
