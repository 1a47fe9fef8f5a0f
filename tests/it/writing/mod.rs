//! Writes, constraints and locks among concurrent sessions.

pub mod computed_keys;
pub mod foreign_keys;
mod groups;
pub mod hot_rows;
pub mod keyed_writes;
pub mod locks;
pub mod messages;
mod migrations;
pub mod pipelines;
mod purges;
pub mod ranges;
pub mod redefinition;
mod routines;
pub mod serializable;
mod with_parts;
pub mod writes;
