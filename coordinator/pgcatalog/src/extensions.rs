//! The extensions that CREATE EXTENSION takes. All they bring is there without them.

use super::relations::{TIMESCALEDB_COMMENT, TIMESCALEDB_VERSION};
use super::schema::{self, RelationDef};
use super::system::SystemCatalog;

/// Name, version and comment.
pub const AVAILABLE: &[(&str, &str, &str)] = &[
    ("btree_gin", "1.3", "support for indexing common datatypes in GIN"),
    ("btree_gist", "1.7", "support for indexing common datatypes in GiST"),
    ("pg_stat_statements", "1.10", "track planning and execution statistics of all SQL statements executed"),
    ("pgcrypto", "1.3", "cryptographic functions"),
    ("plpgsql", "1.0", "PL/pgSQL procedural language"),
    ("tablefunc", "1.0", "functions that manipulate whole tables, including crosstab"),
    ("timescaledb", TIMESCALEDB_VERSION, TIMESCALEDB_COMMENT),
    ("timescaledb_toolkit", "1.18.0", "hyperfunctions"),
    ("uuid-ossp", "1.1", "generate universally unique identifiers (UUIDs)"),
];

/// What an extension says of itself.
pub fn extension_comment(name: &str) -> Option<&'static str> {
    AVAILABLE.iter().find(|(other, ..)| *other == name).map(|(_, _, comment)| *comment)
}

/// An extension's views are in `pg_catalog`. Once it is created, they are also found in its own schema.
pub(crate) fn view_in(home: &str, name: &str, catalog: &dyn SystemCatalog) -> Option<&'static RelationDef> {
    let def = schema::find(None, name)?;
    let mut created = catalog.other_extensions().into_iter();
    created.any(|(extension, _, own, _)| own == home && name.starts_with(&extension)).then_some(def)
}

/// Of these only a part is served.
pub fn served_part(name: &str) -> Option<&'static str> {
    match name {
        "pgcrypto" => Some("digest, hmac, gen_random_bytes and gen_random_uuid"),
        "tablefunc" => Some("crosstab, crosstab2, crosstab3 and crosstab4"),
        _ => None,
    }
}
