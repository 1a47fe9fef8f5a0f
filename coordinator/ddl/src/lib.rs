//! Statements and functions that change definitions: DDL, and TimescaleDB's functions in [`timescale`].
//!
//! It does not know the session. It reads the [`Caller`]'s role, database and settings, and asks a [`Context`] for the
//! transaction, for locks, and to run queries and writes.
//!
//! The life of `ALTER TABLE t ADD CHECK (…)`: the session takes its [`locks`]. `statement` routes it to `alter`, which finds the
//! table and checks its owner. `definition` binds the condition, `validation` looks for a row that violates it, and a
//! `CatalogChange` goes into the transaction.
//!
//! - Tables: `table`, `columns`, `like`, `keys`, `computed_key`, `checks`, `foreign_keys`, `index`, `sequence` and `identity`; `alter`,
//!   `alter_column`, `column_type`, `table_options` and `rewrite` change them. `partition` has declarative partitioning.
//!   [`KeyValues`] computes the keys of rows.
//! - Views: `view`, `materialized` and `continuous`; `partials` writes the stored state of a continuous aggregate.
//! - Types and code: `enumeration`, `domain`, `function` and `trigger`; [`routines`] describes stored functions to the binder.
//!   `column_domain` gives a column the rules of its domain, and `query_domains` finds the domains of a query's columns.
//! - Access: `role`, `grant`, `rights` and `policy`. Databases, schemas and extensions: `database` and `database_options`.
//! - Any object: `relation` (names and owners), `names` (default names), `comment`, `label`, `maintenance`, `drop` and `dependents`.
//! - [`upgrade`] and `former_views` bind what earlier releases stored as text, and [`former_keys`] rebuilds their keys.
//!
//! Invariants
//! - DDL only adds changes to the transaction, so ROLLBACK undoes it.
//! - A change goes into the transaction only under the locks of what it alters and of what it depends on.
//! - A password never gets past `role`, which turns it into a verifier.

mod alter;
mod alter_column;
mod caller;
mod checks;
mod column_domain;
mod column_type;
mod columns;
mod comment;
mod computed_key;
mod context;
mod continuous;
mod database;
mod database_options;
mod definition;
mod dependents;
mod domain;
mod drop;
mod exclusion;
mod foreign_keys;
pub mod former_keys;
mod former_views;
mod function;
mod function_signature;
mod grant;
mod identity;
mod index;
mod key_values;
mod keys;
mod label;
mod like;
pub mod locks;
mod maintenance;
mod materialized;
mod materialized_columns;
mod names;
mod partials;
mod partition;
mod policy;
mod query_domains;
mod relation;
mod rewrite;
mod rights;
mod role;
pub mod routines;
mod sequence;
mod series_refresh;
mod statement;
mod table;
mod table_options;
mod tablespace;
pub mod timescale;
mod trigger;
pub mod upgrade;
mod user_type;
mod validation;
mod view;

pub use caller::Caller;
pub use columns::column_type;
pub use context::{Commits, Context, Refresh, Server, Upkeep};
pub use database::schema_and_owner;
pub use key_values::KeyValues;
pub use maintenance::check as check_maintenance;
pub use partials::Partials;
pub use rewrite::value_for;
pub use statement::run;

use proto::{Error, Result, SqlState};
use service::{Notice, Outcome};

/// # Errors
/// `42P01` for a relation that does not exist.
async fn check_exist(session: &mut dyn Context, names: &[(Option<String>, String)]) -> Result<()> {
    if names.is_empty() {
        return Ok(());
    }
    let catalog = session.catalog().await;
    // Chunks, and the tables of partials, are in TimescaleDB's schemas.
    let is_system = |(schema, name): &(Option<String>, String)| {
        schema.as_ref().is_some_and(|schema| schema.starts_with("_timescaledb_"))
            || pgcatalog::relation_exists(schema.as_deref(), name)
    };
    match names.iter().find(|name| {
        !is_system(name)
            && session.find(&catalog, name).is_none()
            && session.caller().find_chunk(&catalog, name).is_none()
    }) {
        Some(missing) => Err(no_relation(missing)),
        None => Ok(()),
    }
}

/// `IF EXISTS` turns the error into a notice.
fn skip_or(session: &mut dyn Context, if_exists: bool, missing: Error) -> Result<()> {
    match if_exists {
        true => {
            session.notice(Notice::notice(format!("{}, skipping", missing.message)));
            Ok(())
        }
        false => Err(missing),
    }
}

/// Of a relation that is to be changed, and is none of a user's.
pub fn not_changeable(name: &(Option<String>, String)) -> Error {
    match pgcatalog::relation_exists(name.0.as_deref(), &name.1) {
        true => Error::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            format!("permission denied: \"{}\" is a system catalog", name.1),
        ),
        false => no_relation(name),
    }
}

pub fn no_relation(name: &(Option<String>, String)) -> Error {
    let full = match &name.0 {
        Some(schema) => format!("{schema}.{}", name.1),
        None => name.1.clone(),
    };
    Error::new(SqlState::UNDEFINED_TABLE, format!("relation \"{full}\" does not exist"))
}

fn done(tag: impl Into<String>) -> Result<Outcome> {
    Ok(Outcome::Done { tag: tag.into() })
}
