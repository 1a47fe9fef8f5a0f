//! A statement's view of the world.
//!
//! The session provides its `relations` and nodes; a `restricted` relation has hidden rows or columns, and a `catalog_table` makes its
//! rows on request. The `scope` remembers what the statement has looked up, and `dependencies` tell whether that still holds for a later run.

mod catalog_table;
mod dependencies;
mod relations;
mod restricted;
mod scope;

pub use catalog_table::{Allowed, CatalogTable, Effort, Key};
pub use dependencies::Dependencies;
pub(crate) use relations::session_catalog;
pub use relations::{Aggregates, Nodes, QueryContext, Relation, Relations};
pub use restricted::Restricted;
pub(crate) use scope::{Scope, StatisticsAccess};
