//! PostgreSQL's errors that several statements and functions raise.

use crate::caller::{Caller, Name};
use catalog::CatalogState;
use definitions::TableDef;
use proto::{Error, SqlState};

/// Defines a function for each SQLSTATE, which takes the message.
macro_rules! errors {
    ($($name:ident $code:ident,)*) => {
        $(pub fn $name(message: impl Into<String>) -> Error {
            Error::new(SqlState::$code, message)
        })*
    };
}

errors!(
    invalid_value INVALID_PARAMETER_VALUE,
    no_privilege INSUFFICIENT_PRIVILEGE,
    wrong_object WRONG_OBJECT_TYPE,
    undefined_object UNDEFINED_OBJECT,
    undefined_column UNDEFINED_COLUMN,
    syntax_error SYNTAX_ERROR,
    duplicate_object DUPLICATE_OBJECT,
    invalid_table INVALID_TABLE_DEFINITION,
    invalid_definition INVALID_OBJECT_DEFINITION,
    not_allowed FEATURE_NOT_SUPPORTED,
    wrong_state OBJECT_NOT_IN_PREREQUISITE_STATE,
);

pub fn no_relation(name: &Name) -> Error {
    Error::new(SqlState::UNDEFINED_TABLE, format!("relation \"{}\" does not exist", shown(name)))
}

impl Caller<'_> {
    /// The error of a command for an object that it has not found: `3F000` if the named schema is missing too, and else `error`.
    pub fn not_found(&self, catalog: &CatalogState, (schema, _): &Name, error: Error) -> Error {
        let is_missing = |schema: &&str| {
            let is_built_in =
                pgcatalog::is_system_schema(schema) || schema.starts_with("_timescaledb_") || *schema == "pg_temp";
            !is_built_in
                && catalog.database(self.database).is_ok_and(|database| !database.schemas.contains_key(*schema))
        };
        schema.as_deref().filter(is_missing).map_or(error, no_schema)
    }

    /// The same for a relation. Queries and writes give [`no_relation`] instead, as in PostgreSQL.
    pub fn no_relation(&self, catalog: &CatalogState, name: &Name) -> Error {
        self.not_found(catalog, name, no_relation(name))
    }
}

/// Of a relation that is to be changed, and is none of a user's.
pub fn not_changeable(name: &Name) -> Error {
    match pgcatalog::relation_exists(name.0.as_deref(), &name.1) {
        true => no_privilege(format!("permission denied: \"{}\" is a system catalog", name.1)),
        false if pgcatalog::dump::is_only_in_dumps(&name.1) => no_relation(name)
            .detail("A dump with --data-only cannot carry the history of a continuous aggregate.")
            .hint("Dump the schema too, or leave the history out with -T '*.*_seriatim_dump'."),
        false => no_relation(name),
    }
}

pub fn no_column(table: &TableDef, name: &str) -> Error {
    undefined_column(format!("column \"{name}\" of relation \"{}\" does not exist", table.name))
}

/// For a statement that would write to a chunk of the table, lock its rows or alter it.
pub fn unchangeable_chunk(table: &TableDef) -> Error {
    Error::unsupported("changing or locking a single chunk")
        .hint(format!("A chunk can be read and dropped. For anything else, use its hypertable \"{}\".", table.name))
}

pub fn no_schema(name: &str) -> Error {
    Error::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist"))
}

pub fn no_type(name: &Name) -> Error {
    undefined_object(format!("type \"{}\" does not exist", shown(name)))
}

pub fn constraint_exists(name: &str, table: &str) -> Error {
    duplicate_object(format!("constraint \"{name}\" for relation \"{table}\" already exists"))
}

fn shown((schema, name): &Name) -> String {
    schema.as_ref().map_or_else(|| name.clone(), |schema| format!("{schema}.{name}"))
}
