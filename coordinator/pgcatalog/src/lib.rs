//! `pg_catalog`, `information_schema` and TimescaleDB's views as tables of the engine, and the functions that read them.
//!
//! The life of `\d t`:
//! 1. The binder asks for `pg_class`, and gets a `table` with the columns that `schema` has recorded from PostgreSQL 15. It
//!    asks `names` for the oid of `'t'::regclass`.
//! 2. The engine plans a scan. The statement's [`Catalogs`] has `relations` make the rows from a [`SystemCatalog`], and `arrow`
//!    turns them into a batch.
//! 3. The plan calls `format_type` and the like on the coordinator, where `functions` answers them.
//!
//! It runs no queries and reads no SQL.
//!
//! Invariants
//! - The rows of a relation are made at most once for each statement and set of keys, and only if something reads them.
//! - A value of `regclass` or another object identifier type is an oid here, never a name.

pub(crate) mod acl;
mod arrow;
mod catalogs;
pub(crate) mod extensions;
mod functions;
mod names;
mod relations;
mod schema;
mod system;
mod table;
mod value;

#[cfg(test)]
mod tests;

pub(crate) use arrow::{column, values};
pub(crate) use catalogs::Catalogs;
pub(crate) use extensions::extension_comment;
pub(crate) use functions::{answers, call, call_rows};
pub(crate) use relations::oids::{chunk as chunk_oid, constraint as constraint_of_key};
pub(crate) use relations::sequence_rows;
pub(crate) use schema::is_system_schema;
pub use system::{
    Activity, ActivityDetails, Bytes, DataNodeServer, Database, ListedArgument, ListedFunction, ListedLock, OpenCursor,
    PreparedStatement, Role, Schema, Setting, SlowQuery, SystemCatalog, View,
};
pub(crate) use table::relation;
pub(crate) use tree::print::quote_ident;
pub use value::{Interval, Row, Value};

/// Whether it is one of the system's relations.
pub(crate) fn relation_exists(schema: Option<&str>, name: &str) -> bool {
    schema::find(schema, name).is_some()
}

/// The name of one of the system's relations, as SQL.
pub(crate) fn system_relation_name(oid: u32) -> Option<String> {
    let def = schema::relations().iter().find(|def| def.oid == oid)?;
    let name = quote_ident(&def.name);
    Some(if def.schema == schema::PG_CATALOG { name } else { format!("{}.{name}", def.schema) })
}
