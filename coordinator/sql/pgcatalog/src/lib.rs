//! `pg_catalog`, `information_schema` and TimescaleDB's views as tables of the engine, and the functions that read them.
//!
//! The life of `\d t`:
//! 1. The binder asks for `pg_class`, and gets a `table` with the columns that `schema` has recorded from PostgreSQL 15. It
//!    asks `names` for the oid of `'t'::regclass`.
//! 2. The engine plans a scan, with a key from its conditions and joins. `lookups` finds the `selection` of objects that can have
//!    it. The statement's [`Catalogs`] has `relations` make their rows from a [`SystemCatalog`], and `arrow` turns these into a batch.
//! 3. The plan calls `format_type` and the like on the coordinator, where `functions` answers them.
//!
//! `deparse` prints stored definitions, and `members` lists what extensions bring. `label` and `dump` have what `pg_dump` needs to
//! carry hypertables, aggregates and jobs. Two views of `rules` are queries, which the engine binds.
//! The crate runs no queries, reads no SQL and knows no session.
//!
//! Invariants
//! - All rows of a relation are made at most once for each statement, and only if something reads them.
//! - Rows are made of the selected objects. What else they need is looked up, and never searched among all tables, chunks or roles.
//! - A value of `regclass` or another object identifier type is an oid here, never a name.

pub mod acl;
mod arrow;
mod catalogs;
pub mod deparse;
pub mod dump;
pub mod extensions;
mod functions;
mod label;
mod lookups;
mod members;
mod names;
mod oids;
pub mod privileges;
mod relations;
mod rules;
mod schema;
mod selection;
mod system;
mod table;
mod value;
mod watermarks;

#[cfg(test)]
mod tests;

pub use arrow::{column, values};
pub use catalogs::Catalogs;
pub use extensions::extension_comment;
pub use functions::{answers, call, call_rows};
pub use label::{AggregateLabel, CompressionLabel, HypertableLabel, JobsLabel, RowsLabel};
pub use oids::{chunk as chunk_oid, dimension as dimension_id};
pub use registry::{Activity, ActivityDetails};
pub use relations::{constraint_oid, sequence_rows};
pub use schema::is_system_schema;
pub use system::{
    Bytes, DataNodeServer, Database, ListedArgument, ListedFunction, ListedLock, OpenCursor, Role, Schema,
    SystemCatalog, View,
};
pub use table::relation;
pub use tree::print::quote_ident;
pub use value::{Interval, Row, Value};

/// Whether it is one of the system's relations.
pub fn relation_exists(schema: Option<&str>, name: &str) -> bool {
    schema::find(schema, name).is_some()
}

/// The name of one of the system's relations, as SQL.
pub fn system_relation_name(oid: u32) -> Option<String> {
    let def = schema::relations().iter().find(|def| def.oid == oid)?;
    let name = quote_ident(&def.name);
    Some(if def.schema == schema::PG_CATALOG { name } else { format!("{}.{name}", def.schema) })
}
