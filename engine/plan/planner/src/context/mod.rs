//! A statement's view of the world.
//!
//! The session provides its `relations` and nodes; a `restricted` relation has hidden rows or columns, and a `CatalogTable` makes its
//! rows on request. The `scope` remembers what the statement has looked up, and `dependencies` tell whether that still holds for a later run.

mod dependencies;
mod relations;
mod restricted;
mod scope;

pub use dependencies::Dependencies;
pub use optimizer::rewrites::narrow_catalog_scans::{Allowed, CatalogTable, Effort, Key};
pub(crate) use relations::session_catalog;
pub use relations::{Aggregates, Nodes, QueryContext, Relation, Relations};
pub use restricted::Restricted;
pub(crate) use scope::{Scope, StatisticsAccess};
