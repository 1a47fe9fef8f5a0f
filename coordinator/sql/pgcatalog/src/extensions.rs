//! The extensions that CREATE EXTENSION takes. All they bring is there without them, apart from the names of types.

use super::relations::{TIMESCALEDB_COMMENT, TIMESCALEDB_VERSION};
use super::schema::{self, RelationDef};
use super::system::SystemCatalog;
use types::{Extension, PgType, quote_ident};

/// Name, version and comment.
pub const AVAILABLE: &[(&str, &str, &str)] = &[
    ("btree_gin", "1.3", "support for indexing common datatypes in GIN"),
    ("btree_gist", "1.7", "support for indexing common datatypes in GiST"),
    ("citext", "1.6", "data type for case-insensitive character strings"),
    ("cube", "1.5", "data type for multidimensional cubes"),
    ("earthdistance", "1.1", "calculate great-circle distances on the surface of the Earth"),
    ("pg_cron", "1.6", "Job scheduler for PostgreSQL"),
    ("pg_stat_statements", "1.10", "track planning and execution statistics of all SQL statements executed"),
    ("pg_trgm", "1.6", "text similarity measurement and index searching based on trigrams"),
    ("pgcrypto", "1.3", "cryptographic functions"),
    ("plpgsql", "1.0", "PL/pgSQL procedural language"),
    ("postgis", "3.6.3", "PostGIS geometry and geography spatial types and functions"),
    ("tablefunc", "1.0", "functions that manipulate whole tables, including crosstab"),
    ("timescaledb", TIMESCALEDB_VERSION, TIMESCALEDB_COMMENT),
    ("timescaledb_toolkit", "1.18.0", "hyperfunctions"),
    ("unaccent", "1.1", "text search dictionary that removes accents"),
    ("uuid-ossp", "1.1", "generate universally unique identifiers (UUIDs)"),
    ("vector", "0.8.1", "vector data type and ivfflat and hnsw access methods"),
];

/// The ordinary relations and functions that `postgis` creates in its schema. Dumps leave them to CREATE EXTENSION.
pub(crate) const POSTGIS_OBJECTS: [&str; 7] = [
    SPATIAL_REF_SYS,
    "geometry_columns",
    "geography_columns",
    "addgeometrycolumn",
    "dropgeometrycolumn",
    "find_srid",
    "updategeometrysrid",
];
pub(crate) const SPATIAL_REF_SYS: &str = "spatial_ref_sys";

/// [`AVAILABLE`], with the versions that the session reports.
pub(crate) fn available(catalog: &dyn SystemCatalog) -> impl Iterator<Item = (&'static str, String, &'static str)> {
    AVAILABLE.iter().map(|&(name, version, comment)| {
        (name, if name == "timescaledb" { timescaledb_version(catalog) } else { version.to_owned() }, comment)
    })
}

pub(crate) fn timescaledb_version(catalog: &dyn SystemCatalog) -> String {
    catalog.setting("seriatim.timescaledb_version").unwrap_or_else(|| TIMESCALEDB_VERSION.to_owned())
}

/// What an extension says of itself.
pub fn extension_comment(name: &str) -> Option<&'static str> {
    AVAILABLE.iter().find(|(other, ..)| *other == name).map(|(_, _, comment)| *comment)
}

/// An extension's views are in `pg_catalog`. Once it is created, they are also found in its own schema. Those of `pg_cron` have
/// other names there, because a database without it may have a table `cron.job`.
pub(crate) fn view_in(home: &str, name: &str, catalog: &dyn SystemCatalog) -> Option<&'static RelationDef> {
    if home == "cron" {
        let def = schema::find(Some("seriatim_information"), &format!("cron_{name}"))?;
        return catalog.other_extensions().iter().any(|(extension, ..)| extension == "pg_cron").then_some(def);
    }
    let def = schema::find(None, name)?;
    let mut created = catalog.other_extensions().into_iter();
    created.any(|(extension, _, own, _)| own == home && name.starts_with(&extension)).then_some(def)
}

/// The types of the created extensions, each with the oid and the schema of its extension.
pub(crate) fn created_types(catalog: &dyn SystemCatalog) -> impl Iterator<Item = (PgType, u32, String)> {
    let created = catalog.other_extensions().into_iter();
    created.flat_map(|(name, oid, schema, _)| {
        Extension::named(&name).into_iter().flat_map(Extension::types).map(move |ty| (ty, oid, schema.clone()))
    })
}

pub(crate) fn home_of(extension: Option<Extension>, catalog: &dyn SystemCatalog) -> Option<String> {
    let wanted = extension?.name();
    catalog.other_extensions().into_iter().find(|(name, ..)| name == wanted).map(|(_, _, schema, _)| schema)
}

/// The name of an extension's object, with its schema if the search path lacks that.
pub(crate) fn qualified(extension: Option<Extension>, name: String, catalog: &dyn SystemCatalog) -> String {
    match home_of(extension, catalog).filter(|home| home != schema::PG_CATALOG && !catalog.search_path().contains(home))
    {
        Some(home) => format!("{}.{name}", quote_ident(&home)),
        None => name,
    }
}

/// Of these only a part is served.
pub fn served_part(name: &str) -> Option<&'static str> {
    match name {
        "pgcrypto" => Some("digest, hmac, crypt, gen_salt, gen_random_bytes and gen_random_uuid"),
        "postgis" => Some("for positions, tracks and fences, which are a subset of PostGIS"),
        "tablefunc" => Some("crosstab, crosstab2, crosstab3 and crosstab4"),
        _ => None,
    }
}
