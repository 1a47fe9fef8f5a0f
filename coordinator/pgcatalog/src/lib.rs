//! `pg_catalog`, `information_schema` and TimescaleDB's views as tables of the engine, and the functions that read them.
//!
//! The life of `\d t`:
//! 1. The binder asks for `pg_class`, and gets a `table` with the columns that `schema` has recorded from PostgreSQL 15. It
//!    asks `names` for the oid of `'t'::regclass`.
//! 2. The engine plans a scan. The statement's [`Catalogs`] has `relations` make the rows from a [`SystemCatalog`], and `arrow`
//!    turns them into a batch.
//! 3. The plan calls `format_type` and the like on the coordinator, where `functions` answers them.
//!
//! `deparse` prints stored definitions, and `label` describes hypertables to `pg_dump`. The crate runs no queries, reads no
//! SQL and knows no session.
//!
//! Invariants
//! - The rows of a relation are made at most once for each statement and set of keys, and only if something reads them.
//! - A value of `regclass` or another object identifier type is an oid here, never a name.

pub mod acl;
mod arrow;
mod catalogs;
pub mod deparse;
pub mod extensions;
mod functions;
mod label;
mod names;
pub mod privileges;
mod relations;
mod schema;
mod system;
mod table;
mod value;

#[cfg(test)]
mod tests;

pub use arrow::{column, values};
pub use catalogs::Catalogs;
pub use extensions::extension_comment;
pub use functions::{answers, call, call_rows};
pub use label::{AggregateLabel, CompressionLabel, HypertableLabel};
pub use registry::{Activity, ActivityDetails};
pub use relations::oids::chunk as chunk_oid;
pub use relations::{constraint_oid, sequence_rows};
pub use schema::is_system_schema;
pub use system::{
    Bytes, DataNodeServer, Database, ListedArgument, ListedFunction, ListedLock, OpenCursor, PreparedStatement, Role,
    Schema, SlowQuery, SystemCatalog, View,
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
